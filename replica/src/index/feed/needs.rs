//! What the users of a feed need beyond its plain changes.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::FeedSettings;
use holdfast_wire::id::BucketId;
use holdfast_wire::remote::{Remote, Remotes};
use holdfast_wire::replication::READER;

use crate::index::Index;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedNeeds {
    /// Somebody gets events, and an earlier bucket may have had the same name.
    pub start: bool,
    /// A listener or a target gets events in MinIO's format.
    pub metadata: bool,
}

/// All that the needs of a feed depend on, apart from its own settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedBasis {
    remotes_version: u64,
    has_deleted_bucket: bool,
}

impl FeedNeeds {
    /// `buckets` is the number of buckets that exist.
    pub(in crate::index) fn of(settings: &FeedSettings, remotes: &Remotes, next: BucketId, buckets: usize) -> Self {
        let mut targets = settings.readers.keys().filter(|name| *name != READER);
        let is_heard = settings.listen_until_ms.is_some();
        let has_events = is_heard || settings.keep_ms.is_some() || targets.clone().next().is_some();
        let has_minio_target = targets.any(|name| remotes.stores.get(name).is_some_and(Remote::has_minio_format));
        Self { start: has_events && has_deleted_bucket(next, buckets), metadata: is_heard || has_minio_target }
    }

    pub(in crate::index) fn are_met_by(self, settings: &FeedSettings) -> bool {
        self.metadata == settings.metadata && (!self.start || settings.start.is_some())
    }
}

/// If more IDs were used than buckets exist, one has been deleted.
fn has_deleted_bucket(next: BucketId, buckets: usize) -> bool {
    next.0 > buckets as u64 + 1
}

impl Index {
    pub fn feed_basis(&self) -> FeedBasis {
        let state = self.0.state.read();
        let resident = &state.resident;
        let next = resident.root.as_ref().map(|root| root.next_bucket);
        FeedBasis {
            remotes_version: resident.remotes.version,
            has_deleted_bucket: next.is_some_and(|next| has_deleted_bucket(next, resident.buckets.len())),
        }
    }

    /// In the root group: the needs of a bucket's feed, if its settings do not meet them.
    pub fn unmet_feed_needs(&self, bucket: &Bucket) -> Option<FeedNeeds> {
        let settings = bucket.configuration.relations.feed.as_ref()?;
        let state = self.0.state.read();
        let resident = &state.resident;
        let needs =
            FeedNeeds::of(settings, &resident.remotes, resident.root.as_ref()?.next_bucket, resident.buckets.len());
        (!needs.are_met_by(settings)).then_some(needs)
    }
}
