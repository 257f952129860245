//! The immutable data of objects and parts, one file each, with a checksum per block.
//!
//! This module guarantees that:
//! - a blob's name and data are on disk once [`BlobWriter::finish`] succeeds, and an unfinished blob is not visible;
//! - a [`BlobReader`] returns no byte before verifying its block's checksum, which is bound to the blob and offset;
//! - an upload is on disk on a majority, including this node, once [`fanout::receive`] succeeds. A failed or aborted
//!   upload is stored nowhere, except on unreachable nodes, where it is later collected as unreferenced;
//! - a file is replaced only by one that has been checked and synced, be it a copy or a fragment ([`BlobClaim`]);
//! - a finished blob is deleted only by [`BlobStore::delete`], which takes a [`DeletionProof`]. Reads that
//!   have [`leases`] on it still finish.
//!
//! From the bottom up: [`format`] (the file of a copy), [`fragment`] (the file of a fragment), [`store`] (file names,
//! [`writer`], [`reader`]), [`peer`] (node-to-node transfers), [`fanout`] (the receiver's side of an upload). The store
//! only keeps fragments. `erasure` decides which one a node needs, and assembles blobs from them. [`marker`] and
//! [`DiskPair`] tie a store on a disk of its own to its data directory.

mod buffer;
mod claim;
#[cfg(test)]
mod claim_tests;
mod commit;
#[cfg(test)]
mod crash_tests;
mod delete;
#[cfg(test)]
mod device_tests;
mod directories;
mod error;
pub mod fanout;
mod form_writer;
mod fragment_reader;
mod inherit;
mod lanes;
pub mod leases;
pub mod marker;
#[cfg(test)]
mod measure;
mod names;
mod offline;
mod pair;
pub mod peer;
mod pins;
mod position;
mod progress;
mod queue;
mod read_ahead;
#[cfg(test)]
mod read_ahead_tests;
mod read_budget;
pub mod reader;
pub mod refill_batch;
mod set_aside;
mod staged;
pub mod stats;
pub mod store;
mod stored;
pub mod verbatim;
mod verify;
pub mod writer;

#[cfg(test)]
pub(crate) mod tests;

pub use claim::BlobClaim;
pub use content::BlobContent;
pub use delete::DeletionProof;
pub use error::{BlobError, Damage};
pub use form_writer::FormWriter;
pub use fragment::FragmentFooter;
pub use fragment_reader::FragmentReader;
use holdfast_fragments::{content, encode};
pub use holdfast_fragments::{format, fragment};
pub use pair::DiskPair;
pub use pins::DeletionGuard;
pub use progress::BlobProgress;
pub use queue::WorkClass;
pub use read_ahead::ExpectedBytes;
pub use reader::BlobReader;
pub use stats::BlobStats;
pub use store::{BlobOptions, BlobStore};
pub use stored::{BlobForm, HeldBlob, StoredBlob};
pub use verbatim::BlobFileState;
pub use writer::BlobWriter;
