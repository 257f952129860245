//! Relieves the disks that have much more than their share of the bytes or of the writes.
//!
//! Both pressures follow one rule. A disk above its limit gives shards to the least loaded disks that stay within that
//! limit, and a shard that fits on none of them is split. These moves are cheap only while the shard is small, so they
//! skip the cooldown and may exchange all voters at once.

use holdfast_wire::balance::{BalanceMove, MoveKind, MoveReason};
use holdfast_wire::id::GroupId;
use holdfast_wire::split::SplitReason;

use super::resources::{DISK, percent};
use super::{Board, START};
use crate::plan::GroupReport;
use crate::plan::targets::FULL;

const MIB: f64 = (1 << 20) as f64;
/// A node with fewer bytes needs no relief, and a shard with fewer is not split.
const BYTES_MIN: f64 = 16.0 * MIB;
/// The most replicas that leave a node for its relief at the same time.
const LEAVING_MAX: u32 = 8;

/// A disk below this utilization has no more than its share, however empty the others are.
const FILL_MIN: f64 = 0.25;
/// A shard that takes less of a disk is not split for its bytes.
const FINEST_FILL: f64 = 0.05;
/// The cooldown is skipped for a disk that would be full after this many seconds of writes.
const FILLING_SECONDS: f64 = 3600.0;

/// A disk is loaded if it is busy for this part of the time, with at least [`WRITES_MIN`] bytes per second.
const BUSY: f64 = 0.5;
const WRITES_MIN: f64 = MIB / 8.0;
/// It is also loaded with this many bytes per second, however fast it is.
const WRITES_HIGH: f64 = 64.0 * MIB;
/// The limit of a loaded disk, as a multiple of the mean writes.
const WRITES_ABOVE_MEAN: f64 = 1.25;
/// The same while some disk has almost no writes.
const WRITES_ABOVE_MEAN_WITH_IDLE: f64 = 1.15;
/// Rates vary, so relief begins only this far above the limit, and other moves stay twice as far below it.
const WRITES_MARGIN: f64 = 0.05;
/// It keeps at least this part of its writes, so that they spread in steps, and no further than they load the disks.
const WRITES_KEPT: f64 = 0.375;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Pressure {
    /// Measured as the utilization of a disk.
    Bytes,
    /// Measured in bytes per second.
    Writes,
}

/// The bytes per second that clients write to the groups of each node.
#[derive(Default)]
pub struct WriteLoads {
    /// To the groups in which it votes now.
    current: Vec<f64>,
    /// To those that it has when all moves have finished.
    planned: Vec<f64>,
    mean: f64,
    /// The multiple of the mean that a loaded disk may have.
    above_mean: f64,
    /// The number of nodes that are alive and not being drained.
    open_nodes: usize,
}

impl WriteLoads {
    pub fn of(board: &Board<'_>) -> Self {
        let mut current = vec![0.0; board.nodes.len()];
        let mut planned = current.clone();
        for group in &board.groups {
            let Some(report) = group.report else { continue };
            report
                .voters
                .iter()
                .filter_map(|voter| board.numbers.get(*voter))
                .for_each(|at| current[at] += report.writes);
            group.voters.iter().for_each(|at| planned[*at] += report.writes);
        }

        let open_nodes = board.nodes.iter().filter(|node| node.open).count();
        let mean = planned.iter().sum::<f64>() / open_nodes.max(1) as f64;
        let has_idle = board.nodes.iter().zip(&planned).any(|(node, writes)| node.open && *writes < mean / 10.0);
        let above_mean = if has_idle { WRITES_ABOVE_MEAN_WITH_IDLE } else { WRITES_ABOVE_MEAN };
        Self { current, planned, mean, above_mean, open_nodes }
    }

    pub fn shift(&mut self, from: usize, to: usize, writes: f64) {
        self.planned[from] -= writes;
        self.planned[to] += writes;
    }
}

/// What relieves the overloaded disks.
#[derive(Default)]
pub struct Relief {
    pub moves: Vec<BalanceMove>,
    pub splits: Vec<(GroupId, SplitReason)>,
}

impl<'a> Board<'a> {
    /// Plans the relief, and applies its moves to the model.
    pub fn relieve(&mut self) -> Relief {
        let mut relief = Relief::default();
        for pressure in [Pressure::Bytes, Pressure::Writes] {
            let mut unmoved = Vec::new();
            for (group, report) in self.pressing_shards(pressure) {
                let moves = self.move_away(pressure, group, report);
                unmoved.extend(moves.is_empty().then_some((group, report)));
                relief.moves.extend(moves);
            }

            for (group, report) in unmoved {
                let is_new = relief.splits.iter().all(|(known, _)| *known != report.group);
                let reason = self.split_reason(pressure, group, report).filter(|_| is_new);
                relief.splits.extend(reason.map(|reason| (report.group, reason)));
            }
        }
        relief
    }

    /// Whether another move of the replica on `from` would delay the relief from writes, or make `to` need it.
    pub(super) fn hinders_relief(&self, group: usize, from: usize, to: usize) -> bool {
        let Some(report) = self.groups[group].report.filter(|report| self.can_spread_writes(report)) else {
            return false;
        };
        let writes = self.writes.planned[to] + report.writes;
        // The source's disk tells how much time a byte takes.
        let busy = self.busy_part(from) * writes / self.writes.current[from].max(1.0);
        let limit = (1.0 - 2.0 * WRITES_MARGIN) * self.writes.above_mean * self.writes.mean;
        let awaits_relief = self.is_worth_moving(Pressure::Writes, report, from)
            && self.groups[group].voters.iter().any(|at| self.is_overloaded(Pressure::Writes, *at));
        awaits_relief || is_loaded(writes, busy) && writes / self.nodes[to].share > limit
    }

    /// Writes are spread only if a shard leaves at least half of the disks idle.
    fn can_spread_writes(&self, report: &GroupReport) -> bool {
        report.writes > 0.0 && self.writes.open_nodes >= 2 * report.voters.len()
    }

    fn busy_part(&self, node: usize) -> f64 {
        self.nodes[node].report.map_or(0.0, |report| report.busy)
    }

    /// The shards that are at rest and have an overloaded voter. Those that relieve it most come first, and of those the
    /// ones that are cheapest to copy.
    fn pressing_shards(&self, pressure: Pressure) -> Vec<(usize, &'a GroupReport)> {
        let is_pressing = |group: usize, report: &GroupReport| {
            let voters = &self.groups[group].voters;
            let stays = |at: &usize| self.nodes[*at].open && report.voters.contains(&self.nodes[*at].id);
            report.group != GroupId::ROOT
                && voters.iter().any(|at| self.is_overloaded(pressure, *at))
                && (pressure == Pressure::Bytes || self.can_spread_writes(report))
                && voters.len() == report.voters.len()
                && voters.iter().all(stays)
                // An overloaded voter is often behind.
                && 2 * report.whole.len() > voters.len()
        };
        let benefit = |report: &GroupReport| match pressure {
            Pressure::Bytes => report.takes.disk,
            Pressure::Writes => report.writes * report.writes / report.takes.disk.max(1.0),
        };

        let reported = self.groups.iter().enumerate().filter_map(|(at, group)| Some((at, group.report?)));
        let mut shards: Vec<_> = reported.filter(|&(group, report)| is_pressing(group, report)).collect();
        shards.sort_by(|(_, a), (_, b)| benefit(b).total_cmp(&benefit(a)));
        shards
    }

    /// Moves a shard's replicas off the overloaded disks, as far as they fit on others that are ready.
    fn move_away(&mut self, pressure: Pressure, group: usize, report: &GroupReport) -> Vec<BalanceMove> {
        let mut moves = Vec::new();
        for from in self.groups[group].voters.clone() {
            let is_urgent = pressure == Pressure::Writes || self.is_filling(from);
            let is_worthwhile = self.is_worth_moving(pressure, report, from);
            let may_leave = self.nodes[from].leaving < LEAVING_MAX;
            if !(is_urgent && is_worthwhile && may_leave && self.is_overloaded(pressure, from)) {
                continue;
            }

            // A voter that this plan has just removed cannot take another's place.
            let is_ready =
                |to: &usize| self.takes_more(MoveKind::Replica, *to) && !report.voters.contains(&self.nodes[*to].id);
            let homes = self.homes(pressure, group, from, 1.0).filter(is_ready);
            let Some(to) = homes.min_by(|a, b| self.level(pressure, *a).total_cmp(&self.level(pressure, *b))) else {
                continue;
            };
            let why = match pressure {
                Pressure::Bytes => self.busier(DISK, from, to),
                Pressure::Writes => MoveReason::Writes,
            };
            moves.push(self.take(MoveKind::Replica, group, from, to, why));
        }
        moves
    }

    /// Why a shard has to be split, if it fits nowhere although a part of it would.
    fn split_reason(&self, pressure: Pressure, group: usize, report: &GroupReport) -> Option<SplitReason> {
        let needs_split = |from: &usize| {
            let finest_part = self.finest(pressure, *from) / self.amount(pressure, report, *from);
            let fits = |part: f64| self.homes(pressure, group, *from, part).next().is_some();
            self.is_overloaded(pressure, *from) && finest_part < 1.0 && !fits(1.0) && fits(finest_part)
        };
        let voters = self.groups[group].voters.iter().copied().filter(|_| report.takes.disk >= BYTES_MIN);
        let from = voters.filter(needs_split).max_by_key(|from| self.is_full(*from))?;

        let share = percent(report.takes.disk / self.nodes[from].has[DISK]);
        Some(match pressure {
            Pressure::Bytes if self.is_full(from) => SplitReason::FullDisk(share),
            Pressure::Bytes => SplitReason::Share(share),
            Pressure::Writes => SplitReason::Writes(report.writes as u64),
        })
    }

    /// The nodes that could take this `part` of the replica on `from` and stay within the limits.
    fn homes(&self, pressure: Pressure, group: usize, from: usize, part: f64) -> impl Iterator<Item = usize> {
        let fits = move |report: &GroupReport, to: usize| {
            let within = |kind| self.level(kind, to) + part * self.amount(kind, report, to) <= self.limit(kind, from);
            // Room comes first, so that the two pressures never undo each other's moves.
            self.nodes[to].open
                && within(Pressure::Bytes)
                && within(pressure)
                && !self.groups[group].voters.contains(&to)
                && self.targets.has_room(self.nodes[to].id, part * report.takes.disk)
                && self.keeps_spread(group, from, to)
        };
        (0..self.nodes.len()).filter(move |to| self.groups[group].report.is_some_and(|report| fits(report, *to)))
    }

    fn is_worth_moving(&self, pressure: Pressure, report: &GroupReport, from: usize) -> bool {
        self.amount(pressure, report, from) >= self.finest(pressure, from) / 4.0
    }

    fn is_overloaded(&self, pressure: Pressure, node: usize) -> bool {
        let level = self.level(pressure, node);
        let limit = self.limit(pressure, node);
        let needs_relief = match pressure {
            Pressure::Bytes => level > limit || self.is_full(node),
            Pressure::Writes => {
                level > (1.0 + WRITES_MARGIN) * limit && is_loaded(self.writes.current[node], self.busy_part(node))
            }
        };
        needs_relief && self.nodes[node].taken[DISK] >= BYTES_MIN
    }

    fn is_filling(&self, node: usize) -> bool {
        let bytes = self.nodes[node].taken[DISK] + FILLING_SECONDS * self.writes.planned[node];
        bytes > FULL * self.nodes[node].has[DISK]
    }

    /// A node's load, relative to its weight.
    fn level(&self, pressure: Pressure, node: usize) -> f64 {
        match pressure {
            Pressure::Bytes => self.nodes[node].used[DISK],
            Pressure::Writes => self.writes.planned[node] / self.nodes[node].share,
        }
    }

    /// What one replica adds to the [level](Self::level) of a node.
    fn amount(&self, pressure: Pressure, report: &GroupReport, node: usize) -> f64 {
        let node = &self.nodes[node];
        match pressure {
            Pressure::Bytes => node.using(DISK, report.takes.disk) - node.used[DISK],
            Pressure::Writes => report.writes / node.share,
        }
    }

    /// The level to which a node is relieved, and up to which others take its shards.
    fn limit(&self, pressure: Pressure, node: usize) -> f64 {
        match pressure {
            Pressure::Bytes => FILL_MIN.max(self.mean[DISK] + START),
            Pressure::Writes => {
                let kept = WRITES_KEPT * self.writes.current[node] / self.nodes[node].share;
                kept.max(self.writes.above_mean * self.writes.mean)
            }
        }
    }

    /// The amount up to which a shard is not split. It fits on any disk that has the mean.
    fn finest(&self, pressure: Pressure, node: usize) -> f64 {
        match pressure {
            Pressure::Bytes => FINEST_FILL,
            Pressure::Writes => (1.0 - 1.0 / self.writes.above_mean) * self.limit(pressure, node),
        }
    }
}

fn is_loaded(writes: f64, busy: f64) -> bool {
    writes >= WRITES_HIGH || writes >= WRITES_MIN && busy >= BUSY
}
