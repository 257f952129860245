//! Sends this node's address to nodes that may not know how to reach the cluster: a node whose configured `peers` are
//! all empty or gone has no other way to find it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::transport::PeerTarget;

use crate::member::Member;

/// The path of an invitation, whose head is the sender's peer address. Older releases refuse it as an unknown path.
pub const INVITE: &str = "/invite";
/// The interval between invitations, and their timeout.
const INTERVAL: Duration = Duration::from_secs(1);

/// Invites nodes that send no heartbeats.
pub struct Inviter(pub Arc<Member>);

impl Worker for Inviter {
    const NAME: &'static str = "invite";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, _: &Activity) -> Next {
        let member = &self.0;
        let invitations = addresses(member).into_iter().map(|address| async move {
            let target = PeerTarget { address, cluster: Some(member.cluster()), node: None };
            let sent = member.client().question::<_, ()>(&target, INVITE, &member.info().address, INTERVAL).await;
            // This is expected while a node is down, so it does not count as an error of the worker.
            if let Err(error) = sent {
                tracing::trace!(address = target.address, %error, "failed to deliver an invitation");
            }
        });
        join_all(invitations).await;
        Next::Interval
    }
}

/// Members that are silent or have an older layout, and configured peers that are not members. All members, while the
/// layout has an earlier address of this node.
fn addresses(member: &Member) -> BTreeSet<String> {
    let layout = member.layout();
    if layout.version == 0 {
        return BTreeSet::new();
    }
    let others = layout.nodes.iter().filter(|node| node.id != member.id());
    let has_moved = layout.nodes.iter().any(|node| node.id == member.id() && node.address != member.info().address);
    let members = others.filter(|node| {
        has_moved || member.peer(node.id).is_none_or(|heartbeat| heartbeat.layout.version < layout.version)
    });
    let is_member = |name: &str| name == member.info().name || layout.nodes.iter().any(|node| node.name == name);
    let peers = member.configured_peers().iter().filter(|(name, _)| !is_member(name));
    members.map(|node| &node.address).chain(peers.map(|(_, address)| address)).cloned().collect()
}
