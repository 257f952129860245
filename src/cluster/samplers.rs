//! The workers that collect what [`Cluster::status`] cannot read from the current heartbeats.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use holdfast_cluster::worker::{Activity, Next, Worker, Workers};
use holdfast_replica::protocol::BALANCE;
use holdfast_wire::balance::Balance;
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::remote::RemoteBucket;
use tokio::time::Instant;

use super::key_check::KeySampler;
use super::status::ClusterStatus;
use super::status::pressure::has_symptoms;
use super::{Cluster, READ_TIMEOUT, WATCH_INTERVAL};

/// How often the zones of the nodes are fetched. The root leader collects them at the same interval.
const ZONES_INTERVAL: Duration = Duration::from_secs(10);
/// How often the storage sample for metrics and health checks is renewed.
const STORAGE_INTERVAL: Duration = Duration::from_secs(10);
/// How often the buckets are read while a remote fails.
const REMOTES_INTERVAL: Duration = Duration::from_secs(10);

impl Cluster {
    /// Registers the workers that keep the [`status`](Self::status) up to date, and returns the futures that run them.
    pub fn samplers(&self, workers: &Workers) -> Vec<BoxFuture<'static, ()>> {
        let mut samplers = vec![
            workers.run(ProblemSampler { cluster: self.clone(), was_at_rest: false }).boxed(),
            workers.run(ZoneSampler(self.clone())).boxed(),
            workers.run(StorageSampler(self.clone())).boxed(),
        ];
        samplers.extend(self.remotes.is_some().then(|| workers.run(RemoteSampler(self.clone())).boxed()));
        samplers.extend(KeySampler::new(self).map(|sampler| workers.run(sampler).boxed()));
        samplers
    }
}

/// Records when problems begin, and why nodes are unreachable.
struct ProblemSampler {
    cluster: Cluster,
    was_at_rest: bool,
}

impl ProblemSampler {
    /// Reads can overload a cluster whose groups are all quiescent.
    fn is_at_rest(&self) -> bool {
        let view = self.cluster.router.membership().view();
        let now = Instant::now();
        let mut pressures = view.layout().nodes.iter().filter_map(|node| view.alive(node.id, now)?.load.pressure);
        view.is_at_rest(now) && !pressures.any(has_symptoms)
    }
}

impl Worker for ProblemSampler {
    const NAME: &'static str = "status-problems";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(WATCH_INTERVAL)
    }

    async fn work(&mut self, _: &Activity) -> Next {
        let cluster = &self.cluster;
        // A status costs time for every shard, and nothing begins or ends while the cluster is at rest.
        let at_rest = self.is_at_rest();
        if !(std::mem::replace(&mut self.was_at_rest, at_rest) && at_rest)
            && let Some(view) = cluster.view()
        {
            let status = ClusterStatus::undiagnosed(&view, &mut cluster.since.lock(), cluster.clock.unix_millis());
            let silent = status.nodes.into_iter().filter(|node| !node.alive);
            let calls = silent
                .map(|node| async move { Some((node.id, cluster.unreachable(NodeId(node.id), &node.address).await?)) });
            let unreachable = join_all(calls).await.into_iter().flatten().collect();
            cluster.since.lock().silent(unreachable);
            self.was_at_rest &= !cluster.find_removed_voters().await;
        }
        Next::Interval
    }
}

/// Fetches the zones of the nodes, and the replacements of those that are down, from the root leader's plan.
struct ZoneSampler(Cluster);

impl Worker for ZoneSampler {
    const NAME: &'static str = "status-zones";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(ZONES_INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let cluster = &self.0;
        let leader = cluster.router.membership().view().leader(GroupId::ROOT);
        let Some(leader) = leader else {
            cluster.since.lock().adopt_plan(Balance::default());
            return Next::After(WATCH_INTERVAL);
        };
        let plan = cluster.call(leader.node, BALANCE, &None, READ_TIMEOUT).await;
        if let Err(error) = &plan {
            tracing::debug!(%error, "failed to fetch the zones of the nodes; will retry");
            activity.failed(error);
        }
        let plan = plan.unwrap_or_default();
        cluster.router.membership().learn_domains(plan.known_domains());
        cluster.since.lock().adopt_plan(plan);
        Next::Interval
    }
}

/// Renews the samples of erasure coding and of the pause of expiry.
struct StorageSampler(Cluster);

impl Worker for StorageSampler {
    const NAME: &'static str = "status-storage";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(STORAGE_INTERVAL)
    }

    async fn work(&mut self, _: &Activity) -> Next {
        if self.0.known_view().is_err() {
            return Next::After(WATCH_INTERVAL);
        }
        self.0.refresh_storage().await;
        self.0.refresh_expiry().await;
        Next::Interval
    }
}

/// Finds out which of the failing remotes are dispensable.
struct RemoteSampler(Cluster);

impl Worker for RemoteSampler {
    const NAME: &'static str = "status-remotes";

    fn interval(&self) -> Option<Duration> {
        Some(WATCH_INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let cluster = &self.0;
        let mut failing: BTreeSet<_> =
            cluster.remotes.iter().flat_map(|remotes| remotes.errors()).map(|(name, _)| name).collect();
        if failing.is_empty() {
            return Next::Interval;
        }
        match cluster.router.select_buckets(BucketFilter::RelatedBeyondSite, BucketDetail::BARE).await {
            Ok(buckets) => {
                for at in buckets.iter().filter_map(RemoteBucket::needed_by) {
                    failing.remove(&at.remote);
                }
                *cluster.dispensable.lock() = failing;
            }
            Err(error) => {
                tracing::debug!(%error, "failed to read which buckets need a remote; will retry");
                activity.failed(error);
            }
        }
        Next::After(REMOTES_INTERVAL)
    }
}
