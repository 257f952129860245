//! Blobs as blocks and fragments, for both gateways and replicas. Nothing here opens a file or knows about Raft.
//!
//! From the bottom up: [`format`] (the checksums of a copy), [`fragment`] (the code, and the checksums of a fragment),
//! [`encode`] (from blocks to either file), [`peer`] (the requests to a blob's holders), [`assemble`] (reading a blob
//! from whatever its holders have).
//! [`fanout`] sends an upload to its holders, and [`direct`] describes the uploads that are sent as fragments.
//! [`progress`] decides when an upload or a write has stalled. [`protocol`] declares the calls.

pub mod assemble;
pub mod content;
pub mod direct;
pub mod encode;
mod error;
pub mod fanout;
#[cfg(test)]
mod fixtures;
mod form;
pub mod format;
pub mod fragment;
pub mod peer;
pub mod progress;
pub mod protocol;
mod sum;

pub use error::{BlobError, Damage};
pub use form::{BlobForm, HeldBlob};
