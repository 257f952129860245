//! The users of the [change feed](holdfast_wire::feed): event notifications, replication, and clients that pull.
//!
//! [`rules`] select the changes that a target gets, and [`event`] turns a change into JSON. [`delivery`] moves the
//! cursors, and [`targets`] speaks the protocols.

pub mod cursor;
pub mod delivery;
pub mod event;
pub mod event_type;
pub mod record;
pub mod rules;
pub mod source;
pub mod targets;

pub use self::source::FeedSource;
