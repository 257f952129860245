//! Caches key ranges that contain only tombstones, so that a scan can seek past them.
//!
//! The library skips tombstones one by one, and they remain until a compaction reaches the last level. Without this
//! cache, every scan of a bucket that is used as a queue would take time proportional to all keys deleted from it. Gaps
//! are learned from slow scans and kept in memory only. They affect how long a scan takes, never what it returns.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

/// A gap is worth remembering if skipping its tombstones takes this long, which is several seeks.
const MIN_SKIP_COST: Duration = Duration::from_micros(250);
/// Beyond this many gaps, the one that saves the least time is evicted.
const MAX_GAPS: usize = 4096;

/// The known gaps of one tree.
pub struct Gaps {
    state: Mutex<GapState>,
    /// Whether `state` has a gap or a probe. Lets writes and scans skip the lock in a tree without tombstones.
    any: AtomicBool,
    worth: Duration,
}

#[derive(Default)]
struct GapState {
    /// Indexed by their first key. Gaps do not overlap.
    gaps: BTreeMap<Vec<u8>, Gap>,
    /// The start and end of the range that is being verified. A put into it moves its end.
    probe: Option<(Vec<u8>, Vec<u8>)>,
}

struct Gap {
    /// The exclusive upper bound.
    end: Vec<u8>,
    /// The range is empty in every view with this number or a higher one.
    since: u64,
    /// An estimate of the time that the gap saves.
    cost: Duration,
}

/// What a scan of a probed range has found.
pub struct Probed {
    /// The number of the view, which was opened after the probe began.
    pub view: u64,
    /// The first live key, or the end of the range.
    pub end: Vec<u8>,
    /// How long the scan took.
    pub cost: Duration,
}

impl Default for Gaps {
    fn default() -> Self {
        Self::with_threshold(MIN_SKIP_COST)
    }
}

impl Gaps {
    /// Remembers gaps that cost at least `worth`.
    pub fn with_threshold(worth: Duration) -> Self {
        Self { state: Mutex::default(), any: AtomicBool::new(false), worth }
    }

    /// The duration above which a scan step is probed. It is lower when extending a known gap, which costs no extra
    /// seek.
    pub fn threshold(&self, extends_gap: bool) -> Duration {
        if extends_gap { self.worth / 8 } else { self.worth }
    }

    /// The start and end of the first gap that overlaps `from..to` in the view `number`.
    pub fn first_in(&self, from: &[u8], to: &[u8], number: u64) -> Option<(Vec<u8>, Vec<u8>)> {
        if !self.any.load(Ordering::Acquire) {
            return None;
        }
        let state = self.state.lock();
        let around = state.gaps.range::<[u8], _>((Unbounded, Excluded(from))).next_back();
        let mut found = around.into_iter().chain(state.gaps.range::<[u8], _>((Included(from), Excluded(to))));
        let (start, gap) = found.find(|(_, gap)| *gap.end > *from && gap.since <= number)?;
        Some((start.clone(), gap.end.clone()))
    }

    /// Removes a key that is being written from its gap. The caller holds the writer lock and has not yet made the put
    /// visible.
    pub fn fill(&self, key: &[u8]) {
        if !self.any.load(Ordering::Acquire) {
            return;
        }
        let mut state = self.state.lock();
        if let Some((start, end)) = &mut state.probe
            && (&start[..]..&end[..]).contains(&key)
        {
            *end = key.to_vec();
        }
        let around = state.gaps.range::<[u8], _>((Unbounded, Included(key))).next_back();
        let Some(start) = around.filter(|(_, gap)| *key < *gap.end).map(|(start, _)| start.clone()) else { return };
        let Some(Gap { end, since, cost }) = state.gaps.remove(&start) else { return };
        // Either half may hold the tombstones. Halving the estimate limits how often a refilled range is split.
        let cost = cost / 2;
        for (start, end) in [(start, key.to_vec()), (successor(key), end)] {
            if start < end && cost >= self.worth {
                state.insert(start, Gap { end, since, cost });
            }
        }
    }

    /// Starts watching `from..to` for puts, unless another probe is in progress. The caller holds the writer lock.
    pub fn begin_probe(&self, from: &[u8], to: &[u8]) -> bool {
        let mut state = self.state.lock();
        let is_free = state.probe.is_none();
        if is_free {
            state.probe = Some((from.to_vec(), to.to_vec()));
            self.any.store(true, Ordering::Release);
        }
        is_free
    }

    /// Ends the probe, and remembers the part of its range that was empty and has had no put since.
    pub fn end_probe(&self, probed: Option<Probed>) {
        let mut state = self.state.lock();
        if let (Some((start, untouched)), Some(Probed { view, end, cost })) = (state.probe.take(), probed) {
            let end = end.min(untouched);
            if start < end {
                state.insert(start, Gap { end, since: view, cost });
            }
        }
        self.any.store(!state.gaps.is_empty(), Ordering::Release);
    }

    /// Forgets all gaps, after a compaction has dropped their tombstones.
    pub fn clear(&self) {
        let mut state = self.state.lock();
        state.gaps.clear();
        self.any.store(state.probe.is_some(), Ordering::Release);
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.state.lock().gaps.len()
    }
}

impl GapState {
    /// Adds a gap, and joins it with those that it overlaps or touches.
    fn insert(&mut self, mut start: Vec<u8>, mut gap: Gap) {
        loop {
            let last = self.gaps.range::<[u8], _>((Unbounded, Included(&gap.end[..]))).next_back();
            let touching = last.filter(|(_, other)| other.end >= start).map(|(start, _)| start.clone());
            let Some((other_start, other)) = touching.and_then(|start| self.gaps.remove_entry(&start)) else { break };
            start = start.min(other_start);
            gap = Gap { end: gap.end.max(other.end), since: gap.since.max(other.since), cost: gap.cost + other.cost };
        }
        self.gaps.insert(start, gap);
        if self.gaps.len() > MAX_GAPS {
            let cheapest = self.gaps.iter().min_by_key(|(_, gap)| gap.cost).map(|(start, _)| start.clone());
            cheapest.and_then(|start| self.gaps.remove(&start));
        }
    }
}

/// The first key after `key`.
pub fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}
