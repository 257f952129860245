//! Offline commands for the data directory of a stopped node.

pub mod move_blobs;
pub mod salvage;
pub mod verify;
