//! The edges of a process: everything outside it comes in through these, so that a simulation can replace them.
//!
//! Monotonic time is `tokio::time` (a simulator pauses and steps it); files are a seam of the replica alone
//! (`holdfast_replica::file`).

mod clock;
mod gated;
mod low_water;
mod memory;
mod net;
mod random;
mod repoll;
pub mod scheduler;
mod seeded;
mod shared_port;
mod slow_reader;

use std::sync::Arc;

use crate::transport::AddressBook;

pub use clock::{Clock, SystemClock, TimeBounds};
pub use gated::NetGate;
pub use low_water::expecting;
pub use memory::MemoryNet;
pub use net::{Accepted, Connection, Listener, Net, OutsideNet, TcpNet, is_outside, local_ip_towards};
pub use random::{OsRandom, Random};
pub use scheduler::{Scheduler, TaskGroup};
pub use seeded::{SIMULATED_EPOCH_MS, SeededRandom, TokioClock};
pub use shared_port::{SharedPort, UnroutedConnection, adopt, split_disk};

/// The outside world as one process sees it.
#[derive(Clone)]
pub struct Seams {
    /// Listening and connecting.
    pub net: Arc<dyn Net>,
    /// The IP addresses that peers have announced, which supplement DNS.
    pub addresses: Arc<AddressBook>,
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
    /// Schedules the tasks that transfer large bodies.
    pub turns: Scheduler,
}

impl Seams {
    /// The production seams: TCP, the system clock and the operating system's randomness. Tasks are not throttled.
    pub fn real() -> Self {
        Self {
            net: Arc::new(TcpNet),
            addresses: Arc::default(),
            clock: Arc::new(SystemClock),
            random: Arc::new(OsRandom),
            turns: Scheduler::default(),
        }
    }
}
