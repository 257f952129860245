//! Verifies the blobs. It takes them in [windows](super::merge) of adjacent IDs, which were written at about the same
//! time, and reads the files of a window in the order in which they lie on the disk.

use std::collections::BTreeSet;

use holdfast_cluster::worker::Activity;
use holdfast_wire::format::TIMED_BLOBS_FORMAT;
use holdfast_wire::id::{BlobId, GroupId};
use tokio::time::Instant;

use super::merge::BlobMerge;
use super::pace::{MeasuredRate, Pace};
use super::{PAGE, ScrubWorker};
use crate::blob::{BlobForm, WorkClass};
use crate::custody::intact::{self, FileVerdict};
use crate::index::{BlobRow, IndexError};

/// The checkpoint is saved after each window. One ends once it has the bytes of this many seconds, or the most bytes.
const WINDOW_SECONDS: u64 = 60;
const WINDOW_BYTES_MAX: u64 = 1 << 30;

/// A group whose index cannot be read.
pub(super) struct UnreadableIndex {
    pub group: GroupId,
    pub error: IndexError,
}

impl ScrubWorker {
    /// Verifies the blobs that follow the checkpoint, except those of the `skipped` groups. After an error, the report
    /// and the cursor are those from before the window that failed.
    pub(super) async fn scrub_blobs(
        &self,
        skipped: &BTreeSet<GroupId>,
        activity: &Activity,
    ) -> Result<(), UnreadableIndex> {
        let began = Instant::now();
        let mut checked_bytes = 0;
        let mut merge = BlobMerge::default();
        let mut pace = Pace::new(self.bytes_per_second);
        loop {
            let is_merged = self.format.version() >= u32::from(TIMED_BLOBS_FORMAT);
            let window = self.next_window(&mut merge, skipped, is_merged)?;
            let before = self.scrub.checkpoint.lock().running.unwrap_or_default();
            let rate = MeasuredRate { elapsed: began.elapsed(), bytes: checked_bytes };
            if window.is_empty() {
                *self.scrub.overrun.lock() = rate.overrun(before.bytes, self.every);
                return Ok(());
            }
            // Until then, the verdict on the previous scrub stands.
            if rate.is_representative(self.every) {
                *self.scrub.overrun.lock() = rate.overrun(before.total_bytes, self.every);
            }

            for (group, blob) in self.in_disk_order(&window).await {
                match self.scrub_blob(group, blob, &mut pace, activity).await {
                    Ok(len) => checked_bytes += len,
                    Err(error) => {
                        self.scrub.note(|report| *report = before);
                        return Err(UnreadableIndex { group, error });
                    }
                }
            }

            self.scrub.advance(&window, is_merged);
            self.save(activity);
        }
    }

    fn next_window(
        &self,
        merge: &mut BlobMerge,
        skipped: &BTreeSet<GroupId>,
        is_merged: bool,
    ) -> Result<Vec<(GroupId, BlobId)>, UnreadableIndex> {
        let cursor = self.scrub.checkpoint.lock().cursor.clone();
        let mut groups: Vec<GroupId> = self.custody.member.groups().iter().map(|group| group.id()).collect();
        groups.retain(|group| !cursor.has_finished(*group) && !skipped.contains(group));

        let list = |group: GroupId, after: Option<BlobId>| {
            let Ok(running) = self.custody.member.group(group) else { return Ok(Vec::new()) };
            let page = running.index().blobs(after.or(cursor.last_in(group)), PAGE);
            page.map_err(|error| UnreadableIndex { group, error })
        };
        let bytes = self.bytes_per_second.saturating_mul(WINDOW_SECONDS).min(WINDOW_BYTES_MAX);
        merge.next_window(&groups, is_merged, bytes, list)
    }

    /// Files whose position is unknown come first, in the order of their IDs.
    async fn in_disk_order(&self, window: &[(GroupId, BlobId)]) -> Vec<(GroupId, BlobId)> {
        let positions = WorkClass::Maintenance.scope(self.custody.blobs.positions(window)).await;
        let mut placed: Vec<_> = positions.into_iter().zip(window.iter().copied()).collect();
        placed.sort_by_key(|(position, _)| *position);
        placed.into_iter().map(|(_, blob)| blob).collect()
    }

    /// Verifies and counts a blob, and returns its length. Returns 0 if it has been deleted since it was listed, or has
    /// left its group or this node.
    async fn scrub_blob(
        &self,
        group: GroupId,
        blob: BlobId,
        pace: &mut Pace,
        activity: &Activity,
    ) -> Result<u64, IndexError> {
        let Ok(running) = self.custody.member.group(group) else { return Ok(0) };
        let row = running.index().reader().blob_row(blob)?;
        let Some(row) = row.filter(|row| row.references > 0) else { return Ok(0) };

        let verdict = WorkClass::Maintenance.scope(intact::check(&self.custody, &running, blob, row)).await?;
        let unreduced = &self.custody.unreduced;
        if verdict == FileVerdict::Intact(BlobForm::Copy) && row.k.is_coded() && !unreduced.is_full(group) {
            unreduced.add(group, blob, row.len);
        }

        self.scrub.note(|report| match verdict {
            FileVerdict::Intact(_) => {
                report.blobs += 1;
                report.bytes += row.len;
            }
            FileVerdict::Missing => report.missing += 1,
            FileVerdict::Corrupt => report.corrupt += 1,
        });
        let report = self.scrub.checkpoint.lock().running.unwrap_or_default();
        activity.progress(format!("verified {} of {} MiB", report.bytes >> 20, report.total_bytes >> 20));

        pace.pause_after(bytes_read(verdict, row)).await;
        Ok(row.len)
    }
}

fn bytes_read(verdict: FileVerdict, row: BlobRow) -> u64 {
    match verdict {
        FileVerdict::Intact(BlobForm::Fragment(kind)) => row.len / u64::from(kind.k.0),
        FileVerdict::Intact(BlobForm::Copy) | FileVerdict::Corrupt => row.len,
        FileVerdict::Missing => 0,
    }
}
