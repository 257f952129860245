//! Derives the cluster time from the clocks of the nodes. Each machine has one vote.

use std::collections::BTreeMap;

use holdfast_wire::balance::FailureDomain;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::seam::{TimeBounds, split_disk};

use crate::membership::SUSPECT_AFTER;

/// The age up to which a reading counts as that of a running machine.
const LIVE_MS: u64 = 5_000;

/// What is known about the time, in Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterTime {
    /// More than half of the machines agree.
    Agreed(u64),
    /// The known clocks agree, but they are too few.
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
        let votes: Vec<ShownTime> = machines.values().filter_map(|times| vote_of(times)).collect();
        let mut times: Vec<u64> = votes.iter().map(|vote| vote.unix_ms).collect();
        let median_ms = lower_median(&mut times)?;
        let agrees = |vote: &ShownTime| vote.unix_ms.abs_diff(median_ms) <= tolerance_ms;

        // An old reading is only as good as the monotonic clock of this process, so it cannot outvote a live machine.
        let is_live = |vote: &ShownTime| vote.age_ms <= LIVE_MS;
        let is_contested = votes.iter().any(|vote| is_live(vote) && !agrees(vote));
        let support = votes.iter().filter(|vote| agrees(vote) && (is_live(vote) || !is_contested)).count();

        Some(if 2 * support > machines.len() {
            Self::Agreed(median_ms)
        } else if votes.iter().all(agrees) {
            Self::Unconfirmed(median_ms)
        } else {
            Self::Disputed(TimeBounds { earliest_ms: *times.first()?, latest_ms: *times.last()? })
        })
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
        let machine = if PlantedBug::ClocksByDisk.is_planted() { MachineKey::PeerPort(node.address) } else { machine };
        machines.entry(machine).or_default().extend(node.shown);
    }
    machines
}

/// A machine's clock may have been set since some of its nodes went down, so only its newest heartbeats count.
fn vote_of(times: &[ShownTime]) -> Option<ShownTime> {
    let age_ms = times.iter().map(|shown| shown.age_ms).min()?;
    let recent = times.iter().filter(|shown| shown.age_ms - age_ms <= SUSPECT_AFTER.as_millis() as u64);
    let unix_ms = lower_median(&mut recent.map(|shown| shown.unix_ms).collect::<Vec<_>>())?;
    Some(ShownTime { unix_ms, age_ms })
}

/// Sorts `times`.
fn lower_median(times: &mut [u64]) -> Option<u64> {
    times.sort_unstable();
    times.get(times.len().checked_sub(1)? / 2).copied()
}
