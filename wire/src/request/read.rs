//! Read requests to a shard, and their responses.

use serde::{Deserialize, Serialize};

use crate::bucket::ReadMode;
use crate::condition::{ReadCondition, ReadRefusal};
use crate::deleted::ListDeleted;
use crate::history::HistoryQuery;
use crate::id::{BucketId, GroupId, ObjectKey, Seq, UploadId, VersionId};
use crate::migration::KeySelection;
use crate::object::{Object, Summary};
use crate::placement::HashRange;
use crate::replication::ListRecords;
use crate::trailing::TrailingField;

/// A read of a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadRequest {
    pub group: GroupId,
    pub freshness: Freshness,
    /// Give up after this many milliseconds.
    pub deadline_ms: u32,
    pub read: Read,
    /// If set, only a shard with exactly this range may respond, because the caller merges pages from several shards.
    pub range: TrailingField<HashRange>,
}

/// The same page of a listing, from several shards of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListShards {
    pub shards: Vec<ListedShard>,
    /// Give up after this many milliseconds.
    pub deadline_ms: u32,
    /// A read that has a [`page_limit`](Read::page_limit).
    pub read: Read,
}

/// One shard of [`ListShards`]. The fields are those of a [`ReadRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedShard {
    pub group: GroupId,
    pub freshness: Freshness,
    pub range: HashRange,
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Freshness {
    /// As the read mode requires. `AtLeast` supplies the bound for `Session`.
    Mode(ReadMode),
    /// The replica must have applied this log index.
    AtLeast(u64),
    /// As the bucket's tags specify. The number is the session's log index, if the client sent one for this shard.
    AsBucketSays(Option<u64>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Read {
    /// An object's record and, unless `head`, its bytes.
    Get(GetObject),
    /// A page of a listing.
    List(ListObjects),
    /// A page of a listing of versions.
    ListVersions(ListVersions),
    /// Open uploads of a bucket. Of their attributes, a replica may send only the storage class.
    ListUploads(ListUploads),
    /// An upload and its parts.
    ListParts {
        bucket: BucketId,
        key: ObjectKey,
        upload: UploadId,
        /// Only parts above this number.
        after: u16,
        /// Maximum number of entries to return.
        limit: u32,
    },
    /// The shard's usage for one bucket or for all.
    Usage {
        /// The bucket; `None`: all.
        bucket: Option<BucketId>,
    },
    /// Upcoming lifecycle expirations, from the expiry index.
    Due {
        bucket: BucketId,
        /// Maximum number of entries to return.
        limit: u32,
    },
    /// Removed objects that are still retained.
    Deleted(ListDeleted),
    /// The migration state of keys.
    KeyStates { bucket: BucketId, keys: KeySelection },
    /// The newest version of a key and the named ones, for replication.
    KeyView { bucket: BucketId, key: ObjectKey, named: Vec<VersionId> },
    /// A page of versions with the digests of their records.
    Records(ListRecords),
    /// A page of a bucket's wrapped data keys.
    Seals {
        bucket: BucketId,
        /// [`SealPage::next`](crate::encryption::rewrap::SealPage::next) of the previous page; empty at the start.
        after: Vec<u8>,
    },
    /// Counts records by master key. The response is `Done`, and its body ends with a
    /// [`Census`](crate::encryption::rewrap::Census).
    Census {
        /// The bucket; `None`: all.
        bucket: Option<BucketId>,
    },
    /// A query on the histories of buckets. It may only be sent once a bucket has one, which requires format 5.
    History(HistoryQuery),
    /// The shard's usage for at most [`PAGE_BUCKETS`](crate::bucket_query::PAGE_BUCKETS) buckets, by ID from `first` on.
    /// Release 0.2.0 cannot read it.
    UsagePage { first: BucketId },
    /// The shard's usage for those of these buckets that have any. Release 0.2.0 cannot read it.
    UsageOf(Vec<BucketId>),
    /// As [`Get`](Self::Get), but the replica may send a [`ReadPlan`](super::ReadPlan) in place of bytes that it would
    /// have to assemble.
    Gather(GetObject),
    /// Counts what a [pause](crate::expiry) holds back. Requires format 6.
    Overdue {
        /// Maximum number of rows of each kind to read.
        limit: u32,
    },
    /// As [`Get`](Self::Get) or [`Gather`](Self::Gather), but the replica may send a
    /// [`PartsExcerpt`](super::PartsExcerpt) in place of the object's parts and pieces. Only for a cluster with
    /// [`EXCERPT_FORMAT`](crate::format::EXCERPT_FORMAT).
    Excerpt { get: GetObject, may_gather: bool },
}

impl Read {
    /// The size of the page, if this is a client's listing of objects, versions or uploads.
    pub fn page_limit(&self) -> Option<u32> {
        match self {
            Self::List(list) => Some(list.limit),
            Self::ListVersions(list) => Some(list.limit),
            Self::ListUploads(list) => Some(list.limit),
            _ => None,
        }
    }
}

/// Reads an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetObject {
    pub bucket: BucketId,
    pub key: ObjectKey,
    /// Whether to return only the metadata.
    pub head: bool,
    pub range: RangeSpec,
    pub condition: ReadCondition,
    /// This version; `None`: the current object.
    pub version: Option<VersionId>,
    /// Read only the version with this sequence number, current or not, and otherwise fail with `NoSuchKey`. Used to
    /// resume an interrupted read.
    pub seq: Option<Seq>,
}

impl GetObject {
    /// Reads the metadata of a version, or of the current object.
    pub fn record(bucket: BucketId, key: ObjectKey, version: Option<VersionId>) -> Self {
        Self { bucket, key, head: true, range: RangeSpec::All, condition: Default::default(), version, seq: None }
    }

    /// Reads the metadata that the write `seq` has stored, even if the object is only retained for undelete by now. No
    /// client's read takes this form for such an object, because its version ID is `null`.
    pub fn record_of_write(bucket: BucketId, key: ObjectKey, seq: Seq) -> Self {
        Self { seq: Some(seq), ..Self::record(bucket, key, Some(VersionId::Of(seq))) }
    }

    /// Resumes this read, which has found the write `seq`, with `count` stored bytes from `first`. The conditions are
    /// not evaluated again, and the object may be only retained for undelete by now.
    pub fn resumed(self, seq: Seq, first: u64, count: u64) -> Self {
        let range = RangeSpec::Stored { first, count };
        Self { range, condition: Default::default(), version: Some(VersionId::Of(seq)), seq: Some(seq), ..self }
    }

    /// Whether this is a [`record_of_write`](Self::record_of_write) or a [`resumed`](Self::resumed) read.
    pub fn includes_retained(&self) -> bool {
        let is_internal = self.head || matches!(self.range, RangeSpec::Stored { .. });
        is_internal && self.seq.is_some_and(|seq| self.version == Some(VersionId::Of(seq)))
    }
}

/// The bytes of an object to read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeSpec {
    #[default]
    All,
    /// The range `bytes=first-last`.
    FromTo {
        first: u64,
        /// The last byte, inclusive.
        last: u64,
    },
    /// The range `bytes=first-`.
    From(u64),
    /// The range `bytes=-count`.
    Suffix(u64),
    /// One part of a multipart object.
    Part(u16),
    /// A range of the stored bytes, regardless of encryption chunk boundaries. Used to resume a read.
    Stored { first: u64, count: u64 },
}

impl RangeSpec {
    /// Resolves the range to an offset and a length within `object`.
    pub fn of(self, object: &Object) -> Result<(u64, u64), NotRead> {
        let size = object.summary.size;
        let unsatisfiable = NotRead::RangeNotSatisfiable { size };
        match self {
            RangeSpec::All => Ok((0, size)),
            RangeSpec::FromTo { first, last } if first <= last && first < size => {
                Ok((first, last.min(size - 1) - first + 1))
            }
            RangeSpec::From(first) if first < size => Ok((first, size - first)),
            // A suffix of an empty object is empty, which RFC 9110 §14.1.2 considers satisfiable.
            RangeSpec::Suffix(count) if count > 0 => Ok((size - count.min(size), count.min(size))),
            RangeSpec::FromTo { .. } | RangeSpec::From(_) | RangeSpec::Suffix(_) => Err(unsatisfiable),
            RangeSpec::Stored { first, count } => {
                let stored: u64 = object.detail.pieces.iter().map(|piece| piece.len).sum();
                let inside = first.checked_add(count).is_some_and(|end| end <= stored);
                if inside { Ok((first, count)) } else { Err(unsatisfiable) }
            }
            RangeSpec::Part(number) => {
                let parts = &object.detail.parts;
                if parts.is_empty() && number == 1 {
                    return Ok((0, size));
                }
                let mut first = 0;
                for part in parts {
                    if part.number == number {
                        return Ok((first, part.size));
                    }
                    first += part.size;
                }
                Err(NotRead::NoSuchPart { parts: parts.len() as u16 })
            }
        }
    }
}

/// A page of a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListObjects {
    pub bucket: BucketId,
    /// Only keys with this prefix.
    pub prefix: String,
    /// Keys that contain this delimiter after the prefix are grouped into common prefixes.
    pub delimiter: Option<String>,
    /// Where the listing continues.
    pub after: ListFrom,
    /// At most this many keys and common prefixes together.
    pub limit: u32,
}

/// `key` up to and including the first delimiter after `prefix`, if there is one. An empty delimiter is ignored.
pub fn common_prefix<'k>(prefix: &str, delimiter: Option<&str>, key: &'k str) -> Option<&'k str> {
    let delimiter = delimiter.filter(|delimiter| !delimiter.is_empty())?;
    let at = key.strip_prefix(prefix)?.find(delimiter)?;
    Some(&key[..prefix.len() + at + delimiter.len()])
}

/// The position at which a listing continues.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListFrom {
    /// At its beginning.
    #[default]
    Start,
    /// After this string, which need not be an existing key.
    After(String),
    /// After every key with this prefix.
    AfterPrefix(String),
}

impl ListFrom {
    /// The key or the prefix. It is empty at the beginning.
    pub fn text(&self) -> &str {
        match self {
            Self::Start => "",
            Self::After(text) | Self::AfterPrefix(text) => text,
        }
    }
}

/// Lists a bucket's versions and delete markers, ordered by key and then newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListVersions {
    pub bucket: BucketId,
    /// Only keys with this prefix.
    pub prefix: String,
    /// As in [`ListObjects`].
    pub delimiter: Option<String>,
    /// Where the listing continues.
    pub after: ListFrom,
    /// With [`ListFrom::After`], continue after this version of that key instead of after all its versions.
    pub after_version: Option<VersionId>,
    /// At most this many versions and common prefixes together.
    pub limit: u32,
}

/// Open uploads of a bucket, ordered by key, then by time of initiation, then by id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListUploads {
    pub bucket: BucketId,
    /// Only keys with this prefix.
    pub prefix: String,
    /// As in [`ListObjects`].
    pub delimiter: Option<String>,
    /// Start after this key, or after this upload of that key.
    pub after: Option<(String, Option<UploadId>)>,
    /// At most this many uploads and common prefixes together.
    pub limit: u32,
}

/// The reason why a read returned no object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotRead {
    /// The bucket does not exist in this shard.
    NoSuchBucket,
    /// No such object.
    NoSuchKey,
    /// The key has no such version.
    NoSuchVersion,
    /// A delete marker.
    DeleteMarker {
        summary: Box<Summary>,
        /// Whether the request specified the marker's version ID, as opposed to finding it as the current version.
        named: bool,
    },
    /// No such upload.
    NoSuchUpload,
    /// A condition does not hold.
    Condition { refusal: ReadRefusal, summary: Box<Summary> },
    /// The range starts beyond the end of the object.
    RangeNotSatisfiable {
        /// The object's size in bytes.
        size: u64,
    },
    /// The object has no such part.
    NoSuchPart {
        /// The number of parts that the object has.
        parts: u16,
    },
    /// The bucket is remote, so the gateway's bucket record is stale.
    Remote,
}

/// A page of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListPage {
    /// Keys in byte order.
    pub objects: Vec<(String, Summary)>,
    /// Common prefixes in byte order.
    pub prefixes: Vec<String>,
    /// Whether more entries follow this page.
    pub more: bool,
}

/// One version in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedVersion {
    pub key: String,
    /// Whether it is the newest of its key.
    pub latest: bool,
    /// The version, or delete marker.
    pub summary: Summary,
}

/// A page of a listing of versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionPage {
    /// Ordered by key (bytewise) and then newest first.
    pub versions: Vec<ListedVersion>,
    /// Common prefixes in byte order.
    pub prefixes: Vec<String>,
    /// Whether more entries follow this page.
    pub more: bool,
}
