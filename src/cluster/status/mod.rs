//! The cluster status as one process sees it: nodes, groups, and a description of problems. It performs no I/O.

pub mod bucket_history;
pub mod clocks;
mod diagnosis;
mod disk_faults;
pub mod disks;
pub mod drain;
mod exhaustion;
pub mod expiry;
mod facts;
pub mod feeds;
pub mod format;
pub mod history;
mod identity;
mod keys;
mod lag;
mod ldap;
pub mod leaving;
pub mod load;
pub mod placement;
pub mod pressure;
mod problem;
pub mod rebuild;
pub mod replication;
mod scale_down;
pub mod scrub;
pub mod site;
pub mod space;
pub mod storage;
pub mod tolerance;
pub mod unreadable;
mod websites;
mod zones;

use std::collections::BTreeSet;

use holdfast_cluster::membership::REPORT_AFTER;
use holdfast_wire::heartbeat::ClusterView;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use bucket_history::HistoryStatus;
use clocks::TimeState;
use disks::DiskView;
use expiry::ExpiryView;
pub use facts::leader;
use feeds::FeedView;
use format::FormatView;
use history::StatusHistory;
use leaving::LeavingNodeView;
use load::ClusterLoad;
use pressure::{NodeResource, NodeWaits, OverloadView};
pub use problem::ProblemKind;
use rebuild::RebuildView;
use replication::ReplicationStatus;
use scrub::SlowScrubView;
use site::SiteView;
use space::UsableSpace;
use storage::StorageStatus;
use tolerance::FaultTolerance;
use unreadable::UnreadableObjectView;

/// Whether a node with a heartbeat of this age counts as alive.
pub fn is_alive(age_ms: u64) -> bool {
    u128::from(age_ms) < REPORT_AFTER.as_millis()
}

/// The overall health of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// There are no problems.
    Ok,
    /// Every group serves requests, but something needs attention. Single objects may be unreadable.
    Degraded,
    /// Writes or strong reads fail for some keys.
    Unavailable,
}

impl Health {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }
}

/// The cluster, as `holdfast cluster status -o json` and `GET /v1/cluster` show it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    /// The cluster id, as 32 hexadecimal digits.
    pub cluster: String,
    pub health: Health,
    /// The replication factor.
    pub copies: u8,
    /// The cluster's data format. Absent until a replica of the root group that runs this release has reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<FormatView>,
    /// What this process knows about the time. Absent until a node has reported its clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<TimeState>,
    /// The failures that the cluster is known to survive now. Absent until it has groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tolerance: Option<FaultTolerance>,
    /// The space for objects. Absent while the nodes have not reported their disks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub space: Option<UsableSpace>,
    /// The resources that the cluster has been short of for ten seconds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overloaded: Vec<OverloadView>,
    /// The problems, one sentence each.
    pub problems: Vec<String>,
    /// The kinds of those problems, for the metrics of the process that has found them.
    #[serde(skip)]
    pub problem_kinds: BTreeSet<ProblemKind>,
    /// The recovery and maintenance work in progress.
    pub doing: Vec<String>,
    /// The actions that the operator should take.
    pub todo: Vec<String>,
    /// The current nodes, sorted by id.
    pub nodes: Vec<NodeView>,
    /// The running nodes that are being removed. They are no longer in `nodes`, but still vote.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaving: Vec<LeavingNodeView>,
    /// The disks of the machines that have `disks`, sorted by machine and path.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disks: Vec<DiskView>,
    /// The Raft groups, starting with the root group.
    pub groups: Vec<RaftGroupView>,
    /// The rebuilds of the nodes that are down or were replaced, sorted by id.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rebuilds: Vec<RebuildView>,
    /// Erasure coding and disk usage. Absent until the root group has reported whether erasure coding is on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<StorageStatus>,
    /// Whether expiry is paused. Absent until the root group has reported that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiry: Option<ExpiryView>,
    /// The objects whose data the responding nodes can neither supply nor rebuild: about 100 at most for each shard.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreadable: Vec<UnreadableObjectView>,
    /// The load of this cluster and its remotes, if requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<ClusterLoad>,
    /// The change feeds of the buckets that have one, if requested and if the root group responds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub feeds: Vec<FeedView>,
    /// The histories of the buckets that have one, under the same conditions as `feeds`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub histories: Vec<HistoryStatus>,
    /// The replicated buckets, under the same conditions as `feeds`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replication: Vec<ReplicationStatus>,
    /// The role and lag of this site if it is paired with another, under the same conditions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<SiteView>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeView {
    pub id: u64,
    pub name: String,
    pub address: String,
    /// Its failure domain: empty if it has none, or absent until the root leader has reported it.
    #[serde(default)]
    pub zone: Option<String>,
    /// Its machine, which is a failure domain within the zone: empty or absent in the same cases.
    #[serde(default)]
    pub machine: Option<String>,
    /// Whether a heartbeat arrived in the last 1.5 seconds, and did not report a hung disk.
    pub alive: bool,
    /// The age of its last heartbeat, or absent if there has been none.
    pub heartbeat_age_ms: Option<u64>,
    /// The connection error, if the node is down.
    #[serde(default)]
    pub unreachable: Option<String>,
    /// The reason that the node gives for not being ready.
    pub not_ready: Option<String>,
    /// Whether its disk is too full to accept new objects.
    #[serde(default)]
    pub full: bool,
    /// When the responding process first saw the disk full, in Unix milliseconds.
    #[serde(default)]
    pub full_since_ms: Option<u64>,
    /// Whether its replicas are being moved to other nodes.
    pub draining: bool,
    pub version: String,
    /// The commit that its program was built from, or absent if the node has not reported one.
    #[serde(default)]
    pub commit: Option<String>,
    /// The format version of its data directory, or absent if the node has not reported it.
    #[serde(default)]
    pub format: Option<u32>,
    /// Whether it has reported that it follows the rules that keep objects safe during drains, removals and splits.
    #[serde(default)]
    pub custody: bool,
    /// The shards that do not run on the node, and of which it still keeps files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_shards: Vec<u32>,
    /// The damage to its log or index that it has found while verifying its data for a handover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub damage: Option<String>,
    /// Whether its running or its last scrub has found damage to its log or index.
    #[serde(default)]
    pub scrub_found_damage: bool,
    /// Present if it has measured that a scrub takes longer than the interval between two scrubs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slow_scrub: Option<SlowScrubView>,
    /// The same for nodes whose blobs are on one file system. Absent if the node has not reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_system: Option<String>,
    /// How far its clock is ahead of the cluster time. Absent if it is down, or no majority of the machines agrees.
    pub clock_ahead_ms: Option<i64>,
    /// The resource that makes it much slower than its peers, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slow: Option<NodeResource>,
    /// Absent if it is down, or runs a release that does not measure them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits: Option<NodeWaits>,
    /// The load in its last heartbeat.
    pub load: Option<NodeLoad>,
}

/// The load of a node. `cpu_millis` is in thousandths of a core, and `read_us` and `sync_us` are in microseconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeLoad {
    pub in_flight: u32,
    pub cpu_millis: u32,
    pub read_us: u32,
    pub sync_us: u32,
    pub memory_bytes: u64,
    /// The disk of its blobs.
    pub disk_free_bytes: u64,
    pub disk_total_bytes: u64,
    /// The disk of its log and index, or absent if that is the disk of its blobs.
    #[serde(default)]
    pub index_disk_free_bytes: Option<u64>,
    #[serde(default)]
    pub index_disk_total_bytes: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RaftGroupView {
    pub id: u32,
    /// `root` or `shard`.
    pub kind: String,
    /// The first and last value of its hash range, as 16 hexadecimal digits each. The root group has none.
    pub range: Option<(String, String)>,
    /// The epoch of its entry in the shard map.
    pub epoch: u64,
    /// The leader's node id, or absent if no live node claims leadership.
    pub leader: Option<u64>,
    /// The highest term that a live member knows.
    pub term: u64,
    /// The voters in the newest known membership.
    pub voters: Vec<u64>,
    /// The nodes that are receiving a copy to replace departing voters.
    #[serde(default)]
    pub arriving: Vec<u64>,
    /// The number of healthy copies: live voters that serve the group and are missing only recent or lost blobs.
    #[serde(default)]
    pub copies: usize,
    /// The target number of copies: the replication factor, or the number of nodes at bootstrap if that was lower.
    #[serde(default)]
    pub copies_wanted: usize,
    /// When the responding process first saw the group under-replicated, in Unix milliseconds.
    #[serde(default)]
    pub short_since_ms: Option<u64>,
    /// The last report of each member, sorted by node id.
    pub members: Vec<MemberView>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MemberView {
    pub node: u64,
    /// `leader`, `follower`, `candidate` or `learner`.
    pub role: String,
    pub term: u64,
    pub last_log: u64,
    pub committed: u64,
    pub applied: u64,
    /// Whether it is alive, and has many or old committed entries left to apply. It may lack their blobs too.
    #[serde(default)]
    pub behind: bool,
    /// The number of blobs that it lacks, including the lost and unreachable ones.
    pub missing_blobs: u64,
    /// The missing blobs that no node of the cluster can supply or rebuild.
    #[serde(default)]
    pub lost_blobs: u64,
    /// The missing blobs that only a node that is down may still save.
    #[serde(default)]
    pub unreachable_blobs: u64,
    /// The blobs that count as missing only because other files have vanished, until it has looked for them.
    #[serde(default)]
    pub unchecked_blobs: u64,
    /// The log index up to which it has all blobs.
    #[serde(default)]
    pub whole_to: u64,
    /// The log index up to which it has all blobs but the lost ones.
    #[serde(default)]
    pub obtainable_to: u64,
}

impl MemberView {
    /// The missing blobs that are not known to be lost.
    pub fn obtainable_blobs(&self) -> u64 {
        self.missing_blobs.saturating_sub(self.lost_blobs)
    }

    /// The missing blobs that it is fetching from other nodes.
    pub fn fetching_blobs(&self) -> u64 {
        self.obtainable_blobs().saturating_sub(self.unreachable_blobs + self.unchecked_blobs)
    }
}

impl RaftGroupView {
    /// The name of the group in messages.
    pub fn title(&self) -> String {
        if self.kind == "root" { "the root group".to_owned() } else { format!("shard {}", self.id) }
    }
}

impl ClusterStatus {
    /// The status without any history.
    pub fn of(view: &ClusterView) -> ClusterStatus {
        let now_ms = view.heartbeats.iter().map(|(heartbeat, _)| heartbeat.clock_ms).max().unwrap_or_default();
        Self::seen(view, &mut StatusHistory::default(), now_ms)
    }

    /// The status at `now_ms`, in Unix milliseconds. Updates the history.
    pub fn seen(view: &ClusterView, since: &mut StatusHistory, now_ms: u64) -> ClusterStatus {
        let mut status = Self::undiagnosed(view, since, now_ms);
        status.tolerance = FaultTolerance::of(&status, since, now_ms);
        status.space = UsableSpace::of(&status);
        status.add_disks(&since.machines);
        status.add_clocks(view);
        status.add_pressure(&since.pressure);
        status.diagnose();
        status.diagnose_leaving();
        status.diagnose_placement(&since.replacements, since.growth);
        status.add_rebuilds(&since.rebuilds, now_ms);
        status.diagnose_identities(view);
        status.diagnose_format();
        status
    }

    /// Like [`seen`](Self::seen), but only with the nodes and groups, which is all that the history needs.
    pub(super) fn undiagnosed(view: &ClusterView, since: &mut StatusHistory, now_ms: u64) -> ClusterStatus {
        let mut status = ClusterStatus {
            cluster: view.cluster.to_string(),
            health: Health::Ok,
            copies: view.layout.copies,
            format: FormatView::of(view),
            time: None,
            tolerance: None,
            space: None,
            overloaded: Vec::new(),
            problems: Vec::new(),
            problem_kinds: BTreeSet::new(),
            doing: Vec::new(),
            todo: Vec::new(),
            nodes: facts::nodes(view),
            leaving: leaving::nodes(view),
            disks: Vec::new(),
            groups: facts::groups(view),
            rebuilds: Vec::new(),
            storage: None,
            expiry: None,
            unreadable: Vec::new(),
            clusters: Vec::new(),
            feeds: Vec::new(),
            histories: Vec::new(),
            replication: Vec::new(),
            site: None,
        };
        since.update(&mut status, now_ms);
        since.pressure.update(view, now_ms);
        status
    }

    /// Finds a node by name, or else by id.
    pub fn node(&self, text: &str) -> Option<&NodeView> {
        let by_name = self.nodes.iter().find(|node| node.name == text);
        by_name.or_else(|| self.nodes.iter().find(|node| node.id.to_string() == text))
    }

    /// Adds a problem, and lowers the health to that of its kind if that is worse.
    pub fn problem(&mut self, kind: ProblemKind, text: String) {
        self.health = self.health.max(kind.health());
        self.problem_kinds.insert(kind);
        self.problems.push(text);
    }

    fn doing(&mut self, text: String) {
        if !self.doing.contains(&text) {
            self.doing.push(text);
        }
    }

    fn todo(&mut self, text: impl Into<String>) {
        let text = text.into();
        if !self.todo.contains(&text) {
            self.todo.push(text);
        }
    }

    /// The name and id of a node, for messages.
    fn name(&self, id: u64) -> String {
        self.name_of(id).map_or(format!("id {id}"), |name| format!("{name} (id {id})"))
    }

    /// The name of a current or leaving node.
    pub fn name_of(&self, id: u64) -> Option<String> {
        let current = self.nodes.iter().find(|node| node.id == id).map(|node| &node.name);
        current.or_else(|| Some(&self.leaving_node(id)?.name)).cloned()
    }

    /// The titles of some groups, for messages.
    fn listed(&self, groups: &[String]) -> String {
        if groups.len() == self.groups.len() { "all groups".to_owned() } else { groups.join(", ") }
    }

    fn is_alive(&self, id: u64) -> bool {
        self.nodes.iter().any(|node| node.id == id && node.alive) || self.leaving_node(id).is_some()
    }

    /// The name of a node, or its id if it has been removed.
    pub fn short(&self, id: u64) -> String {
        self.name_of(id).unwrap_or_else(|| format!("id {id}"))
    }

    /// Whether a node is alive and serves a group. A node that is starting, or has an injected crash, reports no
    /// groups.
    pub fn serves(&self, group: &RaftGroupView, id: u64) -> bool {
        self.is_alive(id) && group.members.iter().any(|member| member.node == id)
    }

    /// The number of voters that serve the group.
    fn living(&self, group: &RaftGroupView) -> usize {
        group.voters.iter().filter(|id| self.serves(group, **id)).count()
    }

    pub fn has_majority(&self, group: &RaftGroupView) -> bool {
        !group.voters.is_empty() && self.living(group) > group.voters.len() / 2
    }
}

#[cfg(test)]
mod size_tests;
#[cfg(test)]
pub mod tests;
