//! Adapters to openraft, which alone decides what is committed. [`types`] fixes the type configuration and is the one home of conversions between
//! openraft's types and our own persisted and transmitted forms.

pub mod commit_tracker;
pub mod early;
pub mod log;
pub mod machine;
pub mod message;
pub mod network;
mod piggyback;
pub mod snapshot;
pub mod types;
