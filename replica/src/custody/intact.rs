//! Finds out whether files are intact by reading them to their ends: this node's own, or those of another member.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, NodeId};
use tokio::time::{Instant, timeout_at};

use super::Custody;
use super::pending::spot_check;
use crate::blob::BlobForm;
use crate::file::exhaustion::retry_async;
use crate::group::RaftGroup;
use crate::index::{BlobRow, IndexError};
use crate::protocol::{CHECK_FILES, FileQuery, IntactFiles};

const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(2);

/// What reading a file has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileVerdict {
    Intact(BlobForm),
    Missing,
    /// It fails its checksums, cannot be read, or is not the file that is called for.
    Corrupt,
}

/// Reads this node's file of a referenced blob. If it is bad, the group is not reported as whole from then on until it
/// has been repaired.
pub async fn check(
    custody: &Custody,
    group: &RaftGroup,
    blob: BlobId,
    row: BlobRow,
) -> Result<FileVerdict, IndexError> {
    let id = group.id();
    let form = match retry_async(|| custody.blobs.verify_stored(id, blob)).await {
        Ok(Some(held)) if held.len == row.len => held.form,
        Ok(None) => {
            spot_check::suspect(custody, group, blob)?;
            return Ok(FileVerdict::Missing);
        }
        Ok(Some(_)) | Err(_) => {
            custody.repair.corrupted(id, blob);
            custody.repair.work.notify_one();
            return Ok(FileVerdict::Corrupt);
        }
    };

    if form != BlobForm::Copy && is_misfit(custody, group, blob, form).await? {
        tracing::error!(group = %id, %blob, "a fragment has the wrong code or seat; repairing it");
        custody.repair.want(id, blob);
        return Ok(FileVerdict::Corrupt);
    }
    Ok(FileVerdict::Intact(form))
}

/// Whether a blob's file is a wrong fragment that repair does not know of.
///
/// Files follow `Code` and `Seat` entries with a delay, during which repair has the blob in its queue. So the row is
/// read first, then the queue, then the file, and the result counts only if no such entry was applied in between.
async fn is_misfit(custody: &Custody, group: &RaftGroup, blob: BlobId, verified: BlobForm) -> Result<bool, IndexError> {
    let wanted = || {
        let reader = group.index().reader();
        let row = reader.blob_row(blob)?.filter(|row| row.references > 0);
        let coding = reader.coding()?;
        let seat = coding.seats.get(&custody.member.id()).copied();
        Ok::<_, IndexError>(row.map(|row| (row.k, seat, coding.changed)))
    };
    let Some(before @ (k, seat, _)) = wanted()? else { return Ok(false) };
    // Reading the footer again would cost a seek.
    if verified.fits(k, seat) {
        return Ok(false);
    }
    if custody.repair.is_loading(group.id()) || spot_check::is_queued(custody, group, blob)? {
        return Ok(false);
    }

    // The blob store itself tells repair of a file that it cannot open.
    let Ok(Some(held)) = retry_async(|| custody.blobs.durable(group.id(), blob)).await else { return Ok(false) };
    Ok(!held.form.fits(k, seat) && wanted()? == Some(before))
}

/// Sends a query to another member.
pub async fn ask(custody: &Custody, member: NodeId, query: &FileQuery) -> Result<IntactFiles, CallError> {
    custody.member.call(member, CHECK_FILES, query, query.read_time + 2 * READ_INDEX_TIMEOUT).await
}

/// Handles [`CHECK_FILES`].
pub async fn respond(custody: &Custody, query: FileQuery) -> Result<IntactFiles, CallError> {
    let group = custody.member.group(query.group)?;
    group.confirm(Instant::now() + READ_INDEX_TIMEOUT).await?;
    let deadline = Instant::now() + query.read_time;
    let votes = group.membership().sets.iter().all(|voters| voters.contains(&custody.member.id().0));

    let mut referenced = BTreeMap::new();
    for blob in query.blobs {
        let row = group.index().reader().blob_row(blob).map_err(CallError::unavailable)?;
        let Some(row) = row.filter(|row| row.references > 0) else { continue };
        let mut share = None;
        if votes
            && Instant::now() < deadline
            && let Ok(Ok(FileVerdict::Intact(form))) = timeout_at(deadline, check(custody, &group, blob, row)).await
        {
            share = form.fits(row.k, custody.seat_in(&group)).then_some(form);
        }
        referenced.insert(blob, share);
    }

    // The range is read last, because a split takes references away.
    Ok(IntactFiles { range: group.index().reader().range(), referenced })
}
