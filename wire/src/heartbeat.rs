//! The heartbeats that replicas send to every gateway and to each other, several times a second and on every role
//! change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::balance::FailureDomain;
use crate::id::{ClusterId, GroupId, NodeId};
use crate::placement::ShardMap;
use crate::pressure::Pressure;
use crate::scrub::SlowScrub;
use crate::shared_list::SharedList;

/// A node as the cluster knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInfo {
    /// The node's ID; 0 until one is assigned.
    pub id: NodeId,
    /// Its configured name; unique among the nodes that are not removed.
    pub name: String,
    /// Peer address, `host:port`.
    pub address: String,
    /// The release that the node runs.
    pub version: String,
}

/// A member's Raft role in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "Raft's own names")]
pub enum RaftRole {
    Leader,
    Follower,
    Candidate,
    Learner,
}

/// One group as one of its members sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    pub group: GroupId,
    pub role: RaftRole,
    /// The leader, as far as this member knows.
    pub leader: Option<NodeId>,
    pub term: u64,
    /// The voters in the newest membership that this member knows.
    pub voters: Vec<NodeId>,
    pub last_log: u64,
    pub committed: u64,
    pub applied: u64,
    /// The number of blobs that the index references and this node has yet to fetch.
    pub missing_blobs: u64,
    /// The node has every blob that is referenced up to this log index.
    pub whole_to: u64,
}

/// How busy a node is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// Requests in flight.
    pub in_flight: u32,
    /// CPU of the process, in thousandths of one core, over the last seconds.
    pub cpu_millis: u32,
    /// Moving average of a read's time to first byte, µs.
    pub read_us: u32,
    /// Resident memory, bytes.
    pub memory: u64,
    /// Free bytes of the file system with the blobs.
    pub disk_free: u64,
    /// Total bytes of that file system.
    pub disk_total: u64,
    /// Moving average of the log sync latency in µs, or the wait for a write if the node's disk is slow.
    pub sync_us: u32,
    /// The file system with the log and the index, if the node has the setting `blobs`. Sent in a heartbeat's trailer.
    #[serde(skip)]
    pub index_disk: Option<IndexDisk>,
    /// `None` if the node has written no blobs lately, or has an older release. Sent in a heartbeat's trailer.
    #[serde(skip)]
    pub blob_writes: Option<WriteLoad>,
    /// `None` for older releases. Sent in a heartbeat's trailer.
    #[serde(skip)]
    pub pressure: Option<Pressure>,
}

/// A node's writes of blobs in the last few seconds. Unlike a latency, this does not depend on where the queue forms
/// when all disks are busy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteLoad {
    /// The milliseconds of each second in which a write or a sync was pending.
    pub busy_ms: u16,
    pub bytes_per_second: u64,
}

/// The space of a file system that holds a node's log and index but not its blobs, in bytes. Nodes may share one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexDisk {
    pub free: u64,
    pub total: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    pub cluster: ClusterId,
    pub node: NodeInfo,
    /// The sender's clock in Unix milliseconds, or [`CLOCK_UNKNOWN`].
    pub clock_ms: u64,
    /// Why it is not ready to serve, if it is not.
    pub not_ready: Option<String>,
    pub load: Load,
    /// In ascending order.
    pub groups: SharedList<GroupStatus>,
    /// The newest layout that the node has applied or received.
    pub layout: Arc<Layout>,
    /// Whether the disk is too full to accept new objects. Sent in a trailer, which older releases ignore.
    #[serde(skip)]
    pub full: bool,
    /// Whether the node enforces the blob custody rules. Sent in a trailer, so it is false for older releases.
    #[serde(skip)]
    pub custody: bool,
    /// Applied hashes of the node's groups. Sent in the same trailer, so it is empty for older releases.
    #[serde(skip)]
    pub hashes: SharedList<AppliedHash>,
    /// What the node has synced to disk, per group. Sent in the same trailer.
    #[serde(skip)]
    pub durable: SharedList<DurableMark>,
    /// Whether the node has `bootstrap = auto` although the cluster has nodes outside its `peers`. Sent in the same
    /// trailer.
    #[serde(skip)]
    pub may_bootstrap: bool,
    /// Groups whose Raft heartbeats this heartbeat replaces, in ascending order: those that the node leads and offers
    /// to quiesce, and those in which it has stopped its election timer. Sent next, so it is empty for older releases.
    #[serde(skip)]
    pub quiescent: SharedList<GroupId>,
    /// Whether the node can take part in an upload of fragments. Sent next, so it is false for older releases.
    #[serde(skip)]
    pub takes_fragments: bool,
    /// The groups in which the node lacks blobs that it cannot get. Sent next, so it is empty for older releases.
    #[serde(skip)]
    pub unreadable: Vec<UnreadableBlobs>,
    /// Sent next, so it is `None` for older releases.
    #[serde(skip)]
    pub build: Option<NodeBuild>,
    /// Whether the node accepts blobs in [unhashed frames](crate::frame). Sent next, so it is false for older releases.
    #[serde(skip)]
    pub takes_unhashed: bool,
    /// Sent next, so it is empty for older releases.
    #[serde(skip)]
    pub files: FileFindings,
    /// The root group's [format](crate::format), as far as the node knows it. Sent next, so it is `None` for older
    /// releases.
    #[serde(skip)]
    pub cluster_format: Option<u8>,
    /// The node's failure domain, if it names a machine. Sent next, so it is `None` for older releases.
    #[serde(skip)]
    pub domain: Option<FailureDomain>,
}

/// What a node knows about its files beyond the status of its groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileFindings {
    /// The shards that it compares with its disk because files have vanished, each with the number of its missing blobs
    /// that are only unchecked.
    pub doubted: Vec<(GroupId, u64)>,
    /// The shards that do not run on it, and of which it still keeps a directory.
    pub kept: Vec<GroupId>,
    /// The damage to its log or index that a verification has found.
    pub damage: Option<String>,
    /// Whether its running or its last scrub has found damage to its log or index.
    pub scrub_found_damage: bool,
    /// The same for all nodes whose blobs are on one file system. `None` if it is not known.
    pub file_system: Option<u64>,
    /// Sent at the end of a heartbeat's trailer, so it is `None` for older releases.
    #[serde(skip)]
    pub slow_scrub: Option<SlowScrub>,
}

/// What identifies a node's program and data beyond its version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeBuild {
    /// The commit that the program was built from, if the build has recorded it.
    pub commit: Option<String>,
    /// The format version of the node's data directory.
    pub format: u32,
}

impl Heartbeat {
    /// Whether the node asks to be treated as down.
    pub fn has_hung_disk(&self) -> bool {
        self.not_ready.as_ref().is_some_and(|reason| reason.starts_with(DISK_HUNG))
    }

    /// Whether the operating system has lately refused the node a resource.
    pub fn is_exhausted(&self) -> bool {
        self.not_ready.as_ref().is_some_and(|reason| reason.starts_with(OUT_OF))
    }

    pub fn status(&self, group: GroupId) -> Option<&GroupStatus> {
        self.groups.binary_search_by_key(&group, |status| status.group).ok().map(|at| &self.groups[at])
    }

    /// Shares the lists that have not changed with an earlier heartbeat. Streams then find that out in constant time.
    pub fn reuse(&mut self, earlier: &Self) {
        self.groups.reuse(&earlier.groups);
        self.hashes.reuse(&earlier.hashes);
        self.durable.reuse(&earlier.durable);
        self.quiescent.reuse(&earlier.quiescent);
    }

    pub fn unreadable_in(&self, group: GroupId) -> Option<&UnreadableBlobs> {
        self.unreadable.iter().find(|blobs| blobs.group == group)
    }

    /// One of the node's statuses without its unreadable blobs, for a caller that waits for the node to catch up.
    pub fn without_unreadable(&self, status: &GroupStatus) -> GroupStatus {
        let mut status = status.clone();
        if let Some(blobs) = self.unreadable_in(status.group) {
            status.missing_blobs = status.missing_blobs.saturating_sub(blobs.lost + blobs.unreachable);
            status.whole_to = blobs.reachable_to;
        }
        status
    }
}

/// Those of a member's missing blobs that the responding nodes can neither supply nor rebuild.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadableBlobs {
    pub group: GroupId,
    /// The number of blobs about which every node of the cluster has responded.
    pub lost: u64,
    /// The number of blobs that a node which does not respond may still save.
    pub unreachable: u64,
    /// Up to this log index, the member lacks only lost blobs.
    pub obtainable_to: u64,
    /// Up to this log index, the member lacks only lost and unreachable blobs.
    pub reachable_to: u64,
}

/// A lower bound on a replica's Raft state that no crash or power cut can undo. A data directory that is below a mark
/// which it once reported has been rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DurableMark {
    pub group: GroupId,
    /// The term of the last synced vote.
    pub term: u64,
    /// The last log index that is both synced and committed.
    pub index: u64,
}

/// The start of [`Heartbeat::not_ready`] on a node whose committed entries conflict with the log of a leader, or whose
/// state differs from that of the other voters.
pub const DIVERGED: &str = "diverged from the leader";

/// The start of [`Heartbeat::not_ready`] on a node with a disk that does not respond. It then lists no groups.
pub const DISK_HUNG: &str = "hung disk";

/// The start of [`Heartbeat::not_ready`] on a node that refuses new objects because of an I/O error.
pub const DISK_ERROR: &str = "disk error";

/// The start of [`Heartbeat::not_ready`] on a node that is only unready because some of its groups have no leader.
pub const LEADERLESS: &str = "no leader known for groups";

/// The start of [`Heartbeat::not_ready`] on a node that lacks descriptors, threads, memory or ports.
pub const OUT_OF: &str = "out of ";

/// [`Heartbeat::not_ready`] of a node that is shutting down.
pub const STOPPING: &str = "stopping";

/// A running hash of all changes that a replica has applied up to a log index. Two replicas of a group with different
/// hashes at the same index have diverged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedHash {
    pub group: GroupId,
    /// The last log index that the hash covers.
    pub index: u64,
    pub hash: u64,
}

/// The value of `clock_ms` in a heartbeat that does not report the time.
pub const CLOCK_UNKNOWN: u64 = 0;

/// The nodes and the shard map, as stored by the root group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// The root log index of this state, so higher is newer.
    pub version: u64,
    /// All nodes that are not removed.
    pub nodes: Vec<NodeInfo>,
    /// The nodes that are being drained and receive no new replicas, in ascending order.
    pub draining: Vec<NodeId>,
    pub map: ShardMap,
    /// The replication factor, which applies as far as there are enough nodes; 0 before bootstrap.
    pub copies: u8,
}

impl Layout {
    /// The nodes that a removal has taken out of the layout but that still vote, with their groups, according to the
    /// heartbeats of `live` nodes. Only a listed node can vouch for a vote, because a node that returns after its removal
    /// still believes that it has one.
    pub fn removed_voters<'a>(
        &self,
        live: impl IntoIterator<Item = &'a Heartbeat>,
    ) -> BTreeMap<NodeId, BTreeSet<GroupId>> {
        let listed: BTreeSet<NodeId> = self.nodes.iter().map(|node| node.id).collect();
        let witnesses = live.into_iter().filter(|heartbeat| listed.contains(&heartbeat.node.id));

        let mut removed: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for status in witnesses.flat_map(|heartbeat| heartbeat.groups.iter()) {
            for voter in status.voters.iter().filter(|voter| !listed.contains(voter)) {
                removed.entry(*voter).or_default().insert(status.group);
            }
        }
        removed
    }
}

/// The cluster as one process sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterView {
    pub cluster: ClusterId,
    pub layout: Layout,
    /// The newest heartbeat of each node, with its age in milliseconds.
    pub heartbeats: Vec<(Heartbeat, u64)>,
}
