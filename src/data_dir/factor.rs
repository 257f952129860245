//! The replication factor before and after a restore or salvage.

use serde::{Deserialize, Serialize};

/// The new cluster takes its factor from the node's settings, which `holdfast cluster replicas` does not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FactorChange {
    /// The replication factor of the old cluster.
    pub former_replicas: u8,
    /// The replication factor of the new cluster.
    pub replicas: u8,
}

impl FactorChange {
    /// A line for the operator if the factor falls, and otherwise nothing.
    pub fn warning(self) -> String {
        let Self { former_replicas, replicas } = self;
        if replicas >= former_replicas {
            return String::new();
        }
        format!(
            "Warning: the replication factor falls from {former_replicas} to {replicas}, which is this node's \
             `replicas` setting. To raise it again, run `holdfast cluster replicas {former_replicas}` when the other \
             nodes have joined.\n"
        )
    }
}
