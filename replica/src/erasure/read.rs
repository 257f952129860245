//! Finds the holders from which a client's read of a coded blob is assembled.

use std::sync::Weak;

use holdfast_wire::erasure::Seat;
use holdfast_wire::id::{GroupId, NodeId};
use tokio::time::Instant;

use super::assemble::BlobHolder;
use crate::blob::{FragmentReader, StoredBlob};
use crate::group::RaftGroup;
use crate::member::Member;

/// The local fragment, and every other node that has a seat in the shard or still runs it.
pub fn holders(fragment: Option<FragmentReader>, member: &Weak<Member>, group: GroupId) -> Vec<BlobHolder> {
    let mut holders: Vec<_> = fragment.map(StoredBlob::Fragment).map(BlobHolder::file).into_iter().collect();
    let Some(member) = member.upgrade() else { return holders };

    let seats = member.group(group).map(|shard| seats(&shard)).unwrap_or_default();
    let nodes = member.view().blob_holders(group, &seats, Instant::now());
    holders.extend(nodes.into_iter().filter(|(node, _)| *node != member.id()).map(|(_, holder)| holder));
    holders
}

/// The seats of a shard. Voters come before learners, which may share their seats.
pub fn seats(shard: &RaftGroup) -> Vec<(NodeId, Seat)> {
    let voters = shard.status().voters;
    let mut seats: Vec<_> = shard.index().coding().seats.iter().map(|(node, seat)| (*node, *seat)).collect();
    seats.sort_by_key(|(node, _)| !voters.contains(node));
    seats
}
