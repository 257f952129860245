//! Lets a read finish although its object is deleted or overwritten, or its shard leaves the node.
//!
//! A read opens a blob, or asks the other holders for it, only when it gets there. The reading node therefore leases
//! its blobs on itself and on the other members, which [set aside](super::set_aside) a leased file when they delete it.
//! A lease thus delays no deletion.
//!
//! A gateway that gathers fragments tells one replica at intervals that its download still lasts, and that replica
//! leases the blobs in the same way.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_wire::extents::Extents;
use holdfast_wire::id::{BlobId, GroupId};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::store::BlobStore;

/// How long a lease lasts. It outlives a few failed renewals.
pub const LEASE_DURATION: Duration = Duration::from_secs(20);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

/// The leases that this node needs, and those that it has granted.
#[derive(Default)]
pub struct ReadLeases {
    reads: Mutex<Vec<RegisteredRead>>,
    /// The blobs whose leases have been renewed on this node, and not yet on the other members.
    due: Mutex<BTreeMap<GroupId, BTreeSet<BlobId>>>,
    /// When each lease ends.
    granted: Mutex<BTreeMap<BlobId, Instant>>,
}

/// The blobs of a read. They are leased until this is dropped.
pub struct LeasedRead {
    group: GroupId,
    blobs: Vec<Extents>,
}

struct RegisteredRead {
    read: Weak<LeasedRead>,
    renew_at: Instant,
}

impl BlobStore {
    pub fn leases(&self) -> &ReadLeases {
        &self.0.leases
    }
}

impl ReadLeases {
    /// Registers a read. Its leases begin with the next [`renew`](Self::renew), so a short read costs nothing.
    pub fn begin(&self, group: GroupId, blobs: Vec<Extents>) -> Arc<LeasedRead> {
        let read = Arc::new(LeasedRead { group, blobs });
        self.reads.lock().push(RegisteredRead { read: Arc::downgrade(&read), renew_at: Instant::now() });
        read
    }

    /// Leases the blobs of the reads that are new or due for a renewal, and forgets the reads that have ended.
    pub fn renew(&self) {
        let now = Instant::now();
        // Many clients tend to read the same object.
        let mut distinct = BTreeSet::new();
        self.reads.lock().retain_mut(|RegisteredRead { read, renew_at }| {
            let Some(read) = read.upgrade() else { return false };
            if *renew_at <= now {
                *renew_at = now + RENEWAL_INTERVAL;
                distinct.extend(read.blobs.iter().map(|blobs| (read.group, blobs.clone())));
            }
            true
        });

        for (group, blobs) in distinct {
            self.keep(group, blobs.map(|extent| BlobId(extent.id)).collect());
        }
    }

    /// Leases blobs on this node, and makes them due once for the other members.
    pub fn keep(&self, group: GroupId, blobs: Vec<BlobId>) {
        self.due.lock().entry(group).or_default().extend(blobs.iter().copied());
        self.grant(blobs);
    }

    /// The blobs whose leases have to be requested from the other members now.
    pub fn take_due(&self) -> BTreeMap<GroupId, BTreeSet<BlobId>> {
        std::mem::take(&mut *self.due.lock())
    }

    /// Handles [`LEASE`](crate::protocol::LEASE).
    pub fn grant(&self, blobs: Vec<BlobId>) {
        let until = Instant::now() + LEASE_DURATION;
        self.granted.lock().extend(blobs.into_iter().map(|blob| (blob, until)));
    }

    /// Ends the leases that were not renewed.
    pub fn expire(&self) {
        let now = Instant::now();
        self.granted.lock().retain(|_, until| *until > now);
    }

    pub(super) fn covers(&self, blob: BlobId) -> bool {
        self.granted.lock().contains_key(&blob)
    }
}
