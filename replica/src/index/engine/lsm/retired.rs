//! Keeps the buffers and files that the tree has replaced, until no view needs them.
//!
//! Freeing a buffer or deleting the input of a compaction takes tens of milliseconds. Without these references, the
//! library would do that under the lock that every read needs.

use std::sync::Arc;

use lsm_tree::{AbstractTree, AnyTree, BlobFile, Memtable, Table};
use parking_lot::Mutex;

#[derive(Default)]
pub struct Retired {
    buffers: Mutex<Vec<Arc<Memtable>>>,
    /// Each has a sequence number from which on no view reads it.
    files: Mutex<Vec<(u64, TreeFiles)>>,
}

/// The files of one version of the tree. None is deleted while this exists.
pub struct TreeFiles {
    _tables: Vec<Table>,
    _values: Vec<BlobFile>,
}

impl TreeFiles {
    pub fn of(tree: &AnyTree) -> Self {
        let version = tree.current_version();
        Self {
            _tables: version.iter_tables().cloned().collect(),
            _values: version.blob_files.iter().cloned().collect(),
        }
    }
}

impl Retired {
    pub fn add_buffers(&self, buffers: Vec<Arc<Memtable>>) {
        self.buffers.lock().extend(buffers);
    }

    /// `next_number` must be above the number of the version that has replaced `files`.
    pub fn add_files(&self, files: TreeFiles, next_number: u64) {
        self.files.lock().push((next_number, files));
    }

    /// Call it after the library has dropped the versions that `watermark` makes obsolete.
    pub fn free_unused(&self, watermark: u64) {
        let buffers: Vec<_> = self.buffers.lock().extract_if(.., |buffer| Arc::strong_count(buffer) == 1).collect();
        let files: Vec<_> = self.files.lock().extract_if(.., |(number, _)| *number <= watermark).collect();
        drop((buffers, files));
    }
}
