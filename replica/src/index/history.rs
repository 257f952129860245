//! Queries on the histories of buckets: their sizes, their activity, and the plan of a rewind.

use holdfast_wire::history::{
    ActivityQuery, ChangeCounts, HistoryPosition, HistoryQuery, HistoryResponse, HistoryState, HistoryUsage,
    PAGE_INLINE_BYTES, PlannedStep, RewindPlan, RewindQuery, RewindStep, SLOTS_MAX,
};
use holdfast_wire::id::{BucketId, ObjectKey, Seq};
use holdfast_wire::object::{Object, PieceSource};
use holdfast_wire::planted::PlantedBug;

use super::batch::PIECES;
use super::engine::{KeySpace, behind};
use super::key::history::{BEFORE_SUBJECT, HistoryKey};
use super::key::{self, Table};
use super::record::{self, KeyChange, LastChange};
use super::rows::{GroupRows, read};
use super::{Index, IndexError, IndexReader};

/// A page of a plan ends after this many rows, or this many steps. Tests use fewer, so that their plans have pages.
const PAGE_ROWS: usize = if cfg!(test) { 7 } else { 8000 };
const PAGE_STEPS: usize = if cfg!(test) { 3 } else { 1000 };

impl Index {
    /// The buckets whose histories may have something to erase, the one with the oldest row first.
    pub fn due_histories(&self, now_ms: u64) -> Vec<BucketId> {
        let state = self.0.state.read();
        let mut due: Vec<_> = state.resident.histories.iter().filter(|(_, history)| history.is_due(now_ms)).collect();
        due.sort_by_key(|(_, history)| history.oldest_ms);
        due.into_iter().map(|(bucket, _)| *bucket).collect()
    }

    /// The size of all histories.
    pub fn history_usage(&self) -> HistoryUsage {
        let state = self.0.state.read();
        state.resident.histories.values().fold(HistoryUsage::default(), |sum, history| sum.plus(history.usage))
    }
}

impl IndexReader {
    pub fn query_history(&self, query: &HistoryQuery) -> Result<HistoryResponse, IndexError> {
        let rows = self.rows();
        let buckets = match query {
            HistoryQuery::States(buckets) => buckets.clone(),
            HistoryQuery::Activity(_) | HistoryQuery::Plan(_) => Vec::from_iter(query.bucket()),
        };
        let found: Result<Vec<_>, _> = buckets.into_iter().map(|bucket| states(rows, Some(bucket))).collect();
        let states = found?.concat();
        let recording = states.first().map(|(_, history)| *history).filter(|history| history.keep_ms.is_some());

        Ok(match (query, recording) {
            (HistoryQuery::States(_), _) => HistoryResponse::States(states),
            (_, None) => HistoryResponse::Off,
            (HistoryQuery::Activity(query), Some(history)) => {
                HistoryResponse::Activity(activity(rows, query, history.totals)?)
            }
            (HistoryQuery::Plan(query), Some(HistoryState { horizon_ms, .. })) if query.to_ms < horizon_ms => {
                HistoryResponse::TooOld { horizon_ms }
            }
            (HistoryQuery::Plan(query), Some(history)) => HistoryResponse::Plan(plan(rows, query, history.latest_ms)?),
        })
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
fn plan(rows: GroupRows<'_>, query: &RewindQuery, latest_ms: u64) -> Result<RewindPlan, IndexError> {
    let corrupt = || IndexError::Corrupt { table: Table::History as u8 };
    let at = |time_ms| key::history::at(Table::History, query.bucket, time_ms);
    let until_ms = query.after.as_ref().map_or(latest_ms, |after| after.until_ms);
    let first = at(query.to_ms.saturating_add(1));
    let from = match &query.after {
        Some(after) => [&at(after.time_ms)[..], &after.rest[..], &[0]].concat().max(first),
        None => first,
    };
    let to = at(until_ms.saturating_add(1));

    let mut page = PlanPage::default();
    if from >= to {
        return Ok(page.plan);
    }
    for (count, row) in rows.range(KeySpace::Records, &from, &to).enumerate() {
        let (suffix, value) = row?;
        let HistoryKey { time_ms, key, retained } = key::history::read(&suffix).ok_or_else(corrupt)?;
        if retained.is_none() && key.as_str().starts_with(&query.prefix) {
            let KeyChange { before, since_ms } = read(&suffix, record::decode(&value))?;
            let is_first = since_ms <= query.to_ms || PlantedBug::LaterChangeRewound.is_planted();
            if is_first && (before.is_some() || !query.keep_new) {
                page.add(rows, query.bucket, key, before)?;
            }
        }

        if count + 1 == PAGE_ROWS || page.is_full() {
            page.plan.next = Some(HistoryPosition { until_ms, time_ms, rest: suffix[BEFORE_SUBJECT..].to_vec() });
            break;
        }
    }
    Ok(page.plan)
}

/// A page of a plan, and what applying it will cost.
#[derive(Default)]
struct PlanPage {
    plan: RewindPlan,
    pieces: usize,
    inline_bytes: u64,
}

impl PlanPage {
    fn is_full(&self) -> bool {
        self.plan.steps.len() == PAGE_STEPS || self.pieces >= PIECES || self.inline_bytes >= PAGE_INLINE_BYTES
    }

    /// Adds the step that gives a key the object `target`, unless the key has that object or a restored copy of it.
    fn add(
        &mut self,
        rows: GroupRows<'_>,
        bucket: BucketId,
        key: ObjectKey,
        target: Option<Seq>,
    ) -> Result<(), IndexError> {
        let current = object_at(rows, &key::object(bucket, key.as_str().as_bytes()))?;
        let current_seq = current.as_ref().map(|object| object.summary.seq);
        if current_seq == target {
            return Ok(());
        }
        if current.is_some() && target.is_some() {
            let last: Option<LastChange> = rows.record(&key::history::last_change(bucket, &key))?;
            if last.is_some_and(|last| last.restored == target) {
                return Ok(());
            }
        }

        let source = target.map(|seq| earlier_object(rows, bucket, &key, seq)).transpose()?.flatten();
        for piece in source.iter().flat_map(|source| &source.detail.pieces) {
            self.pieces += 1;
            self.inline_bytes += if matches!(piece.source, PieceSource::Inline(_)) { piece.len } else { 0 };
        }
        self.pieces += current.as_ref().map_or(0, |current| current.detail.pieces.len().saturating_sub(1));

        let is_lost = target.is_some() && source.is_none();
        let size = if target.is_some() { source } else { current }.map_or(0, |object| object.summary.size);
        self.plan.steps.push(PlannedStep { step: RewindStep { key, current: current_seq, target }, size, is_lost });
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
    let retained = key::deleted(bucket, name, seq);
    match rows.get(&retained)? {
        Some(value) => Ok(Some(read(&retained, record::decode_deleted(&value))?.1)),
        None => Ok(object_at(rows, &key::version(bucket, name, seq))?.filter(|object| !object.summary.marker)),
    }
}

fn object_at(rows: GroupRows<'_>, suffix: &[u8]) -> Result<Option<Object>, IndexError> {
    rows.get(suffix)?.map(|value| read(suffix, record::decode_object(&value))).transpose()
}
