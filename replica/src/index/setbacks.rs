//! Notices that the cluster's time has gone backwards, which makes some of a history's times unreliable.
//!
//! Log entries store the result from format 6 on. Readers apply the same step with the present time, so a rewind sees a
//! setback in any format for as long as changes are dated in the future.

use holdfast_wire::history::{HistoryState, LEAD_MAX_MS};
use holdfast_wire::id::BucketId;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::recovery::ClockSetback;
use serde::{Deserialize, Serialize};

use super::IndexError;
use super::engine::{KeySpace, behind};
use super::key::{self, Table};
use super::rows::GroupRows;

/// A rewind, or the ordinary skew between two leaders, explains a smaller step.
const TOLERANCE_MS: u64 = LEAD_MAX_MS + 1000;
/// Beyond this number, the two oldest setbacks are merged.
const SETBACKS_MAX: usize = 16;

/// A row of [`Table::Setbacks`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setbacks {
    /// Oldest first.
    pub list: Vec<ClockSetback>,
    /// The latest time since the newest setback. It stands in for the newest change while that is in the future.
    seen_ms: u64,
}

/// Whether a clock that shows `now_ms` after `before_ms` was set back.
pub fn is_setback(before_ms: u64, now_ms: u64) -> bool {
    before_ms > now_ms.saturating_add(TOLERANCE_MS) && !PlantedBug::SetbackUnnoticed.is_planted()
}

pub fn newest_ms(history: &HistoryState) -> u64 {
    history.latest_ms.max(history.horizon_ms)
}

impl Setbacks {
    pub fn load(rows: GroupRows<'_>, bucket: BucketId) -> Result<Self, IndexError> {
        Ok(rows.record(&key::bucket(Table::Setbacks, bucket))?.unwrap_or_default())
    }

    /// The record after the clock has shown `now_ms`. `before_ms` is an earlier reading of it, or 0.
    pub fn at(
        &self,
        rows: GroupRows<'_>,
        bucket: BucketId,
        history: &HistoryState,
        now_ms: u64,
        before_ms: u64,
    ) -> Result<Self, IndexError> {
        let mut list = self.list.clone();
        let is_open = list.iter().any(|setback| setback.passed_ms.is_none());
        let mut last_ms = if is_open { self.seen_ms } else { newest_ms(history) };
        if list.iter().all(|setback| setback.last_ms != before_ms) {
            last_ms = last_ms.max(before_ms);
        }

        if !is_setback(last_ms, now_ms) {
            for setback in list.iter_mut().filter(|setback| setback.last_ms < now_ms) {
                setback.passed_ms.get_or_insert(now_ms);
            }
            return Ok(Self { list, seen_ms: if is_open { last_ms.max(now_ms) } else { self.seen_ms } });
        }

        let first_ms = first_row_after(rows, bucket, now_ms)?.map_or(last_ms, |first_ms| first_ms.min(last_ms));
        // A setback that is found as format 6 begins may be old, so the changes before it are unknown.
        let finalized_ms: Option<u64> = rows.record(&key::table(Table::AccessSince))?;
        let may_be_old = finalized_ms.is_some_and(|finalized_ms| now_ms <= finalized_ms + TOLERANCE_MS);
        let last_exact_ms = if may_be_old { 0 } else { last_row_until(rows, bucket, now_ms)? };
        let exact_ms = last_exact_ms.max(history.horizon_ms);

        list.push(ClockSetback { exact_ms, back_to_ms: now_ms, first_ms, last_ms, passed_ms: None });
        list.retain(|setback| setback.passed_ms.is_none_or(|passed_ms| passed_ms > history.horizon_ms));
        if list.len() > SETBACKS_MAX {
            let oldest = list.remove(0);
            list[0] = merged(oldest, list[0]);
        }
        Ok(Self { list, seen_ms: now_ms })
    }
}

fn merged(a: ClockSetback, b: ClockSetback) -> ClockSetback {
    ClockSetback {
        exact_ms: a.exact_ms.min(b.exact_ms),
        back_to_ms: a.back_to_ms.min(b.back_to_ms),
        first_ms: a.first_ms.min(b.first_ms),
        last_ms: a.last_ms.max(b.last_ms),
        passed_ms: a.passed_ms.zip(b.passed_ms).map(|(a, b)| a.max(b)),
    }
}

fn first_row_after(rows: GroupRows<'_>, bucket: BucketId, time_ms: u64) -> Result<Option<u64>, IndexError> {
    let from = key::history::at(Table::History, bucket, time_ms + 1);
    let row = rows.range(KeySpace::Records, &from, &behind(&key::bucket(Table::History, bucket))).next().transpose()?;
    Ok(row.and_then(|(suffix, _)| key::history::read_time(&suffix)))
}

/// The time of the newest row that is not after `time_ms`, or 0. Engines scan only forwards, so this bisects.
fn last_row_until(rows: GroupRows<'_>, bucket: BucketId, time_ms: u64) -> Result<u64, IndexError> {
    let mut low = 0;
    let mut high = time_ms;
    while low < high {
        let middle = u64::midpoint(low, high);
        match first_row_after(rows, bucket, middle)?.filter(|found_ms| *found_ms <= high) {
            Some(found_ms) => low = found_ms,
            None => high = middle,
        }
    }
    Ok(low)
}
