//! The cluster as a whole: its status, format, rebalancing, erasure coding, shard splits, leadership and background workers.

pub mod command;
pub mod erasure;
mod feeds;
pub mod finalize;
mod leader;
pub mod load;
pub mod plan;
pub mod replication;
pub mod report;
pub mod routes;
pub mod site;
mod traffic;
pub mod workers;
