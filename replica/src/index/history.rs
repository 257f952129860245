//! Queries on the histories of buckets: their sizes, their activity, and the plan of a rewind.

use std::collections::BTreeSet;

use holdfast_wire::format::HISTORY_DETAIL_FORMAT;
use holdfast_wire::history::{
    ActivityQuery, ChangeCounts, HistoryPosition, HistoryResponse, HistoryState, HistoryUsage, PAGE_INLINE_BYTES,
    PlannedStep, RewindPlan, RewindQuery, RewindStep, SLOTS_MAX,
};
use holdfast_wire::id::{BlobId, BucketId, ObjectKey, Seq};
use holdfast_wire::object::{Object, PieceSource};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::recovery::{ClockSetback, ObjectAccess, RestoredObject, StepDetail};

use super::batch::PIECES;
use super::engine::{KeySpace, behind};
use super::key::history::{BEFORE_SUBJECT, HistoryKey};
use super::key::{self, Table};
use super::record::{self, KeyChange, LastChange};
use super::rows::{GroupRows, read};
use super::setbacks::{Setbacks, is_setback, newest_ms};
use super::{Index, IndexError, IndexReader};

/// A page of a plan ends after this many rows, or this many steps. Tests use fewer, so that their plans have pages.
const PAGE_ROWS: usize = if cfg!(test) { 7 } else { 8000 };
const PAGE_STEPS: usize = if cfg!(test) { 3 } else { 1000 };
/// A page also ends after this many blobs, because each is checked on the disk.
const PAGE_BLOBS: usize = 256;

/// The blobs of the keys that a page skips because they have the right state again; `None` if it skips no key.
type Skipped = Option<Vec<BlobId>>;

impl Index {
    /// The buckets whose histories may have something to erase, the one with the oldest row first.
    pub fn due_histories(&self, now_ms: u64) -> Vec<BucketId> {
        let state = self.0.state.read();
        let mut due: Vec<_> = state.resident.histories.iter().filter(|(_, history)| history.is_due(now_ms)).collect();
        due.sort_by_key(|(_, history)| history.oldest_ms);
        due.into_iter().map(|(bucket, _)| *bucket).collect()
    }

    /// The buckets whose histories a [`NoteTime`](super::command::Command::NoteTime) would change.
    pub fn unrecorded_setbacks(&self, now_ms: u64, before_ms: u64) -> Result<Vec<BucketId>, IndexError> {
        if self.format() < HISTORY_DETAIL_FORMAT || self.0.state.read().resident.histories.is_empty() {
            return Ok(Vec::new());
        }
        let mut suspects = BTreeSet::new();
        for (bucket, history) in &self.0.state.read().resident.histories {
            if is_setback(newest_ms(history).max(before_ms), now_ms) || history.has_undated_loss() {
                suspects.insert(*bucket);
            }
        }
        let reader = self.reader();
        for row in reader.rows().under(&key::table(Table::Setbacks)) {
            suspects.extend(key::read_bucket(&row?.0));
        }

        let mut unrecorded = Vec::new();
        for bucket in suspects {
            let Some(history) = reader.recording(bucket)? else { continue };
            let stored = Setbacks::load(reader.rows(), bucket)?;
            if history.has_undated_loss()
                || stored.at(reader.rows(), bucket, &history, now_ms, before_ms)?.list != stored.list
            {
                unrecorded.push(bucket);
            }
        }
        Ok(unrecorded)
    }

    /// The size of all histories.
    pub fn history_usage(&self) -> HistoryUsage {
        let state = self.0.state.read();
        state.resident.histories.values().fold(HistoryUsage::default(), |sum, history| sum.plus(history.usage))
    }

    /// The bytes of each bucket's history.
    pub fn history_sizes(&self) -> Vec<(BucketId, u64)> {
        let state = self.0.state.read();
        state.resident.histories.iter().map(|(bucket, history)| (*bucket, history.usage.bytes)).collect()
    }
}

impl IndexReader {
    /// The states of those of these buckets that have a history.
    pub fn history_states(&self, buckets: &[BucketId]) -> Result<Vec<(BucketId, HistoryState)>, IndexError> {
        let found: Result<Vec<_>, _> = buckets.iter().map(|bucket| states(self.rows(), Some(*bucket))).collect();
        Ok(found?.concat())
    }

    pub fn history_activity(&self, query: &ActivityQuery) -> Result<HistoryResponse, IndexError> {
        let Some(history) = self.recording(query.bucket)? else { return Ok(HistoryResponse::Off) };
        activity(self.rows(), query, history.totals).map(HistoryResponse::Activity)
    }

    pub fn plan_rewind(&self, query: &RewindQuery, now_ms: u64) -> Result<(HistoryResponse, Skipped), IndexError> {
        let Some(history) = self.recording(query.bucket)? else { return Ok((HistoryResponse::Off, None)) };
        if query.to_ms < history.horizon_ms {
            return Ok((HistoryResponse::TooOld { horizon_ms: history.horizon_ms }, None));
        }

        let page = plan(self.rows(), query, history.latest_ms, &self.setbacks(query.bucket, now_ms)?)?;
        Ok((HistoryResponse::Plan(page.plan), page.skipped))
    }

    /// The setbacks of the clock, including one that no entry has recorded yet.
    pub fn setbacks(&self, bucket: BucketId, now_ms: u64) -> Result<Vec<ClockSetback>, IndexError> {
        let Some(history) = self.recording(bucket)? else { return Ok(Vec::new()) };
        let mut setbacks = Setbacks::load(self.rows(), bucket)?.at(self.rows(), bucket, &history, now_ms, 0)?.list;

        // In format 5 the setback may be old, so its start and the changes before it are unknown.
        if self.format()? < HISTORY_DETAIL_FORMAT {
            setbacks.iter_mut().for_each(|setback| setback.exact_ms = history.horizon_ms);
        }
        Ok(setbacks)
    }

    fn recording(&self, bucket: BucketId) -> Result<Option<HistoryState>, IndexError> {
        let history: Option<HistoryState> = self.rows().record(&key::bucket(Table::Histories, bucket))?;
        Ok(history.filter(|history| history.keep_ms.is_some()))
    }
}

/// The history of one bucket, or of all.
pub fn states(rows: GroupRows<'_>, only: Option<BucketId>) -> Result<Vec<(BucketId, HistoryState)>, IndexError> {
    let prefix = only.map_or(key::table(Table::Histories), |bucket| key::bucket(Table::Histories, bucket));
    let mut states = Vec::new();
    for row in rows.under(&prefix) {
        let (suffix, value) = row?;
        let bucket = key::read_bucket(&suffix).ok_or(IndexError::Corrupt { table: Table::Histories as u8 })?;
        states.push((bucket, read(&suffix, record::decode(&value))?));
    }
    Ok(states)
}

/// The counts of a slot are the difference of the running totals at its ends, so a slot costs one seek.
fn activity(rows: GroupRows<'_>, query: &ActivityQuery, totals: ChangeCounts) -> Result<Vec<ChangeCounts>, IndexError> {
    let end = behind(&key::bucket(Table::Activity, query.bucket));
    let totals_before = |time_ms: u64| -> Result<ChangeCounts, IndexError> {
        let from = key::history::at(Table::Activity, query.bucket, time_ms);
        match rows.range(KeySpace::Records, &from, &end).next().transpose()? {
            Some((suffix, value)) => read(&suffix, record::decode(&value)),
            None => Ok(totals),
        }
    };

    let mut slots = Vec::new();
    let mut time_ms = query.from_ms;
    let mut before = totals_before(time_ms)?;
    for _ in 0..query.slots.min(SLOTS_MAX) {
        time_ms = time_ms.saturating_add(query.slot_ms);
        let after = totals_before(time_ms)?;
        slots.push(ChangeCounts {
            writes: after.writes.saturating_sub(before.writes),
            deletes: after.deletes.saturating_sub(before.deletes),
        });
        before = after;
    }
    Ok(slots)
}

/// Reads only the changes after the time. The first of them for a key names the object that the key had then.
fn plan(
    rows: GroupRows<'_>,
    query: &RewindQuery,
    latest_ms: u64,
    setbacks: &[ClockSetback],
) -> Result<PlanPage, IndexError> {
    let corrupt = || IndexError::Corrupt { table: Table::History as u8 };
    let at = |time_ms| key::history::at(Table::History, query.bucket, time_ms);
    let until_ms = query.after.as_ref().map_or(latest_ms, |after| after.until_ms);
    let first = at(query.to_ms.saturating_add(1));
    let from = match &query.after {
        Some(after) => [&at(after.time_ms)[..], &after.rest[..], &[0]].concat().max(first),
        None => first,
    };
    let to = at(until_ms.saturating_add(1));

    // Before format 6, an ACL or tags could change without a row.
    let knows_access = rows.record::<u64>(&key::table(Table::AccessSince))? <= Some(query.to_ms);

    let mut page = PlanPage::default();
    if from >= to {
        return Ok(page);
    }
    for (count, row) in rows.range(KeySpace::Records, &from, &to).enumerate() {
        let (suffix, value) = row?;
        let HistoryKey { time_ms, key, retained } = key::history::read(&suffix).ok_or_else(corrupt)?;
        if retained.is_none() && key.as_str().starts_with(&query.prefix) {
            let KeyChange { before, since_ms, access } = read(&suffix, record::decode(&value))?;
            let is_first = since_ms <= query.to_ms || PlantedBug::LaterChangeRewound.is_planted();
            let doubts = setbacks.iter().filter(|setback| setback.may_postdate(time_ms, query.to_ms));
            if is_first && let Some(exact_ms) = doubts.map(|setback| setback.exact_ms).min() {
                page.add_misdated(key, exact_ms);
            } else if is_first && (before.is_some() || !query.keep_new) {
                page.add(rows, query.bucket, key, before, access.0.filter(|_| knows_access))?;
            }
        }

        if count + 1 == PAGE_ROWS || page.is_full() {
            page.plan.next = Some(HistoryPosition { until_ms, time_ms, rest: suffix[BEFORE_SUBJECT..].to_vec() });
            break;
        }
    }
    Ok(page)
}

/// A page of a plan, and what applying it will cost.
#[derive(Default)]
struct PlanPage {
    plan: RewindPlan,
    skipped: Skipped,
    pieces: usize,
    blobs: usize,
    inline_bytes: u64,
}

impl PlanPage {
    fn is_full(&self) -> bool {
        self.plan.steps.len() == PAGE_STEPS
            || self.pieces >= PIECES
            || self.blobs >= PAGE_BLOBS
            || self.inline_bytes >= PAGE_INLINE_BYTES
    }

    fn push(&mut self, planned: PlannedStep, detail: StepDetail) {
        self.plan.steps.push(planned);
        self.plan.details.0.get_or_insert_default().push(detail);
    }

    /// No object has this step's target, so it also fails if a gateway of release 0.3.0 sends it.
    fn add_misdated(&mut self, key: ObjectKey, exact_ms: u64) {
        let step = RewindStep { key, current: None, target: Some(Seq::default()) };
        self.push(PlannedStep { step, size: 0, is_lost: true }, StepDetail::Misdated { exact_ms });
    }

    /// Adds the step that gives a key the object `target`, unless the key has that object or a restored copy of it.
    fn add(
        &mut self,
        rows: GroupRows<'_>,
        bucket: BucketId,
        key: ObjectKey,
        target: Option<Seq>,
        earlier: Option<ObjectAccess>,
    ) -> Result<(), IndexError> {
        let current = rows.object_at(&key::object(bucket, key.as_str().as_bytes()))?;
        let current_seq = current.as_ref().map(|object| object.summary.seq);
        let mut is_done = current_seq == target;
        if !is_done && current.is_some() && target.is_some() {
            let last: Option<LastChange> = rows.record(&key::history::last_change(bucket, &key))?;
            is_done = last.is_some_and(|last| last.restored == target);
        }
        if is_done {
            let blobs = current.as_ref().map(Object::blobs).unwrap_or_default();
            self.pieces += blobs.len();
            self.skipped.get_or_insert_default().extend(blobs);
            return Ok(());
        }

        let source = target.map(|seq| earlier_object(rows, bucket, &key, seq)).transpose()?.flatten();
        for piece in source.iter().flat_map(|source| &source.detail.pieces) {
            self.pieces += 1;
            self.blobs += usize::from(matches!(piece.source, PieceSource::Blob(_)));
            self.inline_bytes += if matches!(piece.source, PieceSource::Inline(_)) { piece.len } else { 0 };
        }
        self.pieces += current.as_ref().map_or(0, |current| current.detail.pieces.len().saturating_sub(1));

        let detail = source.as_ref().map_or(StepDetail::None, |source| {
            StepDetail::Restores(Box::new(RestoredObject {
                owner: source.summary.owner.clone(),
                blobs: source.blobs(),
                stored: ObjectAccess::of(source),
                earlier,
                current: current.as_ref().map(ObjectAccess::of),
            }))
        });
        // A restricted rewind carries ACLs and tags in its log entry.
        self.inline_bytes += record::encode(&detail).len() as u64;

        let is_lost = target.is_some() && source.is_none();
        let size = if target.is_some() { source } else { current }.map_or(0, |object| object.summary.size);
        self.push(PlannedStep { step: RewindStep { key, current: current_seq, target }, size, is_lost }, detail);
        Ok(())
    }
}

/// A noncurrent version or a retained object.
fn earlier_object(
    rows: GroupRows<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    seq: Seq,
) -> Result<Option<Object>, IndexError> {
    let name = key.as_str().as_bytes();
    match rows.retained_at(&key::deleted(bucket, name, seq))? {
        Some(object) => Ok(Some(object)),
        None => Ok(rows.object_at(&key::version(bucket, name, seq))?.filter(|object| !object.summary.marker)),
    }
}
