//! The coded blobs of which this node still has a whole copy. They are not missing: a copy is as good as any fragment.
//!
//! They stay [pending](super::pending) until they are encoded. Their number is bounded at the source: a leader codes a
//! batch only when no voter's queue is full.

use std::collections::BTreeMap;

use holdfast_wire::id::{BlobId, GroupId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The most blobs that are claimed at once. Claims shrink the buffers of uploads.
const BATCH_BLOBS: usize = 8;
/// A batch ends with the blob that takes it to this many bytes.
const BATCH_BYTES: u64 = 8 << 20;

/// The length at which a group's queue is full. Only copies that fail to be encoded add up to that.
const QUEUED_MAX: usize = 4000;

/// The queue of copies to encode.
#[derive(Default)]
pub struct UnreducedCopies {
    state: Mutex<UnreducedState>,
    pub work: Notify,
}

#[derive(Default)]
struct UnreducedState {
    groups: BTreeMap<GroupId, BTreeMap<BlobId, UnreducedCopy>>,
    added: u64,
}

/// One item of the queue.
#[derive(Clone, Copy, Debug)]
pub struct UnreducedCopy {
    pub blob: BlobId,
    len: u64,
    /// Tells an item from a later one for the same blob, which an attempt that is under way does not settle.
    serial: u64,
    /// Set by a failed attempt.
    retry_at: Option<Instant>,
}

impl UnreducedCopies {
    pub fn add(&self, group: GroupId, blob: BlobId, len: u64) {
        let mut state = self.state.lock();
        state.added += 1;
        let copy = UnreducedCopy { blob, len, serial: state.added, retry_at: None };
        state.groups.entry(group).or_default().insert(blob, copy);
        drop(state);
        self.work.notify_one();
    }

    /// Removes blobs that are no longer coded or referenced.
    pub fn remove(&self, group: GroupId, blobs: &[BlobId]) {
        if !blobs.is_empty()
            && let Some(copies) = self.state.lock().groups.get_mut(&group)
        {
            for blob in blobs {
                copies.remove(blob);
            }
        }
    }

    /// Removes a group that no longer runs on this node.
    pub fn forget(&self, group: GroupId) {
        self.state.lock().groups.remove(&group);
    }

    /// The groups that have copies to encode.
    pub fn groups(&self) -> Vec<GroupId> {
        self.state.lock().groups.iter().filter(|(_, copies)| !copies.is_empty()).map(|(group, _)| *group).collect()
    }

    /// A group's queued copies, in ascending order.
    pub fn blobs(&self, group: GroupId) -> Vec<BlobId> {
        self.state.lock().groups.get(&group).into_iter().flat_map(BTreeMap::keys).copied().collect()
    }

    /// Whether the leader has to wait with its next batch.
    pub fn is_full(&self, group: GroupId) -> bool {
        self.len(group) >= QUEUED_MAX
    }

    /// Whether a comparison has to wait too. The leader's batches alone never cause that.
    pub fn is_overfull(&self, group: GroupId) -> bool {
        self.len(group) >= 2 * QUEUED_MAX
    }

    fn len(&self, group: GroupId) -> usize {
        self.state.lock().groups.get(&group).map_or(0, BTreeMap::len)
    }

    /// The size of a group's queued copies in bytes.
    pub fn bytes(&self, group: GroupId) -> u64 {
        self.state.lock().groups.get(&group).map_or(0, |copies| copies.values().map(|copy| copy.len).sum())
    }

    /// Whether a copy still waits for its first attempt. One that has failed does not hold up the next batch, which may
    /// make room for it.
    pub fn has_untried(&self, group: GroupId) -> bool {
        self.state.lock().groups.get(&group).is_some_and(|copies| copies.values().any(|copy| copy.retry_at.is_none()))
    }

    /// The next copies of a group to encode. On a full disk the smallest come first, since they make room for the rest.
    pub fn batch(&self, group: GroupId, disk_full: bool) -> Vec<UnreducedCopy> {
        let (state, now) = (self.state.lock(), Instant::now());
        let queued = state.groups.get(&group).into_iter().flat_map(BTreeMap::values);
        let mut due: Vec<UnreducedCopy> =
            queued.filter(|copy| copy.retry_at.is_none_or(|at| at <= now)).copied().collect();
        drop(state);
        due.sort_by_key(|copy| (if disk_full { copy.len } else { 0 }, copy.retry_at));
        let mut bytes = 0;
        let has_room = |copy: &UnreducedCopy| {
            let before = bytes;
            bytes += copy.len;
            before < BATCH_BYTES
        };
        due.into_iter().take(BATCH_BLOBS).take_while(has_room).collect()
    }

    /// Records an attempt. With `retry_at`, it has failed.
    pub fn tried(&self, group: GroupId, copy: UnreducedCopy, retry_at: Option<Instant>) {
        let mut state = self.state.lock();
        let Some(copies) = state.groups.get_mut(&group) else { return };
        match copies.get_mut(&copy.blob).filter(|queued| queued.serial == copy.serial) {
            Some(queued) if retry_at.is_some() => queued.retry_at = retry_at,
            Some(_) => drop(copies.remove(&copy.blob)),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const GROUP: GroupId = GroupId(1);

    fn blobs(batch: &[UnreducedCopy]) -> Vec<u128> {
        batch.iter().map(|copy| copy.blob.0).collect()
    }

    #[tokio::test]
    async fn a_full_disk_takes_the_smallest_first_and_a_failed_copy_holds_up_nothing() {
        let queue = UnreducedCopies::default();
        for (blob, len) in [(1, BATCH_BYTES), (2, 300), (3, 200)] {
            queue.add(GROUP, BlobId(blob), len);
        }
        assert_eq!(blobs(&queue.batch(GROUP, true)), [3, 2, 1]);
        let batch = queue.batch(GROUP, false);
        assert_eq!(blobs(&batch), [1]);
        queue.tried(GROUP, batch[0], Some(Instant::now() + Duration::from_secs(3600)));
        assert!(queue.has_untried(GROUP));
        queue.batch(GROUP, false).into_iter().for_each(|copy| queue.tried(GROUP, copy, None));
        assert_eq!((queue.has_untried(GROUP), queue.bytes(GROUP)), (false, BATCH_BYTES));
    }

    #[tokio::test]
    async fn an_attempt_does_not_settle_a_blob_that_was_coded_again_meanwhile() {
        let queue = UnreducedCopies::default();
        queue.add(GROUP, BlobId(1), 100);
        let batch = queue.batch(GROUP, false);
        queue.add(GROUP, BlobId(1), 100);
        queue.tried(GROUP, batch[0], None);
        assert_eq!(queue.bytes(GROUP), 100);
    }
}
