//! What committed entries have ever said about large blobs and seats, in any shard. Pure.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::erasure::{CodeWidth, FragmentKind};
use holdfast_wire::id::{BlobId, GroupId, NodeId};

use super::BLOCK;
use crate::sim::custody::Shard;

/// How many large blobs took each path to fragments or back.
#[derive(Clone, Copy, Debug, Default)]
pub struct CodingPaths {
    /// Blobs that were coded at their first reference.
    pub in_put: u64,
    /// Blobs that were uploaded as fragments, and first referenced as copies.
    pub fallbacks: u64,
    /// Blobs that were first referenced as copies, and coded later.
    pub background: u64,
}

/// The committed states seen so far.
#[derive(Default)]
pub struct CodingHistory {
    /// The large blobs that were ever referenced, and whether each was ever coded.
    blobs: BTreeMap<BlobId, bool>,
    /// The fragments that an upload may have sent. Its receiver may act on any earlier state.
    seated: BTreeSet<(GroupId, NodeId, FragmentKind)>,
    /// The fragments that earlier states called for, and until when, in milliseconds.
    former: BTreeMap<(GroupId, BlobId, NodeId, FragmentKind), u64>,
    pub paths: CodingPaths,
}

impl CodingHistory {
    /// Records a shard's newest state, and returns the blobs that are coded at their first reference.
    pub fn record(
        &mut self,
        group: GroupId,
        shard: &Shard,
        began_as_fragments: impl Fn(BlobId) -> bool,
    ) -> Vec<BlobId> {
        if let Some(k) = CodeWidth::for_voters(shard.coding.seats.len()) {
            let seats = shard.coding.seats.iter();
            self.seated.extend(seats.map(|(node, seat)| (group, *node, FragmentKind { k, seat: *seat })));
        }
        let mut coded_writes = Vec::new();
        for (blob, row) in shard.blobs.iter().filter(|(_, row)| row.len > BLOCK as u64 || row.k.is_coded()) {
            match (self.blobs.get(blob).copied(), row.k.is_coded()) {
                (None, true) => coded_writes.push(*blob),
                (None, false) => self.paths.fallbacks += u64::from(began_as_fragments(*blob)),
                (Some(false), true) => self.paths.background += 1,
                (Some(_), _) => continue,
            }
            self.blobs.insert(*blob, row.k.is_coded());
        }
        self.paths.in_put += coded_writes.len() as u64;
        coded_writes
    }

    /// Records the fragments that the state `before` called for until `now_ms`.
    pub fn record_former(&mut self, group: GroupId, before: &Shard, now_ms: u64) {
        for (blob, row) in before.blobs.iter().filter(|(_, row)| row.k.is_coded()) {
            for (node, seat) in &before.coding.seats {
                self.former.insert((group, *blob, *node, FragmentKind { k: row.k, seat: *seat }), now_ms);
            }
        }
    }

    /// When a fragment was last called for, in milliseconds; `None` if it never was, or has been without a break.
    pub fn called_for_until_ms(&self, group: GroupId, blob: BlobId, node: NodeId, kind: FragmentKind) -> Option<u64> {
        self.former.get(&(group, blob, node, kind)).copied()
    }

    pub fn was_referenced(&self, blob: BlobId) -> bool {
        self.blobs.contains_key(&blob)
    }

    pub fn was_coded(&self, blob: BlobId) -> bool {
        self.blobs.get(&blob) == Some(&true)
    }

    /// Whether a node has ever had this seat, among as many seats as this code calls for.
    pub fn was_seated(&self, group: GroupId, node: NodeId, kind: FragmentKind) -> bool {
        self.seated.contains(&(group, node, kind))
    }
}
