//! Starts the storage nodes of a process, and its connections to the rest of the cluster.

use std::sync::Arc;

use holdfast_cluster::membership::Membership;
use holdfast_cluster::membership::time::ClusterClock;
use holdfast_replica::node::faults::FaultInjector;
use holdfast_replica::node::{Node, NodeConfig, NodeError, NodeIdentity, format};
use holdfast_wire::metrics::MetricsRegistry;
use holdfast_wire::transport::Client;

use super::setup::Setup;
use crate::backup;
use crate::config::key::CommandRole;
use crate::data_dir::index;
use crate::process::error::StartError;
use crate::process::metrics;
use crate::sign_in::{self, RejectionMarkers, SharedSignIns};

/// The nodes that run in this process.
pub struct LocalNodes {
    pub running: Vec<Node>,
    /// Their names, in the same order.
    pub names: Vec<String>,
    /// The faults of the one node of a `server`, which are those of its gateway too.
    pub faults: Option<Arc<FaultInjector>>,
    /// The addresses of all nodes that are known at startup.
    seeds: Vec<String>,
}

/// The connections to the nodes of the cluster.
pub struct Peers {
    pub client: Client,
    pub membership: Arc<Membership>,
    pub clock: Arc<ClusterClock>,
}

pub async fn start_nodes(setup: &Setup, planned: Vec<NodeConfig>) -> Result<LocalNodes, StartError> {
    let names = planned.iter().map(|node| node.name.clone()).collect();
    let faults = planned.first().filter(|_| planned.len() == 1).and_then(|node| node.faults.clone());

    let mut seeds: Vec<_> = setup.config.peers.iter().map(|peer| peer.address.clone()).collect();
    seeds.extend(planned.iter().map(|node| node.address.clone()));
    seeds.extend(setup.machine.iter().flat_map(|machine| machine.report().disks).map(|disk| disk.address));
    seeds.sort();
    seeds.dedup();

    let mut running = Vec::new();
    for node in planned {
        running.push(start_node(setup, node).await?);
    }
    Ok(LocalNodes { running, names, faults, seeds })
}

/// Opens the data directory of a node, and starts the node.
async fn start_node(setup: &Setup, node: NodeConfig) -> Result<Node, StartError> {
    let Setup { config, seams, files, .. } = setup;
    files.create_dir_all(&node.data).map_err(|error| StartError::Data { path: node.data.clone(), error })?;
    format::check(&**files, &node.data, config.release.format)?;
    // Opening the index may migrate it, so the directory of another node is refused first.
    NodeIdentity::load(&**files, &node.data, &node.name).map_err(NodeError::from)?;
    let engine = index::open(config.index.as_ref(), config.memory.index, &node, &*seams.random, files)
        .map_err(|error| StartError::Index { path: node.data.clone(), error })?;
    let from = config.restore.from.clone().filter(|_| config.role != CommandRole::Dev);
    let restore = from.map(|url| backup::restore_config(url, &config.restore, files.clone(), seams));
    Ok(Node::start(NodeConfig { restore, ..node }, seams.clone(), files.clone(), engine).await?)
}

/// Starts watching the nodes of the cluster, through which the processes also share their sign-ins to the KMS.
pub fn connect_peers(setup: &Setup, nodes: &LocalNodes) -> Peers {
    let Setup { config, seams, files, .. } = setup;
    let client = Client::new(seams.clone(), config.shared_secret());
    let seeds = nodes.seeds.clone();
    let membership = match (&nodes.running[..], &setup.machine) {
        (_, Some(machine)) => Membership::start_with(machine.dial(client.clone()), None, seeds, seams.clone()),
        ([only], None) => only.membership().clone(),
        (nodes, None) => Membership::start(client.clone(), nodes.first().map(Node::service), seeds, seams.clone()),
    };

    if let Some(kms) = setup.external.master_keys.kms() {
        kms.take_turns(Arc::new(SharedSignIns {
            membership: membership.clone(),
            client: client.clone(),
            markers: RejectionMarkers::new(config, files.clone(), seams.clock.clone()),
            wait_until: tokio::time::Instant::now() + sign_in::STARTUP_TIMEOUT,
        }));
    }
    Peers { client, clock: Arc::new(ClusterClock::new(membership.clone())), membership }
}

impl LocalNodes {
    pub fn register_metrics(&self, registry: &mut MetricsRegistry) {
        let meters: Vec<_> = self.names.iter().cloned().zip(self.running.iter().map(Node::meter)).collect();
        registry.register(move |page| {
            let counted = meters.iter().filter_map(|(name, meter)| Some((name.clone(), meter()?)));
            metrics::node::collect(page, &counted.collect::<Vec<_>>())
        });

        let feeds: Vec<_> = self.names.iter().cloned().zip(self.running.iter().map(Node::feed_meter)).collect();
        registry.register(move |page| {
            let led = feeds.iter().map(|(name, meter)| (name.clone(), meter()));
            metrics::feed::collect(page, &led.collect::<Vec<_>>())
        });
    }
}
