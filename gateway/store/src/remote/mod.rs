//! The client for remotes, which are other S3 stores. It uses the network seam, so it can be simulated.
//!
//! ```text
//!  RemoteObjects, Lister, the proxy ─▶ OutgoingRequest ─▶ RemoteStore ═▶ the remote
//!                                                         signature, region, limits, circuit breaker, timeouts
//! ```

mod amend;
pub mod description;
mod directory;
pub mod download;
pub mod endpoint;
mod exchange;
pub mod history;
pub mod listing;
mod objects;
mod probe;
mod progress;
pub mod registry;
pub mod request;
pub mod response;
mod shared;
mod sign;
mod sink;
#[cfg(test)]
mod slow_tests;
pub mod store;
pub mod upload;
mod versions;
mod walk;

pub use self::exchange::{RemoteResponse, RequestPayload};
pub use self::objects::{RemoteObjects, parse_tags};
pub use self::registry::RemoteRegistry;
pub use self::shared::{LONG_RESPONSE_TIMEOUT, PlainNets, RESPONSE_TIMEOUT, RemoteNets, RemoteShared, TlsClient};
pub use self::sign::{PayloadSigning, RemoteSecret, RemoteSigner, SignableRequest};
pub use self::sink::{RemoteSink, metadata_value};
pub use self::store::{Product, RemoteStore};
