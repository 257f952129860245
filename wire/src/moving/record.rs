//! Root's record of a move: all that another gateway needs to go on with it, and the report.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Origin, Stage};
use crate::bucket::Bucket;
use crate::configuration::Versioning;
use crate::elsewhere::Elsewhere;
use crate::id::{BucketId, BucketName};
use crate::lock::BucketLock;

/// Findings that a report names; the others are counted.
const NAMED_MAX: usize = 100;

/// A bucket's last move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The bucket.
    pub bucket: BucketId,
    /// Its name.
    pub name: BucketName,
    /// Counts how often the record was saved.
    pub revision: u64,
    /// Where from, and how far it is.
    pub origin: Origin,
    /// The gateway that works on it. Another takes over when the revision stands still.
    pub worker: Option<u64>,
    /// Writes on their way to the other store. Saving leaves them as they are.
    pub writes: BTreeSet<u64>,
    /// What the bucket takes over in [`Stage::Opening`].
    pub settings: Settings,
    /// Up to where the other store has nothing that is still to come.
    pub copied: Cursor,
    /// The last key that the pass under way has dealt with.
    pub after: String,
    /// What that pass has seen.
    pub seen: Counts,
    /// What it has found missing or different.
    pub differences: Findings,
    /// Keys whose differences do not hold up the end; one that ends in `*` is a prefix.
    pub accepted: Vec<String>,
    /// What clients had changed here when an abort looked last.
    pub changes: Findings,
    /// Whether an abort may give that up.
    pub discard: bool,
    /// The stage to return to if an abort is refused.
    pub resume: Stage,
    /// Why what was asked for last was not done.
    pub refusal: Option<String>,
    /// What the worker waits for.
    pub waiting: Option<String>,
    /// What the operator has to see to.
    pub notes: Vec<String>,
}

impl Move {
    /// One that has just been asked for.
    pub fn new(bucket: &Bucket, at: Elsewhere, id: u64) -> Self {
        Self {
            bucket: bucket.id,
            name: bucket.name.clone(),
            revision: 0,
            origin: Origin { stage: Stage::Announced, id, versioned: false, at },
            worker: None,
            writes: BTreeSet::new(),
            settings: Settings::default(),
            copied: Cursor::Start,
            after: String::new(),
            seen: Counts::default(),
            differences: Findings::default(),
            accepted: Vec::new(),
            changes: Findings::default(),
            discard: false,
            resume: Stage::Copying,
            refusal: None,
            waiting: None,
            notes: Vec::new(),
        }
    }

    /// Whether there is nothing for a gateway to do.
    pub fn rests(&self) -> bool {
        self.worker.is_none() && (self.origin.stage.has_ended() || self.origin.stage == Stage::Compared)
    }

    /// Enters a stage that goes through all keys.
    pub fn begin_pass(&mut self, stage: Stage) {
        self.origin.stage = stage;
        (self.after, self.seen, self.differences) = Default::default();
    }

    /// Forgets how far the copy was: after a restore or a salvage, root may count as copied what the shards lack.
    pub fn start_over(&mut self) {
        if self.origin.stage.is_moving() {
            self.begin_pass(Stage::Copying);
            (self.copied, self.worker) = (Cursor::Start, None);
        }
    }

    /// Whether a difference of this key is accepted.
    pub fn accepts(&self, key: &str) -> bool {
        self.accepted.iter().any(|line| line.strip_suffix('*').map_or(line == key, |prefix| key.starts_with(prefix)))
    }
}

/// How the bucket is set up in the other store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Whether objects have versions.
    pub versioning: Versioning,
    /// Object Lock.
    pub lock: Option<BucketLock>,
    /// Default encryption, as its document.
    pub encryption: Option<String>,
}

/// A place in the order of keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cursor {
    /// Before all.
    Start,
    /// Behind this one.
    After(String),
    /// Behind all.
    End,
}

impl Cursor {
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

/// How much a pass has seen in the other store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Keys.
    pub keys: u64,
    /// Their versions and delete markers.
    pub versions: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Differences that were accepted.
    pub accepted: u64,
}

/// Keys that a report is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Findings {
    /// How many.
    pub count: u64,
    /// The first ones, each with what was found.
    pub named: Vec<(String, String)>,
}

impl Findings {
    /// One more.
    pub fn add(&mut self, key: &str, what: &str) {
        self.count += 1;
        if self.named.len() < NAMED_MAX {
            self.named.push((key.to_owned(), what.to_owned()));
        }
    }
}

/// A change of a move. Each bears repetition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveChange {
    /// Replaces the record of the revision before, and sets the bucket's documents by it. Answered when every shard has them.
    Save(Box<Move>),
    /// The same within a stage: shards are not told.
    Progress(Box<Move>),
    /// Registers a write to the other store. Refused unless the stage is [`Stage::Announced`].
    BeginWrite(BucketId, u64),
    /// That write has ended.
    EndWrite(BucketId, u64),
}
