//! Commands for the scrub, which verifies all data on a node, and its results.

use serde::{Deserialize, Serialize};

use crate::id::GroupId;

/// An object whose data the responding nodes can neither supply nor rebuild.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadableObject {
    pub group: GroupId,
    /// `s3://BUCKET/KEY`, followed by the version or the kind of entry if it is not a plain object.
    pub name: String,
    /// Whether every node of the cluster has responded.
    pub lost: bool,
}

/// A command for a node's scrub.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScrubCommand {
    /// Reports the state and changes nothing.
    Status,
    /// Starts a scrub unless one is running.
    Start,
}

/// The state of a node's scrub.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubState {
    /// The results so far of the running scrub.
    pub running: Option<ScrubReport>,
    /// The results of the last completed scrub.
    pub last: Option<ScrubReport>,
}

impl ScrubState {
    /// Takes the reports as a node stores them. Before its first scrub, a node stores an empty report of no duration,
    /// from which the interval is counted. That is not a completed scrub, although older releases send it as one.
    pub fn new(running: Option<ScrubReport>, last: Option<ScrubReport>) -> Self {
        Self { running, last: last.filter(|last| *last != ScrubReport::schedule_start(last.started_ms)) }
    }
}

/// What a scrub has found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubReport {
    /// When it began, Unix milliseconds.
    pub started_ms: u64,
    /// When it ended, in Unix milliseconds; 0 while it is running.
    pub finished_ms: u64,
    /// Blobs that were read completely.
    pub blobs: u64,
    /// The total size of those blobs, in bytes.
    pub bytes: u64,
    /// Corrupt blobs, which were queued for repair.
    pub corrupt: u64,
    /// Missing blobs, which were queued for repair.
    pub missing: u64,
    /// Blobs that have been repaired since.
    pub repaired: u64,
    /// The bytes to read, as of the start of the scrub.
    pub total_bytes: u64,
    /// Log entries that were verified.
    pub log_entries: u64,
    /// Groups whose log cannot be read to its end.
    pub log_damaged: u64,
    /// Index files that were verified.
    pub index_files: u64,
    /// Index files that failed verification.
    pub index_damaged: u64,
}

impl ScrubReport {
    /// The stored report of a node that has never been scrubbed.
    pub fn schedule_start(now_ms: u64) -> Self {
        Self { started_ms: now_ms, finished_ms: now_ms, ..Self::default() }
    }
}

/// A node's finding that a scrub takes longer than the interval between two scrubs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowScrub {
    /// The time for all of its blobs, at the rate that it has measured.
    pub needed_ms: u64,
    /// Its setting `scrub-hours`.
    pub interval_ms: u64,
}

/// The maximum number of lost or unreadable objects that a node names for each shard.
pub const NAMED_PER_SHARD: usize = 100;
