//! A cache with one entry for each bucket, which is bounded by the size of its entries. An entry that has been used gets
//! a second chance, so a tenant with many large policies does not evict those of other tenants' running requests.

use std::collections::{HashMap, VecDeque};

use holdfast_wire::id::BucketId;

const CAPACITY_BYTES: usize = 64 << 20;

pub(super) struct SizedCache<V> {
    entries: HashMap<BucketId, CacheEntry<V>>,
    /// Every key once, with the next candidate for eviction first.
    order: VecDeque<BucketId>,
    bytes: usize,
}

struct CacheEntry<V> {
    value: V,
    bytes: usize,
    /// Whether it has been read since it was stored or last spared.
    was_used: bool,
}

impl<V> Default for SizedCache<V> {
    fn default() -> Self {
        Self { entries: HashMap::new(), order: VecDeque::new(), bytes: 0 }
    }
}

impl<V: Clone> SizedCache<V> {
    pub fn get(&mut self, bucket: BucketId) -> Option<V> {
        let entry = self.entries.get_mut(&bucket)?;
        entry.was_used = true;
        Some(entry.value.clone())
    }

    pub fn insert(&mut self, bucket: BucketId, value: V, bytes: usize) {
        self.bytes += bytes;
        match self.entries.insert(bucket, CacheEntry { value, bytes, was_used: false }) {
            Some(replaced) => self.bytes -= replaced.bytes,
            None => self.order.push_back(bucket),
        }

        while self.bytes > CAPACITY_BYTES
            && let Some(oldest) = self.order.pop_front()
        {
            if self.entries.get_mut(&oldest).is_some_and(|entry| std::mem::take(&mut entry.was_used)) {
                self.order.push_back(oldest);
            } else if let Some(evicted) = self.entries.remove(&oldest) {
                self.bytes -= evicted.bytes;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_that_is_in_use_outlasts_any_number_of_large_ones() {
        let mut cache = SizedCache::default();
        cache.insert(BucketId(0), "stale", 100);
        cache.insert(BucketId(0), "busy", 1);
        cache.insert(BucketId(1), "idle", 1);
        for id in 2..100 {
            assert_eq!(cache.get(BucketId(0)), Some("busy"));
            cache.insert(BucketId(id), "large", CAPACITY_BYTES / 4);
        }

        assert_eq!(cache.get(BucketId(1)), None);
        assert_eq!((cache.entries.len(), cache.order.len()), (4, 4));
        assert_eq!(cache.bytes, 3 * (CAPACITY_BYTES / 4) + 1);
    }
}
