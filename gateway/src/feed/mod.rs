//! The users of the [change feed](holdfast_wire::feed): event notifications, replication, and clients that pull.
//!
//! [`rules`] select the changes that a target gets, and [`event`] turns a change into JSON. [`delivery`] moves the
//! cursors, and [`targets`] speaks the protocols. `pull` and `listen` serve clients that read the feed themselves.

mod cursor;
pub mod delivery;
pub mod event;
mod event_type;
#[cfg(test)]
pub(crate) mod fixtures;
pub(crate) mod listen;
pub(crate) mod pull;
mod record;
pub mod rules;
mod source;
pub mod targets;
pub(crate) mod watch;

pub use self::source::FeedSource;
