//! The fields of `GET /v1/cluster` that tests use.

use serde::Deserialize;

/// The cluster as one node sees it.
#[derive(Clone, Debug, Deserialize)]
pub struct Status {
    pub cluster: String,
    /// The problems, one sentence each.
    pub problems: Vec<String>,
    /// What the cluster does about them automatically.
    #[serde(default)]
    pub doing: Vec<String>,
    /// Nodes that are not removed.
    pub nodes: Vec<NodeStatus>,
    /// Groups, root first.
    pub groups: Vec<GroupStatus>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct NodeStatus {
    pub id: u64,
    pub name: String,
    /// The version of its software.
    pub version: String,
    /// Whether it has sent a heartbeat recently.
    pub alive: bool,
}

#[derive(Clone, Debug, Deserialize)]
pub struct GroupStatus {
    /// Its id; 0 is root.
    pub id: u32,
    /// Leader by node id.
    pub leader: Option<u64>,
    pub term: u64,
    /// Voters by node id.
    pub voters: Vec<u64>,
    /// The nodes that are receiving a copy.
    #[serde(default)]
    pub arriving: Vec<u64>,
    /// Members as they last reported.
    pub members: Vec<MemberStatus>,
}

/// A member of a group.
#[derive(Clone, Debug, Deserialize)]
pub struct MemberStatus {
    /// Its node's id.
    pub node: u64,
    /// Last log index.
    pub last_log: u64,
    pub applied: u64,
    /// Blobs yet to be fetched.
    pub missing_blobs: u64,
    /// The log index up to which it has all blobs.
    #[serde(default)]
    pub whole_to: u64,
}
