//! Selects the buckets that the root leader's housekeeping must visit.

use std::collections::BTreeSet;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketId;

use crate::index::Index;
use crate::index::feed::FeedBasis;

/// What is left after the last round that succeeded. Without such a round, every bucket is due.
#[derive(Default)]
pub struct BucketAgenda {
    /// The log index and the basis with which that round began.
    settled_at: Option<(u64, FeedBasis)>,
    /// The buckets that may need work even if they do not change.
    open: BTreeSet<BucketId>,
}

pub struct BucketRound {
    /// The buckets to visit. Some may have been removed.
    pub ids: BTreeSet<BucketId>,
    index: u64,
    basis: FeedBasis,
}

impl BucketAgenda {
    /// The buckets stay due until the round is [settled](Self::settle), so a round that fails loses none.
    pub fn begin(&self, root: &Index) -> BucketRound {
        let basis = root.feed_basis();
        let since = self.settled_at.filter(|(_, settled)| *settled == basis).map(|(index, _)| index);
        let changed = root.changed_buckets(since);

        let ids = changed.buckets.iter().map(|bucket| bucket.id).chain(self.open.iter().copied()).collect();
        BucketRound { ids, index: changed.index, basis }
    }

    /// Ends a round that has visited all its buckets.
    pub fn settle(&mut self, root: &Index, round: BucketRound, is_unfinished: impl Fn(BucketId) -> bool) {
        let is_open = |bucket: &Bucket| {
            let feed = bucket.configuration.relations.feed.as_ref();
            let has_listeners = feed.is_some_and(|feed| feed.listen_until_ms.is_some());
            is_unfinished(bucket.id) || has_listeners || root.unmet_feed_needs(bucket).is_some()
        };

        self.open = round.ids;
        self.open.retain(|id| root.stored_bucket(*id).is_some_and(|bucket| is_open(&bucket)));
        self.settled_at = Some((round.index, round.basis));
    }
}
