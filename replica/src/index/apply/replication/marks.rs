//! A standby's memory of the latest read point of each key, so that a late request cannot bring back what was removed.
//! A mark is kept for longer than any earlier read is accepted.

use holdfast_wire::id::{BucketId, ObjectKey, Seq, UploadId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{READ_AGE_MAX_MS, ReadPoint, ReplicaRefusal, ReplicaWrite};
use holdfast_wire::request::Refusal;
use serde::{Deserialize, Serialize};

use crate::index::IndexError;
use crate::index::apply::{ApplyError, Draft, multipart};
use crate::index::command::CommandOutcome;
use crate::index::key::{self, ExpiryKey, ExpiryKind, Table};
use crate::index::record::UploadPosition;

/// How long a mark is kept. The rest beyond [`READ_AGE_MAX_MS`] allows for differences between clocks.
const MARK_MS: u64 = 3 * READ_AGE_MAX_MS;
/// How long an upload in which a standby stages a version may stay open.
const STAGING_MS: u64 = 24 * 60 * 60 * 1000;
/// The maximum number of rows that one command examines.
const BATCH_SIZE: usize = 500;

/// A row of [`Table::Marks`].
#[derive(Serialize, Deserialize)]
struct ReadMark {
    as_of: ReadPoint,
    expires_ms: u64,
}

/// Rejects a write that was read before one that the standby has applied, and remembers any other.
pub(super) fn advance(draft: &mut Draft<'_>, write: &ReplicaWrite) -> Result<(), ApplyError> {
    let (row, now_ms) = (key::replication::mark(write.bucket, write.key.as_str().as_bytes()), draft.place.now_ms);
    let known: Option<ReadMark> = draft.record(&row)?;
    let is_late = known.as_ref().is_some_and(|mark| mark.as_of > write.as_of)
        || now_ms.saturating_sub(write.read_ms) > READ_AGE_MAX_MS;
    if is_late && !PlantedBug::LateReplica.is_planted() {
        return Err(Refusal::Replica(ReplicaRefusal::Stale).into());
    }
    let expires_ms = now_ms + MARK_MS;
    if known.is_none() {
        draft.mark(key::replication::mark_at(expires_ms, write.bucket, &of_key(&write.key)));
    }
    draft.put(row, &ReadMark { as_of: write.as_of, expires_ms });
    Ok(())
}

fn of_key(key: &ObjectKey) -> ExpiryKind {
    ExpiryKind::Version(key.as_str().as_bytes().to_vec(), Seq::default())
}

/// Schedules the end of an upload that stages a version, in case its sender never returns.
pub fn limit_staging(draft: &mut Draft<'_>, bucket: BucketId, upload: UploadId) {
    draft.mark(key::replication::mark_at(draft.place.now_ms + STAGING_MS, bucket, &ExpiryKind::Upload(upload)));
}

/// Removes marks and staged uploads that have expired. A mark that was renewed is scheduled again.
pub fn clear(draft: &mut Draft<'_>) -> Result<CommandOutcome, IndexError> {
    let now_ms = draft.place.now_ms;
    for row in draft.before().older_than(Table::MarksAt, now_ms + 1).take(BATCH_SIZE) {
        let (suffix, _) = row?;
        draft.remove(suffix.to_vec());
        let corrupt = IndexError::Corrupt { table: Table::MarksAt as u8 };
        let ExpiryKey { bucket, what, .. } = key::read_expiry(&suffix).ok_or(corrupt)?;
        match &what {
            ExpiryKind::Version(name, _) => {
                let row = key::replication::mark(bucket, name);
                match draft.record::<ReadMark>(&row)?.filter(|mark| mark.expires_ms > now_ms) {
                    Some(mark) => draft.mark(key::replication::mark_at(mark.expires_ms, bucket, &what)),
                    None => draft.remove(row),
                }
            }
            ExpiryKind::Upload(id) => {
                // The ID is used again if the same version is staged again.
                let place = draft.record::<UploadPosition>(&key::by_upload(Table::UploadIds, *id))?;
                if let Some(place) = place.filter(|place| place.initiated_ms + STAGING_MS <= now_ms) {
                    multipart::abandon(draft, *id, &place)?;
                }
            }
        }
    }
    Ok(CommandOutcome::Done)
}
