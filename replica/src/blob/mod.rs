//! The immutable data of objects and parts, one file each, with a checksum per block.
//!
//! This module guarantees that:
//! - a blob's name and data are on disk once [`BlobWriter::finish`] succeeds, and an unfinished blob is not visible;
//! - a [`BlobReader`] returns no byte before verifying its block's checksum, which is bound to the blob and offset;
//! - an upload is on disk on a majority, including this node, once [`fanout::receive`] succeeds. A failed or aborted
//!   upload is stored nowhere, except on unreachable nodes, where it is later collected as unreferenced;
//! - a finished blob is deleted only by [`BlobStore::delete`], which takes a
//!   [`DeletionProof`](crate::custody::DeletionProof).
//!
//! From the bottom up: [`format`] (the file format), [`store`] (file names, [`writer`], [`reader`]), [`peer`]
//! (node-to-node transfers), [`fanout`] (the receiver's side of an upload).

mod buffer;
#[cfg(test)]
mod crash_tests;
mod delete;
mod error;
pub mod fanout;
pub mod format;
mod lanes;
#[cfg(test)]
mod measure;
pub mod peer;
mod pins;
pub mod reader;
pub mod rebuild;
mod staged;
pub mod stats;
pub mod store;
pub mod writer;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use error::{BlobError, Damage};
pub use pins::DeletionGuard;
pub use reader::BlobReader;
pub use stats::BlobStats;
pub use store::{BlobOptions, BlobStore, ListedBlob};
pub use writer::BlobWriter;
