//! Wall clocks that go wrong.

use super::{Adversary, Event};
use crate::sim::cluster::{Cluster, name};

const YEAR_MS: i64 = 365 * 86_400_000;
/// The time that nodes get to start after the last fault.
const RESTART_MS: u64 = 1000;

impl Adversary {
    /// Sets the clock of one machine, which is the same throughout a run. Often all machines lose power at that moment,
    /// and one with the right time returns late.
    pub(super) fn skew_minority(&mut self, cluster: &mut Cluster, now: u64) -> Event {
        let count = cluster.machines.len();
        let wrong = cluster.setup.seed as usize % count;
        let skew_ms = *self.rng.pick(&[YEAR_MS, -YEAR_MS, -YEAR_MS, 3_600_000, -120_000, 0]);
        cluster.machines[wrong].clock.jump(skew_ms);
        let event = format!("the clock of {} is {skew_ms} ms off", name(wrong));
        if self.rng.percent(40) {
            return event;
        }

        let late = (wrong + 1) % count;
        let outage = 2500 + self.rng.below(1500);
        for at in 0..count {
            cluster.cut_power(at, false, &mut self.rng);
            self.down.push((at, now + if at == late { outage } else { 100 }));
        }
        format!("{event} after a power cut, and {} is down for {outage} ms", name(late))
    }

    /// After the faults, a clock stays wrong only while a majority with the right time runs, so that writes resume.
    pub fn correct_clocks(&self, cluster: &Cluster) -> Option<Event> {
        self.relented_ms.filter(|ended| cluster.now_ms() >= ended + RESTART_MS)?;
        let wrong = cluster.machines.iter().filter(|machine| machine.clock.is_wrong()).count();
        let is_member =
            |at: &usize| cluster.machines[*at].node.lock().as_ref().is_some_and(|it| !it.statuses().is_empty());
        if wrong == 0 || 2 * cluster.enabled_machines().filter(is_member).count() > cluster.machines.len() + 2 * wrong {
            return None;
        }

        cluster.machines.iter().for_each(|machine| machine.clock.jump(0));
        Some("the clocks are corrected".to_owned())
    }
}

/// Sets one clock and corrects the others. With several wrong clocks, a small cluster would have little left to test.
pub(super) fn skew_only(cluster: &Cluster, wrong: usize, skew_ms: i64) {
    for (at, machine) in cluster.machines.iter().enumerate() {
        machine.clock.jump(if at == wrong { skew_ms } else { 0 });
    }
}
