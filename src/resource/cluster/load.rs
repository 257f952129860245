//! Compares the load of this cluster with that of its remotes, to place a new bucket on the least busy one.

use std::time::Duration;

use futures::future::join_all;
use holdfast_gateway_store::outbound::fetch;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter};
use holdfast_wire::remote::{Remote, RemoteBucket, RemoteSetting};
use tokio::time::{Instant, timeout};

use super::plan::{self, ClusterPlan, NodeUtilization};
use crate::admin::{Admin, AdminError};
use crate::cluster::Cluster;
use crate::cluster::status::ClusterStatus;
use crate::cluster::status::load::{ClusterLoad, Utilization};
use crate::command::table::table;
use crate::resource::remote;
use crate::resource::remote::request::probe;

/// The assumed utilization if it is unknown, in percent.
const UNKNOWN: u32 = 50;
/// The percentage points added for each new bucket, whose data has not arrived yet.
const EXPECTED: u32 = 5;
/// The disk utilization from which a cluster gets no new buckets, in percent.
const FULL: u32 = 80;
/// Among clusters whose scores differ by less than this, the one with the lowest latency wins.
const TIE_MARGIN: u32 = 10;
/// How long a bucket counts as new.
const NEW_MS: u64 = 10 * 60 * 1000;
/// The timeout for querying a remote's load.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The number of requests whose median is the latency.
const PROBES: usize = 3;

/// The current load of this cluster, followed by that of its remotes sorted by name.
pub async fn clusters(admin: &Admin) -> Result<Vec<ClusterLoad>, AdminError> {
    let began = Instant::now();
    let remotes = remote::all(admin).await?;
    let answers_ms = Some(began.elapsed().as_secs_f64() * 1e3);
    let since_ms = admin.seams.clock.unix_millis().saturating_sub(NEW_MS);
    let buckets = admin.select_buckets(BucketFilter::CreatedSince(since_ms), BucketDetail::BARE).await?;
    let new = |remote: Option<&str>| {
        let place = |bucket: &Bucket| RemoteBucket::of(bucket).map(|at| at.remote);
        buckets.iter().filter(|bucket| place(bucket).as_deref() == remote).count() as u32
    };
    let others = remotes.stores.iter().filter(|(_, remote)| remote.is_store()).map(async |(name, remote)| {
        let (used, answers_ms) = tokio::join!(remote_utilization(admin, remote), latency_ms(admin, name));
        ClusterLoad { remote: Some(name.clone()), used, answers_ms, new_buckets: new(Some(name)) }
    });
    let used = utilization(&admin.cluster).await.unwrap_or_default();
    let here = ClusterLoad { remote: None, used, answers_ms, new_buckets: new(None) };
    Ok([here].into_iter().chain(join_all(others).await).collect())
}

/// Like [`clusters`], but empty if there is no remote store to compare with. That spares a list of all buckets.
pub async fn comparison(admin: &Admin) -> Result<Vec<ClusterLoad>, AdminError> {
    match remote::all(admin).await?.stores.values().any(Remote::is_store) {
        true => clusters(admin).await,
        false => Ok(Vec::new()),
    }
}

/// The utilization of this cluster, or `None` before the first heartbeat.
pub async fn utilization(cluster: &Cluster) -> Option<Utilization> {
    let status = cluster.status()?;
    Some(Utilization::of(&status, plan::balance(cluster, None).await.ok().as_ref()))
}

/// The utilization that a Holdfast remote reports. It is unknown for other stores.
async fn remote_utilization(admin: &Admin, remote: &Remote) -> Utilization {
    let (Some(ops), Ok(access)) = (remote.settings.get(&RemoteSetting::Ops), remote::remote_access(admin)) else {
        return Utilization::default();
    };
    let (url, ca) = (format!("{ops}/load"), remote.settings.get(&RemoteSetting::Ca).map(String::as_str));
    let nets = access.common.nets();
    let net = |secure| if secure { nets.secure(ca) } else { Ok(nets.plain()) };
    match timeout(TIMEOUT, fetch::get(&url, net)).await {
        Ok(Ok(document)) => serde_json::from_slice(&document).unwrap_or_default(),
        Ok(Err(_)) | Err(_) => Utilization::default(),
    }
}

/// The latency of a remote, or `None` if it is unreachable.
async fn latency_ms(admin: &Admin, name: &str) -> Option<f64> {
    let store = remote::connect(admin, name).await.ok()?;
    let probing = async {
        let mut took = Vec::new();
        for _ in 0..PROBES {
            let began = Instant::now();
            probe(&store).await.ok()?;
            took.push(began.elapsed().as_secs_f64() * 1e3);
        }
        took.sort_by(f64::total_cmp);
        took.get(PROBES / 2).copied()
    };
    timeout(TIMEOUT, probing).await.ok().flatten()
}

impl Utilization {
    /// Takes the disk utilization from the status, and CPU and memory from the rebalancing plan.
    pub fn of(status: &ClusterStatus, plan: Option<&ClusterPlan>) -> Self {
        let nodes = plan.map_or(&[][..], |plan| &plan.nodes);
        let weights: u32 = nodes.iter().map(|node| node.weight).sum();
        let mean = |used: fn(&NodeUtilization) -> u32| {
            let sum: u64 = nodes.iter().map(|node| u64::from(used(node)) * u64::from(node.weight)).sum();
            sum.checked_div(u64::from(weights)).map(|mean| mean as u32)
        };
        let loads = status.nodes.iter().filter(|node| node.alive).filter_map(|node| node.load.as_ref());
        let (free, total) =
            loads.fold((0, 0), |(free, total), load| (free + load.disk_free_bytes, total + load.disk_total_bytes));
        let disk = (free * 100).checked_div(total).map(|free| 100 - free.min(100) as u32);
        Self { cpu: mean(|node| node.cpu), memory: mean(|node| node.memory), disk }
    }
}

impl ClusterLoad {
    fn score(&self) -> u32 {
        let Utilization { cpu, memory, disk } = self.used;
        let worst = [cpu, memory, disk].map(|used| used.unwrap_or(UNKNOWN)).into_iter().max();
        worst.unwrap_or(UNKNOWN) + EXPECTED * self.new_buckets
    }
}

/// Selects the cluster for a new bucket. Returns `None` if all are unreachable or nearly full.
pub fn least_busy(clusters: &[ClusterLoad]) -> Option<&ClusterLoad> {
    let able = |cluster: &&ClusterLoad| cluster.used.disk.is_none_or(|used| used < FULL);
    let able: Vec<_> = clusters.iter().filter(able).filter_map(|one| Some((one, one.answers_ms?))).collect();
    let least = able.iter().map(|(cluster, _)| cluster.score()).min()?;
    let alike = able.into_iter().filter(|(cluster, _)| cluster.score() < least + TIE_MARGIN);
    alike.min_by(|(_, one), (_, other)| one.total_cmp(other)).map(|(cluster, _)| cluster)
}

pub fn text(clusters: &[ClusterLoad]) -> String {
    let percent = |used: Option<u32>| used.map_or("–".to_owned(), |used| format!("{used} %"));
    let rows = clusters.iter().map(|ClusterLoad { remote, used, answers_ms, new_buckets }| {
        vec![
            remote.clone().unwrap_or_else(|| "(local)".to_owned()),
            percent(used.cpu),
            percent(used.memory),
            percent(used.disk),
            answers_ms.map_or("unreachable".to_owned(), |ms| format!("{ms:.1} ms")),
            new_buckets.to_string(),
        ]
    });
    table(["CLUSTER", "CPU", "MEMORY", "DISK", "LATENCY", "NEW BUCKETS"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::tests::healthy;

    fn one(remote: &str, used: [Option<u32>; 3], answers_ms: Option<f64>, new_buckets: u32) -> ClusterLoad {
        let [cpu, memory, disk] = used;
        ClusterLoad {
            remote: Some(remote.to_owned()),
            used: Utilization { cpu, memory, disk },
            answers_ms,
            new_buckets,
        }
    }

    fn chosen(clusters: &[ClusterLoad]) -> Option<&str> {
        least_busy(clusters).and_then(|cluster| cluster.remote.as_deref())
    }

    #[test]
    fn the_busiest_resource_decides_and_latency_breaks_ties() {
        let (all, ms) = (|used| [Some(used); 3], Some(5.0));
        assert_eq!(chosen(&[one("a", all(40), ms, 0), one("b", [Some(1), Some(1), Some(55)], ms, 0)]), Some("a"));
        assert_eq!(chosen(&[one("a", all(40), ms, 0), one("b", all(49), Some(1.0), 0)]), Some("b"));
        assert_eq!(chosen(&[one("a", all(40), ms, 0), one("b", all(50), Some(1.0), 0)]), Some("a"));
        assert_eq!(chosen(&[one("a", all(20), ms, 7), one("b", all(30), ms, 0)]), Some("b"), "new buckets will grow");
        assert_eq!(chosen(&[one("a", [None; 3], ms, 0), one("b", all(65), Some(1.0), 0)]), Some("a"));
        assert_eq!(chosen(&[one("a", all(1), None, 0), one("b", all(79), ms, 0)]), Some("b"), "a is silent");
        assert_eq!(chosen(&[one("a", all(1), None, 0), one("b", [None, None, Some(80)], ms, 0)]), None);
        assert!(text(&[one("a", [Some(7), None, None], ms, 3)]).contains("a        7 %  –       –     5.0 ms   3"));
    }

    #[test]
    fn disk_utilization_comes_from_the_nodes() {
        let used = Utilization::of(&ClusterStatus::of(&healthy()), None);
        assert_eq!(used, Utilization { cpu: None, memory: None, disk: Some(10) });
    }
}
