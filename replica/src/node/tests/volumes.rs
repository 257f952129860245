//! Helpers for tests that add nodes and swap their volumes.

use holdfast_wire::id::ClusterId;

use super::*;

/// A data directory with its index.
pub struct Volume(SimulatedFiles, Arc<MemoryEngine>);

impl Volume {
    pub fn empty() -> Self {
        Self(SimulatedFiles::new(99), Arc::new(MemoryEngine::with_power_cuts()))
    }

    /// An empty volume with this capacity in bytes.
    pub fn sized(capacity: u64) -> Self {
        let volume = Self::empty();
        volume.0.set_capacity(capacity);
        volume
    }
}

impl Cluster {
    /// Starts one more node, which is not in `peers`.
    pub async fn add_outside_peers(&mut self) {
        self.add_on(Volume::empty()).await;
    }

    /// As [`add_outside_peers`](Self::add_outside_peers), on the given volume.
    pub async fn add_on(&mut self, Volume(disk, engine): Volume) {
        self.nodes.push(None);
        self.disks.push(disk);
        self.engines.push(engine);
        self.over.push(Arc::default());
        self.start_node(self.nodes.len() - 1).await;
    }

    /// Kills the node if it runs, gives it `volume`, and returns the one that it had.
    pub fn mount(&mut self, at: usize, volume: Volume) -> Volume {
        if self.nodes[at].is_some() {
            self.kill(at);
        }
        Volume(std::mem::replace(&mut self.disks[at], volume.0), std::mem::replace(&mut self.engines[at], volume.1))
    }

    /// A copy of a node's volume. Its index is rebuilt from the log, which short tests never purge.
    pub fn snapshot(&self, at: usize) -> Volume {
        Volume(self.disks[at].fork(), Arc::new(MemoryEngine::with_power_cuts()))
    }

    pub fn running_node(&self, at: usize) -> &Node {
        self.nodes[at].as_ref().expect("it runs")
    }

    pub fn cluster_of(&self, at: usize) -> Option<ClusterId> {
        self.running_node(at).inner.stamp.identity().map(|identity| identity.cluster)
    }

    /// Why a node is not ready; empty if it is.
    pub fn reason(&self, at: usize) -> String {
        self.running_node(at).not_ready().unwrap_or_default()
    }

    pub async fn read(&self, at: usize, bucket: BucketId, key: &str) -> Option<Bytes> {
        self.get(at, bucket, key, ReadMode::Strong).await.expect("the node answers")
    }
}
