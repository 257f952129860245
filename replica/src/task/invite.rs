//! Sends this node's address to nodes that may not know how to reach the cluster: a node whose configured `peers` are all empty
//! or gone has no other way to find it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::transport::PeerTarget;
use tokio::time::sleep;

use crate::node::Host;

/// The path of an invitation, whose head is the sender's peer address. Older releases refuse it as an unknown path.
pub const INVITE: &str = "/invite";
/// The interval between invitations, and their timeout.
const INTERVAL: Duration = Duration::from_secs(1);

/// Invites silent nodes for as long as this node runs.
pub async fn run(host: Arc<Host>) {
    loop {
        sleep(INTERVAL).await;
        let host = &host;
        let invitations = addresses(host).into_iter().map(|address| async move {
            let target = PeerTarget { address, cluster: Some(host.identity().cluster), node: None };
            let sent = host.client().question::<_, ()>(&target, INVITE, &host.config().address, INTERVAL).await;
            if let Err(error) = sent {
                tracing::trace!(address = target.address, %error, "failed to deliver an invitation");
            }
        });
        join_all(invitations).await;
    }
}

/// Members that are silent or have an older layout, and configured peers that are not members.
fn addresses(host: &Host) -> BTreeSet<String> {
    let layout = host.layout().borrow().clone();
    if layout.version == 0 {
        return BTreeSet::new();
    }
    let others = layout.nodes.iter().filter(|node| node.id != host.id());
    let members =
        others.filter(|node| host.peer(node.id).is_none_or(|heartbeat| heartbeat.layout.version < layout.version));
    let is_member = |name: &str| name == host.config().name || layout.nodes.iter().any(|node| node.name == name);
    let peers = host.config().peers.iter().filter(|(name, _)| !is_member(name));
    members.map(|node| &node.address).chain(peers.map(|(_, address)| address)).cloned().collect()
}
