//! Transfers this node's leaderships while its disk is nearly full and another voter has space, because a leader with a
//! full disk refuses new data. Once there is space again, the node gets leaderships like any other.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};

use super::leader_transfer::{LeadershipHandoff, candidates};
use crate::blob::BlobStore;
use crate::log::Log;
use crate::member::{Member, NodeHealth};

const INTERVAL: Duration = Duration::from_millis(400);
/// The delay before a failed leadership transfer is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Monitors the free space.
pub struct DiskFullMonitor {
    member: Arc<Member>,
    health: Arc<NodeHealth>,
    log: Log,
    blobs: BlobStore,
    handoff: LeadershipHandoff,
}

impl DiskFullMonitor {
    pub fn new(member: Arc<Member>, health: Arc<NodeHealth>, log: Log, blobs: BlobStore) -> Self {
        Self { member, health, log, blobs, handoff: LeadershipHandoff::new("this node's disk is full", RETRY_DELAY) }
    }
}

impl Worker for DiskFullMonitor {
    const NAME: &'static str = "disk-full";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let Self { member, health, log, blobs, handoff } = self;
        let full = !log.has_room(0) || blobs.check_space().is_err();
        if full != health.is_disk_full() {
            health.set_disk_full(full);
            if full {
                tracing::warn!("this node's disk is nearly full; transferring its leaderships");
                activity.failed("the disk is nearly full");
            } else {
                tracing::info!("this node's disk has free space again");
            }
        }
        if full {
            let most_free = |group: &_| candidates(member, blobs, group).into_iter().max_by_key(|it| it.load.disk_free);
            handoff.try_all(member, |group| most_free(group).map(|candidate| candidate.node)).await;
        }
        Next::Interval
    }
}
