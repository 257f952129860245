//! Derives the cluster time from the clocks of the nodes. Each machine has one vote.

use std::collections::BTreeMap;

use holdfast_wire::balance::FailureDomain;
use holdfast_wire::seam::{TimeBounds, split_disk};

use crate::membership::SUSPECT_AFTER;

/// What is known about the time, in Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterTime {
    /// So many machines agree that a minority of wrong clocks cannot explain it.
    Agreed(u64),
    /// The known clocks agree, but they are those of a minority.
    Unconfirmed(u64),
    /// The known clocks disagree, and no time has a majority.
    Disputed(TimeBounds),
}

/// One node of the layout.
#[derive(Clone, Copy, Debug)]
pub struct NodeClock<'a> {
    pub address: &'a str,
    pub domain: Option<&'a FailureDomain>,
    /// `None` if its clock has never been read.
    pub shown: Option<ShownTime>,
}

/// What a clock shows now, extrapolated from a heartbeat of this age.
#[derive(Clone, Copy, Debug)]
pub struct ShownTime {
    pub unix_ms: u64,
    pub age_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MachineKey<'a> {
    Named { zone: &'a str, machine: &'a str },
    PeerPort(&'a str),
}

impl ClusterTime {
    /// Returns `None` if no clock is known.
    pub fn of(nodes: &[NodeClock<'_>], tolerance_ms: u64) -> Option<Self> {
        let machines = by_machine(nodes);
        let mut votes: Vec<u64> = machines.values().filter_map(|times| vote_of(times)).collect();
        let median_ms = lower_median(&mut votes)?;

        let agreeing = votes.iter().filter(|vote| vote.abs_diff(median_ms) <= tolerance_ms).count();
        if 2 * agreeing > machines.len() {
            return Some(Self::Agreed(median_ms));
        }
        if agreeing < votes.len() {
            return Some(Self::Disputed(TimeBounds { earliest_ms: *votes.first()?, latest_ms: *votes.last()? }));
        }

        // The larger of two machines has a quorum on its own, and must go on freeing space.
        let known_nodes = nodes.iter().filter(|node| node.shown.is_some()).count();
        let is_larger_half = 2 * agreeing == machines.len() && 2 * known_nodes > nodes.len();
        Some(if is_larger_half { Self::Agreed(median_ms) } else { Self::Unconfirmed(median_ms) })
    }

    /// The time, or the earliest one in a dispute.
    pub fn earliest_ms(self) -> u64 {
        match self {
            Self::Agreed(time_ms) | Self::Unconfirmed(time_ms) => time_ms,
            Self::Disputed(bounds) => bounds.earliest_ms,
        }
    }
}

/// The disks behind one peer port are on one machine, even if not all of them have reported its name.
fn by_machine<'a>(nodes: &[NodeClock<'a>]) -> BTreeMap<MachineKey<'a>, Vec<ShownTime>> {
    let mut names = BTreeMap::new();
    for node in nodes {
        if let Some(FailureDomain { zone, machine }) = node.domain.filter(|domain| !domain.machine.is_empty()) {
            names.insert(split_disk(node.address).0, MachineKey::Named { zone, machine });
        }
    }

    let mut machines: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for node in nodes {
        let (port, _) = split_disk(node.address);
        let machine = names.get(port).copied().unwrap_or(MachineKey::PeerPort(port));
        machines.entry(machine).or_default().extend(node.shown);
    }
    machines
}

/// A machine's clock may have been set since some of its nodes went down, so only its newest heartbeats count.
fn vote_of(times: &[ShownTime]) -> Option<u64> {
    let age_max_ms = times.iter().map(|shown| shown.age_ms).min()? + SUSPECT_AFTER.as_millis() as u64;
    let recent = times.iter().filter(|shown| shown.age_ms <= age_max_ms);
    lower_median(&mut recent.map(|shown| shown.unix_ms).collect::<Vec<_>>())
}

/// Sorts `times`.
fn lower_median(times: &mut [u64]) -> Option<u64> {
    times.sort_unstable();
    times.get(times.len().checked_sub(1)? / 2).copied()
}
