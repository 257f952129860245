//! Replication. This file enforces a bucket's role in a shard, [`standby`] applies a primary's versions, and [`marks`]
//! rejects late ones. [`timeline`] and [`history`] expose rollbacks. [`link`], [`switch`], [`site`] and [`witness`]
//! are the root group's part.

pub mod history;
pub mod link;
pub mod marks;
mod moved;
pub mod site;
pub mod standby;
mod switch;
pub mod term;
pub mod timeline;
pub mod witness;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::PAGE_MAX;
use holdfast_wire::migration::STAGING;
use holdfast_wire::replication::{KeyDifferences, ReplicaRefusal, SiteRole};
use holdfast_wire::request::{Refusal, Write, WriteOutcome};

use super::draft::Draft;
use super::{ApplyError, feed, held, multipart};

/// Checks that the bucket's role allows a write.
pub(super) fn admit(draft: &Draft<'_>, bucket: &Bucket, write: &Write) -> Result<(), ApplyError> {
    let role = SiteRole::of(bucket);
    let refusal = match (write, role) {
        (Write::Replicate(step), Some(SiteRole::Fenced)) if step.is_move() => return Ok(()),
        (Write::Replicate(step), _) if step.is_move() => Refusal::Locked,
        (Write::Replicate(_), Some(SiteRole::Standby)) | (Write::AbortUpload { .. }, _) => return Ok(()),
        (Write::Replicate(_), _) => Refusal::Replica(ReplicaRefusal::NotStandby),
        (Write::Differs(_), _) if role.is_some_and(SiteRole::sends) => return Ok(()),
        (Write::Differs(_), _) => Refusal::Replica(ReplicaRefusal::NotSending),
        (_, None | Some(SiteRole::Source | SiteRole::Suspended | SiteRole::Primary)) => return Ok(()),
        (_, Some(SiteRole::Standby)) if is_staging(draft, bucket, write)? => return Ok(()),
        (_, Some(SiteRole::Standby)) => Refusal::Standby,
        (_, Some(SiteRole::Demoting)) => Refusal::Demoting,
        (_, Some(SiteRole::Fenced)) => Refusal::Fenced,
    };
    Err(refusal.into())
}

fn is_staging(draft: &Draft<'_>, bucket: &Bucket, write: &Write) -> Result<bool, ApplyError> {
    Ok(match write {
        Write::CreateUpload { upload, .. } => upload.owner == STAGING,
        Write::PutPart(part) => {
            held(draft, bucket, &part.key)?;
            multipart::owner_of(draft, bucket, &part.key, part.upload)? == STAGING
        }
        _ => false,
    })
}

/// Adds the findings of a pass to the feed.
pub(super) fn differs(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    found: KeyDifferences,
) -> Result<WriteOutcome, ApplyError> {
    held(draft, bucket, &found.key)?;
    if found.differences.len() > PAGE_MAX as usize {
        return Err(Refusal::Replica(ReplicaRefusal::WrongSize).into());
    }
    for difference in found.differences {
        feed::record_difference(draft, bucket, &found.key, difference, String::new());
    }
    Ok(done(draft))
}

/// The outcome of a write that stores no version.
fn done(draft: &Draft<'_>) -> WriteOutcome {
    let (seq, modified_ms) = (draft.place.seq(), draft.place.now_ms);
    WriteOutcome::Stored { seq, etag: String::new(), modified_ms, checksum: None, version: None }
}
