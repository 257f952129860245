//! The root group's record of a migration: everything that another gateway needs to resume it, and the report.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{MigrationOrigin, MigrationStage};
use crate::bucket::Bucket;
use crate::configuration::Versioning;
use crate::id::{BucketId, BucketName};
use crate::lock::BucketLock;
use crate::remote::RemoteBucket;

/// Maximum number of findings that a report lists. The rest are only counted.
const NAMED_MAX: usize = 100;

/// A bucket's most recent migration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    pub bucket: BucketId,
    pub name: BucketName,
    /// Incremented every time the record is saved.
    pub revision: u64,
    /// The source and the stage.
    pub origin: MigrationOrigin,
    /// The gateway that runs the migration. Another takes over if the revision stops advancing.
    pub worker: Option<u64>,
    /// The writes in flight to the source. Saving the record does not change them.
    pub writes: BTreeSet<u64>,
    /// The settings that the bucket adopts in [`MigrationStage::Opening`].
    pub settings: SourceSettings,
    /// Everything in the source up to this position has been copied.
    pub copied: MigrationCursor,
    /// The last key that the current pass has processed.
    pub after: String,
    /// The totals of the current pass.
    pub seen: MigrationCounts,
    /// The keys that the current pass found missing or different.
    pub differences: MigrationFindings,
    /// Keys whose differences do not block finishing. An entry that ends in `*` is a prefix.
    pub accepted: Vec<String>,
    /// The local changes by clients that the last abort review found.
    pub changes: MigrationFindings,
    /// Whether an abort may discard those changes.
    pub discard: bool,
    /// The stage to return to if an abort is refused.
    pub resume: MigrationStage,
    /// The reason why the last command was refused.
    pub refusal: Option<String>,
    /// What the worker waits for.
    pub waiting: Option<String>,
    /// Notes that need the operator's attention.
    pub notes: Vec<String>,
}

impl Migration {
    /// Creates the record of a newly requested migration.
    pub fn new(bucket: &Bucket, at: RemoteBucket, id: u64) -> Self {
        Self {
            bucket: bucket.id,
            name: bucket.name.clone(),
            revision: 0,
            origin: MigrationOrigin { stage: MigrationStage::Announced, id, versioned: false, at },
            worker: None,
            writes: BTreeSet::new(),
            settings: SourceSettings::default(),
            copied: MigrationCursor::Start,
            after: String::new(),
            seen: MigrationCounts::default(),
            differences: MigrationFindings::default(),
            accepted: Vec::new(),
            changes: MigrationFindings::default(),
            discard: false,
            resume: MigrationStage::Copying,
            refusal: None,
            waiting: None,
            notes: Vec::new(),
        }
    }

    /// Whether there is nothing for a gateway to do.
    pub fn rests(&self) -> bool {
        self.worker.is_none() && (self.origin.stage.has_ended() || self.origin.stage == MigrationStage::Compared)
    }

    /// Enters a stage that iterates over all keys.
    pub fn begin_pass(&mut self, stage: MigrationStage) {
        self.origin.stage = stage;
        (self.after, self.seen, self.differences) = Default::default();
    }

    /// Resets the copy progress. After a restore or a salvage, the root group may count objects as copied that the
    /// shards lack.
    pub fn start_over(&mut self) {
        if self.origin.stage.is_migrating() {
            self.begin_pass(MigrationStage::Copying);
            (self.copied, self.worker) = (MigrationCursor::Start, None);
        }
    }

    /// Whether a difference of this key is accepted.
    pub fn accepts(&self, key: &str) -> bool {
        self.accepted.iter().any(|line| line.strip_suffix('*').map_or(line == key, |prefix| key.starts_with(prefix)))
    }
}

/// The configuration of the source bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceSettings {
    /// Whether objects have versions.
    pub versioning: Versioning,
    pub lock: Option<BucketLock>,
    /// The default encryption document.
    pub encryption: Option<String>,
}

/// A position in key order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MigrationCursor {
    /// Before the first key.
    Start,
    /// After this key.
    After(String),
    /// After the last key.
    End,
}

impl MigrationCursor {
    /// Whether it has passed this key.
    pub fn passed(&self, key: &str) -> bool {
        match self {
            Self::Start => false,
            Self::After(last) => key <= last.as_str(),
            Self::End => true,
        }
    }

    /// Whether it has passed all keys with this prefix.
    pub fn passed_all(&self, prefix: &str) -> bool {
        self.passed(prefix) && !matches!(self, Self::After(last) if last.starts_with(prefix))
    }
}

/// The totals that a pass has seen in the source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MigrationCounts {
    pub keys: u64,
    /// Their versions and delete markers.
    pub versions: u64,
    /// The total size of those versions, in bytes.
    pub bytes: u64,
    /// Differences that were accepted.
    pub accepted: u64,
}

/// The keys that a report lists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MigrationFindings {
    /// The total, including keys that are not in `named`.
    pub count: u64,
    /// The first keys, each with a description of the finding.
    pub named: Vec<(String, String)>,
}

impl MigrationFindings {
    pub fn add(&mut self, key: &str, what: &str) {
        self.count += 1;
        if self.named.len() < NAMED_MAX {
            self.named.push((key.to_owned(), what.to_owned()));
        }
    }
}

/// A change to a migration record. Every change is idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigrationChange {
    /// Replaces the previous revision and updates the bucket's documents to match. Returns once every shard has them.
    Save(Box<Migration>),
    /// Like `Save`, but within a stage, so shards are not notified.
    Progress(Box<Migration>),
    /// Registers a write to the source. Rejected unless the stage is [`MigrationStage::Announced`].
    BeginWrite(BucketId, u64),
    /// Unregisters a write that has ended.
    EndWrite(BucketId, u64),
}
