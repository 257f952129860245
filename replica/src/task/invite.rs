//! Sends this node's address to nodes that may not know how to reach the cluster: a node whose configured `peers` are
//! all empty or gone has no other way to find it.
//!
//! A node can be removed from the layout before its groups have changed their voters, and they may need its vote to do
//! so. A restart forgets every address that the layout lacks, so such a node and the members invite each other.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::transport::PeerTarget;
use tokio::time::Instant;

use crate::member::Member;
use crate::protocol::INVITE;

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
            let sent = member.client().call(&target, INVITE, &member.info().address, INTERVAL).await;
            // This is expected while a node is down, so it does not count as an error of the worker.
            if let Err(error) = sent {
                tracing::trace!(address = target.address, %error, "failed to deliver an invitation");
            }
        });
        join_all(invitations).await;
        Next::Interval
    }
}

/// Members that are silent or have an older layout, configured peers that are not members, and removed nodes that
/// still vote. All members, while this node runs a group and the layout lacks it, or has an earlier address of it.
fn addresses(member: &Member) -> BTreeSet<String> {
    let layout = member.layout();
    if layout.version == 0 {
        return BTreeSet::new();
    }
    let others = layout.nodes.iter().filter(|node| node.id != member.id());
    let is_unknown = match layout.nodes.iter().find(|node| node.id == member.id()) {
        Some(listed) => listed.address != member.info().address,
        None => member.running().count() > 0,
    };
    let members = others.filter(|node| {
        is_unknown || member.peer(node.id).is_none_or(|heartbeat| heartbeat.layout.version < layout.version)
    });
    let is_member = |name: &str| name == member.info().name || layout.nodes.iter().any(|node| node.name == name);
    let peers = member.configured_peers().iter().filter(|(name, _)| !is_member(name));
    let known = members.map(|node| &node.address).chain(peers.map(|(_, address)| address)).cloned();
    let removed = member.view().removed_voters(Instant::now()).into_keys().filter(|node| *node != member.id());
    let removed = removed.filter_map(|node| member.peers().target(node));
    known.chain(removed.map(|target| target.address)).collect()
}
