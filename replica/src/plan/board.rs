//! A model of the cluster after all running and planned moves have finished, and the rules for a single move.

mod indexes;
mod relief;
mod resources;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use holdfast_wire::balance::{BalanceMove, MoveKind, MoveReason, NodeUsage};
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{GroupId, NodeId};

use self::indexes::NodeIndexes;
use self::relief::WriteLoads;
use self::resources::{DISK, LEADERS, PerResource, REPLICAS, add, amounts, concerned, percent};
use super::domains::{Crowding, Location, MisplacedVoter, OpenNodes};
use super::pairs::SharedGroups;
use super::targets::{CopyTargets, FULL, PlanInput, SharedZones};
use super::{Cooldowns, GroupReport, NodeReport, RESOURCES};

/// How steeply the score rises above [`FULL`].
const OVERLOAD_SLOPE: f64 = 100.0;
/// Moves start when the utilization of two nodes differs by this much.
const START: f64 = 0.10;
/// While other moves are running, moves continue until the difference is this small.
const STOP: f64 = 0.05;
/// The threshold for an underloaded node: half the mean, since the mean is normalized to 0.5.
const LEAN: f64 = 0.25;
/// The minimum improvement of the score for a move, which must exceed rounding errors.
const GAIN: f64 = 1e-6;
/// The maximum number of replicas that leave a node at the same time.
const LEAVING: u32 = 2;
/// A node receives one replica at a time for every so many that it lacks, and at most [`ENTERING_MAX`].
const LACKING_EACH: f64 = 8.0;
const ENTERING_MAX: u32 = 12;
/// The minimum time between leadership moves of a group. It is longer than an operator's change takes to be observed.
const SETTLE_MS: u64 = 10_000;

struct BoardNode<'a> {
    id: NodeId,
    report: Option<&'a NodeReport>,
    /// The node is alive and not being drained.
    open: bool,
    location: Location,
    /// The node's weight, relative to the mean.
    share: f64,
    has: PerResource,
    /// The node's capacity for each resource, relative to the mean. It weights the node's utilization in the score.
    size: PerResource,
    taken: PerResource,
    /// The node's utilization of each resource.
    used: PerResource,
    /// The groups that have a replica on this node.
    held: Vec<usize>,
    entering: u32,
    leaving: u32,
    /// A leadership has moved to or from this node in this plan.
    led: bool,
}

impl BoardNode<'_> {
    /// The node's utilization of a resource if it used `more`.
    fn using(&self, resource: usize, more: f64) -> f64 {
        let has = self.has[resource] * self.share;
        if has > 0.0 { (self.taken[resource] + more) / has } else { 0.0 }
    }

    fn recount(&mut self) {
        self.used = std::array::from_fn(|resource| self.using(resource, 0.0));
    }

    /// The contribution of one resource to the score if the node used `more`. It is weighted by size, because large
    /// nodes would otherwise get more than their share.
    fn cost(&self, resource: usize, more: f64) -> f64 {
        let used = self.using(resource, more);
        let over = if resource < REPLICAS { (used * self.share - FULL).max(0.0) } else { 0.0 };
        self.size[resource] * (used * used + OVERLOAD_SLOPE * over * over)
    }
}

struct BoardGroup<'a> {
    id: GroupId,
    report: Option<&'a GroupReport>,
    voters: Vec<usize>,
    leader: Option<usize>,
    /// The group's voters match the shard map, and all of them are alive and up to date.
    settled: bool,
}

/// The model of the cluster on which moves are planned.
pub struct Board<'a> {
    nodes: Vec<BoardNode<'a>>,
    groups: Vec<BoardGroup<'a>>,
    numbers: NodeIndexes,
    targets: CopyTargets<'a>,
    open: OpenNodes,
    shared: SharedGroups,
    writes: WriteLoads,
    /// A voter of some group is down.
    degraded: bool,
    /// The mean and the maximum utilization of each resource.
    mean: PerResource,
    most: PerResource,
    /// The difference in utilization that justifies a move.
    least: f64,
    now_ms: u64,
    rests: Cooldowns,
}

impl<'a> Board<'a> {
    pub fn new(
        layout: &'a Layout,
        reports: &'a [NodeReport],
        groups: &'a [GroupReport],
        now_ms: u64,
        rests: Cooldowns,
    ) -> Self {
        let targets = CopyTargets::new(PlanInput::new(layout, reports, groups));
        let reports: BTreeMap<NodeId, &NodeReport> = reports.iter().map(|report| (report.node, report)).collect();
        let mut nodes: Vec<BoardNode<'_>> = Vec::new();
        for info in &layout.nodes {
            let report = reports.get(&info.id).copied();
            nodes.push(BoardNode {
                id: info.id,
                report,
                open: report.is_some() && !layout.draining.contains(&info.id),
                location: targets.locations.of(info.id),
                share: 1.0,
                has: [0.0; 5],
                size: [0.0; 5],
                taken: report.map_or([0.0; 5], |report| {
                    let other = report.other;
                    [other.cpu, other.memory, other.disk, 0.0, 0.0]
                }),
                used: [0.0; 5],
                held: Vec::new(),
                entering: 0,
                leaving: 0,
                led: false,
            });
        }
        let mut board = Self {
            numbers: NodeIndexes::of(nodes.iter().map(|node| node.id)),
            open: OpenNodes::new(nodes.iter().filter(|node| node.open).map(|node| (node.id, node.location))),
            shared: SharedGroups::new(nodes.len(), layout.map.groups.len()),
            writes: WriteLoads::default(),
            degraded: false,
            targets,
            nodes,
            groups: Vec::with_capacity(layout.map.groups.len()),
            mean: [0.0; 5],
            most: [0.0; 5],
            least: START,
            now_ms,
            rests,
        };
        board.fill(layout, groups);
        board.share_out();
        board.writes = WriteLoads::of(&board);
        board
    }

    fn fill(&mut self, layout: &Layout, reports: &'a [GroupReport]) {
        let numbers = &self.numbers;
        for (at, place) in layout.map.groups.iter().enumerate() {
            let found = reports.binary_search_by_key(&place.group, |report| report.group);
            let report = found.ok().map(|at| &reports[at]);
            let voters: Vec<usize> = place.voters.iter().filter_map(|voter| numbers.get(*voter)).collect();
            let leader = report.and_then(|report| report.leader).and_then(|leader| numbers.get(leader));
            let replica = amounts(MoveKind::Replica, report);
            for (before, &voter) in voters.iter().enumerate() {
                self.shared.join(&voters[..before], voter);
                let node = &mut self.nodes[voter];
                node.held.push(at);
                add(&mut node.taken, &replica, 1.0);
            }
            if let Some(leader) = leader {
                add(&mut self.nodes[leader].taken, &amounts(MoveKind::Leader, report), 1.0);
            }
            let arrived = report.is_some_and(|report| report.voters == place.voters);
            if let Some(report) = report.filter(|_| !arrived) {
                for entering in place.voters.iter().filter(|voter| !report.voters.contains(voter)) {
                    numbers.get(*entering).inspect(|at| self.nodes[*at].entering += 1);
                    self.least = STOP;
                }
                for leaving in report.voters.iter().filter(|voter| !place.voters.contains(voter)) {
                    numbers.get(*leaving).inspect(|at| self.nodes[*at].leaving += 1);
                }
            }
            let is_down = |voter: &NodeId| numbers.get(*voter).is_none_or(|at| self.nodes[at].report.is_none());
            self.degraded |= report.is_none_or(|report| report.voters.iter().any(is_down));
            let settled = arrived && report.is_some_and(|report| report.whole == report.voters);
            self.groups.push(BoardGroup { id: place.group, report, voters, leader, settled });
        }
    }

    /// Computes each node's capacity and fair share.
    fn share_out(&mut self) {
        let open = || self.nodes.iter().filter(|node| node.open);
        let count = open().count().max(1) as f64;
        let weight = |node: &BoardNode<'_>| node.report.map_or(0.0, |report| f64::from(report.weight));
        let mean_weight = open().map(weight).sum::<f64>() / count;
        let mean = |resource: usize| self.nodes.iter().map(|node| node.taken[resource]).sum::<f64>() / count;
        let (replicas, leaders) = (mean(REPLICAS), mean(LEADERS));
        for node in &mut self.nodes {
            let Some(report) = node.report else { continue };
            node.share = f64::from(report.weight) / mean_weight;
            node.has = [report.has.cpu, report.has.memory, report.has.disk, 2.0 * replicas, 2.0 * leaders];
            node.recount();
        }
        for resource in 0..RESOURCES.len() {
            let open = || self.nodes.iter().filter(|node| node.open);
            let has = open().map(|node| node.has[resource] * node.share).sum::<f64>();
            let taken = open().map(|node| node.taken[resource]).sum::<f64>();
            self.most[resource] = open().map(|node| node.used[resource]).fold(0.0, f64::max);
            for node in self.nodes.iter_mut().filter(|_| has > 0.0) {
                node.size[resource] = node.has[resource] * node.share * count / has;
                self.mean[resource] = taken / has;
            }
        }
    }

    /// The utilization of each node.
    pub fn busy(&self) -> Vec<NodeUsage> {
        let open = self.nodes.iter().filter(|node| node.open);
        let reported = open.filter_map(|node| Some((node, node.report?)));
        let busy = reported.map(|(node, report)| NodeUsage {
            node: node.id,
            zone: report.domain.zone.clone(),
            weight: report.weight,
            used: node.used.map(percent),
        });
        busy.collect()
    }

    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    pub fn held_by(&self, node: usize) -> impl Iterator<Item = usize> + '_ {
        self.nodes[node].held.iter().copied()
    }

    /// The nodes that can take work, least loaded first, judged by the resources that `what` uses.
    pub fn by_score(&self, what: MoveKind) -> Vec<usize> {
        let concerned = concerned(what);
        let open = self.nodes.iter().enumerate().filter(|(_, node)| node.open);
        let mut scored: Vec<(f64, usize)> =
            open.map(|(at, node)| (concerned.iter().map(|resource| node.cost(*resource, 0.0)).sum(), at)).collect();
        scored.sort_by(|a, b| a.0.total_cmp(&b.0));
        scored.into_iter().map(|(_, at)| at).collect()
    }

    /// Finds a voter of a settled group that must move regardless of load, because of a drain or its failure domain.
    pub fn misplaced(&self, group: usize) -> Option<(usize, MoveReason)> {
        let BoardGroup { voters, settled: true, .. } = &self.groups[group] else { return None };
        let closed = |voter: &&usize| !self.nodes[**voter].open;
        if let Some(voter) = voters.iter().find(closed) {
            return Some((*voter, MoveReason::Draining));
        }
        let located = Vec::from_iter(voters.iter().map(|at| (self.nodes[*at].id, self.nodes[*at].location)));
        // Prefer a voter in the most crowded place, and then one that is not the leader.
        let leader = self.groups[group].leader.map(|at| self.nodes[at].id);
        let first = |voter: &MisplacedVoter| (Reverse(voter.crowding), leader == Some(voter.node));
        // What only evens out a group waits for rebuilds.
        let misplaced = self.open.misplaced(&located).into_iter().filter(|voter| voter.is_at_risk || !self.degraded);
        Some((self.numbers.get(misplaced.min_by_key(first)?.node)?, MoveReason::Zones))
    }

    /// How bad `place` is for the replica that is on `from`.
    fn crowding(&self, group: usize, from: usize, place: usize) -> Crowding {
        let voters = &self.groups[group].voters;
        let others = voters.iter().filter(|voter| **voter != from).map(|voter| self.nodes[*voter].location);
        self.nodes[place].location.shared_with(others).crowding(voters.len())
    }

    /// Whether the group's voters would be spread more evenly over zones and machines.
    pub fn spreads(&self, group: usize, from: usize, to: usize) -> bool {
        self.crowding(group, from, to) < self.crowding(group, from, from)
    }

    /// Whether the voters would be spread at least as evenly.
    pub fn keeps_spread(&self, group: usize, from: usize, to: usize) -> bool {
        self.crowding(group, from, to) <= self.crowding(group, from, from)
    }

    /// The groups of `node` in which it votes beside a node with which it shares too many. There are none while a voter
    /// is down, because rebuilding comes first.
    pub fn paired_groups(&self, node: usize) -> impl Iterator<Item = usize> + '_ {
        self.held_by(node).filter(move |group| !self.degraded && self.is_paired(*group, node))
    }

    pub fn is_paired(&self, group: usize, node: usize) -> bool {
        self.shared.is_paired(&self.groups[group].voters, node)
    }

    /// Whether `to` would not share too many groups with any other voter.
    pub fn keeps_scatter(&self, group: usize, from: usize, to: usize) -> bool {
        self.shared.allows(&self.groups[group].voters, from, to)
    }

    /// Whether a node's groups fill its disk beyond the limit.
    pub fn is_full(&self, node: usize) -> bool {
        self.nodes[node].used[DISK] * self.nodes[node].share > FULL
    }

    /// Whether a node can accept another replica or leadership now.
    pub fn takes_more(&self, what: MoveKind, node: usize) -> bool {
        let node = &self.nodes[node];
        match what {
            MoveKind::Replica => {
                let lacking = node.has[REPLICAS] * node.share / 2.0 - node.taken[REPLICAS];
                node.entering < ((lacking / LACKING_EACH) as u32).clamp(1, ENTERING_MAX)
            }
            MoveKind::Leader => !node.led && node.report.is_some_and(|report| report.may_lead),
        }
    }

    /// Whether one more replica can leave a node now.
    pub fn gives_more(&self, node: usize) -> bool {
        self.nodes[node].leaving < LEAVING
    }

    /// Whether any replica can move between two nodes as far as failure domains are concerned.
    pub fn are_alike(&self, a: usize, b: usize) -> bool {
        self.nodes[a].location.is_like(self.nodes[b].location)
    }

    /// Whether any node's utilization of some resource exceeds this node's by enough to justify a move.
    pub fn is_behind(&self, what: MoveKind, node: usize) -> bool {
        let used = &self.nodes[node].used;
        concerned(what).iter().any(|resource| self.most[*resource] - used[*resource] > self.least)
    }

    /// Whether the utilization of some resource on `from` exceeds that on `to` by enough to justify a move.
    pub fn differ(&self, what: MoveKind, from: usize, to: usize) -> bool {
        let (source, target) = (&self.nodes[from], &self.nodes[to]);
        concerned(what).iter().any(|resource| source.used[*resource] - target.used[*resource] > self.least)
    }

    /// Whether moving a replica is allowed, regardless of its benefit and of failure domains.
    pub fn may_move(&self, group: usize, from: usize, to: usize) -> bool {
        let (moved, target) = (&self.groups[group], &self.nodes[to]);
        let Some(report) = moved.report else { return false };
        // The cooldown keeps load from moving replicas back and forth. Drains and spreading never undo their own moves.
        let required = || !self.nodes[from].open || self.spreads(group, from, to);
        let rested = self.now_ms >= report.moved_ms + self.rests.replica_ms;
        // The leader's replica stays, because moving it would make clients wait for an election.
        let leads = moved.leader == Some(from) && self.nodes[from].open;
        moved.settled
            && !leads
            && self.takes_more(MoveKind::Replica, to)
            && self.gives_more(from)
            && !moved.voters.contains(&to)
            && (rested || target.used[REPLICAS] < LEAN || required())
            && (!self.hinders_relief(group, from, to) || self.is_full(from) || required())
            && self.targets.has_room(target.id, report.takes.disk)
    }

    /// The best new home for the replica on `from`, if it `is_ready`. A worse place is no substitute for a busy node.
    pub fn home(&self, group: usize, from: usize, is_ready: impl Fn(usize) -> bool) -> Option<usize> {
        let BoardGroup { voters, report, .. } = &self.groups[group];
        let (leaving, mut staying) = (self.nodes[from].id, Vec::from_iter(voters.iter().map(|at| self.nodes[*at].id)));
        // A voter that is not drained moves only to a less crowded place, which may be in a fuller zone.
        let limit = self.targets.spread_limit(&staying, &[leaving], SharedZones::allowed_if(self.nodes[from].open));
        staying.retain(|voter| *voter != leaving);
        let ready = |node| self.numbers.get(node).filter(|at| is_ready(*at));
        ready(self.targets.choose(&staying, (*report)?.takes.disk, limit, |node| ready(node).is_none()).ok()?)
    }

    /// The groups that a node could lead, each with its current leader.
    pub fn leaderships_for(&self, node: usize) -> Vec<(usize, usize)> {
        self.held_by(node).filter_map(|group| Some((group, self.may_lead(group, node)?))).collect()
    }

    /// The group's current leader, if `to` may replace it. The root leader is never moved, because it does the
    /// planning.
    fn may_lead(&self, group: usize, to: usize) -> Option<usize> {
        let (led, target) = (&self.groups[group], &self.nodes[to]);
        let (report, from) = (led.report?, led.leader?);
        let since = self.now_ms.saturating_sub(report.led_ms);
        let rested = since >= self.rests.leader_ms || target.used[LEADERS] < LEAN;
        let fit = led.id != GroupId::ROOT && from != to && report.whole.contains(&target.id);
        (fit && since >= SETTLE_MS.min(self.rests.leader_ms) && rested && !self.nodes[from].led).then_some(from)
    }

    /// Whether `from` leads enough more groups than `to` that moving one leadership narrows the gap.
    pub fn leads_more(&self, from: usize, to: usize) -> bool {
        self.nodes[from].taken[LEADERS] - self.nodes[to].taken[LEADERS] > 1.5
    }

    /// Whether a node leads fewer than half the mean number of groups.
    pub fn leads_little(&self, node: usize) -> bool {
        self.nodes[node].used[LEADERS] < LEAN
    }

    /// The reason for a move that evens out the number of leaderships.
    pub fn leading_more(&self, from: usize, to: usize) -> MoveReason {
        self.busier(LEADERS, from, to)
    }

    fn busier(&self, with: usize, from: usize, to: usize) -> MoveReason {
        let used = |node: usize| percent(self.nodes[node].used[with]);
        MoveReason::Busier { with: RESOURCES[with], from: used(from), to: used(to) }
    }

    /// How much a move improves the score, and which resource benefits most. `None` if the move is not worthwhile.
    pub fn gain(&self, what: MoveKind, group: usize, from: usize, to: usize) -> Option<(f64, MoveReason)> {
        let (source, target, amounts) = (&self.nodes[from], &self.nodes[to], amounts(what, self.groups[group].report));
        let (mut total, mut most, mut with) = (0.0, 0.0, 0);
        for &resource in concerned(what) {
            let amount = amounts[resource];
            let before = source.cost(resource, 0.0) + target.cost(resource, 0.0);
            let gain = before - source.cost(resource, -amount) - target.cost(resource, amount);
            total += gain;
            if gain > most {
                (most, with) = (gain, resource);
            }
        }
        let (busier, less) = (source.used[with], target.used[with]);
        let stays = source.using(with, -amounts[with]) >= target.using(with, amounts[with]) - GAIN;
        // The target must stay near the mean, or the replica would soon move again.
        let halfway = |resource: usize| (target.used[resource] + target.using(resource, amounts[resource])) / 2.0;
        let onward = what == MoveKind::Leader
            || (busier > self.mean[with] || busier > FULL)
                && halfway(with) <= self.mean[with] + GAIN
                && halfway(DISK) <= self.mean[DISK] + STOP / 2.0;
        (total > GAIN && stays && onward && busier - less > self.least).then(|| (total, self.busier(with, from, to)))
    }

    /// Applies a move to the model.
    pub fn take(&mut self, what: MoveKind, group: usize, from: usize, to: usize, why: MoveReason) -> BalanceMove {
        let report = self.groups[group].report;
        self.carry(from, what, report, -1.0);
        self.carry(to, what, report, 1.0);
        match what {
            MoveKind::Replica => {
                self.targets.assign(self.nodes[to].id, report.map_or(0.0, |report| report.takes.disk));
                self.writes.shift(from, to, report.map_or(0.0, |report| report.writes));
                self.nodes[from].leaving += 1;
                self.nodes[to].entering += 1;
                self.nodes[from].held.retain(|held| *held != group);
                self.nodes[to].held.push(group);
                let moved = &mut self.groups[group];
                moved.settled = false;
                moved.voters.retain(|voter| *voter != from);
                self.shared.leave(&moved.voters, from);
                self.shared.join(&moved.voters, to);
                moved.voters.push(to);
            }
            MoveKind::Leader => {
                (self.nodes[from].led, self.nodes[to].led) = (true, true);
                self.groups[group].leader = Some(to);
            }
        }
        BalanceMove { group: self.groups[group].id, what, from: self.nodes[from].id, to: self.nodes[to].id, why }
    }

    fn carry(&mut self, node: usize, what: MoveKind, report: Option<&GroupReport>, times: f64) {
        let node = &mut self.nodes[node];
        add(&mut node.taken, &amounts(what, report), times);
        node.recount();
    }
}
