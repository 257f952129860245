//! Where replicas and leaders should be: a pure function of the layout and of what nodes report.
//!
//! [`board`] has the rules of a single move, this file the order in which nodes choose. The least busy one chooses first, and
//! pulls work from the busiest. [`demand`] makes reports of what was measured.

mod board;
pub mod demand;
pub mod split;

use holdfast_wire::balance::{Busy, Move, Resource, What, Why};
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::placement::GroupPlace;

use board::Board;

/// Sources that one node tries.
const SOURCES: usize = 6;
/// Nodes that look for something at once, and as many besides whose turn it is: so a look takes no longer the more there are.
const SEEKERS: usize = 48;
/// How long a turn is.
const TURN_MS: u64 = 10_000;

/// Amounts of what nodes have, and of what groups take.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Amounts {
    /// Thousandths of a core.
    pub cpu: f64,
    /// Bytes.
    pub memory: f64,
    /// Bytes.
    pub disk: f64,
}

/// A node that lives.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeReport {
    /// The node.
    pub node: NodeId,
    /// What fails together with it; empty: nothing.
    pub zone: String,
    /// Its share, compared with the others'.
    pub weight: u32,
    /// What it has; 0: not known.
    pub has: Amounts,
    /// What it takes for other things than its groups.
    pub other: Amounts,
    /// Whether it would keep a leadership.
    pub may_lead: bool,
}

/// A group.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupReport {
    /// The group.
    pub group: GroupId,
    /// Who votes there by now, ascending.
    pub voters: Vec<NodeId>,
    /// Those of them that live and have everything, ascending.
    pub whole: Vec<NodeId>,
    /// Who leads.
    pub leader: Option<NodeId>,
    /// What each replica takes.
    pub takes: Amounts,
    /// What CPU its leader takes besides.
    pub leading: f64,
    /// When a replica was last moved.
    pub moved_ms: u64,
    /// When it got its leader.
    pub led_ms: u64,
}

/// How long a group is left alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rests {
    /// After a replica has moved.
    pub replica_ms: u64,
    /// After its leader has changed.
    pub leader_ms: u64,
}

impl Default for Rests {
    fn default() -> Self {
        Self::after(600)
    }
}

impl Rests {
    /// So many seconds after a replica has moved, and a tenth of that after a leadership has.
    pub const fn after(seconds: u64) -> Self {
        Self { replica_ms: seconds * 1000, leader_ms: seconds * 100 }
    }
}

/// What is to be done, and for what.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The nodes as they will be when everything under way has happened.
    pub nodes: Vec<Busy>,
    /// What to do next: at most one replica and one leadership into each node.
    pub moves: Vec<Move>,
}

/// Looks once. Reports of groups ascend; nothing is moved of groups without one, or onto nodes without one.
pub fn plan(layout: &Layout, nodes: &[NodeReport], groups: &[GroupReport], now_ms: u64, rests: Rests) -> Plan {
    let mut board = Board::new(layout, nodes, groups, now_ms, rests);
    let nodes = board.busy();
    let mut moves = mend(&mut board);
    // Leaderships cost nothing to move: what they even out needs no bytes.
    let leaders = pull(&mut board, What::Leader);
    moves.extend(if leaders.is_empty() { relay(&mut board) } else { leaders });
    moves.extend(pull(&mut board, What::Replica));
    Plan { nodes, moves }
}

/// Whether a group is on its way to a node that does not live, while all who vote there now have their place in the cluster: it
/// may as well stay as it is.
pub fn is_stranded(layout: &Layout, place: &GroupPlace, voters: &[NodeId], alive: impl Fn(NodeId) -> bool) -> bool {
    let silent = |wanted: &NodeId| !voters.contains(wanted) && !alive(*wanted);
    let known = |voter: &NodeId| layout.nodes.iter().any(|node| node.id == *voter);
    place.voters.iter().any(silent) && voters.len() >= place.voters.len() && voters.iter().all(known)
}

/// Moves replicas off nodes that are to have none, and out of zones that have more than their share.
fn mend(board: &mut Board<'_>) -> Vec<Move> {
    let mut order = None;
    let mut moves = Vec::new();
    for group in 0..board.groups() {
        let Some((from, why)) = board.misplaced(group) else { continue };
        let order = order.get_or_insert_with(|| board.by_score(What::Replica));
        let fit = |to: &&usize| {
            board.may_move(group, from, **to) && (why == Why::Draining || board.spreads(group, from, **to))
        };
        if let Some(to) = order.iter().find(fit).copied() {
            moves.push(board.take(What::Replica, group, from, to, why));
        }
    }
    moves
}

/// Lets each node pull what improves the score most.
fn pull(board: &mut Board<'_>, what: What) -> Vec<Move> {
    let order = board.by_score(what);
    let mut moves = Vec::new();
    for to in seekers(board, what, &order) {
        if board.takes_more(what, to)
            && let Some(Offer { group, from, why, .. }) = choose(board, &order, what, to)
        {
            moves.push(board.take(what, group, from, to, why));
        }
    }
    moves
}

/// Where nobody who leads little holds a group of one who leads much, another takes over there and gives one of its own.
fn relay(board: &mut Board<'_>) -> Vec<Move> {
    for to in board.by_score(What::Leader) {
        if !board.leads_little(to) || !board.takes_more(What::Leader, to) {
            continue;
        }
        for (first, between) in board.leaderships_for(to) {
            let all = board.leaderships_for(between);
            let worth = all.iter().find(|(_, from)| *from != to && board.leads_more(*from, to));
            if let Some(&(second, from)) = worth.filter(|_| board.takes_more(What::Leader, between)) {
                let why = board.leading_more(from, to);
                let first = board.take(What::Leader, first, between, to, why);
                return vec![first, board.take(What::Leader, second, from, between, why)];
            }
        }
    }
    Vec::new()
}

/// The nodes that look for something: the least busy ones, and the others in turn.
fn seekers(board: &Board<'_>, what: What, order: &[usize]) -> Vec<usize> {
    let mut all: Vec<usize> =
        order.iter().copied().filter(|to| board.takes_more(what, *to) && board.is_behind(what, *to)).collect();
    if all.len() > 2 * SEEKERS {
        let others = &mut all[SEEKERS..];
        let turns = others.len().div_ceil(SEEKERS) as u64;
        // By the golden ratio, so that everybody soon has a turn however often somebody looks.
        let turn = u128::from((board.now_ms() / TURN_MS).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        others.rotate_left(((turn * u128::from(turns)) >> 64) as usize * SEEKERS);
        all.truncate(2 * SEEKERS);
    }
    all
}

struct Offer {
    gain: f64,
    why: Why,
    group: usize,
    from: usize,
}

fn choose(board: &Board<'_>, order: &[usize], what: What, to: usize) -> Option<Offer> {
    let mut best: Option<Offer> = None;
    let mut consider = |group, from| {
        if let Some((gain, why)) = board.gain(what, group, from, to)
            && best.as_ref().is_none_or(|best| gain > best.gain)
        {
            best = Some(Offer { gain, why, group, from });
        }
    };
    match what {
        What::Replica => {
            let sources = || order.iter().rev().copied().filter(|from| *from != to && board.gives_more(*from));
            // Within a zone a replica can always move.
            let near = sources().filter(|from| board.share_a_zone(*from, to)).take(SOURCES);
            for from in sources().take(SOURCES).chain(near).filter(|from| board.differ(what, *from, to)) {
                board
                    .held_by(from)
                    .filter(|group| board.may_move(*group, from, to))
                    .for_each(|group| consider(group, from));
            }
        }
        What::Leader => {
            let led = board.leaderships_for(to).into_iter().filter(|(_, from)| board.differ(what, *from, to));
            led.for_each(|(group, from)| consider(group, from));
        }
    }
    best
}

/// In which order resources stand in the arrays of a [`Board`].
const RESOURCES: [Resource; 5] =
    [Resource::Cpu, Resource::Memory, Resource::Disk, Resource::Replicas, Resource::Leaders];

#[cfg(test)]
mod tests;
