//! The cluster state derived from heartbeats: an immutable view, and the pure function that applies a heartbeat to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_wire::balance::FailureDomain;
use holdfast_wire::heartbeat::{CLOCK_UNKNOWN, ClusterView, GroupStatus, Heartbeat, Layout, Load, RaftRole};
use holdfast_wire::id::{ClusterId, GroupId, NodeId};
use holdfast_wire::placement::ShardMap;
use holdfast_wire::split::Split;
use holdfast_wire::transport::PeerTarget;
use smallvec::SmallVec;
use tokio::time::Instant;

use super::link::NodeLink;
use super::shards::Shards;
use super::time::ClockReading;
use crate::balance::{self, AvailabilityTier, Candidate};

/// A node that sends no heartbeat for this long is suspected to be down.
pub const SUSPECT_AFTER: Duration = Duration::from_secs(1);
/// A node is reported to operators as down slightly later, so that one late heartbeat raises no alert.
pub const REPORT_AFTER: Duration = Duration::from_millis(1500);

/// The leader of a group and its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    pub node: NodeId,
    pub term: u64,
}

/// Where a heartbeat came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HeartbeatSource {
    /// The replica in this process.
    Local,
    /// The subscribed address.
    Address(Arc<str>),
}

/// A node's newest heartbeat.
#[derive(Clone)]
pub struct LastHeartbeat {
    /// Its groups are sorted by id.
    pub heartbeat: Arc<Heartbeat>,
    /// When the heartbeat arrived. One that reports a hung disk is no sign of life: it keeps the time of the last
    /// one that was, and is at least [`REPORT_AFTER`] old.
    pub at: Instant,
    /// Whether the stream that delivered the heartbeat has ended since.
    pub lost: bool,
    source: HeartbeatSource,
    /// The stream's reader holds this until it has been awake for [`SUSPECT_AFTER`] without a heartbeat.
    awaited: Weak<()>,
}

impl LastHeartbeat {
    /// How long the node has been silent. Stalls of this process do not take that beyond [`SUSPECT_AFTER`].
    pub fn silence(&self, now: Instant) -> Duration {
        let age = now.duration_since(self.at);
        if age > SUSPECT_AFTER && self.awaited.strong_count() > 0 { SUSPECT_AFTER } else { age }
    }
}

/// A node as this process sees it.
#[derive(Clone)]
pub struct KnownNode {
    pub link: Arc<NodeLink>,
    /// The latest heartbeat, if there has been one.
    pub heard: Option<LastHeartbeat>,
    /// Whether heartbeats over the link's own address have ended.
    link_lost: bool,
    /// Whether the layout lists the node.
    pub(super) listed: bool,
    pub(super) clock: Option<ClockReading>,
}

impl KnownNode {
    /// Whether a heartbeat arrived within [`SUSPECT_AFTER`].
    pub fn alive(&self, now: Instant) -> bool {
        self.heard.as_ref().is_some_and(|heard| !heard.lost && heard.silence(now) <= SUSPECT_AFTER)
    }

    /// The status that the node last reported for `group`.
    pub fn status(&self, group: GroupId) -> Option<&GroupStatus> {
        self.heard.as_ref()?.heartbeat.status(group)
    }
}

/// The cluster as this process sees it.
#[derive(Clone, Default)]
pub struct MembershipView {
    cluster: Option<ClusterId>,
    layout: Arc<Layout>,
    nodes: BTreeMap<NodeId, KnownNode>,
    shards: Arc<Shards>,
    leaders: Arc<BTreeMap<GroupId, Leader>>,
    /// The failure domains according to the root leader, which also knows nodes that are down or have an older release.
    pub(super) domains: Arc<BTreeMap<NodeId, FailureDomain>>,
}

/// Why a heartbeat does not belong to this cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForeignHeartbeat {
    /// The node has no cluster or no id yet.
    #[error("the node has no identity yet")]
    Nobody,
    /// The node belongs to another cluster.
    #[error("the sender is a node of another cluster ({0})")]
    OtherCluster(ClusterId),
}

impl MembershipView {
    /// The cluster, once it is known.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    pub fn layout(&self) -> &Arc<Layout> {
        &self.layout
    }

    /// The shard map used for routing: that of the layout, plus the splits that shards have reported since.
    pub fn map(&self) -> &ShardMap {
        self.shards.map()
    }

    /// The shard that holds a point of the hash space.
    pub fn shard_of(&self, point: u64) -> Option<GroupId> {
        self.shards.at(point)
    }

    /// The latest heartbeats of the layout's nodes, however old, excluding the node in this process.
    pub fn peers(&self) -> impl Iterator<Item = &LastHeartbeat> {
        let nodes = self.layout.nodes.iter().filter_map(|info| self.node(info.id));
        nodes.filter(|node| !node.link.local).filter_map(|node| node.heard.as_ref())
    }

    /// Whether any node has reported that the cluster has at least this [format](holdfast_wire::format).
    pub fn has_format(&self, format: u8) -> bool {
        self.nodes().filter_map(|node| node.heard.as_ref()).any(|heard| heard.heartbeat.cluster_format >= Some(format))
    }

    /// See [`Layout::removed_voters`].
    pub fn removed_voters(&self, now: Instant) -> BTreeMap<NodeId, BTreeSet<GroupId>> {
        let live = self.nodes().filter(|node| node.alive(now)).filter_map(|node| node.heard.as_ref());
        self.layout.removed_voters(live.map(|heard| &*heard.heartbeat))
    }

    /// Whether a node is in the layout, or is a removed voter that runs one of its groups.
    pub(super) fn belongs(&self, node: &KnownNode, now: Instant) -> bool {
        let runs_any = |groups: &BTreeSet<GroupId>| groups.iter().any(|group| node.status(*group).is_some());
        node.listed || self.removed_voters(now).get(&node.link.node).is_some_and(runs_any)
    }

    /// The newest heartbeat of a node, if it is alive and in the layout or still a voter.
    pub fn alive(&self, node: NodeId, now: Instant) -> Option<&Arc<Heartbeat>> {
        let node = self.node(node).filter(|node| node.alive(now) && self.belongs(node, now))?;
        node.heard.as_ref().map(|heard| &heard.heartbeat)
    }

    /// The [live](Self::alive) nodes that report being members of `group`, as voters or learners.
    pub fn members(&self, group: GroupId, now: Instant) -> impl Iterator<Item = &Arc<NodeLink>> {
        let within =
            move |node: &&KnownNode| node.alive(now) && node.status(group).is_some() && self.belongs(node, now);
        self.nodes().filter(within).map(|node| &node.link)
    }

    /// The address of a node: the one it advertises, or else the one registered with the root group.
    pub fn target(&self, id: NodeId) -> Option<PeerTarget> {
        let node = self.node(id)?;
        let address = node.heard.as_ref().map_or(&node.link.address, |heard| &heard.heartbeat.node.address);
        Some(PeerTarget { address: address.clone(), cluster: self.cluster, node: Some(id) })
    }

    /// Whether every node is alive, has disk space and all its blobs, and has only quiescent groups.
    pub fn is_at_rest(&self, now: Instant) -> bool {
        let rests = |heartbeat: &Arc<Heartbeat>| {
            !heartbeat.full
                && heartbeat.quiescent.len() == heartbeat.groups.len()
                && heartbeat.groups.iter().all(|status| status.missing_blobs == 0)
        };
        !self.layout.nodes.is_empty()
            && self.layout.nodes.iter().all(|node| self.alive(node.id, now).is_some_and(rests))
    }

    /// Whether a group has a live leader, or enough live members to elect one.
    pub fn can_lead(&self, group: GroupId, now: Instant) -> bool {
        let leads = |link: &Arc<NodeLink>| self.leader(group).is_some_and(|leader| leader.node == link.node);
        let voters = self.map().group(group).map_or(0, |place| place.voters.len());
        self.members(group, now).any(leads) || self.members(group, now).count() > voters / 2
    }

    pub fn node(&self, node: NodeId) -> Option<&KnownNode> {
        self.nodes.get(&node)
    }

    /// Every node that is in the layout or sent a heartbeat recently.
    pub fn nodes(&self) -> impl Iterator<Item = &KnownNode> {
        self.nodes.values()
    }

    pub fn link(&self, node: NodeId) -> Option<&Arc<NodeLink>> {
        Some(&self.nodes.get(&node)?.link)
    }

    /// The leader of a group, according to the highest term that any node has reported.
    pub fn leader(&self, group: GroupId) -> Option<Leader> {
        self.leaders.get(&group).copied()
    }

    /// The node of this process, if it votes in the group and its disk is not hung.
    pub fn local_voter(&self, group: GroupId) -> Option<NodeId> {
        let voters = &self.map().group(group)?.voters;
        let local = voters.iter().filter_map(|voter| self.node(*voter)).find(|node| node.link.local)?;
        local.heard.as_ref().is_none_or(|heard| !heard.heartbeat.has_hung_disk()).then_some(local.link.node)
    }

    /// The replicas of a group that could serve a read, without those in `except`.
    pub fn candidates(&self, group: GroupId, except: &[NodeId], now: Instant) -> SmallVec<Candidate, 8> {
        let Some(place) = self.map().group(group) else { return SmallVec::new() };
        // While the group moves to its placement in the map, the current voters still have the data.
        let leader = self.leader(group).and_then(|leader| self.nodes.get(&leader.node)?.status(group));
        let actual = leader.map_or(&[][..], |status| &status.voters);
        let moving = actual.iter().filter(|voter| !place.voters.contains(voter));
        let voters = || place.voters.iter().chain(moving.clone()).filter_map(|voter| self.nodes.get(voter));
        let committed = voters().filter_map(|node| node.status(group)).map(|status| status.committed).max();
        let candidates = voters().filter(|node| !except.contains(&node.link.node)).map(|node| {
            let keeps_up = node.status(group).is_some_and(|status| {
                status.role != RaftRole::Learner && status.applied + balance::LAG_MAX >= committed.unwrap_or(0)
            });
            let ready = node.heard.as_ref().is_some_and(|heard| heard.heartbeat.not_ready.is_none());
            let tier = match (node.alive(now), keeps_up && ready) {
                (true, true) if node.is_slow_source() => AvailabilityTier::Slow,
                (true, true) => AvailabilityTier::Serving,
                (true, false) => AvailabilityTier::Doubtful,
                (false, _) => AvailabilityTier::Suspected,
            };
            let load = node.heard.as_ref().map_or(Load::default(), |heard| heard.heartbeat.load);
            Candidate {
                node: node.link.node,
                tier,
                local: node.link.local,
                score: balance::score(node.link.open(), &load),
            }
        });
        candidates.collect()
    }

    /// Keeps `node` alive while `awaited` is, unless it has reported a hung disk.
    pub(super) fn await_next_heartbeat(&mut self, node: NodeId, awaited: Weak<()>) {
        let heard = self.nodes.get_mut(&node).and_then(|node| node.heard.as_mut());
        if let Some(heard) = heard.filter(|heard| !heard.heartbeat.has_hung_disk()) {
            heard.awaited = awaited;
        }
    }

    /// The view as reported to operators; `None` before the first heartbeat. Each heartbeat shows the node's clock at
    /// its arrival, so that a late one does not look like a clock that is behind.
    pub fn report(&self, now: Instant) -> Option<ClusterView> {
        let heartbeats = self.nodes.values().filter_map(|node| {
            let heard = node.heard.as_ref()?;
            let age_ms = heard.silence(now).as_millis() as u64;
            let clock_ms = node.clock.map_or(CLOCK_UNKNOWN, |clock| clock.shown_at(now).unix_ms.saturating_sub(age_ms));
            Some((Heartbeat { clock_ms, ..Heartbeat::clone(&heard.heartbeat) }, age_ms))
        });
        Some(ClusterView {
            cluster: self.cluster?,
            layout: Layout::clone(&self.layout),
            heartbeats: heartbeats.collect(),
        })
    }

    /// Returns the view after a heartbeat, and whether anything changed that a request could be waiting for: leaders,
    /// the layout or the reachability of nodes. `link` creates a link to a node at an address. Existing links are
    /// reused while their address matches.
    ///
    /// # Errors
    /// Fails if the heartbeat does not belong to this cluster. The view is then unchanged.
    pub fn after(
        &self,
        mut heartbeat: Heartbeat,
        source: HeartbeatSource,
        now: Instant,
        link: &mut dyn FnMut(ClusterId, NodeId, &HeartbeatSource) -> Arc<NodeLink>,
    ) -> Result<(MembershipView, bool), ForeignHeartbeat> {
        if heartbeat.cluster == ClusterId::default() || heartbeat.node.id == NodeId::default() {
            return Err(ForeignHeartbeat::Nobody);
        }
        if self.cluster.is_some_and(|known| known != heartbeat.cluster) {
            return match source {
                // A process belongs to the cluster of its own replica, whichever heartbeat arrived first.
                HeartbeatSource::Local => MembershipView::default().after(heartbeat, source, now, link),
                HeartbeatSource::Address(_) => Err(ForeignHeartbeat::OtherCluster(heartbeat.cluster)),
            };
        }
        let (cluster, id) = (heartbeat.cluster, heartbeat.node.id);
        let mut next = self.clone();
        next.cluster = Some(cluster);

        let newer = heartbeat.layout.version > self.layout.version || self.cluster.is_none();
        if newer {
            next.layout = heartbeat.layout.clone();
            next.shards = Arc::new(Shards::new(next.layout.map.clone()));
        }
        let before = self.nodes.get(&id);
        let was_known = before.is_some_and(|node| node.alive(now));
        let was_ready = before.and_then(|node| node.heard.as_ref()).map(|heard| heard.heartbeat.not_ready.is_none());
        let is_ready = heartbeat.not_ready.is_none();
        let fits = |link: &NodeLink| match &source {
            HeartbeatSource::Local => link.local,
            // Heartbeats of the local replica may also arrive over its own socket.
            HeartbeatSource::Address(address) => link.local || *link.address == **address,
        };
        let own = match before {
            Some(node) if fits(&node.link) => node.link.clone(),
            // The node is reachable at two addresses: keep the first while it works.
            Some(node) if was_known && !node.link_lost && source != HeartbeatSource::Local => node.link.clone(),
            _ => link(cluster, id, &source),
        };
        let link_lost = before.is_some_and(|node| node.link_lost && !fits(&own));
        let said_before = before.and_then(|node| node.heard.as_ref()).map(|heard| &*heard.heartbeat);
        let mut disputed = Vec::new();
        if said_before.is_none_or(|said| !said.groups.is_same(&heartbeat.groups)) {
            if !heartbeat.groups.is_sorted_by_key(|status| status.group) {
                heartbeat.groups.sort_unstable_by_key(|status| status.group);
            }
            disputed = changed_claims(said_before, &heartbeat);
        }
        let same_node = said_before.is_some_and(|said| said.node == heartbeat.node);
        let listed = before.is_some_and(|node| node.listed);
        let clock = before.and_then(|node| node.clock);
        let is_alive = !heartbeat.has_hung_disk();
        let at = if is_alive { now } else { last_sign_of_life(before, now) };
        let heard = LastHeartbeat { heartbeat: Arc::new(heartbeat), at, lost: false, source, awaited: Weak::new() };
        next.nodes.insert(id, KnownNode { link: own, heard: Some(heard), link_lost, listed, clock });
        if newer {
            next.nodes.values_mut().for_each(|node| node.listed = false);
            for info in next.layout.clone().nodes.iter().filter(|info| info.id != NodeId::default()) {
                let known = next.nodes.get(&info.id);
                if known.is_none_or(|node| node.heard.is_none() && node.link.address != info.address) {
                    let at = HeartbeatSource::Address(info.address.as_str().into());
                    let link = link(cluster, info.id, &at);
                    next.nodes
                        .insert(info.id, KnownNode { link, heard: None, link_lost: false, listed: true, clock: None });
                } else if let Some(node) = next.nodes.get_mut(&info.id) {
                    node.listed = true;
                }
            }
        }
        let count = next.nodes.len();
        next.nodes.retain(|_, node| node.listed || node.alive(now));
        let mut material = newer || was_known != is_alive || !same_node || was_ready != Some(is_ready);
        if next.nodes.len() < count {
            disputed.extend(self.leaders.keys());
        }
        // The failure of one machine causes hundreds of elections, so only the groups concerned are looked at.
        for group in disputed {
            material |= next.review_leader(group);
        }
        Ok((next, material))
    }

    pub(super) fn domain(&self, node: NodeId) -> Option<&FailureDomain> {
        let reported = self.node(node).and_then(|node| node.heard.as_ref()?.heartbeat.domain.as_ref());
        reported.or_else(|| self.domains.get(&node))
    }

    /// Records the time in a node's heartbeat. Returns `false` if its clock [must be measured](ClockReading::after).
    pub(super) fn read_clock(
        &mut self,
        node: NodeId,
        clock_ms: u64,
        own_ms: u64,
        requested: Instant,
        arrived: Instant,
    ) -> bool {
        let Some(node) = self.nodes.get_mut(&node).filter(|_| clock_ms != CLOCK_UNKNOWN) else { return true };
        let reading = ClockReading::after(node.clock, clock_ms, own_ms, requested, arrived);
        node.clock = reading.or(node.clock);
        reading.is_some()
    }

    /// Adopts the claim with the highest term. Returns whether the group's leader or term has changed.
    fn review_leader(&mut self, group: GroupId) -> bool {
        let best = self.nodes.iter().filter_map(|(id, node)| claim(*id, node.status(group)?)).max();
        let leader = best.map(|(term, _, node)| Leader { node, term });
        if leader == self.leader(group) {
            return false;
        }
        let leaders = Arc::make_mut(&mut self.leaders);
        match leader {
            Some(leader) => leaders.insert(group, leader),
            None => leaders.remove(&group),
        };
        true
    }

    /// The view after a shard has reported its split; `None` if the split is already known.
    pub fn after_split(&self, split: Split) -> Option<MembershipView> {
        if self.map().group(split.child).is_some() {
            return None;
        }
        let mut map = self.map().clone();
        map.divide(split).then(|| MembershipView { shards: Arc::new(Shards::new(map)), ..self.clone() })
    }

    /// The view after a stream of heartbeats has ended.
    pub fn after_silence(&self, source: &HeartbeatSource) -> MembershipView {
        let mut next = self.clone();
        for node in next.nodes.values_mut() {
            node.link_lost |= match source {
                HeartbeatSource::Local => node.link.local,
                HeartbeatSource::Address(address) => !node.link.local && *node.link.address == **address,
            };
            if let Some(heard) = node.heard.as_mut().filter(|heard| heard.source == *source) {
                heard.lost = true;
            }
        }
        next
    }
}

fn last_sign_of_life(node: Option<&KnownNode>, now: Instant) -> Instant {
    let overdue = now.checked_sub(REPORT_AFTER).unwrap_or(now);
    node.and_then(|node| node.heard.as_ref()).map_or(overdue, |heard| heard.at.min(overdue))
}

/// The term and the leader of a group according to node `by`. A node's claim about itself sorts above those of others.
fn claim(by: NodeId, status: &GroupStatus) -> Option<(u64, bool, NodeId)> {
    let own = status.role == RaftRole::Leader;
    Some((status.term, own, if own { by } else { status.leader? }))
}

fn claims(heartbeat: &Heartbeat) -> impl Iterator<Item = (GroupId, (u64, bool, NodeId))> {
    heartbeat.groups.iter().filter_map(|status| Some((status.group, claim(heartbeat.node.id, status)?)))
}

/// The groups for which a node claims something else than before.
fn changed_claims(before: Option<&Heartbeat>, now: &Heartbeat) -> Vec<GroupId> {
    if before.is_some_and(|before| claims(before).eq(claims(now))) {
        return Vec::new();
    }
    let (before, now): (BTreeSet<_>, BTreeSet<_>) =
        (before.into_iter().flat_map(claims).collect(), claims(now).collect());
    let mut groups: Vec<GroupId> = before.symmetric_difference(&now).map(|(group, _)| *group).collect();
    groups.dedup();
    groups
}
