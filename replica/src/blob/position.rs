//! Finds out where files are on the disk, so that they can be read in that order.

use holdfast_wire::id::{BlobId, GroupId};

use super::reader::InheritedLookup;
use super::store::BlobStore;

/// How many files are looked up before other work gets a turn on the lane.
const BATCH: usize = 32;

impl BlobStore {
    /// The [position](crate::file::File::position) of each blob's file, or `None` if it is missing or cannot be opened.
    /// It reads no data, and holds one descriptor at a time.
    pub async fn positions(&self, blobs: &[(GroupId, BlobId)]) -> Vec<Option<u64>> {
        let mut positions = Vec::with_capacity(blobs.len());
        for batch in blobs.chunks(BATCH) {
            let shared = self.0.clone();
            let position = move |(group, id): (GroupId, BlobId)| {
                let file = shared.file(group, id, InheritedLookup::InPlace).ok()??;
                file.position().ok()
            };
            let batch = batch.to_vec();
            let found = self.0.reading.run(move || batch.into_iter().map(position).collect::<Vec<_>>()).await;
            positions.extend(found);
        }
        positions
    }
}
