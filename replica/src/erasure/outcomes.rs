//! Records how uploads were stored while erasure coding is on, for the metrics and for the cooldown.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_fragments::direct::CopyReason;
use holdfast_wire::id::GroupId;
use parking_lot::Mutex;
use tokio::time::Instant;

/// A shard cools down once all of its uploads have fallen back for this long. One stall of a voter makes all concurrent
/// uploads fall back, and says nothing about the next ones.
const PERSISTENCE: Duration = Duration::from_secs(5);
/// Its uploads then begin as copies until this long after the last fallback.
const COOLDOWN: Duration = Duration::from_secs(10);
/// Fallbacks that are further apart are unrelated.
const RETENTION: Duration = Duration::from_secs(30);

/// Counters since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UploadStats {
    /// Uploads that this node has committed as coded.
    pub coded: u64,
    /// Uploads of fragments for which this node has had copies restored.
    pub fallbacks: u64,
    copied: [u64; CopyReason::ALL.len()],
}

impl UploadStats {
    /// The uploads that began as copies or fell back to them, by the label of their reason.
    pub fn copied(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        CopyReason::ALL.map(CopyReason::as_str).into_iter().zip(self.copied)
    }
}

/// The fallbacks of a shard since its last complete upload of fragments.
struct FallbackRun {
    first: Instant,
    last: Instant,
}

#[derive(Default)]
pub struct UploadOutcomes {
    stats: Mutex<UploadStats>,
    runs: Mutex<BTreeMap<GroupId, FallbackRun>>,
}

impl UploadOutcomes {
    pub fn stats(&self) -> UploadStats {
        *self.stats.lock()
    }

    /// Records that every voter has stored its fragment of an upload.
    pub fn completed(&self, group: GroupId) {
        self.runs.lock().remove(&group);
    }

    /// Records that an upload was committed as coded.
    pub fn committed(&self, group: GroupId) {
        self.stats.lock().coded += 1;
        self.completed(group);
    }

    /// Records an upload that was sent as copies.
    pub fn copied(&self, reason: CopyReason) {
        self.stats.lock().copied[reason as usize] += 1;
    }

    /// Records that an upload of fragments has to fall back to copies.
    pub fn fell_back(&self, group: GroupId, reason: CopyReason, now: Instant) {
        self.stats.lock().fallbacks += 1;
        self.copied(reason);

        // The next plan takes a change of the shard into account anyway.
        if reason != CopyReason::ShardChanged {
            let mut runs = self.runs.lock();
            runs.retain(|_, run| now.saturating_duration_since(run.last) < RETENTION);
            runs.entry(group).or_insert(FallbackRun { first: now, last: now }).last = now;
        }
    }

    pub fn is_cooling(&self, group: GroupId, now: Instant) -> bool {
        self.runs.lock().get(&group).is_some_and(|run| run.last >= run.first + PERSISTENCE && now < run.last + COOLDOWN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARD: GroupId = GroupId(1);

    #[test]
    fn only_fallbacks_that_persist_make_a_shard_cool_down() {
        let outcomes = UploadOutcomes::default();
        let began = Instant::now();
        (0..10).for_each(|_| outcomes.fell_back(SHARD, CopyReason::LateResponse, began));
        assert!(!outcomes.is_cooling(SHARD, began));

        let later = began + PERSISTENCE;
        outcomes.fell_back(SHARD, CopyReason::ShardChanged, later);
        assert!(!outcomes.is_cooling(SHARD, later));
        outcomes.fell_back(SHARD, CopyReason::VoterError, later);
        assert!(outcomes.is_cooling(SHARD, later) && !outcomes.is_cooling(GroupId(2), later));
        assert!(!outcomes.is_cooling(SHARD, later + COOLDOWN));

        outcomes.completed(SHARD);
        outcomes.fell_back(SHARD, CopyReason::VoterError, later);
        assert!(!outcomes.is_cooling(SHARD, later));

        let counted: Vec<_> = outcomes.stats().copied().filter(|(_, count)| *count > 0).collect();
        assert_eq!(counted, [("late_response", 10), ("voter_error", 2), ("shard_changed", 1)]);
    }
}
