//! Finds the holders from which a client's read of a coded blob is assembled.

use std::sync::Weak;

use holdfast_wire::id::{GroupId, NodeId};

use super::assemble::BlobHolder;
use crate::blob::{FragmentReader, StoredBlob};
use crate::member::Member;

/// The local fragment, and every other node that has a seat in the shard or still runs it. Voters come before learners,
/// which may share their seats, and nodes that are down come last.
pub fn holders(fragment: Option<FragmentReader>, member: &Weak<Member>, group: GroupId) -> Vec<BlobHolder> {
    let mut holders: Vec<_> = fragment.map(StoredBlob::Fragment).map(BlobHolder::file).into_iter().collect();
    let Some(member) = member.upgrade() else { return holders };
    let (coding, voters) =
        member.group(group).map(|shard| (shard.index().coding(), shard.status().voters)).unwrap_or_default();
    let others = coding.seats.keys().copied().chain(member.peers_in(group)).filter(|node| *node != member.id());
    let mut nodes: Vec<(bool, bool, NodeId)> =
        others.map(|node| (member.peer(node).is_none(), !voters.contains(&node), node)).collect();
    nodes.sort_unstable();
    nodes.dedup();
    holders.extend(nodes.into_iter().filter_map(|(down, _, node)| {
        let seat = coding.seats.get(&node).copied();
        let holder = BlobHolder::peer(member.client(), member.peers().target(node)?, group, seat);
        Some(if down { holder.presumed_down() } else { holder })
    }));
    holders
}
