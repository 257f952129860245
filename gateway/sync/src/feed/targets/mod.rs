//! Targets: the webhooks and queues that receive events. A target is a remote with a [`TargetKind`].
//!
//! ```text
//! operator ─▶ TargetInput ─▶ TargetConfig ─ seal ─▶ Remote (root group) ─ unseal ─▶ TargetConfig ─ open ─▶ Target
//! ```
//!
//! [`TargetRegistry`] keeps the open targets of a gateway. Each protocol has one module; Redis and NATS share `session`.
//!
//! [`TargetKind`]: holdfast_wire::feed::target::TargetKind

mod address;
mod config;
mod error;
mod kafka;
mod nats;
mod nkey;
mod redis;
mod registry;
mod secrets;
mod session;
#[cfg(test)]
mod tests;
mod webhook;

use std::time::Duration;

pub use self::config::{BATCH_MAX, TargetConfig, TargetInput};
pub use self::error::{TargetConfigError, TargetError};
pub use self::redis::PersistenceWarning;
pub use self::registry::TargetRegistry;
pub use self::secrets::SigningSecret;
use super::event::{Event, EventFormat};

/// How long a target has to confirm events, including the time to connect.
pub const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// How long one queue server has to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The limits of Redis, NATS and Kafka: 1,000 events in flight.
const QUEUE_LIMITS: TargetLimits = TargetLimits { in_flight: 4, batch: 250 };

/// How much one reader may send to a target at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TargetLimits {
    /// The number of concurrent calls of [`Target::send`].
    pub in_flight: usize,
    /// The number of events in one call.
    pub batch: usize,
}

/// A client for one target. It connects on first use, and dropping it closes its connections.
#[async_trait::async_trait]
pub trait Target: Send + Sync {
    fn format(&self) -> EventFormat;

    fn limits(&self) -> TargetLimits;

    /// Returns `Ok` once the target has confirmed all events, whose keys must be distinct. After an error, any of them
    /// may have arrived. The call ends within [`SEND_TIMEOUT`] of a short pause that the target has asked for, and
    /// may be cancelled.
    async fn send(&self, events: &[Event]) -> Result<(), TargetError>;

    /// Asks the server whether it keeps what it has confirmed, if its protocol leaves that open. It sends no event.
    async fn inspect(&self, _within: Duration) -> Vec<PersistenceWarning> {
        Vec::new()
    }
}
