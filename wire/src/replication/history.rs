//! Tells the versions that a shard can have written from those of a history that it has lost.
//!
//! A primary whose disks went back to an older state uses its log positions again. Its nodes have restarted, however,
//! and every new leader records where and when it resumes. A version with a later position but an earlier time than
//! such a record was written in the lost history.

use serde::{Deserialize, Serialize};

use super::Era;
use crate::id::GroupId;
use crate::object::Summary;
use crate::placement::HashRange;

/// The number of resumptions that a shard keeps for each bucket.
const RESUMPTIONS_MAX: usize = 256;

/// No version of `era` above the log index `index` has a time between `after_ms` and `before_ms`, both exclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Resumption {
    era: Era,
    index: u64,
    after_ms: u64,
    before_ms: u64,
}

/// The latest points at which new leaders have continued one bucket's changes in one shard, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resumptions(Vec<Resumption>);

impl Resumptions {
    /// Records that every change above the log index `index` is made at `now_ms` or later. Earlier records
    /// from a clock that was ahead are narrowed, or they would deny those changes.
    pub fn resume(&mut self, era: Era, index: u64, now_ms: u64) {
        self.0.iter_mut().for_each(|earlier| earlier.before_ms = earlier.before_ms.min(now_ms));
        match self.0.last_mut().filter(|last| (last.era, last.index) == (era, index)) {
            Some(last) => last.before_ms = now_ms,
            None => self.0.push(Resumption { era, index, after_ms: 0, before_ms: now_ms }),
        }
        self.0.drain(..self.0.len().saturating_sub(RESUMPTIONS_MAX));
    }

    /// Records that a rename gives a new position to a version of this time. Whatever a rollback has lost is later.
    /// Returns whether that changes anything.
    pub fn allow_time(&mut self, modified_ms: u64) -> bool {
        let mut is_changed = false;
        for resumption in self.0.iter_mut().filter(|it| it.excludes(modified_ms)) {
            (resumption.after_ms, is_changed) = (modified_ms, true);
        }
        is_changed
    }
}

impl Resumption {
    fn excludes(&self, time_ms: u64) -> bool {
        self.after_ms < time_ms && time_ms < self.before_ms
    }
}

/// What a shard knows about the positions and times of one bucket's versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardHistory {
    /// The keys for which it holds.
    pub range: HashRange,
    /// No version that the shard has written has a higher log index.
    pub last: u64,
    pub resumptions: Resumptions,
}

impl ShardHistory {
    /// Whether the shard cannot have written this version. The version must have been seen before the history was read.
    /// Versions of eras before the `current` one may come from another cluster, for whose eras there are no resumptions.
    pub fn contradicts(&self, version: &Summary, current: Era) -> bool {
        let (era, index) = (version.seq.era(), version.seq.index);
        let denies = |it: &Resumption| it.era == era && index > it.index && it.excludes(version.modified_ms);
        let is_beyond = era >= current && index > self.last;
        // Migrated versions have no position in a shard's log.
        version.seq.group != GroupId::ROOT && (is_beyond || self.resumptions.0.iter().any(denies))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_resumptions_are_kept_and_an_idle_shard_adds_none() {
        let mut resumptions = Resumptions::default();
        (0..1000).for_each(|at| resumptions.resume(Era(0), at / 2, at));
        assert_eq!(resumptions.0.len(), RESUMPTIONS_MAX);
        assert_eq!(resumptions.0[0], Resumption { era: Era(0), index: 244, after_ms: 0, before_ms: 489 });
    }
}
