//! Live migration of a bucket from a remote store while clients keep using it.
//!
//! The root group keeps one [`Migration`] per bucket. Its [`MigrationOrigin`] is also stored in the bucket,
//! which is how shards and gateways learn the [`MigrationStage`]. Shards keep a [`KeyState`] per key and ingest
//! versions with [`IngestVersion`].

mod key;
mod record;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::key::{
    IngestContent, IngestVersion, KeySelection, KeyState, KeyStates, STAGING, ShardBucketState, VERSIONS_MAX,
    VersionRank, had_id, ingested_seq, seq_of,
};
pub use self::record::{
    Migration, MigrationChange, MigrationCounts, MigrationCursor, MigrationFindings, SourceSettings,
};
use crate::bucket::Bucket;
use crate::remote::RemoteBucket;

/// The stage of a migration.
///
/// ```text
/// Announced ─▶ Draining ─▶ Opening ─▶ Copying ─▶ Comparing ─▶ Compared ◀─▶ Finishing ─▶ Finished
///     │           │                      └───────────┴─────┬─────┴─────────────┘
///     └───────────┴─▶ Aborted ◀─ Closing ◀─ Frozen ◀─ Reviewing
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigrationStage {
    /// The bucket is still remote. Gateways check with the root group before each request and register their writes.
    Announced,
    /// New writes wait until the registered ones have ended.
    Draining,
    /// Nothing is written to the source any more. Writes wait until every shard knows the stage.
    Opening,
    /// Clients write locally while the source's objects are fetched.
    Copying,
    /// Source and target are compared, and failed fetches are retried.
    Comparing,
    /// The report is ready.
    Compared,
    /// Source and target are compared for the last time.
    Finishing,
    /// An ordinary local bucket, in which the source's version IDs still work.
    Finished,
    /// An abort was requested, and the changes that it would lose are being collected.
    Reviewing,
    /// The review is repeated while shards reject writes, so that its result is complete.
    Frozen,
    /// The bucket is remote again. Writes wait until no shard serves its local copies.
    Closing,
    /// An ordinary remote bucket.
    Aborted,
}

impl MigrationStage {
    /// The names that are stored and displayed.
    const NAMES: [(Self, &str); 12] = [
        (Self::Announced, "announced"),
        (Self::Draining, "draining"),
        (Self::Opening, "opening"),
        (Self::Copying, "copying"),
        (Self::Comparing, "comparing"),
        (Self::Compared, "compared"),
        (Self::Finishing, "finishing"),
        (Self::Finished, "finished"),
        (Self::Reviewing, "reviewing"),
        (Self::Frozen, "frozen"),
        (Self::Closing, "closing"),
        (Self::Aborted, "aborted"),
    ];

    /// Reads it from a bucket; `None` if the bucket was never migrated or the migration was aborted.
    pub fn of(bucket: &Bucket) -> Option<Self> {
        bucket.configuration.relations.origin.as_ref().map(|origin| origin.stage)
    }

    pub fn as_str(self) -> &'static str {
        Self::NAMES[self as usize].1
    }

    /// Whether gateways send requests to the remote store.
    pub fn is_remote(self) -> bool {
        matches!(self, Self::Announced | Self::Draining | Self::Opening | Self::Closing | Self::Aborted)
    }

    /// Whether the migration has finished or was aborted.
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Finished | Self::Aborted)
    }

    /// Whether gateways present a merged view of source and target.
    pub fn is_migrating(self) -> bool {
        !self.is_remote() && !self.has_ended()
    }
}

/// The source of a bucket's migration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MigrationOrigin {
    pub stage: MigrationStage,
    /// Distinguishes this migration from earlier ones of the same bucket.
    pub id: u64,
    /// Whether the source bucket is versioned.
    pub versioned: bool,
    /// The remote and the source bucket.
    pub at: RemoteBucket,
}

impl RemoteBucket {
    /// Returns the remote location that a bucket depends on, as a remote bucket or as the source of a running
    /// migration.
    pub fn needed_by(bucket: &Bucket) -> Option<Self> {
        Self::of(bucket).or_else(|| {
            MigrationOrigin::of(bucket).filter(|origin| origin.stage.is_migrating()).map(|origin| origin.at)
        })
    }
}

impl MigrationOrigin {
    /// Reads it from a bucket; `None` if the bucket was never migrated or the migration was aborted.
    pub fn of(bucket: &Bucket) -> Option<Self> {
        bucket.configuration.relations.origin.clone()
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        let [stage, id, versioned, at] = Vec::from_iter(text.splitn(4, ' ')).try_into().ok()?;
        let (stage, _) = MigrationStage::NAMES.into_iter().find(|(_, name)| *name == stage)?;
        Some(Self { stage, id: id.parse().ok()?, versioned: versioned.parse().ok()?, at: RemoteBucket::decode(at)? })
    }
}

/// The format of the stored document.
impl fmt::Display for MigrationOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} {}", self.stage.as_str(), self.id, self.versioned, self.at)
    }
}
