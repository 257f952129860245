//! Asks the nodes for the names of unreadable objects. That scans their indexes, so it is done only for an operator's
//! request, and only while heartbeats report such objects.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use holdfast_replica::protocol::SCRUB_UNREADABLE;
use holdfast_wire::id::NodeId;
use holdfast_wire::scrub::UnreadableObject;

use super::Cluster;
use super::status::ClusterStatus;

/// A node that hangs must not delay the status for long.
const TIMEOUT: Duration = Duration::from_secs(1);

impl Cluster {
    /// Adds the names of the unreadable objects to `status`, as far as the nodes report them in time.
    pub async fn name_unreadable(&self, status: &mut ClusterStatus) {
        let reporters = &status.unreadable_reporters();
        let nodes: BTreeSet<u64> = reporters.iter().map(|(node, _)| *node).collect();
        let asked = nodes.into_iter().map(|node| async move {
            let mut objects: Vec<UnreadableObject> =
                self.call(NodeId(node), SCRUB_UNREADABLE, &(), TIMEOUT).await.unwrap_or_default();
            objects.retain(|object| reporters.contains(&(node, object.group.0)));
            objects
        });
        status.name_unreadable(join_all(asked).await.concat());
    }
}
