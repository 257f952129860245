//! The life cycle of a server process: startup from its settings, supervision and orderly shutdown.

pub mod announce;
mod cache;
pub mod claims;
pub mod command;
pub mod compose;
pub mod dev;
pub mod error;
pub mod exhaustion;
pub mod gateway;
pub mod initial;
pub mod machine;
pub mod metrics;
pub mod minio;
pub mod ops;
pub mod profile;
pub mod protobuf;
pub mod run;
pub mod sockets;
mod start_watch;
pub mod startup;
pub mod traces;
