//! Lets a standby with a history take new data for a version whose own data is lost.
//!
//! A history must survive a primary that is compromised, so the primary's claim that a version is damaged is not
//! enough. The standby's leader checks the claim with all voters, and records the lost blob in the entry.

use std::mem;
use std::time::Duration;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::error::CallError;
use holdfast_wire::format::HISTORY_DETAIL_FORMAT;
use holdfast_wire::history::HistoryWindow;
use holdfast_wire::replication::{ReplicaContent, ReplicaStep, ReplicaWrite};

use crate::custody::{Custody, probe};
use crate::group::RaftGroup;

/// How long large files are read. After that, one is damaged only if a read or a scrub has found that.
const READ_TIME: Duration = Duration::from_secs(1);

/// Makes the step's content a [replacement](ReplicaContent::Replacement) if the stored version has a lost blob.
pub async fn confirm(
    custody: &Custody,
    group: &RaftGroup,
    bucket: &Bucket,
    write: &mut ReplicaWrite,
) -> Result<(), CallError> {
    let (ReplicaStep::Newest(Some(version)) | ReplicaStep::Older(version)) = &mut write.step else { return Ok(()) };
    if !version.damaged || HistoryWindow::of(bucket).is_none() || group.index().format() < HISTORY_DETAIL_FORMAT {
        return Ok(());
    }

    let seq = version.object.summary.seq;
    let blobs = group.index().reader().version_blobs(bucket.id, &write.key, seq).map_err(CallError::unavailable)?;
    if let Some(lost) = probe::first_lost(custody, group, &blobs, READ_TIME).await {
        let content = Box::new(mem::replace(&mut version.content, ReplicaContent::Known));
        version.content = ReplicaContent::Replacement { lost, content };
    }
    Ok(())
}
