//! Plans the placement of replicas and leaders, as a pure function of the layout and the nodes' reports.
//!
//! [`board`] has the rules for a single move, and this file the order in which nodes choose. The least loaded node
//! chooses first and pulls work from the busiest. [`demand`] and [`writes`] turn measurements into reports. Before that,
//! the board relieves the disks that one application is filling or keeping busy, and names the shards to [`split`] for it.
//!
//! [`replace`] restores the copies of nodes that are down, and comes before all of that. [`silence`] has its timers,
//! and [`targets`] chooses the nodes. [`grow`] adds voters to the groups that are below the replication factor.
//! [`first`] places the groups of a new cluster, and [`change`] finds the homes that an operator's command needs.
//! [`admit`] reviews the copies of a node that joins.
//!
//! All of them judge zones and machines by [`domains`]. [`pairs`] keeps the sources of a rebuild many, and [`rebuild`]
//! measures its progress.

pub mod admit;
mod board;
pub mod change;
pub mod demand;
pub mod domains;
pub mod first;
pub mod grow;
pub mod index_room;
mod pairs;
pub mod rebuild;
pub mod replace;
pub mod silence;
pub mod split;
pub mod targets;
pub mod writes;

use holdfast_wire::balance::{BalanceMove, FailureDomain, MoveKind, MoveReason, NodeUsage, Resource};
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::placement::GroupPlacement;
use holdfast_wire::request::JoinReport;
use holdfast_wire::split::SplitReason;

use board::Board;

/// The number of source nodes that each node considers.
const SOURCES: usize = 6;
/// The number of least loaded nodes that look for work in each run. As many others take turns, so that planning time
/// does not grow with the cluster.
const SEEKERS: usize = 48;
/// The duration of one such turn.
const TURN_MS: u64 = 10_000;

/// Amounts of resources, either a node's capacity or a group's usage.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Amounts {
    /// In thousandths of a core.
    pub cpu: f64,
    /// In bytes.
    pub memory: f64,
    /// In bytes.
    pub disk: f64,
}

/// The state of a live node.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeReport {
    pub node: NodeId,
    pub domain: FailureDomain,
    /// The node's share of the load, relative to the other nodes' weights.
    pub weight: u32,
    /// The node's capacity; 0 means unknown.
    pub has: Amounts,
    /// The node's usage that is not caused by its groups.
    pub other: Amounts,
    /// The free bytes on its disk; 0 if the node considers the disk full.
    pub free: f64,
    /// The bytes of further copies whose index fits on its [separate index disk](index_room); infinite if it has none.
    pub index_room: f64,
    /// Whether the node would keep a leadership instead of handing it off.
    pub may_lead: bool,
    /// The part of the time in which its disk is busy, from 0 to 1.
    pub busy: f64,
}

impl NodeReport {
    /// A node that has no groups yet.
    pub fn joining(node: NodeId, report: &JoinReport) -> Self {
        Self {
            node,
            domain: report.domain(),
            weight: 1,
            has: Amounts { disk: report.disk_total as f64, ..Amounts::default() },
            other: Amounts::default(),
            free: report.disk_free as f64,
            index_room: f64::INFINITY,
            may_lead: false,
            busy: 0.0,
        }
    }
}

/// The state of a group.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupReport {
    pub group: GroupId,
    /// The current voters, in ascending order.
    pub voters: Vec<NodeId>,
    /// The voters that are alive and up to date, in ascending order.
    pub whole: Vec<NodeId>,
    pub leader: Option<NodeId>,
    /// The usage of each replica.
    pub takes: Amounts,
    /// The additional CPU usage of the leader.
    pub leading: f64,
    /// The bytes per second that clients write to it.
    pub writes: f64,
    /// When a replica was last moved.
    pub moved_ms: u64,
    /// When the leader last changed.
    pub led_ms: u64,
}

/// The cooldown periods before a group is moved again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cooldowns {
    /// The cooldown after a replica has moved.
    pub replica_ms: u64,
    /// The cooldown after the leader has changed.
    pub leader_ms: u64,
}

impl Default for Cooldowns {
    fn default() -> Self {
        Self::after(600)
    }
}

impl Cooldowns {
    /// A cooldown of `seconds` after a replica move, and a tenth of that after a leader change.
    pub const fn after(seconds: u64) -> Self {
        Self { replica_ms: seconds * 1000, leader_ms: seconds * 100 }
    }
}

/// The planned moves, and the node utilization that they are based on.
#[derive(Clone, Debug, PartialEq)]
pub struct BalancePlan {
    /// The utilization of each node once all running moves have finished.
    pub nodes: Vec<NodeUsage>,
    /// The next moves: at most one leadership into each node, and one replica unless it lacks many.
    pub moves: Vec<BalanceMove>,
    /// The shards that overload their disks and are too large or too busy for any other, the most urgent first.
    pub splits: Vec<(GroupId, SplitReason)>,
}

/// Plans the next moves. `groups` must be sorted by ID. Groups without a report are not moved, and nodes without a
/// report receive nothing.
pub fn plan(
    layout: &Layout,
    nodes: &[NodeReport],
    groups: &[GroupReport],
    now_ms: u64,
    rests: Cooldowns,
) -> BalancePlan {
    let mut board = Board::new(layout, nodes, groups, now_ms, rests);
    let nodes = board.busy();
    let mut moves = mend(&mut board);
    // Move leaderships first, because they balance load without copying data.
    let leaders = pull(&mut board, MoveKind::Leader);
    moves.extend(if leaders.is_empty() { relay(&mut board) } else { leaders });
    let relief = board.relieve();
    moves.extend(relief.moves);
    moves.extend(pull(&mut board, MoveKind::Replica));
    moves.extend(scatter(&mut board));

    let mut splits = relief.splits;
    splits.retain(|(group, _)| moves.iter().all(|step| step.group != *group || step.what == MoveKind::Leader));
    BalancePlan { nodes, moves, splits }
}

/// Whether a group is moving to a node that is down, while all of its current voters are still cluster members. Such a
/// move can be cancelled.
pub fn is_stranded(layout: &Layout, place: &GroupPlacement, voters: &[NodeId], alive: impl Fn(NodeId) -> bool) -> bool {
    let silent = |wanted: &NodeId| !voters.contains(wanted) && !alive(*wanted);
    let known = |voter: &NodeId| layout.nodes.iter().any(|node| node.id == *voter);
    place.voters.iter().any(silent) && voters.len() >= place.voters.len() && voters.iter().all(known)
}

/// Moves replicas off draining nodes, and out of zones and machines that have more than their share. Drains choose
/// first, because during a pause the other moves are not made, and would take the same target in every round.
fn mend(board: &mut Board<'_>) -> Vec<BalanceMove> {
    let mut order = None;
    let mut moves = Vec::new();
    let mut misplaced: Vec<_> = (0..board.groups()).filter_map(|at| Some((at, board.misplaced(at)?))).collect();
    misplaced.sort_by_key(|(_, (_, why))| *why != MoveReason::Draining);
    for (group, (from, why)) in misplaced {
        let order = order.get_or_insert_with(|| board.by_score(MoveKind::Replica));
        let fit =
            |to| board.may_move(group, from, to) && (why == MoveReason::Draining || board.spreads(group, from, to));
        // The first test is much cheaper, and fails for most groups while many wait.
        if order.iter().copied().any(fit)
            && let Some(to) = board.home(group, from, fit)
        {
            moves.push(board.take(MoveKind::Replica, group, from, to, why));
        }
    }
    moves
}

/// Lets each node pull the replica or leadership that improves the score most.
fn pull(board: &mut Board<'_>, what: MoveKind) -> Vec<BalanceMove> {
    let order = board.by_score(what);
    let mut moves = Vec::new();
    for to in seekers(board, what, &order) {
        while board.takes_more(what, to)
            && let Some(CandidateMove { group, from, why, .. }) = choose(board, &order, what, to)
        {
            moves.push(board.take(what, group, from, to, why));
        }
    }
    moves
}

/// Separates nodes that share too many groups. The less loaded nodes each take one such replica, from the busiest node
/// that has one for them.
fn scatter(board: &mut Board<'_>) -> Vec<BalanceMove> {
    let (order, mut moves) = (board.by_score(MoveKind::Replica), Vec::new());
    let of_node = |&from: &usize| board.paired_groups(from).map(move |group| (group, from));
    let paired: Vec<(usize, usize)> = order.iter().rev().flat_map(of_node).collect();
    for &to in order.iter().take(order.len().div_ceil(2).min(SEEKERS)) {
        let fits = |&&(group, from): &&(usize, usize)| {
            board.may_move(group, from, to)
                && board.is_paired(group, from)
                && board.keeps_scatter(group, from, to)
                && board.keeps_spread(group, from, to)
        };
        if board.takes_more(MoveKind::Replica, to)
            && let Some(&(group, from)) = paired.iter().find(fits)
        {
            moves.push(board.take(MoveKind::Replica, group, from, to, MoveReason::Paired));
        }
    }
    moves
}

/// Moves leaderships in two hops, when no node with few leaderships shares a group with a node that has many. An
/// intermediate node takes a leadership from the busy node and hands one of its own to the idle node.
fn relay(board: &mut Board<'_>) -> Vec<BalanceMove> {
    for to in board.by_score(MoveKind::Leader) {
        if !board.leads_little(to) || !board.takes_more(MoveKind::Leader, to) {
            continue;
        }
        for (first, between) in board.leaderships_for(to) {
            let all = board.leaderships_for(between);
            let worth = all.iter().find(|(_, from)| *from != to && board.leads_more(*from, to));
            if let Some(&(second, from)) = worth.filter(|_| board.takes_more(MoveKind::Leader, between)) {
                let why = board.leading_more(from, to);
                let first = board.take(MoveKind::Leader, first, between, to, why);
                return vec![first, board.take(MoveKind::Leader, second, from, between, why)];
            }
        }
    }
    Vec::new()
}

/// The nodes that look for work: the least loaded ones, and the others in rotation.
fn seekers(board: &Board<'_>, what: MoveKind, order: &[usize]) -> Vec<usize> {
    let mut all: Vec<usize> =
        order.iter().copied().filter(|to| board.takes_more(what, *to) && board.is_behind(what, *to)).collect();
    if all.len() > 2 * SEEKERS {
        let others = &mut all[SEEKERS..];
        let turns = others.len().div_ceil(SEEKERS) as u64;
        // Stepping by the golden ratio gives every node a turn soon, however often the planner runs.
        let turn = u128::from((board.now_ms() / TURN_MS).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        others.rotate_left(((turn * u128::from(turns)) >> 64) as usize * SEEKERS);
        all.truncate(2 * SEEKERS);
    }
    all
}

struct CandidateMove {
    gain: f64,
    why: MoveReason,
    group: usize,
    from: usize,
}

fn choose(board: &Board<'_>, order: &[usize], what: MoveKind, to: usize) -> Option<CandidateMove> {
    let mut best: Option<CandidateMove> = None;
    let mut consider = |group, from| {
        if let Some((gain, why)) = board.gain(what, group, from, to)
            && best.as_ref().is_none_or(|best| gain > best.gain)
        {
            best = Some(CandidateMove { gain, why, group, from });
        }
    };
    match what {
        MoveKind::Replica => {
            let sources = || order.iter().rev().copied().filter(|from| *from != to && board.gives_more(*from));
            let near = sources().filter(|from| board.are_alike(*from, to)).take(SOURCES);
            for from in sources().take(SOURCES).chain(near).filter(|from| board.differ(what, *from, to)) {
                board
                    .held_by(from)
                    .filter(|group| board.may_move(*group, from, to) && board.keeps_spread(*group, from, to))
                    .filter(|group| board.keeps_scatter(*group, from, to) || board.is_full(from))
                    .for_each(|group| consider(group, from));
            }
        }
        MoveKind::Leader => {
            let led = board.leaderships_for(to).into_iter().filter(|(_, from)| board.differ(what, *from, to));
            led.for_each(|(group, from)| consider(group, from));
        }
    }
    best
}

/// The order of the resources in the arrays of a [`Board`].
const RESOURCES: [Resource; 5] =
    [Resource::Cpu, Resource::Memory, Resource::Disk, Resource::Replicas, Resource::Leaders];

#[cfg(test)]
mod tests;
