//! The file `scrub` in the data directory: a version byte and a postcard record.

use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::scrub::ScrubReport;
use serde::{Deserialize, Serialize};

/// The progress of the running scrub, and the result of the last one.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct ScrubCheckpoint {
    pub running: Option<ScrubReport>,
    pub last: Option<ScrubReport>,
    /// The last blob that the running scrub has verified.
    pub at: Option<(GroupId, BlobId)>,
    /// The number of repairs when the scrub began. It is only valid within this process.
    #[serde(skip)]
    pub repaired_before: u64,
}

/// The format of releases that did not verify logs and indexes.
#[derive(Clone, Copy, Deserialize)]
struct LegacyScrubCheckpoint {
    running: Option<LegacyScrubReport>,
    last: Option<LegacyScrubReport>,
    at: Option<(GroupId, BlobId)>,
}

#[derive(Clone, Copy, Deserialize)]
struct LegacyScrubReport {
    started_ms: u64,
    finished_ms: u64,
    blobs: u64,
    bytes: u64,
    corrupt: u64,
    missing: u64,
}

impl From<LegacyScrubReport> for ScrubReport {
    fn from(before: LegacyScrubReport) -> Self {
        let LegacyScrubReport { started_ms, finished_ms, blobs, bytes, corrupt, missing } = before;
        Self { started_ms, finished_ms, blobs, bytes, corrupt, missing, ..Self::default() }
    }
}

/// The first byte of the file. The legacy format has no version and starts with 0 or 1.
const VERSION: u8 = 2;

impl ScrubCheckpoint {
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![VERSION]).expect("numbers are always encodable")
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first() {
            Some((&VERSION, rest)) => postcard::from_bytes(rest).ok(),
            _ => {
                let LegacyScrubCheckpoint { running, last, at } = postcard::from_bytes(bytes).ok()?;
                Some(Self { running: running.map(Into::into), last: last.map(Into::into), at, ..Self::default() })
            }
        }
    }
}
