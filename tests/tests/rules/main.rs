//! Tests that need no real cluster: the checkers, rules about the source, reference implementations and the simulator.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "it uses real sockets, and reads the source tree"
)]

mod builds;
mod checkers;
mod condition_keys;
mod docs;
mod document_limits;
mod fixed_seeds;
mod formats;
mod layers;
mod page_cache;
mod peer_messages;
mod policy_differential;
mod printing;
mod s3_rules;
mod sim;
mod skips;
mod suites;
mod toolchain;
