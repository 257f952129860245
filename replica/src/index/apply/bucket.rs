//! A shard's copies of the bucket records, and its hash range.

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::format::SPLIT_FORMAT;
use holdfast_wire::history::HistoryWindow;
use holdfast_wire::id::{BucketId, Epoch};
use holdfast_wire::placement::HashRange;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::SiteRole;

use super::draft::Draft;
use super::{feed, history, lifecycle, multipart, quota};
use crate::index::IndexError;
use crate::index::command::CommandOutcome;
use crate::index::key::{self, Table};
use crate::index::record::ShardRecord;

/// The maximum number of uploads and parts that [`abort_uploads`] removes.
const ABORT_BATCH_SIZE: usize = 500;

pub fn install(draft: &mut Draft<'_>, mut bucket: Bucket) -> Result<CommandOutcome, IndexError> {
    let id = bucket.id;
    draft.term().term.apply_to(&mut bucket);
    let age = |bucket: &Bucket| (bucket.own_revision(), bucket.revision);
    let newer = draft.bucket(id).is_none_or(|known| age(&known) < age(&bucket));
    // A copy that was sent before the bucket was deleted, but arrives afterwards, must not recreate it.
    if newer && !draft.has(&key::bucket(Table::Gone, id))? {
        super::replication::term::settle(draft, id)?;
        let rules = |bucket: &Bucket| lifecycle::in_force(bucket).cloned();
        let changed = draft.bucket(id).and_then(|known| rules(&known)) != rules(&bucket);
        if changed {
            lifecycle::rules_changed(draft, &bucket);
        }
        if bucket.configuration.quota.is_none() {
            quota::forget(draft, id)?;
        }
        if SiteRole::of(&bucket) == Some(SiteRole::Fenced) {
            super::replication::history::forget(draft, id)?;
        }
        feed::configure(draft, &bucket);
        history::configure(draft, id, HistoryWindow::of(&bucket));
        draft.put_bucket(bucket);
    }
    let deleting = draft.bucket(id).is_some_and(|bucket| bucket.state == BucketState::Deleting);
    if deleting && draft.usage(id).is_empty() && history::holds_objects(draft, id) {
        return Ok(CommandOutcome::HasHistory);
    }
    if deleting && draft.usage(id).is_empty() && feed::has_undelivered(draft, id) {
        return Ok(CommandOutcome::Undelivered);
    }
    Ok(CommandOutcome::BucketInstalled { empty: draft.usage(id).is_empty() })
}

pub fn remove(draft: &mut Draft<'_>, id: BucketId) -> Result<CommandOutcome, IndexError> {
    // A bucket that is in use again, or was never frozen, is kept: its deletion has been cancelled in the meantime.
    let in_use = draft.bucket(id).is_some_and(|bucket| bucket.state != BucketState::Deleting);
    if in_use || !draft.usage(id).is_empty() {
        return Ok(CommandOutcome::BucketInstalled { empty: false });
    }
    if history::holds_objects(draft, id) {
        return Ok(CommandOutcome::HasHistory);
    }
    history::configure(draft, id, None);
    multipart::abandon_in(draft, id, usize::MAX)?;
    quota::forget(draft, id)?;
    feed::disable(draft, id);
    super::replication::history::forget(draft, id)?;
    let gone = key::bucket(Table::Gone, id);
    match draft.bucket(id) {
        // A shard split needs the placement to assign the deleted objects that are still retained.
        Some(bucket) if draft.format() >= SPLIT_FORMAT => draft.put(gone, &bucket.placement),
        None if draft.format() >= SPLIT_FORMAT && draft.has(&gone)? => {}
        _ => draft.mark(gone),
    }
    if draft.bucket(id).is_some() {
        draft.remove_bucket(id);
    }
    Ok(CommandOutcome::BucketInstalled { empty: true })
}

pub fn abort_uploads(draft: &mut Draft<'_>, id: BucketId) -> Result<CommandOutcome, IndexError> {
    let frozen = draft.bucket(id).is_some_and(|bucket| bucket.state == BucketState::Deleting);
    if !frozen || !draft.usage(id).is_empty() {
        return Ok(CommandOutcome::None);
    }
    multipart::abandon_in(draft, id, ABORT_BATCH_SIZE)?;
    Ok(CommandOutcome::Done)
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
