//! Turns the machines in `peers` into the nodes that they run.
//!
//! A machine that has not responded stays in the list under its own name and address. It never calls itself an empty
//! node, and a bootstrap needs the consent of every entry. So no cluster is created until every machine has listed its
//! disks and all of them are empty, which is the rule for single nodes too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use holdfast_cluster::membership::Dial;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_replica::node::protocol::HELLO;
use holdfast_wire::id::ClusterId;
use holdfast_wire::service::Service;
use holdfast_wire::transport::{Client, PeerTarget};

use super::Machine;
use super::port::call_new_nodes;
use super::slot::DiskSlot;
use crate::cluster::Cluster;
use crate::cluster::status::disks::MachineReport;
use crate::config::ConfiguredPeer;

const INTERVAL: Duration = Duration::from_secs(10);
/// The interval while the machine has no node in a cluster.
const BOOTSTRAP_INTERVAL: Duration = Duration::from_millis(250);
/// A disk then has several shards whatever the replication factor, so that many disks share the rebuild of one.
const SHARDS_PER_DISK: usize = 4;
const SHARDS_MAX: usize = 256;

/// The names and addresses of the initial nodes, sorted by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeList(pub Vec<(String, String)>);

impl NodeList {
    fn new(peers: &[ConfiguredPeer], machines: &BTreeMap<String, MachineReport>) -> Self {
        let mut nodes = Vec::new();
        for ConfiguredPeer { name, address } in peers {
            match machines.get(name) {
                Some(machine) => nodes.extend(machine.disks.iter().map(|it| (it.node.clone(), it.address.clone()))),
                None => nodes.push((name.clone(), address.clone())),
            }
        }
        nodes.sort();
        Self(nodes)
    }

    /// The initial number of shards, unless `shards` is set.
    pub fn default_shards(&self) -> usize {
        (SHARDS_PER_DISK * self.0.len()).min(SHARDS_MAX)
    }
}

/// Asks for `cluster` in every handshake, if that is known.
pub struct OwnClusterDial {
    pub client: Client,
    pub cluster: Option<ClusterId>,
}

impl Dial for OwnClusterDial {
    fn dial(&self, target: PeerTarget) -> Arc<dyn Service> {
        self.client.dial(PeerTarget { cluster: target.cluster.or(self.cluster), ..target })
    }
}

/// Keeps the machine's [`NodeList`] up to date, and tells its empty nodes of a cluster that has called the machine.
pub struct PeerResolver {
    machine: Arc<Machine>,
    cluster: Cluster,
    client: Client,
    /// The last report of each machine, by name.
    known: BTreeMap<String, MachineReport>,
}

impl PeerResolver {
    pub fn new(machine: Arc<Machine>, cluster: Cluster, client: Client) -> Self {
        let own = machine.report();
        Self { machine, cluster, client, known: BTreeMap::from([(own.name.clone(), own)]) }
    }
}

impl Worker for PeerResolver {
    const NAME: &'static str = "machine-peers";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, _: &Activity) -> Next {
        let (config, cluster) = (&self.machine.config, &self.cluster);
        let others = config.peers.iter().filter(|peer| peer.name != config.name);
        let reports = others.map(|peer| async move {
            // An outdated DNS record may lead to another machine.
            cluster.ask_machine(&peer.address).await.filter(|report| report.name == peer.name)
        });
        let (reports, ()) =
            tokio::join!(join_all(reports), call_new_nodes(&self.machine, &self.client, HELLO.route, Bytes::new()));
        self.known.extend(reports.into_iter().flatten().map(|report| (report.name.clone(), report)));
        let nodes = Some(NodeList::new(&config.peers, &self.known));
        if *self.machine.nodes.borrow() != nodes {
            self.machine.nodes.send_replace(nodes);
        }
        if self.machine.slots.iter().any(DiskSlot::is_member) {
            Next::Interval
        } else {
            Next::After(BOOTSTRAP_INTERVAL)
        }
    }
}
