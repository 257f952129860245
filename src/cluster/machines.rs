//! Asks the machines with several disks which nodes they run, and which of their disks have failed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::endpoint::{Codec, Endpoint, Route};
use holdfast_wire::error::CallError;
use holdfast_wire::seam::split_disk;
use holdfast_wire::transport::PeerTarget;
use tokio::time::Instant;

use super::status::disks::{DiskState, MachineReport};
use super::{Cluster, WATCH_INTERVAL};

/// Only a machine with several disks serves this call.
pub const MACHINE: Endpoint<(), MachineReport> = Endpoint {
    route: Route::since(4, "/machine"),
    request: Codec::POSTCARD,
    response: Codec {
        encode: |report| serde_json::to_vec(report).expect("a report is always encodable").into(),
        decode: |head| serde_json::from_slice(head).map_err(|error| CallError::Malformed { reason: error.to_string() }),
    },
};

const TIMEOUT: Duration = Duration::from_secs(1);
/// How often machines are asked while all nodes and disks are healthy.
const CALM_INTERVAL: Duration = Duration::from_secs(10);
/// How often `peers` are asked until the first node has been found.
const SEARCH_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the report of the machine that this process supervises.
pub type OwnMachine = Arc<dyn Fn() -> MachineReport + Send + Sync>;

impl Cluster {
    /// The report of the machine at `address`; `None` if nothing responds there, or a single node does.
    pub async fn ask_machine(&self, address: &str) -> Option<MachineReport> {
        let target = PeerTarget { address: address.to_owned(), cluster: self.router.cluster(), node: None };
        self.client.call(&target, MACHINE, &(), TIMEOUT).await.ok()
    }
}

/// Keeps the disks in the status up to date. While no node is alive, it also looks for nodes behind `peers`.
pub struct MachineSampler {
    cluster: Cluster,
    /// The addresses in `peers`.
    seeds: Vec<String>,
    own: Option<OwnMachine>,
    /// The last report of each other machine.
    others: Vec<MachineReport>,
    asked: Instant,
}

impl MachineSampler {
    pub fn new(cluster: Cluster, seeds: Vec<String>, own: Option<OwnMachine>) -> Self {
        Self { cluster, seeds, own, others: Vec::new(), asked: Instant::now() }
    }

    async fn find_nodes(&self) {
        let search = self.seeds.iter().map(|seed| async move {
            for disk in self.cluster.ask_machine(seed).await.iter().flat_map(|machine| &machine.disks) {
                self.cluster.router.membership().listen_to(&disk.address);
            }
        });
        join_all(search).await;
    }

    async fn ask(&self, address: &str) -> Option<MachineReport> {
        // An outdated DNS record may lead to another machine.
        let report = self.cluster.ask_machine(address).await.filter(|report| report.address == address);
        let known = || self.others.iter().find(|known| known.address == address).cloned();
        report.or_else(|| known().map(MachineReport::outdated))
    }
}

impl Worker for MachineSampler {
    const NAME: &'static str = "status-machines";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(WATCH_INTERVAL)
    }

    async fn work(&mut self, _: &Activity) -> Next {
        let (view, now) = (self.cluster.router.membership().view(), Instant::now());
        let nodes = &view.layout().nodes;
        let alive = nodes.iter().filter(|node| view.alive(node.id, now).is_some()).count();
        if alive == 0 {
            self.find_nodes().await;
        }
        let own = self.own.as_ref().map(|own| own().address);
        let ports = nodes.iter().map(|node| split_disk(&node.address)).filter(|(_, disk)| disk.is_some());
        let ports: BTreeSet<&str> = ports.map(|(port, _)| port).filter(|port| own.as_deref() != Some(port)).collect();
        let is_calm = alive == nodes.len()
            && self.others.len() == ports.len()
            && self.others.iter().flat_map(|machine| &machine.disks).all(|disk| disk.state == DiskState::Ok);
        if !is_calm || now >= self.asked + CALM_INTERVAL {
            let reports = join_all(ports.into_iter().map(|port| self.ask(port))).await;
            (self.others, self.asked) = (reports.into_iter().flatten().collect(), now);
        }
        let machines = self.others.iter().cloned().chain(self.own.as_ref().map(|own| own())).collect();
        self.cluster.since.lock().set_machines(machines);
        if nodes.is_empty() { Next::After(SEARCH_INTERVAL) } else { Next::Interval }
    }
}
