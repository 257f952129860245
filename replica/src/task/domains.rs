//! The last known failure domain of every node. A node that is down cannot report it, and that is when it matters.
//!
//! Every node keeps a copy in its data directory, because any of them may become the root leader. The file is only a
//! cache: older releases ignore it, and live nodes correct it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_wire::balance::FailureDomain;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{ClusterId, NodeId};
use holdfast_wire::transport::{decode, encode};
use parking_lot::Mutex;

use crate::file::{self, Files};

const FILE: &str = "domains";

type NodeDomains = BTreeMap<NodeId, FailureDomain>;

pub struct KnownDomains {
    files: Arc<dyn Files>,
    path: PathBuf,
    /// A salvage keeps the directory, but gives the node IDs to other nodes.
    cluster: ClusterId,
    known: Mutex<NodeDomains>,
    /// The content of the file.
    stored: Mutex<NodeDomains>,
}

impl KnownDomains {
    /// If the file cannot be read, the root leader supplies the domains.
    pub fn load(files: Arc<dyn Files>, data: &Path, cluster: ClusterId) -> Self {
        let path = data.join(FILE);
        let bytes = file::read(&*files, &path).ok().flatten();
        let stored = bytes.and_then(|bytes| decode::<(ClusterId, NodeDomains)>(&bytes).ok());
        let known = stored.filter(|(of, _)| *of == cluster).map(|(_, domains)| domains).unwrap_or_default();
        Self { files, path, cluster, stored: Mutex::new(known.clone()), known: Mutex::new(known) }
    }

    pub fn all(&self) -> NodeDomains {
        self.known.lock().clone()
    }

    /// The nodes that are known to be on the machine of `domain`.
    pub fn on_machine(&self, domain: &FailureDomain) -> Vec<NodeId> {
        let known = self.known.lock();
        known.iter().filter(|(_, its)| *its == domain && !domain.machine.is_empty()).map(|(node, _)| *node).collect()
    }

    /// Adds newer reports, forgets the nodes that have left `layout`, and stores the result if it has changed.
    pub fn learn(&self, reported: impl IntoIterator<Item = (NodeId, FailureDomain)>, layout: &Layout) {
        let (mut stored, mut known) = (self.stored.lock(), self.all());
        let listed: BTreeSet<NodeId> = layout.nodes.iter().map(|node| node.id).collect();
        known.retain(|node, _| listed.contains(node));
        known.extend(reported);
        self.known.lock().clone_from(&known);
        if known == *stored || stored.is_empty() && !has_names(&known) {
            return;
        }
        match file::replace(&*self.files, &self.path, &encode(&(self.cluster, &known))) {
            Ok(()) => *stored = known,
            Err(error) => tracing::debug!(%error, "failed to store the failure domains of the nodes; will retry"),
        }
    }
}

/// Whether any node has a zone or a machine.
fn has_names(domains: &NodeDomains) -> bool {
    domains.values().any(|domain| *domain != FailureDomain::default())
}
