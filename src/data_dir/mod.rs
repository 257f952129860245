//! A node's data directory, as both a server process and the offline commands open it.

pub mod factor;
mod foreign;
pub mod index;
pub mod lock;
pub mod unusable;
