//! Power cuts. Most of them wait for a write to the log that they can tear.

use holdfast_replica::file::{SECTOR, SimulatedFiles};

use super::{Adversary, Event, segments};
use crate::sim::cluster::{Cluster, name};

/// How long a cut waits for such a write, in milliseconds.
const AIM_MS: u64 = 400;

/// A power cut that has been decided on.
pub(super) struct PlannedCut {
    /// The machine whose log is watched. Those that follow it may lose their power too.
    first: usize,
    outage_ms: u64,
    latest_ms: u64,
}

impl Adversary {
    pub(super) fn plan_power_cut(&mut self, first: usize, outage_ms: u64, now: u64) {
        let latest_ms = if outage_ms.is_multiple_of(4) { now } else { now + AIM_MS };
        self.planned_cut = Some(PlannedCut { first, outage_ms, latest_ms });
    }

    pub(super) fn cut_power_if_due(&mut self, cluster: &mut Cluster, now: u64) -> Option<Event> {
        let is_due = |cut: &mut PlannedCut| now >= cut.latest_ms || can_tear_log(&cluster.machines[cut.first].disk);
        let PlannedCut { first, outage_ms, .. } = self.planned_cut.take_if(is_due)?;

        let count = cluster.machines.len();
        let how_many = 1 + self.rng.below(count as u64) as usize;
        let torn = self.rng.percent(75);
        let mut names = Vec::new();
        let on = (first..count).chain(0..first).filter(|at| !self.is_down(cluster, *at));
        for at in on.take(how_many).collect::<Vec<_>>() {
            cluster.cut_power(at, torn, &mut self.rng);
            self.down.push((at, now + outage_ms + self.rng.below(300)));
            names.push(name(at));
        }

        self.installed += 1;
        Some(format!("{} loses power for {outage_ms} ms, torn: {torn}", names.join(" ")))
    }
}

/// Whether an unsynced write has changed several sectors of the log.
fn can_tear_log(disk: &SimulatedFiles) -> bool {
    segments(disk).iter().filter(|path| !disk.is_synced(path)).any(|path| {
        let Some((durable, current)) = disk.durable_bytes_of(path).zip(disk.bytes_of(path)) else { return false };
        durable.chunks(SECTOR).zip(current.chunks(SECTOR)).filter(|(old, new)| old != new).nth(1).is_some()
    })
}
