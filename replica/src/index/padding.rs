//! Counts the padding of a shard's coded blobs. Parity is as long as the longest data block of its stripe, so a parity
//! fragment takes up to one block more than a `k`-th of its blob.
//!
//! The count is node-local, and entries keep it up to date. It also counts the coded blobs and their bytes, as the
//! replicated state does. If the two disagree, then a snapshot, a split or an older release has changed the rows, and
//! one walk counts them again.

use holdfast_wire::erasure::{FragmentKind, Seat, ShardCoding};
use holdfast_wire::id::{BlobId, GroupId};
use serde::{Deserialize, Serialize};

use super::engine::{Durability, EngineView, KeySpace, Mutation};
use super::key::local;
use super::record::{self, BlobRow};
use super::{Index, IndexError, coding};
use crate::blob::fragment;

/// The number of blob rows that are counted while entries have to wait.
const PAGE: usize = if cfg!(test) { 2 } else { 500 };

/// Totals over the coded blobs that have been counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PaddingCount {
    blobs: u64,
    bytes: u64,
    /// The padding of one parity fragment of each blob, in bytes.
    padding: u64,
    /// During a walk: the last blob that it has counted.
    walked_to: Option<BlobId>,
}

impl PaddingCount {
    /// A row that is absent or cannot be decoded only causes a walk.
    pub fn load(view: &dyn EngineView, group: GroupId) -> Result<Self, IndexError> {
        let row = view.get(KeySpace::Records, &local::padding(group))?;
        Ok(row.and_then(|value| record::decode(&value).ok()).unwrap_or_default())
    }

    fn of(row: Option<BlobRow>) -> Self {
        let Some((k, len)) = coding::counted_as(row) else { return Self::default() };
        let parity = fragment::blocks_len(len, FragmentKind { k, seat: Seat(k.0) });
        Self { blobs: 1, bytes: len, padding: parity.saturating_sub(len / u64::from(k.0)), walked_to: None }
    }

    /// Follows a row that changes from `before` to `after`.
    fn recount(&mut self, before: Option<BlobRow>, after: BlobRow) {
        let [before, after] = [before, Some(after)].map(Self::of);
        self.blobs = self.blobs.saturating_add(after.blobs).saturating_sub(before.blobs);
        self.bytes = self.bytes.saturating_add(after.bytes).saturating_sub(before.bytes);
        self.padding = self.padding.saturating_add(after.padding).saturating_sub(before.padding);
    }

    /// Whether it covers exactly the coded blobs of this state.
    fn describes(&self, state: &ShardCoding) -> bool {
        let blobs: u64 = state.coded.values().map(|usage| usage.blobs).sum();
        let bytes: u64 = state.coded.values().map(|usage| usage.bytes).sum();
        self.walked_to.is_none() && self.blobs == blobs && self.bytes == bytes
    }

    fn put(&self, group: GroupId) -> Mutation {
        Mutation::Put(KeySpace::Records, local::padding(group), record::encode(self))
    }
}

impl Index {
    /// The bytes by which the fragments of one parity seat exceed a `k`-th of the coded blobs. `None` until
    /// [`count_padding`](Self::count_padding) has finished. Does not read the engine.
    pub fn padding(&self) -> Option<u64> {
        let count = *self.0.padding.lock();
        count.describes(&self.coding()).then_some(count.padding)
    }

    /// Counts the next page of blobs, unless the padding is known. Returns whether the walk has more to do.
    pub fn count_padding(&self) -> Result<bool, IndexError> {
        let _writer = self.0.writer.lock();
        if self.padding().is_some() {
            return Ok(false);
        }

        let stored = *self.0.padding.lock();
        let mut count = if stored.walked_to.is_some() { stored } else { PaddingCount::default() };
        let page = self.reader().blob_rows(count.walked_to, PAGE)?;
        page.iter().for_each(|(_, row)| count.recount(None, *row));
        count.walked_to = page.last().map(|(blob, _)| *blob).filter(|_| page.len() == PAGE);

        self.0.engine.write(vec![count.put(self.0.group)], Durability::Buffered)?;
        *self.0.padding.lock() = count;
        Ok(count.walked_to.is_some())
    }

    /// Follows the blob rows that an entry changes, and returns the row to store with it if the count has changed. The
    /// caller holds the writer's lock.
    pub(super) fn follow_padding(&self, rows: &[(BlobId, Option<BlobRow>, BlobRow)]) -> Option<Mutation> {
        let mut count = self.0.padding.lock();
        let earlier = *count;
        for &(blob, before, after) in rows {
            if count.walked_to.is_none_or(|last| blob <= last) {
                count.recount(before, after);
            }
        }
        (*count != earlier).then(|| count.put(self.0.group))
    }
}
