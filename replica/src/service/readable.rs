//! Opens a blob for a GET or a backup: the local copy, or else the local fragment together with those of other members.

use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use holdfast_wire::error::CallError;
use holdfast_wire::extents::{Extent, Extents};
use holdfast_wire::id::{BlobId, GroupId};

use crate::blob::{BlobContent, BlobError, BlobReader, BlobStore, ExpectedBytes, FragmentReader, StoredBlob};
use crate::custody::Custody;
use crate::custody::pending::spot_check;
use crate::erasure::assemble;
use crate::erasure::read::holders;
use crate::file::exhaustion::retry_async;
use crate::index::IndexError;
use crate::member::Member;

/// A blob whose local file is open. Other nodes are not contacted until it is read.
pub struct ReadableBlob {
    group: GroupId,
    blob: BlobId,
    access: BlobAccess,
}

enum BlobAccess {
    Copy(BlobReader),
    /// The reference is weak, because a response body must not keep a stopped node's groups open.
    Assembled(Option<FragmentReader>, Weak<Member>),
}

/// Opens a blob that `group` references. A missing or damaged local file is queued for repair.
///
/// # Errors
/// [`CallError::NotHeld`] if this node has no usable file and the shard keeps only copies, which other replicas serve.
pub async fn open(
    custody: &Custody,
    group: GroupId,
    blob: BlobId,
    expected: ExpectedBytes,
) -> Result<ReadableBlob, CallError> {
    let fragment = match custody.blobs.open_to_read(group, blob, expected).await {
        Ok(Some(StoredBlob::Copy(copy))) => return Ok(ReadableBlob { group, blob, access: BlobAccess::Copy(copy) }),
        Ok(Some(StoredBlob::Fragment(fragment))) => Some(fragment),
        Ok(None) => {
            note_miss(custody, group, blob);
            None
        }
        Err(error) if !error.is_bad_copy() => return Err(error.into()),
        // The blob store records the damage, and the repair worker replaces the blob.
        Err(error) => {
            tracing::warn!(%group, %blob, %error, "failed to open a blob");
            None
        }
    };
    if fragment.is_none() && !custody.member.group(group).is_ok_and(|shard| !shard.index().coding().seats.is_empty()) {
        return Err(CallError::NotHeld);
    }
    Ok(ReadableBlob { group, blob, access: BlobAccess::Assembled(fragment, Arc::downgrade(&custody.member)) })
}

fn note_miss(custody: &Custody, group: GroupId, blob: BlobId) {
    if let Err(error) = report_miss(custody, group, blob) {
        tracing::warn!(%group, %blob, %error, "failed to queue a missing blob for repair");
    }
}

fn report_miss(custody: &Custody, group: GroupId, blob: BlobId) -> Result<(), IndexError> {
    let Ok(shard) = custody.member.group(group) else { return Ok(()) };
    // A backup may ask for a blob that this replica does not know yet, or no longer.
    if shard.index().references(blob)? > 0 && spot_check::is_queued(custody, &shard, blob)? {
        // A blob that clients read does not wait for its turn.
        custody.repair.want(group, blob);
    }
    spot_check::suspect(custody, &shard, blob)
}

/// Opens the further blobs of a read, one at a time. By then they may have been coded, deleted or moved, and the
/// response has begun, so a blob without a local copy is assembled from whatever the members have.
#[derive(Clone)]
pub struct LaterBlobs {
    store: BlobStore,
    /// The references are weak for the same reason as that of [`BlobAccess::Assembled`].
    custody: Weak<Custody>,
    member: Weak<Member>,
    group: GroupId,
}

impl LaterBlobs {
    pub fn new(custody: &Arc<Custody>, group: GroupId) -> Self {
        let member = Arc::downgrade(&custody.member);
        Self { store: custody.blobs.clone(), custody: Arc::downgrade(custody), member, group }
    }

    /// As [`ReadableBlob::read`]. The caller has leased the blobs.
    pub fn read(self, blobs: Extents) -> BoxStream<'static, Result<Bytes, CallError>> {
        let open = move |extent: Extent| {
            let later = self.clone();
            let expected = ExpectedBytes::of_extent(&extent);
            async move { later.open(BlobId(extent.id), expected).await.read(extent.range) }
        };
        stream::iter(blobs).then(open).flatten().boxed()
    }

    async fn open(self, blob: BlobId, expected: ExpectedBytes) -> ReadableBlob {
        let group = self.group;
        // A response that has begun cannot be refused, so it waits for a descriptor.
        let file = retry_async(|| self.file(blob, expected)).await.unwrap_or_else(|error| {
            tracing::warn!(%group, %blob, %error, "failed to open a blob");
            None
        });
        let access = match file {
            Some(StoredBlob::Copy(copy)) => BlobAccess::Copy(copy),
            Some(StoredBlob::Fragment(fragment)) => BlobAccess::Assembled(Some(fragment), self.member),
            None => BlobAccess::Assembled(None, self.member),
        };
        ReadableBlob { group, blob, access }
    }

    async fn file(&self, blob: BlobId, expected: ExpectedBytes) -> Result<Option<StoredBlob>, BlobError> {
        if let Some(file) = self.store.open_to_read(self.group, blob, expected).await? {
            return Ok(Some(file));
        }
        if let Some(custody) = self.custody.upgrade() {
            note_miss(&custody, self.group, blob);
        }
        self.store.open_set_aside(blob).await
    }
}

impl ReadableBlob {
    /// Whether reading it may depend on other nodes.
    pub fn is_assembled(&self) -> bool {
        matches!(self.access, BlobAccess::Assembled(..))
    }

    pub fn id(&self) -> BlobId {
        self.blob
    }

    /// The local file, if there is one.
    pub fn into_file(self) -> Option<StoredBlob> {
        match self.access {
            BlobAccess::Copy(copy) => Some(StoredBlob::Copy(copy)),
            BlobAccess::Assembled(fragment, _) => fragment.map(StoredBlob::Fragment),
        }
    }

    /// Streams the verified bytes of `range`. The only error is [`CallError::NotHeld`].
    pub fn read(self, range: Range<u64>) -> BoxStream<'static, Result<Bytes, CallError>> {
        let Self { group, blob, access } = self;
        match access {
            BlobAccess::Copy(copy) => {
                let failed = move |error: BlobError| {
                    tracing::warn!(%group, %blob, %error, "failed to read a blob");
                    CallError::NotHeld
                };
                copy.read(range).map_err(failed).boxed()
            }
            BlobAccess::Assembled(fragment, member) => assemble::read(holders(fragment, &member, group), blob, range),
        }
    }

    /// The whole blob. Fails with [`CallError::NotHeld`] if its first stripe cannot be assembled.
    pub async fn content(self) -> Result<BlobContent, CallError> {
        let Self { group, blob, access } = self;
        match access {
            BlobAccess::Copy(copy) => Ok(copy.content()),
            BlobAccess::Assembled(fragment, member) => {
                Box::pin(assemble::whole(holders(fragment, &member, group), blob)).await.map_err(|error| {
                    tracing::warn!(%group, %blob, %error, "failed to assemble a blob");
                    CallError::NotHeld
                })
            }
        }
    }
}
