//! The cluster's status: what one process sees, as facts, and in words what is wrong with it. Pure.

pub mod balance;
mod clocks;
pub mod clusters;
pub mod drain;
mod facts;
pub mod fit;
mod health;
mod identity;
pub mod removal;
pub mod since;
mod text;

use holdfast_cluster::membership::REPORT_AFTER;
use holdfast_wire::heartbeat::ClusterView;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use clusters::ClusterUse;
pub use facts::leader;
use since::ConditionTimes;
pub use text::table;

/// Whether a node with a heartbeat of this age counts as alive.
pub fn is_alive(age_ms: u64) -> bool {
    u128::from(age_ms) < REPORT_AFTER.as_millis()
}

/// How it stands with the whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// Nothing is wrong.
    Ok,
    /// Everything is served, but something needs care.
    Degraded,
    /// Some keys cannot be written or read strongly.
    Unavailable,
}

/// The cluster, as `holdfast cluster status -o json` and `GET /v1/cluster` show it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Status")]
pub struct ClusterStatus {
    /// 32 hexadecimal digits.
    pub cluster: String,
    /// How it stands.
    pub health: Health,
    /// How many copies each group should have, where there are nodes enough.
    pub copies: u8,
    /// What is wrong, a sentence each.
    pub problems: Vec<String>,
    /// What the cluster is doing about it, or about something else.
    pub doing: Vec<String>,
    /// What is left for you to do.
    pub todo: Vec<String>,
    /// The nodes that are not removed, by id.
    pub nodes: Vec<NodeView>,
    /// The groups, root first.
    pub groups: Vec<RaftGroupView>,
    /// This cluster beside the other stores that it knows, if somebody asks for it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<ClusterUse>,
}

/// A node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Node")]
pub struct NodeView {
    /// Its id.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Peer address.
    pub address: String,
    /// Whether it was heard in the last 1.5 seconds.
    pub alive: bool,
    /// Age of its last heartbeat, milliseconds; `None`: never heard.
    pub heartbeat_age_ms: Option<u64>,
    /// What happens when it is called, if it is silent.
    #[serde(default)]
    pub unreachable: Option<String>,
    /// Why it does not serve, if it says so.
    pub not_ready: Option<String>,
    /// Whether its disk is so full that it takes no new objects.
    #[serde(default)]
    pub full: bool,
    /// Since when, Unix milliseconds, as far as the process asked has seen it.
    #[serde(default)]
    pub full_since_ms: Option<u64>,
    /// Whether it is giving everything away, to be removed.
    pub draining: bool,
    /// Software version.
    pub version: String,
    /// Whether it has reported that it follows the rules that keep objects safe during drains, removals and splits.
    #[serde(default)]
    pub custody: bool,
    /// How far its clock is ahead of the others', milliseconds; `None`: not alive.
    pub clock_ahead_ms: Option<i64>,
    /// How busy it was; `None`: never heard.
    pub load: Option<NodeLoad>,
}

/// How busy a node is; fields as in [`Load`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeLoad {
    pub in_flight: u32,
    pub cpu_millis: u32,
    pub read_us: u32,
    pub sync_us: u32,
    pub memory_bytes: u64,
    pub disk_free_bytes: u64,
    pub disk_total_bytes: u64,
}

/// A group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Group")]
pub struct RaftGroupView {
    /// Its id.
    pub id: u32,
    /// `root` or `shard`.
    pub kind: String,
    /// First and last point of its hash range, 16 hexadecimal digits each; `None` for root.
    pub range: Option<(String, String)>,
    /// Epoch of its entry in the map.
    pub epoch: u64,
    /// Who leads; `None`: nobody who is alive says so.
    pub leader: Option<u64>,
    /// The highest term that a live member knows.
    pub term: u64,
    /// Voters by the newest membership that is known.
    pub voters: Vec<u64>,
    /// Nodes that get a copy in place of voters that leave.
    #[serde(default)]
    pub arriving: Vec<u64>,
    /// How many copies take part: voters that live, serve it and lack no old blob.
    #[serde(default)]
    pub copies: usize,
    /// How many should: as many as the cluster keeps of everything, or as it was founded with if those were fewer.
    #[serde(default)]
    pub copies_wanted: usize,
    /// Since when there are fewer, Unix milliseconds, as far as the process asked has seen it.
    #[serde(default)]
    pub short_since_ms: Option<u64>,
    /// Its members as they last reported, by node.
    pub members: Vec<MemberView>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Member")]
pub struct MemberView {
    /// The node.
    pub node: u64,
    /// `leader`, `follower`, `candidate` or `learner`.
    pub role: String,
    /// Its term.
    pub term: u64,
    /// Last log index.
    pub last_log: u64,
    /// Committed index.
    pub committed: u64,
    /// Applied index.
    pub applied: u64,
    /// Blobs that it has yet to fetch.
    pub missing_blobs: u64,
    /// Up to this log index it lacks no blob.
    #[serde(default)]
    pub whole_to: u64,
}

impl RaftGroupView {
    /// As people call it.
    fn title(&self) -> String {
        if self.kind == "root" { "the root group".to_owned() } else { format!("shard {}", self.id) }
    }
}

impl ClusterStatus {
    /// What the view says, for who looks for the first time.
    pub fn of(view: &ClusterView) -> ClusterStatus {
        let now_ms = view.heartbeats.iter().map(|(heartbeat, _)| heartbeat.clock_ms).max().unwrap_or_default();
        Self::seen(view, &mut ConditionTimes::default(), now_ms)
    }

    /// What the view says at `now_ms`, Unix milliseconds, for who has looked before.
    pub fn seen(view: &ClusterView, since: &mut ConditionTimes, now_ms: u64) -> ClusterStatus {
        let mut status = ClusterStatus {
            cluster: view.cluster.to_string(),
            health: Health::Ok,
            copies: view.layout.copies,
            problems: Vec::new(),
            doing: Vec::new(),
            todo: Vec::new(),
            nodes: facts::nodes(view),
            groups: view.layout.map.groups.iter().map(|place| facts::group(view, place)).collect(),
            clusters: Vec::new(),
        };
        since.update(&mut status, now_ms);
        status.judge();
        status.judge_identities(view);
        status
    }

    /// A node by name or, if no node has that name, by id.
    pub fn node(&self, text: &str) -> Option<&NodeView> {
        let by_name = self.nodes.iter().find(|node| node.name == text);
        by_name.or_else(|| self.nodes.iter().find(|node| node.id.to_string() == text))
    }

    /// Adds what is wrong.
    pub fn problem(&mut self, health: Health, text: String) {
        self.health = self.health.max(health);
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

    /// A node as people call it.
    fn name(&self, id: u64) -> String {
        match self.nodes.iter().find(|node| node.id == id) {
            Some(node) => format!("{} (id {id})", node.name),
            None => format!("id {id}"),
        }
    }

    fn is_alive(&self, id: u64) -> bool {
        self.nodes.iter().any(|node| node.id == id && node.alive)
    }

    /// A node's name; its id where it has none any more.
    fn short(&self, id: u64) -> String {
        self.nodes.iter().find(|node| node.id == id).map_or(format!("id {id}"), |node| node.name.clone())
    }

    /// Whether a node lives and takes part in a group: one that is crashed by order, or opens its directory still, says that
    /// it has none.
    fn serves(&self, group: &RaftGroupView, id: u64) -> bool {
        self.is_alive(id) && group.members.iter().any(|member| member.node == id)
    }

    /// How many voters of a group take part in it.
    fn living(&self, group: &RaftGroupView) -> usize {
        group.voters.iter().filter(|id| self.serves(group, **id)).count()
    }

    fn has_majority(&self, group: &RaftGroupView) -> bool {
        !group.voters.is_empty() && self.living(group) > group.voters.len() / 2
    }
}

#[cfg(test)]
pub mod tests;
