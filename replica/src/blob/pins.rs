//! Protects a blob from deletion while an entry is about to reference it.
//!
//! A leader first counts a blob's holders and then proposes the entry. Nothing references the blob in between, so each
//! holder *pins* it. A deletion *condemns* a blob before it checks the index. A blob is never both.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::id::{BlobId, GroupId};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::store::{BlobStore, BlobStoreShared};

/// Longer than an upload waits for its last copy plus the time for which a leader trusts its count.
const PIN_DURATION: Duration = Duration::from_secs(20);
/// A pin lasts this much longer once it is found expired. The process may have been paused, and the proposal that relies
/// on the pin then needs a moment to show in the leader's log.
const PIN_EXTENSION: Duration = Duration::from_secs(3);

struct BlobPin {
    expires: Instant,
    is_extended: bool,
}

impl BlobPin {
    fn holds(&mut self, now: Instant) -> bool {
        if now >= self.expires && !self.is_extended {
            *self = Self { expires: now + PIN_EXTENSION, is_extended: true };
        }
        now < self.expires
    }
}

#[derive(Default)]
pub(super) struct BlobPins(Mutex<BlobPinState>);

#[derive(Default)]
struct BlobPinState {
    pinned: HashMap<(GroupId, BlobId), BlobPin>,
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
            state.pinned.retain(|_, pin| pin.holds(now));
            state.prune_above = 3 * state.pinned.len() / 2 + 64;
        }
        state.pinned.insert((group, id), BlobPin { expires: now + PIN_DURATION, is_extended: false });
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
            state.pinned.get_mut(&(group, *blob)).is_none_or(|pin| !pin.holds(now))
                && state.condemned.insert((group, *blob))
        };
        let blobs = blobs.iter().copied().filter(|blob| condemn(blob)).collect();
        DeletionGuard { shared: self.0.clone(), group, blobs }
    }
}
