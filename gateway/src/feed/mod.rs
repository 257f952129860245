//! The users of the [change feed](holdfast_wire::feed): event notifications, and clients that pull.
//!
//! [`rules`] select the changes that a target gets, and [`event`] turns a change into JSON. [`delivery`] moves the
//! cursors, and [`target`] speaks the protocols.

pub mod delivery;
pub mod event;
pub mod rules;
pub mod target;
