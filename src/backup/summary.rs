//! What the rows of a group say about themselves. A backup records it, and a verification compares it.

use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast_replica::index::IndexError;
use holdfast_replica::index::transplant::{self, Ranges};

use super::blob_set::ListedBlob;
use super::manifest::ManifestGroup;

pub struct GroupSummary {
    pub group: ManifestGroup,
    /// The format version that the rows require.
    pub format: u8,
    /// The hash ranges that the rows record.
    ranges: Option<Ranges>,
}

impl GroupSummary {
    pub fn new(id: u32, index: u64) -> Self {
        Self { group: ManifestGroup { id, index, rows_bytes: 0, blobs: 0, blob_bytes: 0 }, format: 1, ranges: None }
    }

    /// Adds a chunk, and returns the blobs that it references.
    pub fn add(&mut self, chunk: &Bytes) -> Result<Vec<ListedBlob>, IndexError> {
        let blobs = ListedBlob::all(self.group.id, transplant::blobs(chunk)?);
        self.group.rows_bytes += (size_of::<u32>() + chunk.len()) as u64;
        self.group.blobs += blobs.len() as u64;
        self.group.blob_bytes += blobs.iter().map(|blob| blob.len).sum::<u64>();

        self.format = transplant::format(chunk)?.unwrap_or(self.format);
        self.ranges = transplant::ranges(chunk)?.or(self.ranges.take());
        Ok(blobs)
    }
}

/// A shard of the root group's map that is absent, or whose rows are those of another hash range.
pub fn mismatched_shard(groups: &[GroupSummary]) -> Option<u32> {
    let ranges: BTreeMap<_, _> = groups.iter().map(|summary| (summary.group.id, summary.ranges.as_ref())).collect();
    let Some(Some(Ranges::Given(map))) = ranges.get(&0) else { return None };

    let fits = |shard, range| ranges.get(&shard).is_some_and(|held| held.is_none_or(|it| *it == Ranges::Held(range)));
    map.iter().find(|(shard, range)| !fits(shard.0, *range)).map(|(shard, _)| shard.0)
}
