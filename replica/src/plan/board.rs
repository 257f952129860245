//! The cluster as it will be once everything has happened that is under way or planned, and the rules of a move.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use holdfast_wire::balance::{Busy, Move, What, Why};
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{GroupId, NodeId};

use super::{GroupReport, NodeReport, RESOURCES, Rests};

/// Above this part of its disk, memory or CPU a node is avoided; no replica moves where the disk would be fuller.
const FULL: f64 = 0.8;
/// How steeply the score rises above it.
const STEEP: f64 = 100.0;
/// Moves start at this difference between two nodes…
const START: f64 = 0.10;
/// …and go on, while others are under way, until this one.
const STOP: f64 = 0.05;
/// Below half the mean, twice of which is 1.
const LEAN: f64 = 0.25;
/// What a move must improve the score by: more than rounding does.
const GAIN: f64 = 1e-6;
/// Replicas that leave a node at once.
const LEAVING: u32 = 2;
/// A leadership stays so long wherever it is: longer than an operator's change takes to be seen.
const SETTLE_MS: u64 = 10_000;

const CPU: usize = 0;
const MEMORY: usize = 1;
const DISK: usize = 2;
const REPLICAS: usize = 3;
const LEADERS: usize = 4;

/// An amount of each resource, in the order of [`RESOURCES`].
type Each = [f64; RESOURCES.len()];

struct Node<'a> {
    id: NodeId,
    report: Option<&'a NodeReport>,
    /// It lives and is not being drained.
    open: bool,
    /// Equal for those that fail together.
    zone: usize,
    /// Its weight, by the mean.
    share: f64,
    has: Each,
    /// Its share of everything, by the mean: what it uses counts so much.
    size: Each,
    taken: Each,
    /// Which part of its share it uses.
    used: Each,
    /// Its groups.
    held: Vec<usize>,
    entering: u32,
    leaving: u32,
    /// Its leaderships have changed.
    led: bool,
}

impl Node<'_> {
    /// Which part of its share it would use with so much more.
    fn using(&self, resource: usize, more: f64) -> f64 {
        let has = self.has[resource] * self.share;
        if has > 0.0 { (self.taken[resource] + more) / has } else { 0.0 }
    }

    fn recount(&mut self) {
        self.used = std::array::from_fn(|resource| self.using(resource, 0.0));
    }

    /// What one resource of it would add to the score with so much more. By the size, or large nodes would get more than their
    /// share.
    fn cost(&self, resource: usize, more: f64) -> f64 {
        let used = self.using(resource, more);
        let over = if resource < REPLICAS { (used * self.share - FULL).max(0.0) } else { 0.0 };
        self.size[resource] * (used * used + STEEP * over * over)
    }
}

struct Group<'a> {
    id: GroupId,
    report: Option<&'a GroupReport>,
    voters: Vec<usize>,
    leader: Option<usize>,
    /// Its voters are those of the map, and all of them are whole.
    settled: bool,
}

/// See above.
pub struct Board<'a> {
    nodes: Vec<Node<'a>>,
    groups: Vec<Group<'a>>,
    /// Zones in which a group could be.
    zones: usize,
    /// What is used of each resource by all, and most by one.
    mean: Each,
    most: Each,
    /// From this difference on something moves.
    least: f64,
    now_ms: u64,
    rests: Rests,
}

impl<'a> Board<'a> {
    pub fn new(
        layout: &Layout,
        reports: &'a [NodeReport],
        groups: &'a [GroupReport],
        now_ms: u64,
        rests: Rests,
    ) -> Self {
        let reports: BTreeMap<NodeId, &NodeReport> = reports.iter().map(|report| (report.node, report)).collect();
        let mut zones: BTreeMap<&str, usize> = BTreeMap::new();
        let mut nodes: Vec<Node<'_>> = Vec::new();
        for (at, info) in layout.nodes.iter().enumerate() {
            let report = reports.get(&info.id).copied();
            let zone = match report.map(|report| &report.zone[..]) {
                None | Some("") => at,
                Some(zone) => *zones.entry(zone).or_insert(at),
            };
            nodes.push(Node {
                id: info.id,
                report,
                open: report.is_some() && !layout.draining.contains(&info.id),
                zone,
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
        let mut open: Vec<usize> = nodes.iter().filter(|node| node.open).map(|node| node.zone).collect();
        open.sort_unstable();
        open.dedup();
        let mut board = Self {
            nodes,
            groups: Vec::with_capacity(layout.map.groups.len()),
            zones: open.len().min(usize::from(layout.copies)),
            mean: [0.0; 5],
            most: [0.0; 5],
            least: START,
            now_ms,
            rests,
        };
        board.fill(layout, groups);
        board.share_out();
        board
    }

    fn fill(&mut self, layout: &Layout, reports: &'a [GroupReport]) {
        let numbers = Numbers::of(self.nodes.iter().map(|node| node.id));
        for (at, place) in layout.map.groups.iter().enumerate() {
            let found = reports.binary_search_by_key(&place.group, |report| report.group);
            let report = found.ok().map(|at| &reports[at]);
            let voters: Vec<usize> = place.voters.iter().filter_map(|voter| numbers.get(*voter)).collect();
            let leader = report.and_then(|report| report.leader).and_then(|leader| numbers.get(leader));
            let replica = amounts(What::Replica, report);
            for &voter in &voters {
                let node = &mut self.nodes[voter];
                node.held.push(at);
                add(&mut node.taken, &replica, 1.0);
            }
            if let Some(leader) = leader {
                add(&mut self.nodes[leader].taken, &amounts(What::Leader, report), 1.0);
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
            let settled = arrived && report.is_some_and(|report| report.whole == report.voters);
            self.groups.push(Group { id: place.group, report, voters, leader, settled });
        }
    }

    /// Says what each node has, and which part of everything is its share.
    fn share_out(&mut self) {
        let open = || self.nodes.iter().filter(|node| node.open);
        let count = open().count().max(1) as f64;
        let weight = |node: &Node<'_>| node.report.map_or(0.0, |report| f64::from(report.weight));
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

    /// How busy each node is.
    pub fn busy(&self) -> Vec<Busy> {
        let open = self.nodes.iter().filter(|node| node.open);
        let reported = open.filter_map(|node| Some((node, node.report?)));
        let busy = reported.map(|(node, report)| Busy {
            node: node.id,
            zone: report.zone.clone(),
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

    /// Open nodes, the least busy first with what moves.
    pub fn by_score(&self, what: What) -> Vec<usize> {
        let concerned = concerned(what);
        let open = self.nodes.iter().enumerate().filter(|(_, node)| node.open);
        let mut scored: Vec<(f64, usize)> =
            open.map(|(at, node)| (concerned.iter().map(|resource| node.cost(*resource, 0.0)).sum(), at)).collect();
        scored.sort_by(|a, b| a.0.total_cmp(&b.0));
        scored.into_iter().map(|(_, at)| at).collect()
    }

    /// A voter of a settled group that has to go, wherever it is less busy.
    pub fn misplaced(&self, group: usize) -> Option<(usize, Why)> {
        let Group { voters, settled: true, .. } = &self.groups[group] else { return None };
        let closed = |voter: &&usize| !self.nodes[**voter].open;
        if let Some(voter) = voters.iter().find(closed) {
            return Some((*voter, Why::Draining));
        }
        let crowd = |voter: usize| self.in_zone_of(group, voter);
        // Each voter counts those in its zone: the sum is lowest when zones differ by one voter at most.
        let zones = self.zones.max(1);
        let (each, more) = (voters.len() / zones, voters.len() % zones);
        let lowest = more * (each + 1).pow(2) + (zones - more) * each.pow(2);
        if voters.iter().map(|voter| crowd(*voter)).sum::<usize>() <= lowest {
            return None;
        }
        // From the most crowded zone, and one that does not lead, if there is one.
        let first = |voter: &&usize| (Reverse(crowd(**voter)), self.groups[group].leader == Some(**voter));
        voters.iter().min_by_key(first).map(|voter| (*voter, Why::Zones))
    }

    /// How many voters of a group are in the zone of a node.
    fn in_zone_of(&self, group: usize, node: usize) -> usize {
        self.groups[group].voters.iter().filter(|voter| self.share_a_zone(**voter, node)).count()
    }

    /// Whether the group's voters would be spread more evenly over the zones.
    pub fn spreads(&self, group: usize, from: usize, to: usize) -> bool {
        self.in_zone_of(group, to) + 1 < self.in_zone_of(group, from)
    }

    /// Whether they would be spread at least as evenly. A node that has to give up its replica only must not vacate a zone.
    fn keeps_spread(&self, group: usize, from: usize, to: usize) -> bool {
        let (leaves, joins) = (self.in_zone_of(group, from), self.in_zone_of(group, to));
        self.share_a_zone(from, to) || joins < leaves || !self.nodes[from].open && leaves > 1
    }

    /// Whether a node can take one more now.
    pub fn takes_more(&self, what: What, node: usize) -> bool {
        let node = &self.nodes[node];
        match what {
            What::Replica => node.entering == 0,
            What::Leader => !node.led && node.report.is_some_and(|report| report.may_lead),
        }
    }

    /// Whether one more replica can leave a node now.
    pub fn gives_more(&self, node: usize) -> bool {
        self.nodes[node].leaving < LEAVING
    }

    pub fn share_a_zone(&self, a: usize, b: usize) -> bool {
        self.nodes[a].zone == self.nodes[b].zone
    }

    /// Whether there is a resource of which anybody uses so much more than a node that something may move.
    pub fn is_behind(&self, what: What, node: usize) -> bool {
        let used = &self.nodes[node].used;
        concerned(what).iter().any(|resource| self.most[*resource] - used[*resource] > self.least)
    }

    /// Whether there is a resource of which one uses so much more than the other that something may move.
    pub fn differ(&self, what: What, from: usize, to: usize) -> bool {
        let (source, target) = (&self.nodes[from], &self.nodes[to]);
        concerned(what).iter().any(|resource| source.used[*resource] - target.used[*resource] > self.least)
    }

    /// Whether a replica may move, be it worth it or not.
    pub fn may_move(&self, group: usize, from: usize, to: usize) -> bool {
        let (moved, target) = (&self.groups[group], &self.nodes[to]);
        let Some(report) = moved.report else { return false };
        let rested = self.now_ms >= report.moved_ms + self.rests.replica_ms || !self.nodes[from].open;
        // Its leader stays: that would cost clients an election.
        let leads = moved.leader == Some(from) && self.nodes[from].open;
        moved.settled
            && !leads
            && (rested || target.used[REPLICAS] < LEAN)
            && !moved.voters.contains(&to)
            && self.takes_more(What::Replica, to)
            && self.gives_more(from)
            && (target.has[DISK] == 0.0 || target.taken[DISK] + report.takes.disk <= FULL * target.has[DISK])
            && self.keeps_spread(group, from, to)
    }

    /// The groups that a node could lead, and who does.
    pub fn leaderships_for(&self, node: usize) -> Vec<(usize, usize)> {
        self.held_by(node).filter_map(|group| Some((group, self.may_lead(group, node)?))).collect()
    }

    /// Who leads a group in whose stead a node could lead it. Root's leader stays: it is the one that plans.
    fn may_lead(&self, group: usize, to: usize) -> Option<usize> {
        let (led, target) = (&self.groups[group], &self.nodes[to]);
        let (report, from) = (led.report?, led.leader?);
        let since = self.now_ms.saturating_sub(report.led_ms);
        let rested = since >= self.rests.leader_ms || target.used[LEADERS] < LEAN;
        let fit = led.id != GroupId::ROOT && from != to && report.whole.contains(&target.id);
        (fit && since >= SETTLE_MS.min(self.rests.leader_ms) && rested && !self.nodes[from].led).then_some(from)
    }

    /// Whether one leads so many more groups than the other that both come closer by a leadership.
    pub fn leads_more(&self, from: usize, to: usize) -> bool {
        self.nodes[from].taken[LEADERS] - self.nodes[to].taken[LEADERS] > 1.5
    }

    /// Whether a node leads less than half of the mean.
    pub fn leads_little(&self, node: usize) -> bool {
        self.nodes[node].used[LEADERS] < LEAN
    }

    /// That one leads more than the other, as a reason.
    pub fn leading_more(&self, from: usize, to: usize) -> Why {
        self.busier(LEADERS, from, to)
    }

    fn busier(&self, with: usize, from: usize, to: usize) -> Why {
        let used = |node: usize| percent(self.nodes[node].used[with]);
        Why::Busier { with: RESOURCES[with], from: used(from), to: used(to) }
    }

    /// What a move improves, and in which resource most; `None` if it is not worth it.
    pub fn gain(&self, what: What, group: usize, from: usize, to: usize) -> Option<(f64, Why)> {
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
        // Or it would go on from there.
        let halfway = |resource: usize| (target.used[resource] + target.using(resource, amounts[resource])) / 2.0;
        let onward = what == What::Leader
            || (busier > self.mean[with] || busier > FULL)
                && halfway(with) <= self.mean[with] + GAIN
                && halfway(DISK) <= self.mean[DISK] + STOP / 2.0;
        (total > GAIN && stays && onward && busier - less > self.least).then(|| (total, self.busier(with, from, to)))
    }

    /// Counts a move as done.
    pub fn take(&mut self, what: What, group: usize, from: usize, to: usize, why: Why) -> Move {
        let report = self.groups[group].report;
        self.carry(from, what, report, -1.0);
        self.carry(to, what, report, 1.0);
        match what {
            What::Replica => {
                self.nodes[from].leaving += 1;
                self.nodes[to].entering += 1;
                self.nodes[from].held.retain(|held| *held != group);
                self.nodes[to].held.push(group);
                let moved = &mut self.groups[group];
                moved.settled = false;
                moved.voters.retain(|voter| *voter != from);
                moved.voters.push(to);
            }
            What::Leader => {
                (self.nodes[from].led, self.nodes[to].led) = (true, true);
                self.groups[group].leader = Some(to);
            }
        }
        Move { group: self.groups[group].id, what, from: self.nodes[from].id, to: self.nodes[to].id, why }
    }

    fn carry(&mut self, node: usize, what: What, report: Option<&GroupReport>, times: f64) {
        let node = &mut self.nodes[node];
        add(&mut node.taken, &amounts(what, report), times);
        node.recount();
    }
}

/// At which place of the layout each node stands.
struct Numbers {
    first: u64,
    at: Vec<Option<u32>>,
}

impl Numbers {
    /// Ids are given out in turn, so that a table of all between the first and the last is small.
    fn of(nodes: impl Iterator<Item = NodeId> + Clone) -> Self {
        let first = nodes.clone().min().map_or(0, |node| node.0);
        let last = nodes.clone().max().map_or(0, |node| node.0);
        let mut at = vec![None; (last - first + 1) as usize];
        nodes.enumerate().for_each(|(place, node)| at[(node.0 - first) as usize] = Some(place as u32));
        Self { first, at }
    }

    fn get(&self, node: NodeId) -> Option<usize> {
        let at = node.0.checked_sub(self.first)?;
        self.at.get(at as usize).copied().flatten().map(|at| at as usize)
    }
}

/// The resources of which it takes something.
fn concerned(what: What) -> &'static [usize] {
    match what {
        What::Replica => &[CPU, MEMORY, DISK, REPLICAS],
        What::Leader => &[CPU, LEADERS],
    }
}

fn percent(part: f64) -> u32 {
    (part * 100.0).round() as u32
}

fn add(taken: &mut Each, amounts: &Each, times: f64) {
    for (taken, amount) in taken.iter_mut().zip(amounts) {
        *taken += times * amount;
    }
}

/// What a replica or a leadership takes.
fn amounts(what: What, report: Option<&GroupReport>) -> Each {
    let (takes, leading) = report.map_or_else(Default::default, |report| (report.takes, report.leading));
    match what {
        What::Replica => [takes.cpu, takes.memory, takes.disk, 1.0, 0.0],
        What::Leader => [leading, 0.0, 0.0, 0.0, 1.0],
    }
}
