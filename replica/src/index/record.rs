//! Row values: the records of every table and their encoding.
//!
//! ```text
//! every record   01 | postcard(fields in the order of the struct)
//! Objects, Versions  01 | postcard(Summary) | postcard(Detail)  listings decode only the summary
//! Blobs          see `blob`
//! Membership     01 | as the Raft adapter encoded it
//! Deleted        01 | postcard(deletion time, cause) | postcard(Summary) | postcard(Detail)
//!                02 | the same, for an object that a history holds
//! Trash, FinishedAt, DeletedAt, Gone   01
//! Bodies         the bytes themselves, no version byte (their table id is the version)
//! ```
//!
//! The first byte is the record's version. Postcard encodes integers wider than `u8`, including `u128` IDs, as LEB128
//! varints. It puts a length before strings and sequences, a byte of 0 or 1 before an option, and the variant index
//! before an enum's fields.

mod blob;

use bytes::Bytes;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::deleted::DeletionCause;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::history::{CHANGE_BYTES, HistoryUsage};
use holdfast_wire::id::{BucketId, ClusterId, Epoch, GroupId, NodeId, ObjectKey, RequestId, Seq, VersionId};
use holdfast_wire::object::{Checksum, Detail, Object, Summary};
use holdfast_wire::placement::{self, HashRange, ShardMap};
use holdfast_wire::recovery::ObjectAccess;
use holdfast_wire::split::Split;
use holdfast_wire::trailing::OmittedField;
use holdfast_wire::usage::QuotaShare;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::command::CommandOutcome;
use crate::position::Position;

pub use blob::BlobRow;
pub use holdfast_wire::deleted::RetainedUsage;
pub use holdfast_wire::usage::Usage;

/// The version of a removed object that a history holds.
const IN_HISTORY: u8 = 2;
/// The version of every other record.
const VERSION: u8 = 1;
/// The value of marker rows, whose key carries all of their information.
pub const MARK: Bytes = Bytes::from_static(&[VERSION]);

/// The bytes are not a record of a known version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the index record is corrupt or has an unknown version")]
pub struct RecordDecodeError;

/// A group's applied position and state hash. This row is written with every entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplyProgress {
    pub position: Option<Position>,
    /// An xxh3 hash chained over all mutations. It is equal on all members that have applied the same entries.
    pub hash: u64,
}

/// The part of the hash space that a shard owns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardRecord {
    pub range: HashRange,
    /// The epoch of the shard's entry in the shard map.
    pub epoch: Epoch,
}

impl ShardRecord {
    /// Whether a key belongs to this shard.
    pub fn holds(&self, bucket: &Bucket, key: &ObjectKey) -> bool {
        self.range.contains(placement::hash(bucket.id, bucket.placement, key))
    }
}

/// The state of the root group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootRecord {
    /// `None` before genesis.
    pub cluster: Option<ClusterId>,
    /// The replication factor: the number of voters that each group should have.
    pub replicas: u8,
    pub next_node: NodeId,
    pub next_bucket: BucketId,
    /// The nodes and the shard map.
    pub layout: Layout,
}

impl Default for RootRecord {
    fn default() -> Self {
        Self { cluster: None, replicas: 0, next_node: NodeId(1), next_bucket: BucketId(1), layout: Layout::default() }
    }
}

/// This shard's share of a bucket's quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaAllowance {
    /// The root log index of the round that set the share. Older rounds are ignored.
    pub round: u64,
    /// The bucket's limit in this shard. [`u64::MAX`] means unlimited.
    pub share: QuotaShare,
}

/// A shard's parent and its latest child.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The shard that this one was split from, and the position of the split in that shard's log.
    pub parent: Option<(GroupId, Position)>,
    /// The shard that was most recently split from this one.
    pub child: Option<GroupId>,
}

impl Lineage {
    /// The last split of the shard `parent`, which has this lineage and holds `range`.
    pub fn last_split(&self, parent: GroupId, range: Option<HashRange>) -> Option<Split> {
        Some(Split { parent, child: self.child?, at: range?.last.checked_add(1)? })
    }
}

/// The root group's record of shard splits. Several may be prepared at once, but only one of them is committed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Splits {
    /// No shard has ever had this ID or a higher one.
    pub next: GroupId,
    oldest: Option<ActiveSplit>,
    /// Omitted while it is empty, as always before format 5.
    extension: OmittedField<SplitsExtension>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct SplitsExtension {
    further: Vec<ActiveSplit>,
    first_tracked: BucketId,
}

impl Splits {
    pub fn new(next: GroupId, mut under_way: Vec<ActiveSplit>, first_tracked: BucketId) -> Self {
        let oldest = (!under_way.is_empty()).then(|| under_way.remove(0));
        let extension = SplitsExtension { further: under_way, first_tracked };
        Self { next, oldest, extension: OmittedField((extension != SplitsExtension::default()).then_some(extension)) }
    }

    /// The same record with other splits under way.
    pub fn with(&self, under_way: Vec<ActiveSplit>) -> Self {
        Self::new(self.next, under_way, self.first_tracked())
    }

    /// The splits that are under way, oldest first.
    pub fn under_way(&self) -> Vec<ActiveSplit> {
        self.oldest.iter().chain(self.extension.0.iter().flat_map(|extension| &extension.further)).copied().collect()
    }

    /// Buckets with a lower ID predate format 5, so they may have had renames that left no mark.
    pub fn first_tracked(&self) -> BucketId {
        self.extension.0.as_ref().map(|extension| extension.first_tracked).unwrap_or_default()
    }

    /// The ID of the next new shard. It is higher than that of any shard that has existed or was planned.
    pub fn next_child(&self, map: &ShardMap) -> GroupId {
        self.next.max(GroupId(map.groups.last().map_or(0, |place| place.group.0) + 1))
    }
}

/// A shard split that is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActiveSplit {
    pub split: Split,
    /// The root log index at which the split was committed, or 0 while it is being prepared.
    pub round: u64,
}

impl ActiveSplit {
    /// Whether the split can no longer be cancelled.
    pub fn is_committed(&self) -> bool {
        self.round > 0
    }
}

/// A request that was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedRequest {
    pub request: RequestId,
    /// The time of its entry, in Unix milliseconds.
    pub at_ms: u64,
    pub outcome: CommandOutcome,
}

/// The fields that locate an open upload in the listing order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadPosition {
    pub bucket: BucketId,
    pub key: ObjectKey,
    /// In Unix milliseconds.
    pub initiated_ms: u64,
}

/// A completed upload and its response, kept so that CompleteMultipartUpload can be retried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishedUpload {
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub seq: Seq,
    pub etag: String,
    /// In Unix milliseconds.
    pub modified_ms: u64,
    pub checksum: Option<Checksum>,
    pub version: Option<VersionId>,
}

/// The progress of building the expiry rows for a bucket's new lifecycle rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reindex {
    /// The table being scanned, as an index into the list of tables whose entries can expire.
    pub table: u8,
    /// The last row that was processed. Empty at the start of the table.
    pub after: Vec<u8>,
}

/// When and why a retained object was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletionRecord {
    /// In Unix milliseconds.
    pub since_ms: u64,
    pub why: DeletionCause,
    /// Whether the bucket's history holds it for its whole window. The record's version stores this.
    #[serde(skip)]
    pub in_history: bool,
}

/// A change of a key's current object, or of that object's ACL or tags.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    /// The previous object, if there was one.
    pub before: Option<Seq>,
    /// The time of the key's previous change, in Unix milliseconds; 0 if the history has none.
    pub since_ms: u64,
    /// The previous ACL and tags. Every change since format 6 has this field, and no earlier one.
    pub access: OmittedField<ObjectAccess>,
}

impl KeyChange {
    /// What the change adds to a history. Its key is stored twice, because of the [`LastChange`].
    pub fn usage(&self, key: &ObjectKey) -> HistoryUsage {
        let size = |access| CHANGE_BYTES + (2 * key.as_str().len() + encode(access).len()) as u64;
        HistoryUsage { objects: 0, bytes: self.access.0.as_ref().map_or(0, size), changes: 1 }
    }
}

/// The newest change of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastChange {
    /// In Unix milliseconds.
    pub time_ms: u64,
    /// The object of which the change made a copy, if it was a rewind or an undelete.
    pub restored: Option<Seq>,
}

pub fn encode<T: Serialize>(record: &T) -> Bytes {
    // Most records are counters and times, which then need no second allocation.
    let mut bytes = Vec::with_capacity(64);
    bytes.push(VERSION);
    postcard::serialize_with_flavor(record, bytes).expect("a record is always encodable").into()
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RecordDecodeError> {
    let (record, rest) = postcard::take_from_bytes(body(bytes)?).map_err(|_| RecordDecodeError)?;
    if rest.is_empty() { Ok(record) } else { Err(RecordDecodeError) }
}

pub fn encode_object(object: &Object) -> Bytes {
    let mut bytes = Vec::with_capacity(192);
    bytes.push(VERSION);
    let bytes = postcard::serialize_with_flavor(&object.summary, bytes).expect("a summary is always encodable");
    postcard::serialize_with_flavor(&object.detail, bytes).expect("a detail is always encodable").into()
}

pub fn decode_object(bytes: &[u8]) -> Result<Object, RecordDecodeError> {
    let (summary, rest) = postcard::take_from_bytes::<Summary>(body(bytes)?).map_err(|_| RecordDecodeError)?;
    let (detail, rest) = postcard::take_from_bytes::<Detail>(rest).map_err(|_| RecordDecodeError)?;
    if rest.is_empty() { Ok(Object { summary, detail }) } else { Err(RecordDecodeError) }
}

pub fn encode_deleted(leaving: DeletionRecord, object: &Object) -> Bytes {
    let mut bytes = Vec::with_capacity(192);
    bytes.push(if leaving.in_history { IN_HISTORY } else { VERSION });
    let bytes = postcard::serialize_with_flavor(&leaving, bytes).expect("two numbers are always encodable");
    let bytes = postcard::serialize_with_flavor(&object.summary, bytes).expect("a summary is always encodable");
    postcard::serialize_with_flavor(&object.detail, bytes).expect("a detail is always encodable").into()
}

pub fn decode_deleted(bytes: &[u8]) -> Result<(DeletionRecord, Object), RecordDecodeError> {
    let in_history = bytes.first() == Some(&IN_HISTORY);
    let fields = if in_history { &bytes[1..] } else { body(bytes)? };
    let (leaving, rest) = postcard::take_from_bytes::<DeletionRecord>(fields).map_err(|_| RecordDecodeError)?;
    let leaving = DeletionRecord { in_history, ..leaving };
    let (summary, rest) = postcard::take_from_bytes::<Summary>(rest).map_err(|_| RecordDecodeError)?;
    let (detail, rest) = postcard::take_from_bytes::<Detail>(rest).map_err(|_| RecordDecodeError)?;
    if rest.is_empty() { Ok((leaving, Object { summary, detail })) } else { Err(RecordDecodeError) }
}

/// Decodes only the summary of an object's record, which is all that a listing needs.
pub fn decode_summary(bytes: &[u8]) -> Result<Summary, RecordDecodeError> {
    postcard::take_from_bytes(body(bytes)?).map(|(summary, _)| summary).map_err(|_| RecordDecodeError)
}

/// Encodes a record whose content is already serialized.
pub fn encode_opaque(content: &[u8]) -> Bytes {
    let mut bytes = Vec::with_capacity(1 + content.len());
    bytes.push(VERSION);
    bytes.extend_from_slice(content);
    bytes.into()
}

/// The inverse of [`encode_opaque`].
pub fn decode_opaque(bytes: &Bytes) -> Result<Bytes, RecordDecodeError> {
    body(bytes)?;
    Ok(bytes.slice(1..))
}

fn body(bytes: &[u8]) -> Result<&[u8], RecordDecodeError> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => Ok(rest),
        _ => Err(RecordDecodeError),
    }
}
