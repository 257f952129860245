//! The parts of a request's handling that exist only for clients of MinIO.

pub mod admin;
pub mod defaults;
pub mod extension;
pub mod health;
pub mod listing;
pub mod replication;
