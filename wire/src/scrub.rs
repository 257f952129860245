//! Commands for the scrub, which verifies all data on a node, and its results.

use serde::{Deserialize, Serialize};

/// The path for sending a [`ScrubCommand`]. The response is a [`ScrubState`].
pub const SCRUB: &str = "/scrub";
/// The path for listing some of the objects whose data no node can supply or rebuild. It takes `()`, and the response
/// is a `Vec<String>`.
pub const SCRUB_LOST: &str = "/scrub/lost";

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
