//! Makes a write wait, before its work begins, until the disks that it needs have room.
//!
//! ```text
//!  heartbeats ─▶ window of each disk ─▶ disks: a majority, or all ─▶ queue: whose turn ─▶ gate: waits, permits
//! ```
//!
//! The [router](crate::router) passes every write through its gate. The tenant is that of the task's [`Writer`].

mod client_wait;
mod demand;
mod disks;
mod gate;
mod parts;
mod queue;
mod window;
mod writer;

pub(crate) use self::client_wait::ClientWait;
pub use self::demand::DiskWork;
pub(crate) use self::demand::{Demand, DiskSet};
pub(crate) use self::disks::DiskReport;
pub(crate) use self::gate::{DiskGate, DiskPermit, DiskReports};
pub use self::parts::UploadPart;
pub(crate) use self::writer::is_already_admitted;
pub use self::writer::{Writer, already_admitted, current_writer, with_writer};

#[cfg(test)]
mod tests;
