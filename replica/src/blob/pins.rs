//! Protects a blob from deletion while an entry is about to reference it.
//!
//! A leader first counts a blob's holders and then proposes the entry. Nothing references the blob in between, so each
//! holder *pins* it. A deletion *condemns* a blob before it checks the index. A blob is never both.
//!
//! A pin can expire while an admitted write is delayed. The deletion of an orphan therefore also waits for a *fence*, an
//! entry that follows every write that the leader has admitted.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::id::{BlobId, GroupId};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::store::{BlobStore, BlobStoreShared};

/// Longer than the time for which a leader trusts a count, which begins before the pin.
const PIN_DURATION: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(super) struct BlobPins(Mutex<BlobPinState>);

#[derive(Default)]
struct BlobPinState {
    /// When each pin expires.
    pinned: HashMap<(GroupId, BlobId), Instant>,
    condemned: HashSet<(GroupId, BlobId)>,
    /// Expired pins are dropped once there are more pins than this.
    prune_above: usize,
}

/// Blobs of one group that cannot be pinned until this is dropped.
pub struct DeletionGuard {
    shared: Arc<BlobStoreShared>,
    group: GroupId,
    blobs: Vec<BlobId>,
}

impl DeletionGuard {
    pub fn blobs(&self) -> &[BlobId] {
        &self.blobs
    }
}

impl Drop for DeletionGuard {
    fn drop(&mut self) {
        let mut state = self.shared.pins.0.lock();
        for blob in &self.blobs {
            state.condemned.remove(&(self.group, *blob));
        }
    }
}

impl BlobStore {
    /// Protects a blob from deletion for some seconds. Returns `false` if it is being deleted.
    pub fn pin(&self, group: GroupId, id: BlobId) -> bool {
        let (mut state, now) = (self.0.pins.0.lock(), Instant::now());
        if state.condemned.contains(&(group, id)) {
            return false;
        }
        if state.pinned.len() > state.prune_above {
            state.pinned.retain(|_, expires| *expires > now);
            state.prune_above = 2 * state.pinned.len() + 64;
        }
        state.pinned.insert((group, id), now + PIN_DURATION);
        true
    }

    /// Ends a pin early: the blob's entry has been applied, or there will be none.
    pub fn unpin(&self, group: GroupId, id: BlobId) {
        self.0.pins.0.lock().pinned.remove(&(group, id));
    }

    /// Whether a deletion may be about to take a blob's file.
    pub fn is_condemned(&self, group: GroupId, id: BlobId) -> bool {
        self.0.pins.0.lock().condemned.contains(&(group, id))
    }

    /// Condemns those of `blobs` that are neither pinned nor condemned already.
    pub fn condemn(&self, group: GroupId, blobs: &[BlobId]) -> DeletionGuard {
        let (mut state, now) = (self.0.pins.0.lock(), Instant::now());
        let mut condemn = |blob: &BlobId| {
            state.pinned.get(&(group, *blob)).is_none_or(|expires| *expires <= now)
                && state.condemned.insert((group, *blob))
        };
        let blobs = blobs.iter().copied().filter(|blob| condemn(blob)).collect();
        DeletionGuard { shared: self.0.clone(), group, blobs }
    }
}
