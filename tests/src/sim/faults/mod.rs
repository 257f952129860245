//! Injects the faults of a plan in bursts. Each fault has its own end, and between bursts the cluster gets time to
//! acknowledge a write. No fault justifies losing one: damage stays within the budget of [`ClusterAccess`].

mod clocks;
mod decay;
mod devices;
mod links;
mod processes;
mod volumes;

use holdfast_wire::heartbeat::RaftRole;

pub(super) use self::volumes::segments;
use super::cluster::{Cluster, ClusterAccess};
use super::journal::{FAULTS, Stage};
use super::plan::{Kind, Plan, Setting};
use crate::rng::Rng;

/// How long a burst waits for an acknowledged write, which a job of the operator may prevent, in milliseconds.
const PATIENCE_MS: u64 = 3000;
/// How long an exclusive fault waits for a quiet cluster. It is longer than a node may take to notice a failed sync.
const QUIET_WITHIN_MS: u64 = 3500;
/// The interval at which a fault that lasts counts as an event, in milliseconds.
const RECORD_INTERVAL_MS: u64 = 500;

type Condition = Box<dyn FnMut(&Cluster) -> bool>;
type NextStep = Box<dyn FnOnce(&mut Cluster, &mut Rng) -> Option<Fault>>;

/// One step of a fault, which has begun.
struct Fault {
    /// A line for the trace.
    event: String,
    lasts_ms: u64,
    /// Ends the step before its time.
    is_due: Option<Condition>,
    next: Option<NextStep>,
}

impl Fault {
    fn new(event: String, lasts_ms: u64) -> Self {
        Self { event, lasts_ms, is_due: None, next: None }
    }

    fn or_until(self, is_due: impl FnMut(&Cluster) -> bool + 'static) -> Self {
        Self { is_due: Some(Box::new(is_due)), ..self }
    }

    fn then(self, next: impl FnOnce(&mut Cluster, &mut Rng) -> Option<Self> + 'static) -> Self {
        Self { next: Some(Box::new(next)), ..self }
    }

    fn undone_by(self, undo: impl FnOnce(&mut Cluster) + 'static) -> Self {
        self.then(|cluster, _| {
            undo(cluster);
            None
        })
    }
}

/// What a fault has to work with.
struct Strike<'a, 'b> {
    site: &'a mut ClusterAccess<'b>,
    rng: &'a mut Rng,
    /// A machine that runs. Half of the time it leads a group.
    at: usize,
    outage_ms: u64,
}

impl Strike<'_, '_> {
    /// Injects a fault of this kind; `None` if that is not possible now.
    fn inject(&mut self, kind: Kind) -> Option<Fault> {
        match kind {
            Kind::Kill => self.kill(),
            Kind::Stop => self.stop(),
            Kind::Power => self.cut_power_in_a_write(),
            Kind::Crash => self.cut_power_at_an_operation(),
            Kind::LeaderPower => self.cut_power_of_a_leader(),
            Kind::Election => self.cut_power_in_an_election(),
            Kind::SplitCut => self.cut_power_in_a_split(),
            Kind::GatewayKill => self.kill_gateway(),
            Kind::Pause => self.pause(),
            Kind::Transfer => self.transfer(),
            Kind::Partition => self.partition(),
            Kind::Weather => self.weather(),
            Kind::Link => self.disturb_outside(),
            Kind::Full => self.fill_disks(),
            Kind::SyncError | Kind::Descriptors => self.fail_calls(kind),
            Kind::Stall => self.stall_disks(),
            Kind::Hang => self.hang_disk(),
            Kind::BlobHang => self.hang_a_sync(),
            Kind::Rot | Kind::Latent | Kind::Decay => self.damage_a_blob(kind),
            Kind::LogRot => self.rot_log(),
            Kind::Cleanup => self.clean_up(),
            Kind::Wipe => self.wipe(),
            Kind::WrongDisk => self.exchange_disks(),
            Kind::Skew => self.skew(),
            Kind::Absence => self.absence(),
            Kind::Leap => self.leap(),
            other => unreachable!("{other} is not a fault"),
        }
    }

    /// The target and any number of the running machines after it.
    fn several(&mut self) -> Vec<usize> {
        let mut machines = running(self.site.cluster);
        let first = machines.iter().position(|at| *at == self.at).expect("the target runs");
        machines.rotate_left(first);
        machines.truncate(1 + self.rng.below(machines.len() as u64) as usize);
        machines
    }
}

fn running(cluster: &Cluster) -> Vec<usize> {
    cluster.enabled_machines().filter(|at| cluster.machines[*at].host.runs()).collect()
}

fn leaders(cluster: &Cluster) -> Vec<usize> {
    let leads = |at: &usize| cluster.statuses(*at).iter().any(|status| status.role == RaftRole::Leader);
    (0..cluster.machines.len()).filter(leads).collect()
}

#[derive(Default)]
pub struct Adversary {
    rng: Rng,
    /// The faults that have not been tried in this round.
    deck: Vec<Kind>,
    /// The losses of disks that wait until the budget for damage permits one. `wrong-disk` then goes first.
    postponed: Vec<Kind>,
    /// The faults that last, each with the end of its current step.
    active: Vec<(Kind, u64, Fault)>,
    next_ms: u64,
    recorded_ms: u64,
    burst_left: u64,
    /// Whether a write was acknowledged before this burst. Only then do its faults count.
    is_counted: bool,
    /// Whether the next burst waits for the end of all faults.
    awaits_calm: bool,
    /// The time and the progress at the last event.
    disturbed: (u64, u64),
    was_splitting: bool,
}

impl Adversary {
    pub(super) fn new(plan: &Plan) -> Self {
        Self { rng: plan.rng("faults"), ..Self::default() }
    }

    /// Whether no fault is active.
    pub fn is_idle(&self) -> bool {
        self.active.is_empty()
    }

    /// Takes the steps that are due. `progress` grows with each acknowledged write.
    pub fn act(&mut self, site: &mut ClusterAccess<'_>, progress: u64) {
        let mut has_acted = self.continue_faults(site.cluster);
        let now = site.cluster.now_ms();
        if site.cluster.journal.stage() == Stage::Faults && !site.needs_calm() {
            has_acted |= self.next_kind(site, progress).and_then(|kind| self.strike(kind, site)).is_some();
        }

        if has_acted {
            self.disturbed = (now, progress);
        } else if self.is_idle() && now > self.disturbed.0 + clocks::CORRECTED_AFTER_MS {
            clocks::correct(site.cluster);
        }
    }

    /// Returns whether any has taken a step.
    fn continue_faults(&mut self, cluster: &mut Cluster) -> bool {
        let now = cluster.now_ms();
        if now >= self.recorded_ms + RECORD_INTERVAL_MS {
            self.recorded_ms = now;
            self.active.iter().for_each(|(kind, ..)| cluster.journal.record(*kind));
        }

        let mut has_acted = false;
        for (kind, end_ms, mut fault) in std::mem::take(&mut self.active) {
            if now < end_ms && !fault.is_due.as_mut().is_some_and(|is_due| is_due(cluster)) {
                self.active.push((kind, end_ms, fault));
            } else if let Some(next) = fault.next {
                has_acted = true;
                match next(cluster, &mut self.rng) {
                    Some(step) => self.keep(kind, step, cluster),
                    None => cluster.journal.note(format!("{kind} ends")),
                }
            }
        }
        has_acted
    }

    fn keep(&mut self, kind: Kind, fault: Fault, cluster: &Cluster) {
        cluster.journal.note(format!("{kind}: {}", fault.event));
        cluster.journal.record(kind);
        self.active.push((kind, cluster.now_ms() + fault.lasts_ms, fault));
    }

    /// Draws the fault that is due.
    fn next_kind(&mut self, site: &ClusterAccess<'_>, progress: u64) -> Option<Kind> {
        // A split is too short to be met by chance.
        if site.cluster.plan.has(Kind::SplitCut) {
            let was_splitting = std::mem::replace(&mut self.was_splitting, site.cluster.split_step().is_some());
            if self.was_splitting && !was_splitting && self.rng.percent(60) {
                return Some(Kind::SplitCut);
            }
        }

        let now = site.cluster.now_ms();
        if now < self.next_ms || self.burst_left == 0 && !self.begin_burst(site, progress) {
            return None;
        }
        if self.deck.is_empty() {
            self.deck = site.cluster.plan.kinds(|kind| kind.is_fault() && kind != Kind::SplitCut);
            self.deck.sort_by_cached_key(|_| self.rng.next_u64());
        }
        if !self.postponed.is_empty() && site.expendable().next().is_some() {
            self.postponed.sort_unstable();
            self.deck.append(&mut self.postponed);
        }

        let kind = *self.deck.last()?;
        if matches!(kind, Kind::LogRot | Kind::Wipe | Kind::WrongDisk) && site.expendable().next().is_none() {
            self.postponed.extend(self.deck.pop().filter(|kind| !self.postponed.contains(kind)));
            return None;
        }

        let is_patient = now < self.disturbed.0 + QUIET_WITHIN_MS;
        if matches!(kind, Kind::Cleanup | Kind::WrongDisk) && (!site.calm || is_patient && !site.is_quiet()) {
            self.burst_left = 0;
            self.awaits_calm = true;
            return None;
        }
        self.deck.pop()
    }

    fn begin_burst(&mut self, site: &ClusterAccess<'_>, progress: u64) -> bool {
        let has_progress = progress > self.disturbed.1;
        let is_patient = site.cluster.now_ms() < self.disturbed.0 + PATIENCE_MS;
        if self.awaits_calm && !site.calm || !has_progress && is_patient {
            return false;
        }

        self.is_counted = has_progress;
        self.burst_left = 1 + self.rng.below(site.cluster.plan[Setting::Burst]);
        self.awaits_calm = site.cluster.plan[Setting::Burst] == 1 || self.rng.percent(25);
        true
    }

    fn strike(&mut self, kind: Kind, site: &mut ClusterAccess<'_>) -> Option<()> {
        let now = site.cluster.now_ms();
        let leading = leaders(site.cluster);
        let targets = if !leading.is_empty() && self.rng.percent(50) { leading } else { running(site.cluster) };
        if targets.is_empty() {
            // The kind keeps its turn.
            self.deck.push(kind);
            return None;
        }

        let at = *self.rng.pick(&targets);
        let outage_ms = 50 + self.rng.below(site.cluster.plan[Setting::OutageMs]);
        let fault = Strike { site, rng: &mut self.rng, at, outage_ms }.inject(kind)?;

        site.cluster.journal.count(FAULTS, self.is_counted.into());
        self.burst_left = self.burst_left.saturating_sub(1);
        let rest_ms = site.cluster.plan[Setting::RestMs];
        let gap_ms = site.cluster.plan[Setting::OutageMs] / 8;
        self.next_ms =
            now + if self.burst_left > 0 { self.rng.below(gap_ms) } else { rest_ms / 4 + self.rng.below(rest_ms) };
        self.keep(kind, fault, site.cluster);
        Some(())
    }
}
