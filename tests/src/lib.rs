//! The test harness: real processes ([`cluster`]), clients that report exact outcomes ([`client`]), a workload that
//! records its operations ([`history`]) and checkers over that history ([`check`]).
//!
//! Nothing here is part of the product: it uses the real clock, files and sockets.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "tests of real processes use the real clock, files and sockets"
)]

pub mod bench;
pub mod body;
pub mod check;
pub mod client;
pub mod cluster;
pub mod failure;
pub mod fault;
pub mod history;
pub mod nats;
pub mod plot;
pub mod prove;
pub mod proxy;
pub mod redis;
pub mod rng;
pub mod sim;
pub mod sites;
pub mod skip;
pub mod storm;
pub mod wait;
pub mod webhook;
