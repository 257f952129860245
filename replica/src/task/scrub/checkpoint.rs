//! The file `scrub` in the data directory: a version byte and a postcard record.
//!
//! Before format 6, a scrub reads one group after the other, and the file is that of release 0.3.0. From then on, it
//! merges the groups, and appends a position for each.

use std::collections::BTreeMap;

use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::scrub::ScrubReport;
use holdfast_wire::trailing::OmittedField;
use serde::{Deserialize, Serialize};

/// The progress of the running scrub, and the result of the last one.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ScrubCheckpoint {
    pub running: Option<ScrubReport>,
    pub last: Option<ScrubReport>,
    pub cursor: ScrubCursor,
    /// The number of repairs when the scrub began. It is only valid within this process.
    #[serde(skip)]
    pub repaired_before: u64,
}

/// The blobs that the running scrub has verified.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubCursor {
    /// The last blob that was verified while the groups took turns. All lower groups are finished.
    at: Option<(GroupId, BlobId)>,
    /// The last blob of each group that was verified while they were merged.
    merged: OmittedField<BTreeMap<GroupId, BlobId>>,
}

impl ScrubCursor {
    pub fn has_moved(&self) -> bool {
        *self != Self::default()
    }

    pub fn has_finished(&self, group: GroupId) -> bool {
        self.at.is_some_and(|(current, _)| group < current)
    }

    /// The blob up to which an unfinished group has been verified.
    pub fn last_in(&self, group: GroupId) -> Option<BlobId> {
        let merged = self.merged.0.as_ref().and_then(|merged| merged.get(&group).copied());
        merged.or(self.at.filter(|(current, _)| *current == group).map(|(_, blob)| blob))
    }

    /// Records that `group` has been verified up to `blob`. Unless the groups are merged, so have all lower groups.
    pub fn advance(&mut self, group: GroupId, blob: BlobId, is_merged: bool) {
        if is_merged {
            self.merged.0.get_or_insert_default().insert(group, blob);
        } else {
            self.at = Some((group, blob));
        }
    }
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
        postcard::serialize_with_flavor(self, vec![VERSION]).expect("numbers are always encodable")
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first() {
            Some((&VERSION, rest)) => postcard::from_bytes(rest).ok(),
            _ => {
                let LegacyScrubCheckpoint { running, last, at } = postcard::from_bytes(bytes).ok()?;
                let cursor = ScrubCursor { at, ..ScrubCursor::default() };
                Some(Self { running: running.map(Into::into), last: last.map(Into::into), cursor, ..Self::default() })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_that_take_turns_have_the_file_of_the_previous_release() {
        let running = Some(ScrubReport { blobs: 400, ..ScrubReport::default() });
        let fields = (running, None::<ScrubReport>, Some((GroupId(2), BlobId(9))));
        let previous = postcard::serialize_with_flavor(&fields, vec![2_u8]).unwrap();

        let mut checkpoint = ScrubCheckpoint { running, ..ScrubCheckpoint::default() };
        checkpoint.cursor.advance(GroupId(2), BlobId(9), false);
        assert_eq!(checkpoint.encode(), previous);

        let resumed = ScrubCheckpoint::decode(&previous).unwrap();
        assert_eq!(resumed.running, running);
        assert_eq!(resumed.cursor, checkpoint.cursor);
    }

    #[test]
    fn a_scrub_that_begins_to_merge_keeps_its_earlier_progress() {
        let mut checkpoint = ScrubCheckpoint::default();
        checkpoint.cursor.advance(GroupId(2), BlobId(9), false);
        checkpoint.cursor.advance(GroupId(3), BlobId(5), true);

        let cursor = ScrubCheckpoint::decode(&checkpoint.encode()).unwrap().cursor;
        assert_eq!([1, 2, 3].map(|group| cursor.has_finished(GroupId(group))), [true, false, false]);
        assert_eq!([2, 3, 4].map(|group| cursor.last_in(GroupId(group))), [Some(BlobId(9)), Some(BlobId(5)), None]);
    }
}
