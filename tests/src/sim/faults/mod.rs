//! Fault injection, drawn from the seed. The faults never justify losing an acknowledged write: any set of machines may
//! lose power, but only one replica at a time loses its disk, and only while the others are healthy. With erasure
//! coding, a blob rots on one machine only, and no scenario has both rot and lost disks.

mod cleanup;
mod clocks;
mod disks;
mod hang;
mod power;
mod split;
mod stall;
mod strike;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use holdfast_wire::heartbeat::RaftRole;
use holdfast_wire::id::GroupId;

pub(super) use self::cleanup::segments;
pub(super) use self::strike::drain;
use super::cluster::{Cluster, RunState, name};
use super::scenario::Scenario;
use crate::rng::Rng;

/// The final node count of a growing cluster.
pub const GROWN: usize = 5;

/// A node checks its blob store every two seconds, and ends if a sync has failed.
const FAILED_SYNC_NOTICED_MS: u64 = 2500;

/// A line for the trace.
pub type Event = String;

/// Injects the faults.
pub struct Adversary {
    scenario: Scenario,
    rng: Rng,
    next_ms: u64,
    /// Replicas that are down, and when they come back.
    down: Vec<(usize, u64)>,
    heal_ms: Option<u64>,
    /// When all faults ended.
    relented_ms: Option<u64>,
    /// Replicas that lost everything.
    pub wiped: Vec<usize>,
    /// The replica whose log was corrupted, if any.
    pub rotten: Option<usize>,
    /// The blobs with corrupted copies, and the machines that hold those copies.
    spoilt: BTreeMap<PathBuf, BTreeSet<usize>>,
    /// The node that is being drained.
    drained: Option<usize>,
    /// The highest term of each group, and the time of the power cut that a new term has triggered.
    terms: BTreeMap<GroupId, u64>,
    cut_ms: Option<u64>,
    planned_cut: Option<power::PlannedCut>,
    /// When the next split may be ordered.
    split_ms: u64,
    split_fault: Option<split::SplitFault>,
    /// The number of splits that were under way at the last look.
    splits_seen: usize,
    disk_fault: Option<disks::DiskFault>,
    cleanup: Option<cleanup::Cleanup>,
    /// No new fault begins while this is set.
    pub holds_off: bool,
    /// The number of injected faults of each kind.
    pub installed: u64,
}

impl Adversary {
    pub fn new(scenario: Scenario, seed: u64) -> Self {
        let rng = Rng::new(seed ^ 0x6661_756c_7473_0000);
        Self {
            scenario,
            rng,
            next_ms: 0,
            down: Vec::new(),
            heal_ms: None,
            relented_ms: None,
            wiped: Vec::new(),
            rotten: None,
            spoilt: BTreeMap::new(),
            drained: None,
            terms: BTreeMap::new(),
            cut_ms: None,
            planned_cut: None,
            split_ms: 0,
            split_fault: None,
            splits_seen: 0,
            disk_fault: None,
            cleanup: None,
            holds_off: false,
            installed: 0,
        }
    }

    /// Runs the action that is due, and returns its event.
    pub fn act(&mut self, cluster: &mut Cluster) -> Option<Event> {
        let now = cluster.now_ms();
        if self.next_ms == 0 {
            (self.next_ms, self.split_ms) = (now + 300, now + 200);
        }
        if let Some(event) = self.continue_disk_fault(cluster, now).or_else(|| self.end_cleanup(cluster, now)) {
            return Some(event);
        }
        if let Some(event) = self.cut_power_if_due(cluster, now) {
            return Some(event);
        }
        if let Some(at) = self.down.iter().position(|(_, back)| *back <= now) {
            let (machine, _) = self.down.remove(at);
            cluster.machines[machine].disk.heal();
            // The operator may have stopped, destroyed or started it meanwhile.
            if cluster.machines[machine].run_state != RunState::Enabled || cluster.machines[machine].host.runs() {
                return None;
            }
            cluster.start(machine);
            return Some(format!("{} starts", name(machine)));
        }
        // Restart a process that has exited, as a supervisor would.
        for at in 0..cluster.machines.len() {
            if !cluster.machines[at].host.runs() && !self.is_down(cluster, at) {
                let why = cluster.machines[at].died.lock().clone().unwrap_or_default();
                if self.rotten == Some(at) && why.starts_with("not started") && self.wiped.is_empty() {
                    // The node reports corruption, so the operator gives it an empty disk.
                    cluster.wipe(at);
                    self.wiped.push(at);
                    self.down.push((at, now + 200));
                    return Some(format!("{} is replaced: {why}", name(at)));
                }
                // Data left by a failed sync counts as lost.
                cluster.cut_power(at, true, &mut self.rng);
                self.down.push((at, now + 200));
                return Some(format!("{} has exited: {why}", name(at)));
            }
        }
        if self.heal_ms.is_some_and(|at| at <= now) {
            self.heal_ms = None;
            cluster.net.heal();
            for machine in &mut cluster.machines {
                machine.disk.set_capacity(1 << 40);
                machine.host.resume();
                machine.device.hangs = false;
                hang::thaw(machine);
            }
            return Some("links, clocks and disks heal".to_owned());
        }
        if self.scenario == Scenario::Election
            && let Some(event) = self.watch_elections(cluster, now)
        {
            return Some(event);
        }
        if self.scenario == Scenario::Surge
            && let Some(event) = self.watch_splits(cluster)
        {
            return Some(event);
        }
        if self.scenario.splits()
            && let Some(event) = self.trigger_split_fault(cluster, now).or_else(|| self.order_split(cluster, now))
        {
            return Some(event);
        }
        if now < self.next_ms || self.holds_off || (!self.is_idle() && !self.scenario.overlaps()) {
            return None;
        }
        self.next_ms = now + 400 + self.rng.below(1500);
        let scenario = match self.scenario {
            // Set up the scenario's background condition before the other faults.
            Scenario::Grow if cluster.machines.len() < GROWN => Scenario::Grow,
            Scenario::Absence if self.installed == 0 => Scenario::Absence,
            Scenario::Disks if self.installed == 0 => Scenario::Disks,
            Scenario::Cleanup if self.installed == 0 => Scenario::Cleanup,
            Scenario::Stall if self.installed == 0 => Scenario::Stall,
            Scenario::Wipe if self.wiped.is_empty() => Scenario::Wipe,
            of => *self.rng.pick(&of.strikes()),
        };
        let event = self.strike(scenario, cluster, now)?;
        self.installed += 1;
        Some(event)
    }

    /// Whether no fault is active.
    pub fn is_idle(&self) -> bool {
        self.heal_ms.is_none()
            && self.down.is_empty()
            && self.disk_fault.is_none()
            && self.cleanup.is_none()
            && self.planned_cut.is_none()
    }

    /// Whether a node with a corrupt log is down or starting. It will report the corruption and need an empty disk.
    pub fn owes_a_disk(&self, cluster: &Cluster) -> bool {
        self.wiped.is_empty() && self.rotten.is_some_and(|at| cluster.machines[at].node.lock().is_none())
    }

    /// Whether a node is still in an outage that outlasts the upload timeout, or in a fault of its disks. The run waits
    /// for its return.
    pub fn awaits_a_return(&self) -> bool {
        self.scenario == Scenario::Absence && !self.down.is_empty()
            || self.disk_fault.is_some()
            || self.cleanup.is_some()
    }

    /// Restarts a node that detected a failed sync only after all faults had ended.
    pub fn restart_late(&mut self, cluster: &mut Cluster) -> Option<Event> {
        self.relented_ms.filter(|ended| cluster.now_ms() < ended + FAILED_SYNC_NOTICED_MS)?;
        let failed_sync = |why: &String| why.contains("a sync of the blob store has failed");
        let ended = |at: &usize| {
            let machine = &cluster.machines[*at];
            !machine.host.runs()
                && machine.run_state == RunState::Enabled
                && machine.died.lock().as_ref().is_some_and(failed_sync)
        };
        let at = (0..cluster.machines.len()).find(ended)?;
        cluster.cut_power(at, true, &mut self.rng);
        cluster.start(at);
        Some(format!("{} has exited after a failed sync, and restarts", name(at)))
    }

    /// Clears all injected faults.
    pub fn clear_faults(&mut self, cluster: &mut Cluster) {
        self.relented_ms = Some(cluster.now_ms());
        cluster.unthrottle();
        cluster.net.heal();
        for at in 0..cluster.machines.len() {
            let machine = &mut cluster.machines[at];
            machine.disk.heal();
            machine.disk.set_capacity(1 << 40);
            machine.host.resume();
            hang::thaw(machine);
            // Without a fault to heal, a sync that hangs is the operator's.
            machine.device.hangs &= self.heal_ms.is_none();
            if !machine.host.runs() && machine.run_state == RunState::Enabled {
                cluster.start(at);
            }
        }
        self.down.clear();
        self.planned_cut = None;
        self.heal_ms = None;
        if let Some(node) = self.drained.take() {
            drain(cluster, node, false);
        }
    }

    /// Cuts the power a few milliseconds after a term has risen: votes have just been given, and perhaps not yet
    /// stored.
    fn watch_elections(&mut self, cluster: &mut Cluster, now: u64) -> Option<Event> {
        for machine in &cluster.machines {
            let node = machine.node.lock();
            for status in node.iter().flat_map(|node| node.statuses()) {
                let term = self.terms.entry(status.group).or_insert(status.term);
                if status.term > *term {
                    *term = status.term;
                    self.cut_ms.get_or_insert(now + self.rng.below(6));
                }
            }
        }
        if self.cut_ms.is_none_or(|at| now < at) {
            return None;
        }
        self.cut_ms = None;
        let running = cluster.machines.iter().enumerate().filter(|(_, machine)| machine.host.runs());
        let running: Vec<usize> = running.map(|(at, _)| at).collect();
        let count = 1 + self.rng.below(running.len().max(1) as u64) as usize;
        let first = self.rng.below(running.len().max(1) as u64) as usize;
        let mut names = Vec::new();
        for at in running.iter().cycle().skip(first).take(count.min(running.len())) {
            cluster.cut_power(*at, false, &mut self.rng);
            self.down.push((*at, now + 10 + self.rng.below(500)));
            names.push(name(*at));
        }
        self.installed += 1;
        Some(format!("{} loses power during an election", names.join(" ")))
    }
}

/// Picks a machine that leads a group, if any does.
fn leader(cluster: &Cluster, rng: &mut Rng) -> Option<usize> {
    let leads = |at: &usize| {
        let node = cluster.machines[*at].node.lock();
        node.iter().flat_map(|node| node.statuses()).any(|status| status.role == RaftRole::Leader)
    };
    let leading: Vec<usize> = (0..cluster.machines.len()).filter(leads).collect();
    (!leading.is_empty()).then(|| *rng.pick(&leading))
}
