//! Finds the root group's buckets that have changed since a log index, without visiting the others.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;

use super::resident::ResidentChanges;
use super::{Index, IndexState};

pub struct ChangedBuckets {
    /// The applied log index at which they were read.
    pub index: u64,
    /// The [stored records](Index::stored_buckets). Buckets that have been removed are left out.
    pub buckets: Vec<Arc<Bucket>>,
}

impl Index {
    /// Root: the buckets whose stored records have changed after the log index `since`. It returns all buckets if that
    /// is `None`, or if the replica does not remember so far back, as after a restart or a snapshot.
    pub fn changed_buckets(&self, since: Option<u64>) -> ChangedBuckets {
        let state = self.0.state.read();
        let resident = &state.resident;
        let index = state.applied_index();

        let changed = since.filter(|since| *since <= index).and_then(|since| state.bucket_changes.names_after(since));
        let ids: Vec<_> = match changed {
            Some(names) => names.into_iter().filter_map(|name| resident.names.get(name)).collect(),
            None => resident.names.values().collect(),
        };
        ChangedBuckets { index, buckets: ids.into_iter().filter_map(|id| resident.buckets.get(id)).cloned().collect() }
    }

    pub fn bucket_count(&self) -> usize {
        self.0.state.read().resident.buckets.len()
    }
}

impl IndexState {
    pub(super) fn applied_index(&self) -> u64 {
        self.progress.position.map_or(0, |position| position.index)
    }

    /// Notes the buckets that the newest applied entry has written.
    pub(super) fn record_bucket_changes(&mut self, changes: &ResidentChanges) {
        let index = self.applied_index();
        for bucket in changes.buckets.values().flatten() {
            self.bucket_changes.record(index, bucket.name.clone());
        }
    }
}
