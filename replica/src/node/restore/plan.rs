//! Everything that is decided once for a restore. A node stores it with its own name in the file `restore-plan` before
//! it writes any data, and removes it when it has its identity.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use holdfast_wire::erasure::CodeWidth;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{BucketId, ClusterId, GroupId, NodeId};
use holdfast_wire::placement::GroupPlacement;
use holdfast_wire::trailing::TrailingField;
use serde::{Deserialize, Serialize};

use super::size::{Size, UNCODED_MAX};
use super::source::BackupId;
use super::{RestoreError, state_file};
use crate::erasure::seats;
use crate::file::{Files, OpenMode};
use crate::index::RootRecord;
use crate::index::transplant::RestoredCoding;
use crate::node::{IdentityError, NodeConfig};

/// The plan of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePlan {
    pub cluster: ClusterId,
    pub backup: BackupId,
    /// The new nodes and the shard map. Its version is the log index at which every group continues.
    pub layout: Layout,
    /// The log salt of each node's data directory, by name. It tells that directory from any that replaces it.
    pub directories: BTreeMap<String, u64>,
    /// The content of each group of the map.
    pub groups: BTreeMap<GroupId, PlannedGroup>,
    /// The switch of erasure coding.
    pub erasure: bool,
    /// The buckets of the root group. Any other that a shard has was deleted during the backup.
    pub buckets: BTreeSet<BucketId>,
    /// The time of all changes that the restore makes, in Unix milliseconds.
    pub now_ms: u64,
    /// The replication factor of the cluster that was backed up.
    pub former_replicas: u8,
    /// Absent from the plans of releases up to 0.3.0, whose nodes build other rows from the same backup.
    pub pauses_expiry: TrailingField<bool>,
}

/// What a new group gets from the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedGroup {
    /// The backup's group that has its rows, and the size of all rows of that group.
    pub source: GroupId,
    pub source_bytes: u64,
    /// Whether it gets only a part of the source's hash range.
    pub is_part: bool,
    pub size: Size,
}

impl RestorePlan {
    pub fn path(data: &Path) -> PathBuf {
        data.join("restore-plan")
    }

    pub fn exists(files: &dyn Files, data: &Path) -> bool {
        files.open(&Self::path(data), OpenMode::Read).is_ok()
    }

    /// The plan in `data`, which must have been stored by the node `name`, because it has only that node's share.
    pub fn load(files: &dyn Files, data: &Path, name: &str) -> Result<Option<Self>, RestoreError> {
        match state_file::load::<(String, Self)>(files, &Self::path(data))? {
            Some((found, _)) if found != name => {
                Err(IdentityError::OtherName { found, wanted: name.to_owned() }.into())
            }
            stored => Ok(stored.map(|(_, plan)| plan)),
        }
    }

    pub fn save(&self, files: &dyn Files, data: &Path, name: &str) -> Result<(), RestoreError> {
        state_file::save(files, &Self::path(data), &(name, self))
    }

    pub fn node_named(&self, name: &str) -> Option<NodeId> {
        self.layout.nodes.iter().find(|node| node.name == name).map(|node| node.id)
    }

    /// The groups in which a node votes, in ascending order.
    pub fn groups_of(&self, node: NodeId) -> Vec<(GroupPlacement, PlannedGroup)> {
        let own = self.layout.map.groups.iter().filter(|place| place.voters.contains(&node));
        own.filter_map(|place| Some((place.clone(), *self.groups.get(&place.group)?))).collect()
    }

    /// Whether a majority of every group's voters is among `nodes`.
    pub fn has_quorums(&self, nodes: &BTreeSet<NodeId>) -> bool {
        let among = |place: &GroupPlacement| place.voters.iter().filter(|voter| nodes.contains(voter)).count();
        self.layout.map.groups.iter().all(|place| 2 * among(place) > place.voters.len())
    }

    /// Whether `node` cannot have been part of any quorum, given that the nodes `unbegun` have never voted.
    pub fn rules_out_votes_of(&self, node: NodeId, unbegun: &BTreeSet<NodeId>) -> bool {
        let unknown = |place: &GroupPlacement| place.voters.iter().filter(|voter| !unbegun.contains(voter)).count();
        let mut own = self.layout.map.groups.iter().filter(|place| place.voters.contains(&node));
        // A group with a single voter has no other witness than the rest of the cluster.
        unbegun.len() + 1 == self.layout.nodes.len() || own.all(|place| 2 * unknown(place) <= place.voters.len())
    }

    /// The name and address of every node. An address in `peers` is newer than that in the plan.
    pub fn members(&self, peers: &[(String, String)]) -> Vec<(String, String)> {
        let configured = |name: &String| peers.iter().find(|(peer, _)| peer == name).cloned();
        let nodes = self.layout.nodes.iter();
        nodes.map(|node| configured(&node.name).unwrap_or_else(|| (node.name.clone(), node.address.clone()))).collect()
    }

    /// A shard with too few voters keeps copies, and is coded once it has grown.
    pub fn coding(&self, place: &GroupPlacement) -> RestoredCoding {
        if !self.erasure || place.range.is_none() || CodeWidth::for_voters(place.voters.len()).is_none() {
            return RestoredCoding::default();
        }
        let voters = place.voters.iter().copied().collect();
        RestoredCoding { seats: seats::assign(&BTreeMap::new(), &voters, &voters), uncoded_max: UNCODED_MAX }
    }

    /// Rewrites the root state for the new cluster.
    pub fn take_over(&self, root: &mut RootRecord) {
        root.cluster = Some(self.cluster);
        root.replicas = self.layout.copies;
        root.next_node = self.layout.nodes.iter().map(|node| NodeId(node.id.0 + 1)).fold(root.next_node, NodeId::max);
        root.layout = self.layout.clone();
    }

    /// Checks that the node's settings ask for nothing else, and returns its ID.
    pub fn check(&self, config: &NodeConfig) -> Result<NodeId, RestoreError> {
        if self.pauses_expiry.0 != Some(true) {
            return Err(RestoreError::OlderPlan);
        }

        let differs = |what: String| Err(RestoreError::OtherPlan(what));
        if let Some(restore) = &config.restore {
            if restore.backup.as_ref().is_some_and(|name| *name != self.backup.name) {
                return differs(format!("backup {}", self.backup.name));
            }
            if restore.erasure.is_some_and(|erasure| erasure != self.erasure) {
                return differs(format!("erasure coding {}", if self.erasure { "on" } else { "off" }));
            }
        }
        if config.replicas != self.layout.copies {
            return differs(format!("`replicas = {}`", self.layout.copies));
        }
        self.node_named(&config.name).map_or_else(|| differs(format!("no node named {}", config.name)), Ok)
    }
}
