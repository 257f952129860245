//! The other S3 store of a migration: a cluster of one node on one host.

use std::sync::Arc;

use holdfast_replica::file::SimulatedFiles;
use holdfast_replica::index::engine::MemoryEngine;
use holdfast_replica::node::{Node, NodeConfig};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::seam::Seams;

use super::gateway::GatewayPlan;
use super::host::Host;
use super::plan::Plan;

/// The name of its host.
pub const SOURCE: &str = "s1";
/// Its S3 address.
pub const SOURCE_ADDRESS: &str = "s1:9000";
const PEER_ADDRESS: &str = "s1:9003";
const SECRET: &str = "a-secret-of-the-other-store";

pub struct SourceStore {
    pub host: Host,
    disk: SimulatedFiles,
    engine: MemoryEngine,
}

impl SourceStore {
    pub fn new(seed: u64) -> Self {
        Self { host: Host::default(), disk: SimulatedFiles::new(seed), engine: MemoryEngine::with_power_cuts() }
    }

    /// Starts its process, in place of one that is running.
    pub fn start(&mut self, seams: Seams, template: &NodeConfig) {
        self.host.kill();
        let config = NodeConfig {
            name: SOURCE.to_owned(),
            blobs: None,
            peers: vec![(SOURCE.to_owned(), PEER_ADDRESS.to_owned())],
            listen: PEER_ADDRESS.to_owned(),
            address: PEER_ADDRESS.to_owned(),
            secret: ClusterSecret::new(SECRET),
            shards: 1,
            replicas: 1,
            ..template.clone()
        };
        let (files, engine) = (Arc::new(self.disk.process()), Arc::new(self.engine.clone()));
        let seeds = vec![PEER_ADDRESS.to_owned()];
        let gateway = GatewayPlan { name: SOURCE.to_owned(), secret: SECRET, seeds, tier: None, plan: Plan::default() };
        self.host.start(async move {
            let _node = Node::start(config, seams.clone(), files, engine).await.expect("its disk has no faults");
            gateway.run(None, seams).await;
        });
    }
}
