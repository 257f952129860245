//! Notes the keys whose retained objects were purged within the undelete window, so that a restore can say what is gone.
//!
//! Each node keeps one local row for each shard, and writes it together with the purge. Such purges happen when space is
//! short, so the row is bounded: neighbouring keys are merged into ranges. It stays when the shard splits or moves away.
//!
//! Objects that expire normally are noted too. That happens all the time, so they have a much smaller row.
//!
//! A snapshot brings no notes, so its installation leaves a [`PurgeGap`].

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_wire::deleted::{PurgeGap, PurgedKeys, PurgedQuery};
use holdfast_wire::id::{BucketId, GroupId, ObjectKey, Seq};

use super::engine::{Durability, KeySpace, Mutation};
use super::key::{self, local};
use super::rows::GroupRows;
use super::{Index, IndexError, record};

/// The size of a shard's row, which its buckets share equally. Each of them keeps at least one range.
const ROW_BYTES: usize = 128 << 10;
/// The size of the row of expired keys, and the number of lists in it, of which a bucket has two.
const EXPIRED_BYTES: usize = 8 << 10;
const EXPIRED_BUCKETS: usize = 64;
/// The size of a range without its keys.
const RANGE_BYTES: usize = 16;

/// The ranges by bucket and by [`PurgedKeys::covered`].
type PurgeNotes = BTreeMap<(BucketId, bool), Vec<PurgedKeys>>;

/// What one entry has purged.
#[derive(Debug, PartialEq, Eq)]
pub struct Purge {
    pub now_ms: u64,
    pub objects: Vec<PurgedObject>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct PurgedObject {
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub seq: Seq,
    /// When it was removed, in Unix milliseconds.
    pub since_ms: u64,
}

#[derive(Default)]
pub(super) struct PurgeState {
    window_ms: AtomicU64,
    uncounted: AtomicU64,
}

impl Index {
    /// Until this is called, no purge counts as early.
    pub fn set_undelete_window(&self, window: Duration) {
        self.0.purges.window_ms.store(window.as_millis() as u64, Ordering::Relaxed);
    }

    /// The number of retained objects that were purged since the last call.
    pub fn take_purge_count(&self) -> u64 {
        self.0.purges.uncounted.swap(0, Ordering::Relaxed)
    }

    /// What this node has noted about `shard`, which need not be this index's group.
    pub fn purged_keys(&self, shard: GroupId, query: &PurgedQuery, now_ms: u64) -> Result<Vec<PurgedKeys>, IndexError> {
        let early = self.purge_notes(&local::purged(shard))?;
        let expired = self.purge_notes(&local::expired(shard))?;
        let notes = early.into_iter().chain(expired).filter(|((bucket, _), _)| *bucket == query.bucket);
        let ranges = notes.flat_map(|(_, ranges)| ranges);
        Ok(ranges.filter(|keys| self.is_recent(keys.since_ms, now_ms) && keys.overlaps(&query.prefix)).collect())
    }

    /// The change that begins a gap in this replica's notes.
    pub(super) fn begin_purge_gap(&self) -> Mutation {
        Mutation::Put(KeySpace::Records, local::purge_gap(self.group()), record::encode(&u64::MAX))
    }

    /// Dates the end of a gap, which an installation cannot do because the index has no clock.
    pub fn end_purge_gap(&self, now_ms: u64) -> Result<(), IndexError> {
        if self.purge_gap_end()? == Some(u64::MAX) {
            let dated = Mutation::Put(KeySpace::Records, local::purge_gap(self.group()), record::encode(&now_ms));
            self.0.engine.write(vec![dated], Durability::Buffered)?;
        }
        Ok(())
    }

    /// The latest gap in this replica's notes.
    pub fn purge_gap(&self, now_ms: u64) -> Result<Option<PurgeGap>, IndexError> {
        let until_ms = self.purge_gap_end()?.map(|end_ms| end_ms.min(now_ms));
        Ok(until_ms.map(|until_ms| PurgeGap { until_ms, is_recent: self.is_in_window(until_ms, now_ms) }))
    }

    fn purge_gap_end(&self) -> Result<Option<u64>, IndexError> {
        let value = self.0.engine.get(KeySpace::Records, &local::purge_gap(self.group()))?;
        value.map(|value| record::decode(&value).map_err(|_| IndexError::Corrupt { table: 0 })).transpose()
    }

    /// The changes of the shard's rows. `rows` are those before the purge.
    pub(super) fn note_purge(&self, rows: GroupRows<'_>, purge: Purge) -> Result<Vec<Mutation>, IndexError> {
        let Purge { now_ms, mut objects } = purge;
        self.0.purges.uncounted.fetch_add(objects.len() as u64, Ordering::Relaxed);
        objects.retain(|object| self.is_recent(object.since_ms, now_ms));

        // Only the newest object of a key can be noted, and a busy key may have a thousand in one purge.
        objects.sort_by(|a, b| (a.bucket, &a.key, b.seq).cmp(&(b.bucket, &b.key, a.seq)));
        objects.dedup_by(|older, newest| older.bucket == newest.bucket && older.key == newest.key);

        let mut early = PurgeNotes::new();
        let mut overdue = PurgeNotes::new();
        for PurgedObject { bucket, key, seq, since_ms } in objects {
            let name = key.as_str().as_bytes();
            let expired = !self.is_in_window(since_ms, now_ms);
            let covered = rows.get(&key::object(bucket, name))?.is_some();
            let newest = rows.under(&key::deleted_of(bucket, name)).next().transpose()?;
            if newest.is_some_and(|(suffix, _)| suffix[..] == key::deleted(bucket, name, seq)[..]) {
                let keys =
                    PurgedKeys { first: key.to_string(), last: key.into(), since_ms, covered, count: 1, expired };
                let notes = if expired { &mut overdue } else { &mut early };
                notes.entry((bucket, covered)).or_default().push(keys);
            }
        }

        let mut changes = Vec::new();
        changes.extend(self.add_notes(local::purged(self.group()), early, now_ms, ROW_BYTES, usize::MAX)?);
        changes.extend(self.add_notes(
            local::expired(self.group()),
            overdue,
            now_ms,
            EXPIRED_BYTES,
            EXPIRED_BUCKETS,
        )?);
        Ok(changes)
    }

    /// The change of `row`, if any. It is not rewritten merely to drop some old notes.
    fn add_notes(
        &self,
        row: Vec<u8>,
        added: PurgeNotes,
        now_ms: u64,
        bytes_max: usize,
        buckets_max: usize,
    ) -> Result<Option<Mutation>, IndexError> {
        let mut notes = self.purge_notes(&row)?;
        let exists = !notes.is_empty();
        notes.retain(|_, ranges| {
            ranges.retain(|keys| self.is_recent(keys.since_ms, now_ms));
            !ranges.is_empty()
        });
        if added.is_empty() {
            return Ok((exists && notes.is_empty()).then_some(Mutation::Remove(KeySpace::Records, row)));
        }

        for (bucket, ranges) in added {
            notes.entry(bucket).or_default().extend(ranges);
        }
        let mut newest_first: Vec<_> = notes.into_iter().collect();
        newest_first.sort_by_cached_key(|(_, ranges)| Reverse(ranges.iter().map(|keys| keys.since_ms).max()));
        let mut notes: PurgeNotes = newest_first.into_iter().take(buckets_max).collect();

        let share = bytes_max / notes.len();
        notes.values_mut().for_each(|ranges| shrink(ranges, share));
        Ok(Some(Mutation::Put(KeySpace::Records, row, record::encode(&notes))))
    }

    /// A note lasts for two windows, because the rest of a long deletion can still be restored after the first.
    fn is_recent(&self, since_ms: u64, now_ms: u64) -> bool {
        now_ms.saturating_sub(since_ms) / 2 < self.0.purges.window_ms.load(Ordering::Relaxed)
    }

    fn is_in_window(&self, since_ms: u64, now_ms: u64) -> bool {
        now_ms.saturating_sub(since_ms) < self.0.purges.window_ms.load(Ordering::Relaxed)
    }

    fn purge_notes(&self, row: &[u8]) -> Result<PurgeNotes, IndexError> {
        let Some(value) = self.0.engine.get(KeySpace::Records, row)? else {
            return Ok(PurgeNotes::new());
        };
        record::decode(&value).map_err(|_| IndexError::Corrupt { table: 0 })
    }
}

/// Merges the neighbours with the longest common prefixes until the ranges fit into `bytes`. A range then rarely spans
/// a directory that has lost nothing.
fn shrink(ranges: &mut Vec<PurgedKeys>, bytes: usize) {
    let size = |keys: &PurgedKeys| keys.first.len() + keys.last.len() + RANGE_BYTES;
    let shared = |a: &str, b: &str| a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    ranges.sort();
    while ranges.len() > 1 && ranges.iter().map(size).sum::<usize>() > bytes {
        let mut gaps: Vec<usize> = (1..ranges.len()).collect();
        gaps.sort_by_cached_key(|at| Reverse(shared(&ranges[at - 1].last, &ranges[*at].first)));
        let closed: BTreeSet<usize> = gaps.into_iter().take(ranges.len().div_ceil(4)).collect();

        for (at, next) in std::mem::take(ranges).into_iter().enumerate() {
            match ranges.last_mut().filter(|_| closed.contains(&at)) {
                Some(open) => {
                    open.last = next.last.max(std::mem::take(&mut open.last));
                    open.since_ms = open.since_ms.max(next.since_ms);
                    open.count += next.count;
                }
                None => ranges.push(next),
            }
        }
    }
}
