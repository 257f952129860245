//! The history of a run: every operation, with its interval and what is known of its outcome.
//!
//! *Unknown is not failed*: a write without a clear answer may apply later, or never.

use std::io::Write;
use std::path::Path;

use holdfast_wire::id::Seq;
use serde::{Deserialize, Serialize};

use crate::history::versioned::Versioned;

mod answer;
pub mod client;
pub mod gap;
pub mod pretend;
pub mod statuses;
pub mod versioned;
pub mod workload;

/// The end time of an operation without a response.
pub const NEVER: u64 = u64::MAX;

/// One operation on one key (or one listing).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// Each client performs one operation at a time.
    pub client: u32,
    /// The key, or the prefix of a listing.
    pub key: String,
    pub op: Op,
    /// Nanoseconds since the run's start.
    pub start: u64,
    /// Nanoseconds since the run's start, or [`NEVER`] for a write with unknown outcome.
    pub end: u64,
    pub outcome: Outcome,
    /// The response's `x-holdfast-seq`: the log index of a change, or the applied index of a read.
    pub seq: Option<Seq>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Op {
    /// Put, copy or complete-multipart: makes `write` the key's value.
    Write(Written),
    /// Deletes the key's value.
    Delete,
    /// Get, range get or head.
    Read,
    /// All pages of a listing.
    List { delimiter: Option<String> },
}

/// The value of a write.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Written {
    /// Unique over the run.
    pub write: u64,
    /// The size in bytes.
    pub size: u64,
    /// ETag without quotes, where the client knows it.
    pub etag: Option<String>,
    pub condition: Condition,
}

/// A precondition of a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    None,
    /// The key must not exist (`If-None-Match: *`).
    Absent,
    /// `If-Match` with this ETag.
    Match(String),
}

/// What is known of an operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    /// A write that was acknowledged.
    Done,
    /// The result of a read.
    Saw(Option<Seen>),
    /// A conditional write was rejected because of the existing value (412).
    RefusedPresent,
    /// A conditional write was rejected because no value exists (404 on `If-Match`).
    RefusedAbsent,
    Listed {
        /// Keys in the order given, over all pages.
        keys: Vec<String>,
        /// Common prefixes in the order given.
        prefixes: Vec<String>,
        /// Problems with the pages themselves.
        faults: Vec<String>,
        /// The pages, where there is no delimiter.
        #[serde(default)]
        pages: Vec<Page>,
    },
    /// The operation certainly had no effect and returned no information.
    Failed(String),
    /// A write that was tampered with in transit was acknowledged.
    Forged(String),
    /// The operation may or may not have taken effect.
    Unknown(String),
}

/// One page of a listing without a delimiter.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Page {
    /// Nanoseconds since the run's start.
    pub start: u64,
    /// Nanoseconds since the run's start.
    pub end: u64,
    /// The page starts after this key.
    pub after: Option<String>,
    /// The page's last key, or `None` on the last page.
    pub last: Option<String>,
    /// Keys and ETags without quotes, in the order given.
    pub entries: Vec<(String, String)>,
}

/// The value that a read returned.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Seen {
    /// The write that made it, by the object's metadata.
    pub write: u64,
    /// Bytes of the whole object.
    pub size: u64,
    /// ETag without quotes.
    pub etag: String,
    /// Why the body failed verification.
    pub fault: Option<String>,
}

/// All records of a run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// In no particular order.
    pub records: Vec<Record>,
    /// The operations on the versioned bucket, in no particular order.
    pub versioned: Vec<Versioned>,
}

impl History {
    pub fn extend(&mut self, other: Self) {
        self.records.extend(other.records);
        self.versioned.extend(other.versioned);
    }

    pub fn operations(&self) -> usize {
        self.records.len() + self.versioned.len()
    }

    /// Changes that were acknowledged.
    pub fn acknowledged(&self) -> usize {
        let changes = self.records.iter().filter(|record| record.may_have_applied() && record.acknowledged());
        changes.count() + self.versioned.iter().filter(|record| record.acknowledged()).count()
    }

    /// Keys of both buckets.
    pub fn keys(&self) -> usize {
        self.by_key().len() + versioned::by_key(&self.versioned).len()
    }

    /// The records of each key, listings left out, in order of key and start.
    pub fn by_key(&self) -> std::collections::BTreeMap<&str, Vec<&Record>> {
        let mut keys = std::collections::BTreeMap::<&str, Vec<&Record>>::new();
        for record in self.records.iter().filter(|record| !matches!(record.op, Op::List { .. })) {
            keys.entry(&record.key).or_default().push(record);
        }
        for records in keys.values_mut() {
            records.sort_by_key(|record| (record.start, record.end));
        }
        keys
    }

    /// Saves the history as JSON lines.
    pub fn save(&self, path: &Path) -> std::io::Result<()> {
        let mut file = std::io::BufWriter::new(std::fs::File::create(path)?);
        for record in &self.records {
            serde_json::to_writer(&mut file, record)?;
            file.write_all(b"\n")?;
        }
        for record in &self.versioned {
            serde_json::to_writer(&mut file, record)?;
            file.write_all(b"\n")?;
        }
        file.flush()
    }
}

impl Record {
    /// The write, if it is one.
    pub fn as_write(&self) -> Option<&Written> {
        match &self.op {
            Op::Write(write) => Some(write),
            _ => None,
        }
    }

    /// Whether it may have changed its key, because it was acknowledged or its outcome is unknown.
    pub fn may_have_applied(&self) -> bool {
        matches!(self.op, Op::Write(_) | Op::Delete) && matches!(self.outcome, Outcome::Done | Outcome::Unknown(_))
    }

    pub fn acknowledged(&self) -> bool {
        matches!(self.outcome, Outcome::Done)
    }
}
