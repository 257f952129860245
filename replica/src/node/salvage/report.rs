//! What a salvage finds, what it loses, and why it fails.

use std::collections::BTreeMap;
use std::path::PathBuf;

use holdfast_wire::id::{BucketId, ClusterId, GroupId, ObjectKey};
use holdfast_wire::placement::HashRange;

use crate::blob::BlobError;
use crate::format::FormatError;
use crate::index::{BlobReference, Index, IndexError, ReferenceKind};
use crate::log::LogError;
use crate::node::blob_dir::BlobDirError;
use crate::node::{DiskRoom, IdentityError, NoDiskRoom};

/// Why a salvage failed.
#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    /// The directory has no identity file.
    #[error("data directory {0} does not belong to a cluster")]
    Nobodys(PathBuf),
    /// An I/O error in the data directory.
    #[error("data directory {path}: {source}")]
    Data { path: PathBuf, source: std::io::Error },
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Log(#[from] LogError),
    /// Reading or writing a group's log failed.
    #[error("failed to access the log of group {group}: {source}")]
    Entries { group: GroupId, source: std::io::Error },
    #[error("failed to access the index of group {group}: {source}")]
    Index { group: GroupId, source: IndexError },
    #[error(transparent)]
    Blobs(#[from] BlobError),
    #[error(transparent)]
    BlobDir(#[from] BlobDirError),
    /// A further data directory has separate blobs, which are not where it has recorded them.
    #[error(
        "the blobs of data directory {path} are no longer in {recorded}; \
         give --with their directory too, or give up the missing blobs with --lose-coded"
    )]
    BlobsElsewhere { path: PathBuf, recorded: PathBuf },
    /// Without the root group there are no buckets, users or shard map.
    #[error(
        "this node held no copy of the root group, which stores the buckets, users and shard map. \
         Add the data directories of other nodes with --with DIR, or restore a backup"
    )]
    NoRoot,
    /// A further directory holds the data of another cluster.
    #[error("data directory {path} belongs to cluster {found}, not to cluster {wanted}")]
    OtherCluster { path: PathBuf, found: ClusterId, wanted: ClusterId },
    /// This many coded blobs have too few intact fragments.
    #[error(
        "{0} erasure-coded blobs cannot be rebuilt, because too few of their fragments were found. Add the data \
         directories of other nodes with --with DIR, or give up their objects with --lose-coded"
    )]
    CodedLost(u64),
    /// A further directory has become unreadable.
    #[error("{0}. The preview did not show that, so run the command again")]
    FailedSincePreview(String),
    #[error(transparent)]
    Format(#[from] FormatError),
    /// Blobs are useless without the index that names them.
    #[error(
        "no directory has a readable replica of shard {0}, but a --with directory has its blobs. Add a data directory \
         that has its log and index with --with DIR, or give up its objects with --lose-coded"
    )]
    ShardElsewhere(GroupId),
    #[error(transparent)]
    Room(#[from] NoDiskRoom),
}

/// What a data directory holds of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurvivingGroup {
    pub group: GroupId,
    /// The group's hash range; `None` for the root group.
    pub range: Option<HashRange>,
    /// `None` if no directory has a copy of the group. Otherwise the time of the newest entry in Unix milliseconds,
    /// if the log still contains it.
    pub copy: Option<Option<u64>>,
    /// The other directory from which the group is taken, because it has the newest replica.
    pub source: Option<PathBuf>,
    /// How many referenced blobs are missing from this disk and cannot be rebuilt from the other directories.
    pub missing_blobs: u64,
}

/// What a data directory holds of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurvivingData {
    pub cluster: ClusterId,
    /// The names of its nodes.
    pub nodes: Vec<String>,
    /// The names of the other nodes that are still running.
    pub running: Vec<String>,
    /// Its replication factor.
    pub replicas: u8,
    /// Its data format.
    pub format: u8,
    /// Its groups, root first.
    pub groups: Vec<SurvivingGroup>,
    /// The names of its remotes, whose secrets a salvage removes.
    pub remotes: Vec<String>,
    pub rebuild: RebuildPreview,
    /// Why replicas of other directories are left out.
    pub warnings: Vec<String>,
}

/// What becomes of the blobs of which this node has no whole copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebuildPreview {
    /// The number of blobs that are rebuilt from fragments or copied from other directories.
    pub blobs: u64,
    /// The disk space for those copies.
    pub room: DiskRoom,
    /// The number of coded blobs that cannot be rebuilt.
    pub lost_blobs: u64,
    /// The objects that are lost with them, except those that only the last entries of a log have written.
    pub lost: Vec<LostObject>,
    /// The shards of which there is no replica, although another directory has their blobs.
    pub elsewhere: Vec<GroupId>,
}

/// An object or open upload that is lost because this node lacks its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostObject {
    /// The bucket's name.
    pub bucket: String,
    pub key: ObjectKey,
    /// The S3 version id, in a versioned bucket.
    pub version: Option<String>,
    /// Whether it was an upload that had not been completed.
    pub upload: bool,
    /// Whether it was already deleted or overwritten, and kept only for `undelete`.
    pub deleted: bool,
}

impl SurvivingData {
    /// Checks that the disk has room, and that no coded blob is lost unless `lose_coded` allows it.
    pub fn check(&self, lose_coded: bool) -> Result<(), SalvageError> {
        if self.rebuild.lost_blobs > 0 && !lose_coded {
            return Err(SalvageError::CodedLost(self.rebuild.lost_blobs));
        }
        if let Some(shard) = self.rebuild.elsewhere.first().filter(|_| !lose_coded) {
            return Err(SalvageError::ShardElsewhere(*shard));
        }
        Ok(self.rebuild.room.check()?)
    }
}

impl LostObject {
    /// Describes entries of `index` for the operator.
    pub(super) fn all(index: &Index, references: Vec<BlobReference>) -> Vec<Self> {
        let buckets: BTreeMap<BucketId, String> =
            index.buckets().iter().map(|bucket| (bucket.id, bucket.name.to_string())).collect();
        let describe = |BlobReference { bucket, key, named }| {
            let bucket = buckets.get(&bucket).cloned().unwrap_or_else(|| format!("bucket {bucket}"));
            let version = match &named {
                ReferenceKind::Version(summary) => summary.versioned.then(|| summary.version().to_string()),
                ReferenceKind::Deleted(_) | ReferenceKind::Upload(_) => None,
            };
            let (upload, deleted) =
                (matches!(named, ReferenceKind::Upload(_)), matches!(named, ReferenceKind::Deleted(_)));
            Self { bucket, key, version, upload, deleted }
        };
        references.into_iter().map(describe).collect()
    }
}
