//! The nodes from which a read assembles a coded blob.

use holdfast_fragments::assemble::BlobHolder;
use holdfast_wire::erasure::Seat;
use holdfast_wire::id::{GroupId, NodeId};
use tokio::time::Instant;

use super::view::MembershipView;

impl MembershipView {
    /// The nodes of `seats` in their order, and then the other nodes that run the shard. The node of this process comes
    /// first, and those that are late, slow, down or no longer members come last.
    pub fn blob_holders(&self, group: GroupId, seats: &[(NodeId, Seat)], now: Instant) -> Vec<(NodeId, BlobHolder)> {
        let seated = seats.iter().map(|(node, seat)| (*node, Some(*seat)));
        let members = self.members(group, now).map(|link| link.node);
        let unseated = members.filter(|node| seats.iter().all(|(other, _)| other != node)).map(|node| (node, None));

        let mut ranked = Vec::new();
        for (id, seat) in seated.chain(unseated) {
            let Some(node) = self.node(id) else { continue };
            let is_away = !node.alive(now) || node.status(group).is_none();
            let holder = BlobHolder::node(node.link.holder.clone(), group, seat);
            let is_slow = node.is_slow_source();
            let holder = if is_away || is_slow { holder.presumed_down() } else { holder };
            let holder = if !is_away && node.is_strained() { holder.strained() } else { holder };
            ranked.push(((is_away, is_slow, !node.link.local, node.link.holder.is_late()), id, holder));
        }

        ranked.sort_by_key(|(rank, ..)| *rank);
        ranked.into_iter().map(|(_, id, holder)| (id, holder)).collect()
    }
}
