//! The addresses of the other nodes, taken from the layout that heartbeats and the root group distribute.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_wire::heartbeat::{Layout, NodeInfo};
use holdfast_wire::id::{ClusterId, NodeId};
use holdfast_wire::transport::PeerTarget;
use parking_lot::RwLock;

use crate::watchdog::DiskWatchdog;

/// The address book. Clones are cheap and share their state.
#[derive(Clone)]
pub struct Peers {
    cluster: ClusterId,
    book: Arc<RwLock<HashMap<NodeId, NodeInfo>>>,
    watchdog: Arc<DiskWatchdog>,
}

impl Peers {
    /// The book of `cluster`, with `nodes` in it.
    pub fn new(cluster: ClusterId, nodes: impl IntoIterator<Item = NodeInfo>, watchdog: Arc<DiskWatchdog>) -> Self {
        let book = nodes.into_iter().map(|node| (node.id, node)).collect();
        Self { cluster, book: Arc::new(RwLock::new(book)), watchdog }
    }

    /// Applies configured addresses, which override those recorded at bootstrap.
    pub fn configure(&self, addresses: &[(String, String)]) {
        for node in self.book.write().values_mut() {
            if let Some((_, address)) = addresses.iter().find(|(name, _)| *name == node.name) {
                node.address = address.clone();
            }
        }
    }

    /// How to reach `node`, if it is known. A node with a hung disk reaches no other, so that it neither keeps nor wins
    /// a leadership.
    pub fn target(&self, node: NodeId) -> Option<PeerTarget> {
        if self.watchdog.is_hung() {
            return None;
        }
        let book = self.book.read();
        let address = book.get(&node)?.address.clone();
        Some(PeerTarget { address, cluster: Some(self.cluster), node: Some(node) })
    }

    /// Every node that is known, including those that have left the cluster, ascending.
    pub fn known(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.book.read().keys().copied().collect();
        nodes.sort_unstable();
        nodes
    }

    /// Forgets a node that has left the cluster, as a restart does.
    #[cfg(test)]
    pub fn forget(&self, node: NodeId) {
        self.book.write().remove(&node);
    }

    /// Adds the nodes of a newer layout. Nodes that have left stay known, because blobs may still be fetched from them.
    pub fn learn(&self, layout: &Layout) {
        let mut book = self.book.write();
        for node in &layout.nodes {
            book.insert(node.id, node.clone());
        }
    }

    /// Records the name and address that a node reports for itself.
    pub fn learn_one(&self, node: &NodeInfo) {
        if self.book.read().get(&node.id) != Some(node) {
            self.book.write().insert(node.id, node.clone());
        }
    }
}
