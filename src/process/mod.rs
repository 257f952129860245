//! The life cycle of a server process: startup from its settings, supervision and orderly shutdown.

pub mod announce;
pub mod clock;
pub mod command;
pub mod compose;
pub mod container;
pub mod dev;
pub mod error;
pub mod gateway;
pub mod index;
pub mod initial;
pub mod keys;
pub mod lock;
pub mod logging;
pub mod metrics;
pub mod ops;
pub mod profile;
pub mod protobuf;
pub mod run;
pub mod sockets;
pub mod startup;
pub mod traces;
pub mod unusable;
