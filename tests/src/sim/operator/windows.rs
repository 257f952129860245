//! Faults aimed at moments of erasure coding that random faults hardly ever meet. Random faults pause meanwhile.

use std::time::Duration;

use holdfast_wire::heartbeat::RaftRole;
use holdfast_wire::id::GroupId;
use holdfast_wire::request::Request;
use tokio::time::{Instant, sleep};

use super::JobContext;
use crate::sim::cluster::{Cluster, ClusterAccess, name};

/// The only shard at the start.
const SHARD: GroupId = GroupId(1);
/// How long a job waits for a moment that the product is free to avoid.
const WINDOW_TIMEOUT: Duration = Duration::from_secs(8);
/// Long enough for a leader to take several steps, and for a node to start and compare its disk.
const STRAGGLING: Duration = Duration::from_secs(2);
/// A node that has missed this many entries needs a snapshot once logs have been purged.
const MISSED_ENTRIES: u64 = 45;
/// Longer than the interval at which logs are purged.
const PURGE_INTERVAL: Duration = Duration::from_millis(2100);
/// Longer than a node takes to install a snapshot and to collect the files that it does not reference.
const ORPHANED: Duration = Duration::from_secs(4);

impl JobContext {
    /// Turns erasure coding on, and off again while a voter's first fragment hangs in its sync. With `restart` the
    /// voter is then killed before it learns that the blob is decoded, and starts without contact to the others.
    pub(super) async fn turn_off_during_a_write(&self, restart: bool) -> Result<(), String> {
        self.hold_off_faults().await;
        // Otherwise the sync that hangs would often be that of an upload.
        self.archive.pause(true);
        self.switch(true).await?;
        let hanging = self.at_first_tick(|site| {
            let has_coded = site.custody.history.paths.background > 0;
            let at = site.cluster.with_role(SHARD, RaftRole::Follower).filter(|_| has_coded)?;
            site.cluster.machines[at].device.hangs = true;
            Some(at)
        });
        let hanging = hanging.await;
        self.switch(false).await?;
        if let Some(at) = hanging {
            self.note(format!("the next sync of a blob on {} hangs", name(at)));
            self.straggle(at, restart).await;
        }
        self.archive.pause(false);
        self.with_cluster(|site| site.cluster.roster.needs_calm = false).await;
        Ok(())
    }

    async fn straggle(&self, at: usize, restart: bool) {
        let decoded = self.at_first_tick(move |site| {
            let decoded = site.custody.groups[&SHARD].coded_blobs() == 0;
            if decoded && restart {
                site.cluster.stop(at);
            }
            decoded.then_some(())
        });
        if decoded.await.is_some() && restart {
            self.with_cluster(move |site| {
                (0..site.cluster.machines.len()).for_each(|other| separate(site.cluster, at, other));
                site.cluster.resume(at);
            })
            .await;
            self.note(format!("{} is killed, and starts cut off from the other replicas", name(at)));
        }
        sleep(STRAGGLING).await;
        self.with_cluster(move |site| {
            site.cluster.machines[at].device.hangs = false;
            site.cluster.net.heal();
        })
        .await;
        self.note(format!("{} recovers", name(at)));
    }

    /// Splits the shard while a voter is down. The parent's snapshot then reaches the voter long before the child's,
    /// while its fragments of the child's blobs are only in the parent's directory.
    pub(super) async fn split_without_a_voter(&self) {
        self.hold_off_faults().await;
        let stopped = self.at_first_tick(|site| {
            let at = site.cluster.with_role(SHARD, RaftRole::Follower)?;
            site.cluster.stop(at);
            Some((at, site.custody.groups[&SHARD].applied))
        });
        let stopped = stopped.await;
        while self.with_cluster(|site| site.custody.groups.len() < 3).await {
            self.split(SHARD).await;
            self.at_first_tick(|site| (site.custody.groups.len() > 2).then_some(())).await;
        }
        if let Some((at, applied)) = stopped {
            self.note(format!("{} has missed the split", name(at)));
            let missed_to = applied + MISSED_ENTRIES;
            self.at_first_tick(move |site| (site.custody.groups[&SHARD].applied > missed_to).then_some(())).await;
            sleep(PURGE_INTERVAL).await;
            self.return_without_the_child(at).await;
        }
        self.with_cluster(|site| site.cluster.roster.needs_calm = false).await;
    }

    async fn return_without_the_child(&self, at: usize) {
        let found = self.at_first_tick(move |site| {
            let (parents, child) = (site.cluster.leader_of(SHARD)?, *site.custody.groups.keys().last()?);
            let other = (0..site.cluster.machines.len()).find(|other| ![at, parents].contains(other))?;
            Some((child, other, site.cluster.machines[other].id?))
        });
        if let Some((group, other, to)) = found.await {
            let (request, deadline) = (Request::TransferLeader { group, to }, Instant::now() + STRAGGLING);
            let led = self.admin.router().ask_leader(group, &request, deadline).await.is_ok();
            self.with_cluster(move |site| separate(site.cluster, at, other)).await;
            self.note(format!("{} is cut off from {}, which leads group {group}: {led}", name(at), name(other)));
        }
        self.with_cluster(move |site| site.cluster.resume(at)).await;
        sleep(ORPHANED).await;
        self.with_cluster(|site| site.cluster.net.heal()).await;
        self.note(format!("{} recovers", name(at)));
    }

    async fn hold_off_faults(&self) {
        self.with_cluster(|site| site.cluster.roster.needs_calm = true).await;
        let busy = |site: &ClusterAccess<'_>| !(site.calm && site.cluster.is_ready());
        self.await_cluster("calm", move |site| busy(site).then(|| "a fault lasts".to_owned())).await;
    }

    /// Runs `action` before every tick until it returns something, or [`WINDOW_TIMEOUT`] has passed.
    async fn at_first_tick<T: Send + 'static>(
        &self,
        action: impl Fn(&mut ClusterAccess<'_>) -> Option<T> + Copy + Send + 'static,
    ) -> Option<T> {
        let deadline = Instant::now() + WINDOW_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(found) = self.with_cluster(action).await {
                return Some(found);
            }
        }
        self.note("the moment for a fault has not come".to_owned());
        None
    }
}

fn separate(cluster: &Cluster, one: usize, other: usize) {
    if one != other {
        cluster.net.cut(&name(one), &name(other));
        cluster.net.cut(&name(other), &name(one));
    }
}
