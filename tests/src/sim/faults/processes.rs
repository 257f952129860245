//! Processes that die, pause or hand over, and machines that lose power at aimed moments.

use holdfast_replica::file::{SECTOR, SimulatedFiles};
use holdfast_replica::node::SplitStep;
use holdfast_wire::heartbeat::RaftRole;
use holdfast_wire::request::Request;
use holdfast_wire::service::Body;

use super::{Fault, Strike, devices, leaders, running, segments};
use crate::rng::Rng;
use crate::sim::cluster::{Cluster, name, names};

/// How long a power cut waits for its moment, in milliseconds.
const AIM_MS: u64 = 400;
const SPLIT_STEPS: [SplitStep; 5] =
    [SplitStep::Ordered, SplitStep::Preparing, SplitStep::Decided, SplitStep::Applied, SplitStep::Started];

/// Cuts the power of machines, each for `outage_ms` or somewhat longer.
pub(super) fn black_out(cluster: &mut Cluster, machines: &[usize], outage_ms: u64, rng: &mut Rng) -> Option<Fault> {
    let is_torn = rng.percent(70);
    let spread_ms = 1 + outage_ms / 4;
    for &at in machines {
        cluster.cut_power(at, is_torn, rng);
        cluster.take_down(at, outage_ms + rng.below(spread_ms));
    }

    let event = format!("{} loses power for {outage_ms} ms, torn: {is_torn}", names(machines));
    Some(Fault::new(event, outage_ms + spread_ms))
}

/// Waits for `ticks` more ticks once `has_come` has been true.
fn delayed(mut ticks: u64, mut has_come: impl FnMut(&Cluster) -> bool) -> impl FnMut(&Cluster) -> bool {
    let mut has_begun = false;
    move |cluster| {
        has_begun = has_begun || has_come(cluster);
        let is_due = has_begun && ticks == 0;
        ticks -= u64::from(has_begun && !is_due);
        is_due
    }
}

/// Whether an unsynced write has changed several sectors of the log.
fn can_tear_log(disk: &SimulatedFiles) -> bool {
    segments(disk).iter().filter(|path| !disk.is_synced(path)).any(|path| {
        let Some((durable, current)) = disk.durable_bytes_of(path).zip(disk.bytes_of(path)) else { return false };
        durable.chunks(SECTOR).zip(current.chunks(SECTOR)).filter(|(old, new)| old != new).nth(1).is_some()
    })
}

impl Strike<'_, '_> {
    pub(super) fn kill(&mut self) -> Option<Fault> {
        self.site.cluster.take_down(self.at, self.outage_ms);
        Some(Fault::new(format!("{} is killed for {} ms", name(self.at), self.outage_ms), self.outage_ms))
    }

    pub(super) fn stop(&mut self) -> Option<Fault> {
        let at = self.at;
        let life = self.site.cluster.machines[at].lives;
        self.site.cluster.node_id(at)?;
        self.site.cluster.terminate(at);

        // Kubernetes kills a process that has not stopped after its grace period.
        let has_restarted = move |cluster: &Cluster| cluster.machines[at].lives > life;
        let fault = Fault::new(format!("{} is told to stop", name(at)), 5000).or_until(has_restarted);
        Some(fault.undone_by(move |cluster| {
            if !has_restarted(cluster) {
                cluster.take_down(at, 0);
            }
        }))
    }

    pub(super) fn kill_gateway(&mut self) -> Option<Fault> {
        let gateway = self.rng.below(self.site.cluster.gateways.len() as u64) as usize;
        self.site.cluster.restart_gateway(gateway);
        Some(Fault::new(format!("g{} is killed and restarts", gateway + 1), 0))
    }

    pub(super) fn pause(&mut self) -> Option<Fault> {
        let at = self.at;
        let ms = self.outage_ms;
        self.site.cluster.machines[at].host.is_paused = true;
        Some(Fault::new(format!("{} is paused for {ms} ms", name(at)), ms).undone_by(move |cluster| {
            cluster.machines[at].host.is_paused = false;
            // The watchdog does not blame the disk for a pause.
            cluster.machines[at].device.hung_ms += ms;
        }))
    }

    pub(super) fn transfer(&mut self) -> Option<Fault> {
        let cluster = &self.site.cluster;
        let mut led = cluster.statuses(self.at);
        led.retain(|status| status.role == RaftRole::Leader && status.voters.len() > 1);
        let status = led.get(self.rng.below(led.len().max(1) as u64) as usize)?;
        let (group, to) = (status.group, *status.voters.iter().find(|voter| Some(**voter) != status.leader)?);

        let machine = &cluster.machines[self.at];
        let asked = machine.node.lock().as_ref()?.service().call(Request::TransferLeader { group, to }, Body::empty());
        // The request may be rejected.
        machine.host.spawn(async move { drop(asked.await) });
        Some(Fault::new(format!("{} transfers leadership of group {group} to node {to}", name(self.at)), 0))
    }

    pub(super) fn cut_power_of_a_leader(&mut self) -> Option<Fault> {
        let at = *leaders(self.site.cluster).first()?;
        black_out(self.site.cluster, &[at], self.outage_ms, self.rng)
    }

    pub(super) fn cut_power_in_a_write(&mut self) -> Option<Fault> {
        let (at, victims) = (self.at, self.several());
        let aim =
            Fault::new(format!("the log of {} is watched", name(at)), *self.rng.pick(&[0, AIM_MS, AIM_MS, AIM_MS]));
        self.ambush(aim.or_until(move |cluster| can_tear_log(&cluster.machines[at].disk)), victims)
    }

    pub(super) fn cut_power_at_an_operation(&mut self) -> Option<Fault> {
        let disk = self.site.cluster.machines[self.at].disk.clone();
        let operations = self.rng.below(30);
        disk.crash_after(operations);
        devices::excuse(self.site.cluster, self.at, AIM_MS);
        let aim = Fault::new(format!("{} has {operations} file operations left", name(self.at)), AIM_MS);
        self.ambush(aim.or_until(move |_| disk.has_crashed()), vec![self.at])
    }

    /// The votes of a new term have just been given, and perhaps not yet stored.
    pub(super) fn cut_power_in_an_election(&mut self) -> Option<Fault> {
        let victims = self.several();
        let terms = self.site.cluster.terms();
        let cause = if self.rng.percent(50) { self.transfer() } else { self.cut_power_of_a_leader() }?;

        let has_risen =
            move |cluster: &Cluster| cluster.terms().iter().any(|(group, term)| terms.get(group) < Some(term));
        let aim = Fault::new(cause.event, 3 * AIM_MS).or_until(delayed(self.rng.below(6), has_risen));
        self.outage_ms = self.outage_ms.min(10 + self.rng.below(500));
        self.ambush(aim, victims)
    }

    pub(super) fn cut_power_in_a_split(&mut self) -> Option<Fault> {
        self.site.cluster.split_step()?;
        let step = *self.rng.pick(&SPLIT_STEPS);
        let victims = if self.rng.percent(33) { running(self.site.cluster) } else { vec![self.at] };

        let is_reached = move |cluster: &Cluster| cluster.split_step().is_none_or(|now| now >= step);
        let aim = Fault::new(format!("the split is watched until {step:?}"), 5 * AIM_MS);
        let delay = self.rng.below(4);
        self.ambush(aim.or_until(delayed(delay, is_reached)), victims)
    }

    fn ambush(&self, aim: Fault, victims: Vec<usize>) -> Option<Fault> {
        let outage_ms = self.outage_ms;
        Some(aim.then(move |cluster, rng| black_out(cluster, &victims, outage_ms, rng)))
    }
}
