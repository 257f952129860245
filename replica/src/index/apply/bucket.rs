//! A shard's copies of the bucket records, and its hash range.

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::id::{BucketId, Epoch};
use holdfast_wire::object::Upload;
use holdfast_wire::placement::HashRange;
use holdfast_wire::planted::PlantedBug;

use super::draft::Draft;
use super::{lifecycle, multipart, quota};
use crate::index::IndexError;
use crate::index::command::CommandOutcome;
use crate::index::key::{self, Table};
use crate::index::record::{self, ShardRecord, UploadPosition};
use crate::index::rows::read;

pub fn install(draft: &mut Draft<'_>, bucket: Bucket) -> Result<CommandOutcome, IndexError> {
    let id = bucket.id;
    let newer = draft.bucket(id).is_none_or(|known| known.revision < bucket.revision);
    // A copy that was sent before the bucket was deleted, but arrives afterwards, must not recreate it.
    if newer && !draft.has(&key::bucket(Table::Gone, id))? {
        let rules = |bucket: &Bucket| lifecycle::in_force(bucket).cloned();
        let changed = draft.bucket(id).and_then(|known| rules(&known)) != rules(&bucket);
        if changed {
            lifecycle::rules_changed(draft, &bucket);
        }
        if bucket.configuration.quota.is_none() {
            quota::forget(draft, id)?;
        }
        draft.put_bucket(bucket);
    }
    Ok(CommandOutcome::BucketInstalled { empty: draft.usage(id).is_empty() })
}

pub fn remove(draft: &mut Draft<'_>, id: BucketId) -> Result<CommandOutcome, IndexError> {
    // A bucket that is in use again, or was never frozen, is kept: its deletion has been cancelled in the meantime.
    let in_use = draft.bucket(id).is_some_and(|bucket| bucket.state != BucketState::Deleting);
    if in_use || !draft.usage(id).is_empty() {
        return Ok(CommandOutcome::BucketInstalled { empty: false });
    }
    let uploads: Vec<Upload> = draft
        .before()
        .under(&key::bucket(Table::Uploads, id))
        .map(|row| {
            let (suffix, value) = row?;
            read(&suffix, record::decode(&value))
        })
        .collect::<Result<_, _>>()?;
    for upload in uploads {
        let place = UploadPosition { bucket: id, key: upload.key, initiated_ms: upload.initiated_ms };
        multipart::abandon(draft, upload.id, &place)?;
    }
    quota::forget(draft, id)?;
    let gone = key::bucket(Table::Gone, id);
    match draft.bucket(id) {
        // A shard split needs the placement to assign the deleted objects that are still retained.
        Some(bucket) if draft.form() > 1 => draft.put(gone, &bucket.placement),
        None if draft.form() > 1 && draft.has(&gone)? => {}
        _ => draft.mark(gone),
    }
    if draft.bucket(id).is_some() {
        draft.remove_bucket(id);
    }
    Ok(CommandOutcome::BucketInstalled { empty: true })
}

/// A range can only shrink, because whatever a shard has given up belongs to another shard.
pub fn set_range(draft: &mut Draft<'_>, range: HashRange, epoch: Epoch) -> CommandOutcome {
    let within = |shard: ShardRecord| shard.range.contains(range.first) && shard.range.contains(range.last);
    if draft.shard().is_none_or(|shard| shard.epoch < epoch && (within(shard) || PlantedBug::RangeWidened.is_planted()))
    {
        draft.put_shard(ShardRecord { range, epoch });
    }
    CommandOutcome::Done
}
