//! A cache of the root group's bucket records.
//!
//! A record is used for five seconds without revalidation. Then one request refreshes it while the others keep using
//! it. A stale id corrects itself, because a shard rejects a bucket that it does not know. The absence of a bucket is
//! never cached.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{BucketId, BucketName};
use holdfast_wire::planted::PlantedBug;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a record is used without revalidating it with the root group.
const CACHE_TTL: Duration = Duration::from_secs(5);
/// The retry delay after an unanswered refresh. It is short because the record, including its policy, may have changed.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Records of buckets that exist.
#[derive(Default)]
pub(super) struct BucketCache {
    entries: Mutex<BucketCacheEntries>,
}

#[derive(Default)]
struct BucketCacheEntries {
    by_name: HashMap<BucketName, BucketCacheEntry>,
    /// Counts removals. A response to a request that was sent before a removal may describe the removed bucket.
    removals: u64,
}

struct BucketCacheEntry {
    bucket: Arc<Bucket>,
    /// When the record must be revalidated.
    until: Instant,
}

/// The result of a cache lookup.
pub(super) enum CachedBucket {
    Fresh(Arc<Bucket>),
    /// The record is usable, but the caller must refresh it.
    Stale(Arc<Bucket>),
    Nothing,
}

impl BucketCache {
    pub fn look(&self, name: &BucketName, now: Instant) -> CachedBucket {
        let mut entries = self.entries.lock();
        let Some(entry) = entries.by_name.get_mut(name) else { return CachedBucket::Nothing };
        if now <= entry.until {
            return CachedBucket::Fresh(entry.bucket.clone());
        }
        entry.until = now + RETRY_DELAY;
        CachedBucket::Stale(entry.bucket.clone())
    }

    pub fn removals(&self) -> u64 {
        self.entries.lock().removals
    }

    /// Caches a record. `removals` is the removal count at the time the record was requested.
    pub fn keep(&self, bucket: Arc<Bucket>, removals: u64, now: Instant) {
        let mut entries = self.entries.lock();
        let age = |bucket: &Bucket| (bucket.id, bucket.revision);
        let known = entries.by_name.get(&bucket.name);
        let unchecked = PlantedBug::CacheUnchecked.is_planted();
        let newest = known.is_none_or(|known| age(&known.bucket) <= age(&bucket));
        if unchecked || entries.removals == removals && newest {
            entries.by_name.insert(bucket.name.clone(), BucketCacheEntry { bucket, until: now + CACHE_TTL });
        } else if newest {
            // The new record cannot be cached and the cached one is older, so make the next request query root.
            entries.by_name.remove(&bucket.name);
        }
    }

    /// Evicts the record of this name if its id is at most `id`. A bucket that was created later stays cached.
    pub fn forget(&self, name: &BucketName, id: Option<BucketId>) {
        let mut entries = self.entries.lock();
        entries.removals += 1;
        if entries.by_name.get(name).is_some_and(|entry| id.is_none_or(|id| entry.bucket.id <= id)) {
            entries.by_name.remove(name);
        }
    }

    /// Evicts every record.
    pub fn clear(&self) {
        let mut entries = self.entries.lock();
        entries.removals += 1;
        entries.by_name.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::bucket;

    #[test]
    fn what_a_change_has_overtaken_is_not_used_although_another_bucket_was_removed_meanwhile() {
        let (cache, now) = (BucketCache::default(), Instant::now());
        let old = Arc::new(bucket(1, "bucket"));
        cache.keep(old.clone(), cache.removals(), now);
        let asked = cache.removals();
        cache.forget(&"another".parse().unwrap(), None);
        // An answer that is no newer says nothing new.
        cache.keep(Arc::new(Bucket { revision: 0, ..(*old).clone() }), asked, now);
        assert!(matches!(cache.look(&old.name, now), CachedBucket::Fresh(_)));
        cache.keep(Arc::new(Bucket { revision: 2, ..(*old).clone() }), asked, now);
        assert!(matches!(cache.look(&old.name, now), CachedBucket::Nothing));
    }
}
