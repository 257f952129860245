//! Steps that disturb uploads of fragments. They come late in a run, so that random faults meet the other steps.

use std::time::Duration;

use holdfast_wire::id::GroupId;
use tokio::time::sleep;

use super::JobContext;
use crate::sim::archive::PendingWrite;
use crate::sim::cluster::{ClusterAccess, name};

/// The pause between attempts. After repeated fallbacks, a shard takes only copies for several seconds.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(1);

impl JobContext {
    /// Stores a blob as fragments in its PUT, and then makes a follower's sync hang until an upload has fallen back.
    pub(super) async fn stall_an_upload(&self) {
        while self.with_cluster(|site| site.custody.history.paths.in_put == 0).await {
            self.archive.commit(self.upload_fragments().await).await;
        }
        // Otherwise the sync that hangs would often be that of a small blob.
        self.archive.pause(true);
        self.with_cluster(|site| site.cluster.level_disks(true)).await;
        let before = self.with_cluster(|site| site.custody.history.paths.fallbacks).await;
        loop {
            let hanging = self.with_cluster(|site| {
                let at = follower_of_all_shards(site)?;
                site.cluster.machines[at].device.hangs = true;
                Some(at)
            });
            if let Some(at) = hanging.await {
                self.note(format!("the sync of an upload on {} hangs", name(at)));
                if let Some(pending) = self.archive.upload_large().await {
                    self.archive.commit(pending).await;
                }
                self.with_cluster(move |site| site.cluster.machines[at].device.hangs = false).await;
            }
            if self.with_cluster(move |site| site.custody.history.paths.fallbacks > before).await {
                break;
            }
            self.wait("fallback", "no upload of fragments has been committed as copies").await;
            sleep(ATTEMPT_INTERVAL).await;
        }
        self.with_cluster(|site| site.cluster.level_disks(false)).await;
        self.archive.pause(false);
        self.conclude("fallback", "done");
    }

    /// Uploads large blobs until one is sent as fragments, and returns its write.
    pub(super) async fn upload_fragments(&self) -> PendingWrite {
        loop {
            if let Some(pending) = self.archive.upload_large().await {
                let blob = pending.blob;
                if self.with_cluster(move |site| site.custody.uploads.began_as_fragments(blob)).await {
                    self.with_cluster(|site| site.cluster.level_disks(false)).await;
                    self.conclude("fragments in the PUT", "uploaded");
                    return pending;
                }
                self.archive.commit(pending).await;
            }
            self.with_cluster(|site| site.cluster.level_disks(true)).await;
            self.wait("fragments in the PUT", "uploads fail, or are sent as copies").await;
            sleep(ATTEMPT_INTERVAL).await;
        }
    }
}

/// A voter of the first shard that leads no shard, and therefore relays no upload.
fn follower_of_all_shards(site: &ClusterAccess<'_>) -> Option<usize> {
    let shards = site.custody.groups.keys().filter(|group| **group != GroupId::ROOT);
    let leaders: Vec<usize> = shards.filter_map(|shard| site.cluster.leader_of(*shard)).collect();
    let votes = |at: &usize| site.cluster.node_id(*at).is_some_and(|id| site.custody.groups[&GroupId(1)].is_voter(id));
    site.cluster.enabled_machines().filter(votes).find(|at| !leaders.contains(at))
}
