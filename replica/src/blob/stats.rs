//! The blob store's counters.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_wire::histogram::Histogram;
use holdfast_wire::pressure::DiskBacklog;

use super::store::BlobStore;

/// Counters since the store was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlobStats {
    /// Bytes written to files, footers included.
    pub bytes_written: u64,
    /// Verified bytes returned to readers.
    pub bytes_read: u64,
    /// Blobs written successfully.
    pub finished: u64,
    /// Blobs started and then discarded.
    pub discarded: u64,
    /// Syncs of files and directories.
    pub syncs: u64,
    /// Corrupt blocks, corrupt footers and failed reads.
    pub corrupt_blocks: u64,
    /// Bad copies replaced by good ones.
    pub repaired: u64,
    /// Blobs refused for lack of space.
    pub refused: u64,
    /// Followers dropped from an upload because they fell behind or failed.
    pub followers_dropped: u64,
}

#[derive(Default)]
pub(super) struct Counters {
    pub bytes_written: AtomicU64,
    pub bytes_read: AtomicU64,
    pub finished: AtomicU64,
    pub discarded: AtomicU64,
    pub syncs: AtomicU64,
    pub corrupt_blocks: AtomicU64,
    pub repaired: AtomicU64,
    pub refused: AtomicU64,
    pub followers_dropped: AtomicU64,
    pub sync_times: Histogram,
}

pub(super) fn count(counter: &AtomicU64, by: u64) {
    counter.fetch_add(by, Ordering::Relaxed);
}

impl Counters {
    pub fn snapshot(&self) -> BlobStats {
        let of = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        BlobStats {
            bytes_written: of(&self.bytes_written),
            bytes_read: of(&self.bytes_read),
            finished: of(&self.finished),
            discarded: of(&self.discarded),
            syncs: of(&self.syncs),
            corrupt_blocks: of(&self.corrupt_blocks),
            repaired: of(&self.repaired),
            refused: of(&self.refused),
            followers_dropped: of(&self.followers_dropped),
        }
    }
}

impl BlobStore {
    /// For how long writes or syncs have been pending since the store was opened.
    pub fn write_time(&self) -> Duration {
        self.0.queue.write_time()
    }

    /// The writes of clients that wait for the blob disk.
    pub fn backlog(&self) -> DiskBacklog {
        self.0.queue.backlog()
    }

    /// Reports that clients use the node, so that background work rests longer. Uploads need not be reported.
    pub fn note_request(&self) {
        self.0.queue.note_request();
    }

    pub fn count_dropped_followers(&self, followers: usize) {
        count(&self.0.counters.followers_dropped, followers as u64);
    }
}
