//! A shard's change feeds: their [records](record), the [reads](read) of senders and clients, and the [status] for
//! operators. `apply/feed` writes them.

mod configure;
mod needs;
mod read;
mod record;
mod status;

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_wire::id::BucketId;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::READER;
use holdfast_wire::site::{NAMED_MEMBERS_MAX, SiteMember};

use super::Index;
use super::resident::Resident;

pub use needs::{FeedBasis, FeedNeeds};
pub use record::{Amount, Cursor, Feed, FeedExtent, ReaderId, Readers, StoredChange};

/// A shard's stored feeds, by whether they need metrics.
#[derive(Default)]
pub struct ClassifiedFeeds {
    /// Those that only replicate a member of a pair of sites, and have work or have had a gap.
    pub notable_members: Vec<BucketId>,
    /// The first [`NAMED_MEMBERS_MAX`] of the other feeds of that kind.
    pub quiet_members: Vec<BucketId>,
    pub others: Vec<BucketId>,
}

impl Index {
    /// A bucket's feed. A feed that was disabled exists until its rows are removed.
    pub fn feed(&self, bucket: BucketId) -> Option<Feed> {
        let state = self.0.state.read();
        let resident = &state.resident;
        let stored = resident.feeds.get(&bucket).cloned();
        match resident.buckets.get(&bucket).filter(|it| resident.term.term.is_ahead_of(it)) {
            Some(behind) => Some(resident.term.feed(stored, &resident.term.outline(behind, &[]))),
            None => stored,
        }
    }

    /// All stored feeds of the shard.
    pub fn feeds(&self) -> Vec<(BucketId, Feed)> {
        self.0.state.read().resident.feeds.iter().map(|(bucket, feed)| (*bucket, feed.clone())).collect()
    }

    /// The feeds that are not [idle](Feed::is_idle). The others are not visited.
    pub fn active_feeds(&self) -> Vec<(BucketId, Feed)> {
        let state = self.0.state.read();
        let resident = &state.resident;
        resident.active_feeds.iter().filter_map(|id| Some((*id, resident.feeds.get(id)?.clone()))).collect()
    }

    /// The buckets for which the shard reports [`FeedSelection::Replicating`](holdfast_wire::feed::FeedSelection).
    pub fn replicating_feeds(&self) -> Vec<BucketId> {
        let has_work = |feed: &Feed| feed.readers.cursors.get(READER).is_some_and(|cursor| feed.has_work_for(cursor));
        let feeds = self.active_feeds().into_iter().filter(|(_, feed)| has_work(feed));
        feeds.map(|(id, _)| id).filter(|_| !PlantedBug::BacklogOmitted.is_planted()).collect()
    }

    pub fn classified_feeds(&self) -> ClassifiedFeeds {
        let state = self.0.state.read();
        let resident = &state.resident;
        let mut classified = ClassifiedFeeds::default();
        for id in &resident.notable_feeds {
            if resident.member_cursor(*id).is_some() {
                classified.notable_members.push(*id);
            } else {
                classified.others.push(*id);
            }
        }

        let quiet = resident.feeds.keys().filter(|id| !resident.notable_feeds.contains(id));
        classified.quiet_members = quiet.take(NAMED_MEMBERS_MAX).copied().collect();
        classified
    }

    pub fn has_feeds(&self) -> bool {
        let state = self.0.state.read();
        let resident = &state.resident;
        // A term may have added feeds that are not stored yet.
        !resident.feeds.is_empty() || resident.root.is_none() && resident.term.term.count > 0
    }

    /// The buckets that have a stored feed, or may have got one from the term.
    fn feed_candidates(&self) -> Vec<BucketId> {
        let state = self.0.state.read();
        let resident = &state.resident;
        let behind = resident.buckets.values().filter(|bucket| resident.term.term.is_ahead_of(bucket));
        let ids: BTreeSet<BucketId> = resident.feeds.keys().copied().chain(behind.map(|bucket| bucket.id)).collect();
        ids.into_iter().collect()
    }
}

impl Resident {
    /// Updates the sets of feeds after a change of a bucket or its feed.
    pub(super) fn index_feed(&mut self, id: BucketId) {
        let is_active = self.feeds.get(&id).is_some_and(|feed| !feed.is_idle());
        if is_active {
            self.active_feeds.insert(id);
        } else {
            self.active_feeds.remove(&id);
        }

        let is_quiet = !is_active && self.member_cursor(id).is_some_and(|cursor| cursor.gap.is_none());
        if !is_quiet && self.feeds.contains_key(&id) {
            self.notable_feeds.insert(id);
        } else {
            self.notable_feeds.remove(&id);
        }
    }

    /// The cursor of a feed that only replicates a member of a pair of sites.
    fn member_cursor(&self, id: BucketId) -> Option<&Cursor> {
        let cursors = &self.feeds.get(&id)?.readers.cursors;
        let is_member = SiteMember::of(self.buckets.get(&id)?).is_some();
        cursors.get(READER).filter(|_| is_member && cursors.len() == 1)
    }
}

impl Feed {
    /// The readers, for changing them.
    pub(super) fn readers_mut(&mut self) -> &mut Readers {
        Arc::make_mut(&mut self.readers)
    }
}
