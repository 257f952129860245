//! The status of slow nodes and overloaded clusters over time.

use holdfast_wire::pressure::CallLoad;

use super::*;
use crate::cluster::status::Health;
use crate::cluster::status::history::StatusHistory;
use crate::cluster::status::tests::healthy;

/// A cluster of three nodes, whose status is sampled every second.
pub struct WatchedCluster {
    pub view: ClusterView,
    history: StatusHistory,
    now_ms: u64,
}

impl WatchedCluster {
    pub fn healthy() -> Self {
        Self { view: healthy(), history: StatusHistory::default(), now_ms: 1_800_000_000_000 }
    }

    pub fn report(&mut self, nodes: &[usize], pressure: Pressure) {
        for node in nodes {
            self.view.heartbeats[node - 1].0.load.pressure = Some(pressure);
        }
    }

    pub fn after(&mut self, seconds: u64) -> ClusterStatus {
        for _ in 0..seconds {
            ClusterStatus::undiagnosed(&self.view, &mut self.history, self.now_ms);
            self.now_ms += 1000;
        }
        ClusterStatus::seen(&self.view, &mut self.history, self.now_ms)
    }
}

pub fn short_of(resource: Resource) -> Pressure {
    let calls = CallLoad { wait_ms: 800, busy_ms: 1000, ..CallLoad::default() };
    let mut pressure = Pressure::default();
    match resource {
        Resource::Cpu => pressure.waits.cpu_ms = 800,
        Resource::DiskWrites => pressure.waits.data_disk.writes = calls,
        Resource::DiskReads => pressure.waits.data_disk.reads = calls,
        Resource::Network => pressure.waits.network_ms = 800,
    }
    pressure
}

pub fn slow(resource: Resource) -> Pressure {
    Pressure { slow: Some(resource), ..short_of(resource) }
}

fn backlogged() -> Pressure {
    let mut pressure = short_of(Resource::DiskWrites);
    pressure.backlog.delay_ms = 900;
    pressure
}

#[test]
fn a_slow_node_is_named_at_once_and_lowers_the_health_if_it_stays_slow() {
    for (resource, title, advice) in [
        (Resource::Cpu, "CPU", "CPU limit of n3"),
        (Resource::DiskWrites, "disk writes", "disk of n3"),
        (Resource::DiskReads, "disk reads", "disk of n3"),
        (Resource::Network, "network", "link of n3"),
    ] {
        let mut cluster = WatchedCluster::healthy();
        cluster.report(&[3], slow(resource));
        let sentences = [format!("node n3 is slow ({title}) compared with its peers: it leads no group")];
        assert_eq!(cluster.after(0).doing, sentences);
        assert_eq!(cluster.after(29).health, Health::Ok);

        let status = cluster.after(1);
        assert_eq!(status.health, Health::Degraded);
        assert_eq!(status.problems, sentences);
        assert!(status.todo[0].contains(advice), "{:?}", status.todo);
        assert!(status.overloaded.is_empty());
        assert_eq!(serde_json::json!(status.nodes[2].slow), NodeResource::from(resource).as_str());

        cluster.report(&[3], Pressure::default());
        assert_eq!(cluster.after(0).health, Health::Ok);
    }
}

#[test]
fn the_status_says_when_a_slow_node_is_not_bypassed() {
    let mut cluster = WatchedCluster::healthy();
    cluster.report(&[2, 3], slow(Resource::DiskWrites));
    cluster.view.heartbeats[2].1 = 9000;

    let status = cluster.after(0);
    let end = "it still leads 1 of 2 groups, and the faster voters cannot form a quorum alone";
    assert!(status.doing.iter().any(|line| line.ends_with(end)), "{:?}", status.doing);
    assert_eq!(status.nodes[2].slow, None, "the last report of a node that is down is outdated");
}

#[test]
fn an_overload_is_steady_while_the_backlog_swings() {
    let mut cluster = WatchedCluster::healthy();
    for round in 0..10 {
        cluster.report(&[1, 2, 3], backlogged());
        cluster.after(3);
        cluster.report(&[1, 2, 3], Pressure::default());

        let status = cluster.after(2);
        assert_eq!(status.overloaded.len(), usize::from(round >= 2), "round {round}");
        assert_eq!(status.health == Health::Degraded, round >= 6, "round {round}");
    }
    let sentence = "the cluster is overloaded (disk writes) on n1, n2, n3: new writes wait for their turn, and may get \
                    503 SlowDown";
    assert_eq!(cluster.after(0).problems, [sentence]);

    let status = cluster.after(10);
    assert_eq!(status.health, Health::Ok);
    assert!(status.overloaded.is_empty() && status.todo.is_empty());
}

#[test]
fn a_backlog_on_one_disk_is_an_overload_unless_that_node_is_slow() {
    let mut cluster = WatchedCluster::healthy();
    cluster.report(&[3], Pressure { slow: Some(Resource::DiskWrites), ..backlogged() });
    assert!(cluster.after(60).overloaded.is_empty());

    cluster.report(&[3], backlogged());
    assert!(cluster.after(5).overloaded.is_empty(), "it has only just recovered");
    assert_eq!(cluster.after(10).overloaded, [OverloadView { resource: NodeResource::DiskWrites, nodes: vec![3] }]);
}

#[test]
fn separate_bursts_are_no_overload() {
    let mut cluster = WatchedCluster::healthy();
    for _ in 0..5 {
        cluster.report(&[1, 2, 3], backlogged());
        assert!(cluster.after(8).overloaded.is_empty());
        cluster.report(&[1, 2, 3], Pressure::default());
        assert!(cluster.after(12).overloaded.is_empty());
    }
}

#[test]
fn a_shortage_of_a_majority_is_an_overload_that_leaves_the_health_alone() {
    for resource in RESOURCES {
        let mut cluster = WatchedCluster::healthy();
        cluster.report(&[1], short_of(resource));
        assert!(cluster.after(60).overloaded.is_empty());

        cluster.report(&[3], short_of(resource));
        let status = cluster.after(60);
        assert_eq!(status.overloaded, [OverloadView { resource: resource.into(), nodes: vec![1, 3] }]);
        assert!(status.doing[0].ends_with("on n1, n3: requests take longer"), "{:?}", status.doing);
        assert_eq!(status.health, Health::Ok);
    }
}
