//! Sends this node's address to nodes that may not know how to reach the cluster: a node whose configured `peers` are
//! all empty or gone has no other way to find it.
//!
//! A node can be removed from the layout before its groups have changed their voters. Those groups may need its vote
//! to do so, but a member that restarts takes all addresses from the layout. The removed node therefore repeats its
//! address for as long as it runs a group.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::NodeId;
use holdfast_wire::transport::PeerTarget;
use serde::Serialize;

use crate::group::RaftGroup;
use crate::member::Member;

/// The path of an invitation, whose head is the sender's peer address. Older releases refuse it as an unknown path.
pub const INVITE: &str = "/invite";
/// The path on which a removed node sends its [`NodeInfo`](holdfast_wire::heartbeat::NodeInfo). Older releases refuse it.
pub const REMOVED_ADDRESS: &str = "/removed-address";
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
        let (member, layout) = (&self.0, self.0.layout());
        if layout.version > 0 {
            send(member, to_invite(member, &layout), INVITE, &member.info().address).await;
        }
        if !is_listed(&layout, member.id()) && member.running().count() > 0 {
            let members = layout.nodes.iter().map(|node| node.address.clone()).collect();
            send(member, members, REMOVED_ADDRESS, member.info()).await;
        }
        Next::Interval
    }
}

async fn send(member: &Member, addresses: BTreeSet<String>, path: &'static str, head: &(impl Serialize + Sync)) {
    let requests = addresses.into_iter().map(|address| async move {
        let target = PeerTarget { address, cluster: Some(member.cluster()), node: None };
        // This is expected while a node is down, so it does not count as an error of the worker.
        if let Err(error) = member.client().question::<_, ()>(&target, path, head, INTERVAL).await {
            tracing::trace!(address = target.address, path, %error, "failed to send this node's address");
        }
    });
    join_all(requests).await;
}

fn is_listed(layout: &Layout, node: NodeId) -> bool {
    layout.nodes.iter().any(|listed| listed.id == node)
}

/// Members that are silent or have an older layout, configured peers that are not members, and removed nodes that are
/// still in a group. All members, while the layout has an earlier address of this node.
fn to_invite(member: &Member, layout: &Layout) -> BTreeSet<String> {
    let others = layout.nodes.iter().filter(|node| node.id != member.id());
    let has_moved = layout.nodes.iter().any(|node| node.id == member.id() && node.address != member.info().address);
    let members = others.filter(|node| {
        has_moved || member.peer(node.id).is_none_or(|heartbeat| heartbeat.layout.version < layout.version)
    });
    let is_member = |name: &str| name == member.info().name || layout.nodes.iter().any(|node| node.name == name);
    let peers = member.configured_peers().iter().filter(|(name, _)| !is_member(name));
    let listed = members.map(|node| &node.address).chain(peers.map(|(_, address)| address)).cloned();
    let removed = removed_in_groups(member, layout).filter_map(|node| member.peers().target(node));
    listed.chain(removed.map(|target| target.address)).collect()
}

/// The other nodes that the layout no longer lists, but that are still members of a group on this node.
fn removed_in_groups(member: &Member, layout: &Layout) -> impl Iterator<Item = NodeId> {
    let is_moving =
        |group: &Arc<RaftGroup>| layout.map.group(group.id()).is_some_and(|place| !group.has_only(&place.voters));
    let nodes = member.groups().into_iter().filter(is_moving).flat_map(|group| group.membership().nodes);
    nodes.filter(|node| *node != member.id() && !is_listed(layout, *node))
}
