//! Limits a gateway's concurrent calls to each target, however many shards it sends for.
//!
//! Each bucket has one slot of its own, so that it makes progress while another bucket's events hang. The target's other
//! slots are shared in order of arrival, and retries may use only half of them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use holdfast_wire::id::BucketId;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::window::Class;

/// The slots that are in use, by the target's name and limit.
#[derive(Default)]
pub struct SlotRegistry(Mutex<BTreeMap<(String, usize), Weak<TargetSlots>>>);

struct TargetSlots {
    shared: Arc<Semaphore>,
    retries: Arc<Semaphore>,
    reserved: Mutex<BTreeMap<BucketId, Weak<Semaphore>>>,
    successes: AtomicU64,
}

/// One bucket's access to a target.
#[derive(Clone)]
pub struct Slots {
    target: Arc<TargetSlots>,
    reserved: Arc<Semaphore>,
}

/// Permission for one call.
pub struct Slot {
    _call: OwnedSemaphorePermit,
    _retry: Option<OwnedSemaphorePermit>,
}

impl SlotRegistry {
    pub fn slots(&self, target: &str, in_flight: usize, bucket: BucketId) -> Slots {
        let target = shared_entry(&self.0, (target.to_owned(), in_flight), || TargetSlots {
            shared: Arc::new(Semaphore::new(in_flight.saturating_sub(1))),
            retries: Arc::new(Semaphore::new((in_flight / 2).max(1))),
            reserved: Mutex::default(),
            successes: AtomicU64::new(0),
        });
        Slots { reserved: shared_entry(&target.reserved, bucket, || Semaphore::new(1)), target }
    }
}

impl Slots {
    pub async fn acquire(self, class: Class) -> Slot {
        let retry = match class {
            Class::Retry => Some(permit(&self.target.retries).await),
            Class::Regular => None,
        };
        let call = tokio::select! {
            biased;
            permit = permit(&self.reserved) => permit,
            permit = permit(&self.target.shared) => permit,
        };
        Slot { _call: call, _retry: retry }
    }

    /// The number of successful calls of all senders, which shows whether the target is up.
    pub fn successes(&self) -> u64 {
        self.target.successes.load(Ordering::Relaxed)
    }

    pub fn count_success(&self) {
        self.target.successes.fetch_add(1, Ordering::Relaxed);
    }
}

async fn permit(semaphore: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    semaphore.clone().acquire_owned().await.expect("the semaphore is never closed")
}

/// Returns the value for `key` if it is still in use, or else a new one.
fn shared_entry<K: Ord, V>(map: &Mutex<BTreeMap<K, Weak<V>>>, key: K, create: impl FnOnce() -> V) -> Arc<V> {
    let mut map = map.lock();
    map.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
        let value = Arc::new(create());
        map.retain(|_, value| value.strong_count() > 0);
        map.insert(key, Arc::downgrade(&value));
        value
    })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn take_all(slots: &Slots, class: Class) -> Vec<Slot> {
        std::iter::from_fn(|| slots.clone().acquire(class).now_or_never()).collect()
    }

    #[test]
    fn shards_share_the_limit_and_no_bucket_starves() {
        let registry = SlotRegistry::default();
        let [first_shard, second_shard, other_bucket] = [1, 1, 2].map(|id| registry.slots("hook", 8, BucketId(id)));
        let retries = take_all(&first_shard, Class::Retry);
        let regular = take_all(&second_shard, Class::Regular);
        assert_eq!((retries.len(), regular.len()), (4, 4));
        assert!(take_all(&first_shard, Class::Regular).is_empty());
        assert_eq!(take_all(&other_bucket, Class::Regular).len(), 1);
        assert_eq!(take_all(&registry.slots("queue", 8, BucketId(1)), Class::Regular).len(), 8);
        drop(regular);
        assert_eq!(take_all(&first_shard, Class::Regular).len(), 4);
    }
}
