//! What a bucket has yet to send, and the lag that follows from it. Pure.

use super::{PassCause, READER, ReplicationLink, ReplicationProgress};
use crate::bucket::Bucket;
use crate::feed::ShardFeeds;
use crate::placement::HashRange;

/// The state of a bucket's replication reader in all shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicationBacklog {
    /// The number of changes that are neither confirmed nor parked.
    pub changes: u64,
    pub parked: u64,
    /// The time of the oldest change that is not confirmed, in Unix milliseconds.
    pub oldest_ms: Option<u64>,
    /// Whether changes were lost, and the root group has not been told yet.
    pub gap: bool,
    /// Whether a pass has added changes that are neither confirmed nor parked.
    pub differing: bool,
    /// Why sending currently fails in one of the shards.
    pub error: Option<String>,
    pub shards: Vec<ShardPosition>,
}

/// How far the reader has come in one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardPosition {
    pub range: HashRange,
    /// Every change up to this log index is confirmed, parked or lost.
    pub cursor: u64,
    /// No change has a higher log index.
    pub last: u64,
}

impl ReplicationBacklog {
    /// Adds up the shards' reports, which must have been requested after `bucket` was read. Returns `None` unless they
    /// cover every key and are of the bucket's round, because silence is no evidence that nothing waits.
    pub fn of<'a>(bucket: &Bucket, shards: impl IntoIterator<Item = &'a ShardFeeds>) -> Option<Self> {
        let (link, mut backlog) = (ReplicationLink::of(bucket)?, Self::default());
        for shard in shards {
            let feed = shard.feeds.iter().find(|feed| feed.bucket == bucket.id)?;
            let reader = feed.readers.iter().find(|reader| reader.name == READER && reader.round == link.round)?;
            backlog.changes += reader.backlog;
            backlog.parked += reader.parked;
            backlog.oldest_ms = backlog.oldest_ms.into_iter().chain(reader.oldest_ms).min();
            backlog.gap |= reader.gap.is_some_and(|gap| !gap.announced);
            backlog.differing |= reader.cursor < feed.last_difference;
            backlog.error = backlog.error.or_else(|| reader.error.clone());
            backlog.shards.push(ShardPosition { range: shard.range, cursor: reader.cursor, last: feed.last });
        }
        backlog.shards.sort_by_key(|shard| shard.range.first);
        HashRange::covers_all_keys(backlog.shards.iter().map(|shard| shard.range).collect()).then_some(backlog)
    }

    pub fn is_empty(&self) -> bool {
        self.changes == 0 && self.parked == 0 && !self.gap
    }

    /// Whether every change that existed at the time of `earlier` is now confirmed, parked or lost.
    pub fn has_passed(&self, earlier: &Self) -> bool {
        self.shards.iter().all(|now| {
            let before = earlier.shards.iter().filter(|before| before.range.meets(&now.range));
            before.map(|before| before.last).all(|last| now.cursor >= last.min(now.last))
        })
    }
}

impl ReplicationProgress {
    /// The time before which every acknowledged write has arrived, in Unix milliseconds. `backlog` was requested at
    /// `asked_ms`. Without it, and while changes are lost, only the stored time is known to be true.
    pub fn complete_until(
        &self,
        link: &ReplicationLink,
        backlog: Option<&ReplicationBacklog>,
        asked_ms: u64,
    ) -> Option<u64> {
        let Some(backlog) = backlog.filter(|_| link.role.sends()) else { return self.complete_ms };
        let limit = if link.complete && !backlog.gap { asked_ms } else { self.complete_ms? };
        Some(backlog.oldest_ms.map_or(limit, |oldest_ms| oldest_ms.min(limit)))
    }

    /// The lag in milliseconds. Until the other side has been complete once, it is the time since the start. A rebuilt
    /// standby, which counts as a gap, lacks everything since the link was made.
    pub fn lag_ms(&self, link: &ReplicationLink, backlog: Option<&ReplicationBacklog>, asked_ms: u64) -> u64 {
        let is_rebuilt = link.role.is_paired() && self.pass.as_ref().is_some_and(|pass| pass.cause == PassCause::Gap);
        let start_ms = if is_rebuilt { self.started_ms.min(link.since_ms) } else { self.started_ms };
        asked_ms.saturating_sub(self.complete_until(link, backlog, asked_ms).unwrap_or(start_ms))
    }
}
