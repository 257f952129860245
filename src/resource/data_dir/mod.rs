//! Offline commands for the data directory of a stopped node.

pub mod salvage;
pub mod verify;
