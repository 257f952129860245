//! The stored result of the regular `site check`, which every gateway reports.

use serde::{Deserialize, Serialize};

/// The state of the background job that runs the check at a primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteCheckState {
    /// Incremented by every save.
    pub revision: u64,
    /// The gateway that runs the job.
    pub worker: Option<u64>,
    /// Why the worker's last step failed.
    pub waiting: Option<String>,
    /// When the next check is due, in Unix milliseconds.
    pub due_ms: u64,
    pub last: Option<SiteCheckSummary>,
}

/// Times are Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteCheckSummary {
    pub began_ms: u64,
    pub ended_ms: u64,
    pub problems: u32,
    pub first_problems: Vec<String>,
    /// The number of buckets that were checked.
    pub buckets: u32,
    /// The number of objects that were read at both sites.
    pub objects: u32,
}

impl SiteCheckState {
    /// Forgets the result, which was about another role or partner, and takes the job from its worker.
    pub fn reset(&mut self) {
        *self = Self { revision: self.revision + 1, ..Self::default() };
    }
}
