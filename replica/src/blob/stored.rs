//! The two forms in which a node stores a blob, and how the store finds out which one it has.

use std::ops::Range;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use holdfast_fragments::assemble::LocalFile;
pub use holdfast_fragments::{BlobForm, HeldBlob};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::planted::PlantedBug;

use super::claim::BlobClaim;
use super::error::BlobError;
use super::fragment_reader::FragmentReader;
use super::read_ahead::ExpectedBytes;
use super::reader::{BlobReader, InheritedLookup};
use super::store::BlobStore;

/// An open file of either form.
#[derive(Clone)]
pub enum StoredBlob {
    Copy(BlobReader),
    Fragment(FragmentReader),
}

impl StoredBlob {
    pub fn held(&self) -> HeldBlob {
        match self {
            Self::Copy(copy) => HeldBlob { len: copy.len(), form: BlobForm::Copy },
            Self::Fragment(fragment) => HeldBlob { len: fragment.len(), form: BlobForm::Fragment(fragment.kind()) },
        }
    }

    pub fn into_copy(self) -> Option<BlobReader> {
        match self {
            Self::Copy(copy) => Some(copy),
            Self::Fragment(_) => None,
        }
    }

    /// Reads and checks every block.
    pub async fn verify(&self) -> Result<(), BlobError> {
        match self {
            Self::Copy(copy) => copy.verify().await,
            Self::Fragment(fragment) => fragment.verify().await,
        }
    }
}

impl LocalFile for StoredBlob {
    fn held(&self) -> HeldBlob {
        Self::held(self)
    }

    fn created_ms(&self) -> u64 {
        match self {
            Self::Copy(copy) => copy.created_ms(),
            Self::Fragment(fragment) => fragment.created_ms(),
        }
    }

    fn original(&self) -> &[u8] {
        match self {
            Self::Copy(copy) => copy.table(),
            Self::Fragment(fragment) => fragment.original(),
        }
    }

    fn copy_bytes(&self, range: Range<u64>) -> BoxStream<'static, Result<Bytes, CallError>> {
        match self {
            Self::Copy(copy) => copy.read(range).map_err(CallError::from).boxed(),
            Self::Fragment(_) => stream::empty().boxed(),
        }
    }

    fn fragment_blocks(&self, stripes: Range<u64>) -> BoxStream<'static, Result<Bytes, CallError>> {
        match self {
            Self::Copy(_) => stream::empty().boxed(),
            Self::Fragment(fragment) => fragment.read(stripes).map_err(CallError::from).boxed(),
        }
    }
}

impl BlobStore {
    /// Opens the copy or fragment of a blob for reading; `None` when neither is here.
    ///
    /// # Errors
    /// [`BlobError::Corrupt`] when the footer is invalid or is another blob's; [`BlobError::Unreadable`];
    /// [`BlobError::Io`] if the process lacks a resource, which says nothing about the file.
    pub async fn open_stored(&self, group: GroupId, id: BlobId) -> Result<Option<StoredBlob>, BlobError> {
        StoredBlob::open(&self.0, group, id, InheritedLookup::InPlace, ExpectedBytes::NONE).await
    }

    /// As [`open_stored`](Self::open_stored), for a download or a repair. A small file of which at least half is
    /// expected is read into the page cache in one pass.
    pub async fn open_to_read(
        &self,
        group: GroupId,
        id: BlobId,
        expected: ExpectedBytes,
    ) -> Result<Option<StoredBlob>, BlobError> {
        StoredBlob::open(&self.0, group, id, InheritedLookup::InPlace, expected).await
    }

    /// As [`open_stored`](Self::open_stored), but `None` for a fragment.
    pub async fn open_blob(&self, group: GroupId, id: BlobId) -> Result<Option<BlobReader>, BlobError> {
        Ok(self.open_stored(group, id).await?.and_then(StoredBlob::into_copy))
    }

    /// What is durably stored of a blob in `group`'s own directory; `None` while the blob is claimed. A file of an older
    /// shard is linked first.
    ///
    /// # Errors
    /// As [`open_stored`](Self::open_stored).
    pub async fn durable(&self, group: GroupId, id: BlobId) -> Result<Option<HeldBlob>, BlobError> {
        loop {
            let was_claimed = self.is_claimed(group, id);
            let stored = StoredBlob::open(&self.0, group, id, InheritedLookup::Link, ExpectedBytes::NONE).await?;
            // A file gets its final name shortly before that name is synced.
            if self.is_claimed(group, id) {
                return Ok(None);
            }
            // Otherwise the claim has just ended, and may have replaced the file that was opened.
            if !was_claimed {
                return Ok(stored.map(|stored| stored.held()));
            }
        }
    }

    /// The length of a [`durable`](Self::durable) copy; `None` for a fragment.
    pub async fn durable_len(&self, group: GroupId, id: BlobId) -> Result<Option<u64>, BlobError> {
        Ok(self.durable(group, id).await?.filter(|held| held.form == BlobForm::Copy).map(|held| held.len))
    }

    /// Takes the exclusive right to write or replace a blob's file.
    ///
    /// # Errors
    /// [`BlobError::Exists`] if the blob is claimed or being written.
    pub fn claim(&self, group: GroupId, id: BlobId) -> Result<BlobClaim, BlobError> {
        BlobClaim::new(&self.0, group, id)
    }

    /// Whether a blob is claimed or being written, so that its file may be about to change.
    pub fn is_claimed(&self, group: GroupId, id: BlobId) -> bool {
        let claimed = self.0.claimed.lock().contains_key(&(group, id));
        let unsynced = || self.has_failed() && self.0.unsynced.lock().contains(&(group, id));
        (claimed || unsynced()) && !PlantedBug::ClaimIgnored.is_planted()
    }
}
