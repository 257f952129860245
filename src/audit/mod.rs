//! The audit log of this process, and the search in the recent records of the whole cluster.

pub mod activity;
pub mod log;
