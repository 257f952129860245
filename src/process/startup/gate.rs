//! Decides whether a process that has just started is ready, so that the next one can safely be stopped.
//!
//! A node waits without a limit for what its groups need from it: contact with the leader, and the log. It waits for a
//! limited time for what may never happen whatever it does, so that a rollout can still repair a damaged cluster.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_wire::heartbeat::{ClusterView, GroupStatus, Heartbeat, NodeInfo, RaftRole};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::placement::GroupPlacement;
use holdfast_wire::transport::ReachReport;
use tokio::time::Instant;

use crate::cluster::status::is_alive;

/// How long to wait for other processes. It is longer than the 30 s for which Kubernetes caches DNS records.
const PEER_TIMEOUT: Duration = Duration::from_secs(40);
/// How long to wait for missing blobs while none arrives.
const BLOB_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of entries that a follower may lag under load.
const LAG_MAX: u64 = 1000;
/// The fewest voters with which a group keeps its quorum while one of them is stopped.
const TOLERANT_VOTERS: usize = 3;
/// The maximum number of groups that a reason lists.
const LISTED_MAX: usize = 8;
const UNLISTED: &str = "waiting for a layout that lists this node";

/// What a process knows at one moment.
pub struct StartupFacts<'a> {
    pub view: Option<&'a ClusterView>,
    /// The groups that its node leads, or whose current leader has reached this process.
    pub reached: &'a [GroupId],
    /// The current reports of other processes.
    pub reports: &'a [ReachReport],
}

/// The process is ready if `waiting` is empty.
#[derive(Debug, Default)]
pub struct Verdict {
    pub waiting: Vec<String>,
    /// The conditions that are unmet, but have timed out.
    pub waived: Vec<String>,
}

impl Verdict {
    fn add(&mut self, waived: bool, reason: String) {
        let reasons = if waived { &mut self.waived } else { &mut self.waiting };
        reasons.push(reason);
    }
}

/// Why a node cannot stand in for another voter of a group yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    NoQuorum,
    NoLeader,
    NotReached,
    NotVoter,
    FewVoters,
    Log,
    DiskFull,
    Blobs,
}

pub struct StartupGate {
    /// The name of the process's node. A gateway has none.
    node: Option<String>,
    /// The commit index of each group when its leader first reached the node.
    targets: BTreeMap<GroupId, u64>,
    /// Since when the process has known the cluster's layout.
    since: Option<Instant>,
    /// The best progress of each group's blobs so far, and when it was reached.
    blobs: BTreeMap<GroupId, (Instant, BlobProgress)>,
}

/// The log index up to which a node has all blobs, and how many it lacks. Greater is better.
type BlobProgress = (u64, Reverse<u64>);

impl StartupGate {
    pub fn new(node: Option<String>) -> Self {
        Self { node, targets: BTreeMap::new(), since: None, blobs: BTreeMap::new() }
    }

    pub fn evaluate(&mut self, facts: &StartupFacts<'_>, now: Instant) -> Verdict {
        let waiting = |reason: &str| Verdict { waiting: vec![reason.to_owned()], waived: Vec::new() };
        let Some(view) = facts.view.filter(|view| view.layout.version > 0) else {
            return waiting("waiting for the cluster's layout");
        };
        let timed_out = now >= *self.since.get_or_insert(now) + PEER_TIMEOUT;
        let live = live_nodes(view);
        // A node that this one has replaced has the same name and a lower id.
        let own = live.values().rev().find(|heartbeat| Some(&heartbeat.node.name) == self.node.as_ref()).copied();
        if own.is_none() && self.node.is_some() {
            return waiting("waiting for the node to start");
        }
        let is_replaced = |node: &NodeInfo| own.is_some_and(|own| node.name == own.node.name && node.id < own.node.id);
        if view.layout.nodes.iter().any(is_replaced) {
            return waiting(UNLISTED);
        }
        let mut verdict = Verdict::default();
        if let Some(own) = own {
            // A layout from before the join does not show that the only other node needs this one as a voter.
            if matches!(&view.layout.nodes[..], [only] if only.id < own.node.id) {
                verdict.add(timed_out, UNLISTED.to_owned());
            }

            // A node that sees no quorum at all is probably the one that is cut off.
            let waives_quorum = timed_out && serves_any_group(view);
            let (leaders, mut obstacles) = (leaders(&live), BTreeMap::<_, Vec<GroupId>>::new());
            for place in &view.layout.map.groups {
                let group = GroupFacts { place, leader: leaders.get(&place.group).copied(), own, live: &live };
                let Some(obstacle) = self.obstacle(&group, view, facts.reached, now) else { continue };
                let waived = match obstacle {
                    Obstacle::NoQuorum => waives_quorum,
                    Obstacle::Blobs => own.full || now >= self.blobs[&place.group].0 + BLOB_TIMEOUT,
                    Obstacle::NoLeader | Obstacle::NotVoter | Obstacle::Log => false,
                    Obstacle::NotReached | Obstacle::FewVoters => timed_out && group.waits_for_absent_newcomer(),
                    // The node cannot acknowledge writes, so stopping another voter would stop them.
                    Obstacle::DiskFull => false,
                };
                obstacles.entry((obstacle, waived)).or_default().push(place.group);
            }
            for ((obstacle, waived), groups) in obstacles {
                verdict.add(waived, obstacle.describe(&groups));
            }
            let cut_off = facts.reports.iter().filter(|report| report.unreachable.contains(&own.node.id));
            for process in cut_off.map(|report| &report.process).collect::<BTreeSet<_>>() {
                verdict.add(timed_out, format!("{process} does not reach this node yet"));
            }
        }
        for node in view.layout.nodes.iter().filter(|node| !live.contains_key(&node.id)) {
            if !facts.reports.is_empty() && facts.reports.iter().all(|report| !report.unreachable.contains(&node.id)) {
                verdict.add(timed_out, format!("this process does not reach {} at {} yet", node.name, node.address));
            }
        }
        verdict
    }

    fn obstacle(
        &mut self,
        group: &GroupFacts<'_>,
        view: &ClusterView,
        reached: &[GroupId],
        now: Instant,
    ) -> Option<Obstacle> {
        let (id, node) = (group.place.group, group.own.node.id);
        let own = group.own_status();
        let voters = group.voters();
        let is_gone = |voter: &NodeId| view.layout.nodes.iter().all(|node| node.id != *voter);
        let is_placed = group.place.voters.contains(&node);
        let replaces = is_placed && voters.iter().any(is_gone);
        // The group cannot spare a voter before it has grown, for example after a salvage.
        let reinforces = is_placed && voters.len() < group.place.voters.len().min(TOLERANT_VOTERS);
        if !voters.contains(&node) && !replaces && !reinforces {
            return None;
        }
        if !has_quorum(voters, group.live) {
            return Some(Obstacle::NoQuorum);
        }
        let Some(leader) = group.leader else { return Some(Obstacle::NoLeader) };
        let Some(own) = own.filter(|own| own.term == leader.term && reached.contains(&id)) else {
            return Some(Obstacle::NotReached);
        };
        let target = *self.targets.entry(id).or_insert(leader.committed);
        if own.applied < target || own.applied + LAG_MAX < leader.committed {
            return Some(if group.own.full { Obstacle::DiskFull } else { Obstacle::Log });
        }
        if !voters.contains(&node) {
            return Some(if replaces { Obstacle::NotVoter } else { Obstacle::FewVoters });
        }
        let own = group.own.without_unreadable(own);
        let progress = (own.whole_to, Reverse(own.missing_blobs));
        if self.blobs.get(&id).is_none_or(|(_, best)| progress > *best) {
            self.blobs.insert(id, (now, progress));
        }
        (own.missing_blobs > 0 && own.whole_to < target).then_some(Obstacle::Blobs)
    }
}

/// One group, as a starting node sees it.
struct GroupFacts<'a> {
    place: &'a GroupPlacement,
    /// The status that its leader reports.
    leader: Option<&'a GroupStatus>,
    own: &'a Heartbeat,
    live: &'a LiveNodes<'a>,
}

impl GroupFacts<'_> {
    fn own_status(&self) -> Option<&GroupStatus> {
        self.own.groups.iter().find(|status| status.group == self.place.group)
    }

    /// The voters that the group reports, or else those of its placement.
    fn voters(&self) -> &[NodeId] {
        let reported = self.leader.or(self.own_status()).map(|status| &status.voters);
        reported.filter(|voters| !voters.is_empty()).unwrap_or(&self.place.voters).as_slice()
    }

    /// Whether the node cannot reinforce the group, because a change of the voters needs all new ones to be live.
    fn waits_for_absent_newcomer(&self) -> bool {
        let voters = self.voters();
        let is_absent = |node: &NodeId| !voters.contains(node) && !self.live.contains_key(node);
        voters.len() < TOLERANT_VOTERS && !voters.contains(&self.own.node.id) && self.place.voters.iter().any(is_absent)
    }
}

type LiveNodes<'a> = BTreeMap<NodeId, &'a Heartbeat>;

impl Obstacle {
    fn describe(self, groups: &[GroupId]) -> String {
        let what = match self {
            Self::NoQuorum => "waiting for a quorum of voters to be reachable",
            Self::NoLeader => "waiting for a reachable leader",
            Self::NotReached => "waiting for the leader to reach this node",
            Self::NotVoter => "waiting to replace a removed voter",
            Self::FewVoters => "waiting to become a voter, because fewer than three nodes have a copy",
            Self::Log => "catching up with the log",
            Self::DiskFull => "the disk is full; expand it so that this node can catch up with the log",
            Self::Blobs => "fetching missing blobs",
        };
        let listed = groups.iter().take(LISTED_MAX).map(GroupId::to_string).collect::<Vec<_>>().join(", ");
        match groups.len().saturating_sub(LISTED_MAX) {
            0 => format!("{what} in groups {listed}"),
            more => format!("{what} in groups {listed} and {more} more"),
        }
    }
}

/// Whether this process reaches a majority of the voters of at least one group.
pub fn serves_any_group(view: &ClusterView) -> bool {
    let live = live_nodes(view);
    view.layout.map.groups.iter().any(|place| has_quorum(&place.voters, &live))
}

fn live_nodes(view: &ClusterView) -> LiveNodes<'_> {
    let live = view.heartbeats.iter().filter(|(_, age_ms)| is_alive(*age_ms));
    live.map(|(heartbeat, _)| (heartbeat.node.id, heartbeat)).collect()
}

fn has_quorum(voters: &[NodeId], live: &LiveNodes<'_>) -> bool {
    2 * voters.iter().filter(|voter| live.contains_key(voter)).count() > voters.len()
}

/// The status of each group's live leader with the highest term.
fn leaders<'a>(live: &LiveNodes<'a>) -> BTreeMap<GroupId, &'a GroupStatus> {
    let statuses = live.values().copied().flat_map(|heartbeat| &heartbeat.groups);
    let mut leaders: Vec<_> = statuses.filter(|status| status.role == RaftRole::Leader).collect();
    leaders.sort_by_key(|status| status.term);
    leaders.into_iter().map(|status| (status.group, status)).collect()
}
