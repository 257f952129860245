//! What a node tells its peers about its restore, and what follows from their reports. Pure.

use holdfast_wire::id::ClusterId;
use serde::{Deserialize, Serialize};

use super::fit::Room;
use super::source::BackupId;

/// The part of a hello that concerns a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreReport {
    pub(in crate::node) stage: RestoreStage,
    /// What the node is doing or waiting for.
    pub(in crate::node) status: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreStage {
    /// It cannot take part yet.
    Blocked,
    /// It can read the backup, and has no plan.
    Ready {
        request: Box<RestoreRequest>,
        room: Room,
        /// The log salt of its data directory.
        directory: u64,
    },
    /// It has stored the plan of this cluster.
    Restoring(ClusterId),
    /// It has its whole share of that plan.
    Complete(ClusterId),
}

/// The settings on which all nodes have to agree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRequest {
    pub backup: BackupId,
    pub erasure: Option<bool>,
    pub replicas: u8,
    /// The names in `peers`, sorted.
    pub peers: Vec<String>,
}

impl RestoreRequest {
    /// How another node's request differs from this one, if it does.
    pub fn difference(&self, other: &Self) -> Option<String> {
        let backup = |id: &BackupId| format!("backup {} of cluster {}", id.name, id.cluster);
        if self.backup != other.backup {
            let (own, other) = (backup(&self.backup), backup(&other.backup));
            return Some(format!(
                "would restore {other}, but this node {own} (see `restore-from` and `restore-backup`)"
            ));
        }
        let settings = [
            ("restore-erasure", self.erasure == other.erasure),
            ("replicas", self.replicas == other.replicas),
            ("peers", self.peers == other.peers),
        ];
        settings.iter().find(|(_, same)| !same).map(|(name, _)| format!("has another value of `{name}`"))
    }
}
