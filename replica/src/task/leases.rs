//! Renews the [leases](crate::blob::leases) of this node's reads, and ends those that other nodes no longer renew.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::id::{BlobId, NodeId};

use crate::custody::Custody;
use crate::protocol::LEASE;

/// A new read gets its leases within this time and a timeout, which is less than the shortest grace period of garbage
/// collection.
const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);

pub struct LeaseKeeper(pub Arc<Custody>);

impl Worker for LeaseKeeper {
    const NAME: &'static str = "read-leases";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, _: &Activity) -> Next {
        let custody = &*self.0;
        let leases = custody.blobs.leases();
        // In this order, a pause of the process ends no lease of its own reads.
        leases.renew();
        leases.expire();

        let mut by_node = BTreeMap::<NodeId, Vec<BlobId>>::new();
        for (group, blobs) in leases.take_due() {
            // A read of copies needs only this node's files, so a slow client keeps no space on the others.
            if custody.member.group(group).is_ok_and(|shard| shard.index().coding().seats.is_empty()) {
                continue;
            }
            for node in custody.member.peers_in(group) {
                by_node.entry(node).or_default().extend(blobs.iter().copied());
            }
        }
        join_all(by_node.into_iter().map(|(node, blobs)| lease(custody, node, blobs))).await;
        Next::Interval
    }
}

async fn lease(custody: &Custody, node: NodeId, blobs: Vec<BlobId>) {
    if let Err(error) = custody.member.call(node, LEASE, &blobs, TIMEOUT).await {
        tracing::debug!(%node, %error, "failed to lease the blobs of a read; will retry");
    }
}
