//! Wall clocks that go wrong, and a true time that leaps forward.

use std::collections::BTreeSet;

use super::processes::black_out;
use super::{Fault, Strike, running};
use crate::sim::cluster::{Cluster, name};
use crate::sim::plan::{Kind, Setting};

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const YEAR_MS: i64 = 365 * 24 * HOUR_MS;
/// The time that nodes get to start after the last fault, in milliseconds.
pub(super) const CORRECTED_AFTER_MS: u64 = 1000;

impl Strike<'_, '_> {
    /// Sets the clock of one machine, which is the same throughout a run.
    fn set_clock(&mut self, skew_ms: i64) -> usize {
        let cluster = &self.site.cluster;
        let wrong = (cluster.plan.seed % cluster.plan[Setting::Nodes]) as usize;
        cluster.machines[wrong].clock.jump(skew_ms);
        wrong
    }

    /// Often all machines lose power at that moment, and one with the right time returns late.
    pub(super) fn skew(&mut self) -> Option<Fault> {
        let far_ms = if self.site.cluster.plan.outvotes_clocks() { YEAR_MS } else { HOUR_MS };
        let skew_ms = *self.rng.pick(&[far_ms, -far_ms, -far_ms, HOUR_MS, -2 * MINUTE_MS, 0]);
        let wrong = self.set_clock(skew_ms);
        let event = format!("the clock of {} is {skew_ms} ms off", name(wrong));
        if self.rng.percent(50) {
            return Some(Fault::new(event, 0));
        }

        let cluster = &mut *self.site.cluster;
        let late = (wrong + 1) % cluster.machines.len();
        let outage_ms = cluster.plan[Setting::OutageMs] + self.outage_ms / 2;
        black_out(cluster, &running(cluster), 100, self.rng);
        cluster.take_down(late, outage_ms);
        Some(Fault::new(format!("{event} after a power cut, and {} is down for {outage_ms} ms", name(late)), outage_ms))
    }

    /// When the node returns, its files are older than the upload timeout, by elapsed time or by its clock.
    pub(super) fn absence(&mut self) -> Option<Fault> {
        let plan = &self.site.cluster.plan;
        let upload_max_ms = 1000 * plan[Setting::UploadMaxSeconds];
        let is_long = upload_max_ms <= 6 * plan[Setting::OutageMs] && self.rng.percent(15);
        let outage_ms = self.outage_ms + if is_long { upload_max_ms } else { plan[Setting::OutageMs] };

        let skew_ms = if is_long { 0 } else { 25 * HOUR_MS };
        let at = self.set_clock(skew_ms);
        self.site.cluster.take_down(at, outage_ms);
        let event = format!("{} is down for {outage_ms} ms, and its clock is then {skew_ms} ms off", name(at));
        Some(Fault::new(event, outage_ms))
    }

    /// A suspension fires the timers of running processes, and a restart those that are stored.
    pub(super) fn leap(&mut self) -> Option<Fault> {
        let cluster = &mut *self.site.cluster;
        let restarts = self.rng.percent(50);
        let minutes =
            *self.rng.pick(if restarts { &[11, 4 * 60, 25 * 60, 8 * 24 * 60] } else { &[2, 11, 35, 25 * 60] });
        let ms = minutes * MINUTE_MS as u64;
        // A feed may drop changes after an hour.
        if cluster.plan.has(Kind::Feed) && cluster.leapt_ms + ms > HOUR_MS as u64 / 2 {
            return None;
        }

        cluster.leap(ms, restarts);
        Some(Fault::new(format!("{minutes} minutes pass, with a restart: {restarts}"), 100))
    }
}

/// Between faults, a clock stays wrong only while enough physical machines outvote it, so that writes resume.
pub(super) fn correct(cluster: &Cluster) {
    let Some(wrong) = cluster.machines.iter().find(|machine| machine.clock.is_wrong()) else { return };
    let members = cluster.enabled_machines().filter(|at| !cluster.statuses(*at).is_empty());
    let machines: BTreeSet<_> = members.map(|at| cluster.plan.domain(at)[1].map_or(at, usize::from)).collect();
    if 2 * machines.len() <= cluster.machines.len() + 2 {
        wrong.clock.jump(0);
        cluster.journal.note("the clocks are corrected");
    }
}
