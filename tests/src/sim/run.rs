//! One simulation run: the workload under faults with invariant checks after every tick (safety), then without faults
//! until the cluster has recovered (liveness), then the final checkers.

mod claims;
mod end;
mod progress;
mod restore;

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::heartbeat::GroupStatus;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::acknowledgements::AcknowledgementChecker;
use super::archive::Archive;
use super::cluster::{Cluster, admin_with_remotes, keys, name};
use super::coding;
use super::custody::{CopyRequirement, Custody};
use super::durable::Durable;
use super::faults::Adversary;
use super::feed::{FeedLimit, FeedLog, FeedOperator, Phase, WEBHOOK};
use super::homes::HomeChecker;
use super::invariants::InvariantChecker;
use super::migration::{MigrationLog, MigrationOperator};
use super::operator::Operator;
use super::pending::PendingChecker;
use super::retention;
use super::rewind;
use super::scenario::Scenario;
use super::setup::Setup;
use super::sites;
use super::source::SOURCE;
use super::stats::{RunStats, SimCodingStats};
use super::status::StatusChecker;
use super::undelete::{self, UndeleteState};
use crate::check::Report;
use crate::client::raw::{Raw, Wire};
use crate::history::workload::{Finished, Plan, Workload};
use crate::rng::Rng;

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The faults to inject.
    pub scenario: Scenario,
    /// The seed, which determines the whole run.
    pub seed: u64,
    /// Length of the safety phase.
    pub safety: Duration,
    /// The number of storage nodes.
    pub nodes: usize,
    pub shards: u32,
    /// How many copies of each blob there must be.
    pub demand: CopyRequirement,
    /// Whether erasure coding is turned on, if the cluster has enough voters. [`Scenario::Recode`] and
    /// [`Scenario::Surge`] always use it.
    pub erasure: bool,
    /// Whether disks take no time unless a fault throttles them.
    pub instant_disks: bool,
}

/// The interval between durability checks, in milliseconds.
const LOOK_EVERY: u64 = 457;
/// The timeout for bootstrapping the cluster.
const FORMED_WITHIN: u64 = 20_000;
/// The timeout for recovering and serving requests after the last fault.
const WHOLE_WITHIN: u64 = 40_000;
/// After the last fault the operator's commands, and the moves that they began, must end within this long.
const MOVED_WITHIN: u64 = 60_000;
/// The script of [`Scenario::Recode`] must end within this long after the last random fault.
const RECODED_WITHIN: u64 = 150_000;
/// Faults wait at most this long for the first fragments.
const CODED_WITHIN: u64 = 6000;
/// After the last fault the migrations must be finished within this long. It allows for one that has to start again.
const MIGRATED_WITHIN: u64 = 90_000;
/// After the last fault the feed's backlog must be delivered within this long. Probes of a target that was down are
/// up to 30 s apart.
const DELIVERED_WITHIN: u64 = 150_000;
/// The number of operations that must succeed after healing.
const SERVED: u64 = 60;
/// The final scan may take this long.
const SCAN_WITHIN: u64 = 120_000;

/// The result of a run.
pub struct Run {
    /// The trace, one event per line.
    pub trace: Vec<String>,
    /// The failure, if any.
    pub violation: Option<String>,
    /// The run's counters.
    pub figures: RunStats,
}

impl Run {
    /// A digest of the trace: equal for equal runs.
    pub fn digest(&self) -> String {
        let mut hash = Sha256::new();
        self.trace.iter().for_each(|line| hash.update(format!("{line}\n")));
        hex::encode(&hash.finalize()[..8])
    }
}

pub fn run(options: &Options) -> Run {
    if options.scenario == Scenario::Sites {
        return sites::run(options);
    }
    let setup = Setup::draw(options);
    let erasure = options.erasure || matches!(options.scenario, Scenario::Recode | Scenario::Surge);
    let cluster = Cluster::new(options.seed, setup, options.scenario, erasure);
    let mut simulation = Simulation {
        archive: Archive::new(
            setup,
            cluster.erasure || matches!(options.scenario, Scenario::Zones | Scenario::Restore),
        ),
        cluster,
        custody: Custody::new(options.demand),
        operator: None,
        migration: Arc::default(),
        watch: InvariantChecker::default(),
        homes: (options.scenario == Scenario::Zones).then(HomeChecker::default),
        acknowledgements: (options.scenario == Scenario::Stall).then(|| AcknowledgementChecker::new(options.seed)),
        durable: Durable::default(),
        status: StatusChecker::default(),
        pending: PendingChecker::default(),
        look_ms: 0,
        scenario: options.scenario,
        adversary: Adversary::new(options.scenario, options.seed),
        trace: vec![format!("scenario {} seed {}: {setup:?}", options.scenario, options.seed)],
    };
    let mut figures = RunStats::default();
    let violation = simulation.through(options, &mut figures).err();
    if let Some(violation) = &violation {
        simulation.note(format!("VIOLATION: {violation}"));
    }
    figures.simulated_ms = simulation.cluster.now_ms();
    figures.faults = simulation.adversary.installed;
    figures.power_cuts = simulation.cluster.power_cuts;
    figures.checks = simulation.watch.checks;
    figures.purged = simulation.durable.purged.len() as u64;
    let coding = SimCodingStats { paths: Some(simulation.custody.history.paths), ..simulation.custody.uploads.stats() };
    figures.coding = simulation.cluster.erasure.then_some(coding);
    Run { trace: simulation.trace, violation, figures }
}

struct Simulation {
    cluster: Cluster,
    watch: InvariantChecker,
    homes: Option<HomeChecker>,
    acknowledgements: Option<AcknowledgementChecker>,
    durable: Durable,
    custody: Custody,
    status: StatusChecker,
    pending: PendingChecker,
    archive: Archive,
    operator: Option<Operator>,
    migration: Arc<Mutex<MigrationLog>>,
    /// The time of the next durability check.
    look_ms: u64,
    scenario: Scenario,
    adversary: Adversary,
    trace: Vec<String>,
}

/// Receives the result of a task on the clients' host.
type Slot<T> = Arc<Mutex<Option<T>>>;

impl Simulation {
    fn note(&mut self, what: String) {
        self.trace.push(format!("{:>7} {what}", self.cluster.now_ms()));
    }

    fn tick(&mut self) -> Result<(), String> {
        if let Some(operator) = &mut self.operator {
            for event in operator.act(&mut self.cluster, &self.custody, self.adversary.is_idle())? {
                self.trace.push(format!("{:>7} {event}", self.cluster.now_ms()));
            }
            self.adversary.holds_off = operator.needs_calm();
        }
        let events = std::mem::take(&mut self.migration.lock().events);
        events.into_iter().for_each(|event| self.note(event));
        for at in std::mem::take(&mut self.cluster.swapped) {
            self.watch.forget(at);
            self.durable.forget(at);
            self.custody.check_all(&self.cluster, &format!("when the disk of {} was removed", name(at)))?;
        }
        if let Some(event) = self.adversary.restart_late(&mut self.cluster) {
            self.note(event);
        }
        if let Some(event) = self.adversary.correct_clocks(&self.cluster) {
            self.note(event);
        }
        self.cluster.tick();
        self.watch.check(&self.cluster)?;
        self.status.check(&self.cluster)?;
        self.watch.left.drain(..).for_each(|member| self.durable.forget_member(member));
        for event in self.custody.check(&self.cluster, &self.watch.furthest, self.archive.take_acked_by_all())? {
            self.note(event);
        }
        self.pending.check(&self.cluster, &self.custody, self.scenario.check_spacing())?;
        if let Some(acknowledgements) = &mut self.acknowledgements {
            acknowledgements.check(&self.cluster)?;
        }
        if let Some(homes) = &mut self.homes {
            homes.check(&self.cluster, &self.custody)?;
        }
        if self.cluster.now_ms() < self.look_ms {
            return Ok(());
        }
        self.look_ms = self.cluster.now_ms() + LOOK_EVERY * self.scenario.check_spacing();
        self.custody.check_all(&self.cluster, "at a periodic check")?;
        self.durable.look(&self.cluster, &self.watch.committed, &self.custody)
    }

    fn until(&mut self, what: &str, within: u64, mut done: impl FnMut(&Cluster) -> bool) -> Result<(), String> {
        self.until_seen(what, within, |simulation| done(&simulation.cluster))
    }

    fn until_seen(&mut self, what: &str, within: u64, mut done: impl FnMut(&Self) -> bool) -> Result<(), String> {
        let deadline = self.cluster.now_ms() + within;
        while !done(self) {
            if self.cluster.now_ms() > deadline {
                return Err(format!(
                    "liveness: timed out after {within} ms waiting until {what}: {:?}",
                    self.complaints()
                ));
            }
            self.tick()?;
        }
        self.note(what.to_owned());
        Ok(())
    }

    fn complaints(&self) -> Vec<String> {
        let machines = self.cluster.enabled_machines().map(|at| (at, &self.cluster.machines[at]));
        machines
            .map(|(at, machine)| {
                let node = machine.node.lock();
                let groups = node.iter().flat_map(|node| node.statuses()).map(|status| {
                    let GroupStatus { group, role, applied, whole_to, missing_blobs, .. } = status;
                    format!(", group {group} {role:?} at {applied} complete to {whole_to} lacks {missing_blobs}")
                });
                let groups: String = groups.collect();
                let state = match (&*machine.died.lock(), &*node) {
                    (Some(why), _) => format!("has exited: {why}"),
                    (None, None) => "is starting".to_owned(),
                    (None, Some(node)) => node.not_ready().unwrap_or_else(|| "is ready".to_owned()),
                };
                format!("{} {state}{groups}", name(at))
            })
            .chain(self.operator.iter().flat_map(Operator::pending))
            .collect()
    }

    fn through(&mut self, options: &Options, figures: &mut RunStats) -> Result<(), String> {
        self.until("the cluster is formed", FORMED_WITHIN, Cluster::is_ready)?;
        if options.scenario.checks_progress() {
            return self.check_progress(figures);
        }

        let Setup { nodes, replicas, settles, .. } = self.cluster.setup;
        self.until_seen("clients may begin", FORMED_WITHIN, |simulation| {
            !settles || simulation.custody.voter_sets().all(|voters| voters.len() == nodes.min(replicas.into()))
        })?;
        let wire = Wire(self.cluster.client_net());
        let gateways = self.cluster.gateways();
        let made: Slot<()> = Slot::default();
        // With an operator the CPU time goes to more nodes and longer runs instead.
        let (operated, migrates) = (options.scenario.has_operator(), options.scenario == Scenario::Migrate);
        let feeds = options.scenario.has_feed();
        let plan = Plan {
            clients: if operated || feeds { 2 } else { 5 },
            directories: if options.scenario == Scenario::Directory { 1 } else { 8 },
            generation: if migrates { 200 } else { 600 },
            think: Duration::from_millis(if operated || migrates || feeds { 120 } else { 30 }),
            early: options.scenario == Scenario::Early,
            // A remote bucket does not recognize retries.
            repeats: !migrates,
            large: options.scenario.needs_blobs() || options.seed.is_multiple_of(4) && !operated && !feeds,
            seed: options.seed,
            net: wire.clone(),
            ..Plan::new(gateways.clone(), keys(), "simulated")
        };
        // The operator of a migration creates the buckets in the remote instead.
        let preparations = if migrates { Vec::new() } else { plan.preparations() };
        let (slot, gateway) = (made.clone(), gateways[0].clone());
        self.cluster.clients.start(async move {
            let mut raw = Raw::over(wire, &gateway, keys(), Duration::from_secs(15));
            for call in preparations {
                while !raw.call(call.clone()).await.is_ok_and(|reply| reply.status.is_success()) {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
            *slot.lock() = Some(());
        });
        self.until("the buckets are created", FORMED_WITHIN, |_| made.lock().is_some())?;

        let connected = Slot::default();
        let (slot, connect) = (connected.clone(), self.cluster.connect());
        self.cluster.clients.spawn(async move {
            let handles = connect.await;
            *slot.lock() = Some(handles);
        });
        self.until("the clients' host is connected", 1000, |_| connected.lock().is_some())?;
        let (router, admin, seams) = connected.lock().take().ok_or("the clients' host has no router")?;
        let observer = admin.clone();
        self.cluster.clients.spawn(self.archive.clone().write(router.clone(), self.cluster.setup));
        self.until_seen("the archive has its first objects", FORMED_WITHIN, |simulation| {
            simulation.archive.is_filled()
        })?;
        self.cluster.slow_down();
        if self.cluster.erasure && options.scenario != Scenario::Recode {
            self.begin_coding(admin.clone(), options.seed)?;
        }
        if migrates {
            let admin = admin_with_remotes(admin.clone(), seams.clone());
            self.begin_migration(MigrationOperator::new(admin, plan.clone()), options.seed)?;
        }
        let feed: Arc<Mutex<FeedLog>> = Arc::default();
        if feeds {
            let admin = admin_with_remotes(admin.clone(), seams.clone());
            let limit = if options.scenario == Scenario::Feed { FeedLimit::of(options.seed) } else { FeedLimit::Ample };
            self.begin_feed(FeedOperator {
                admin,
                router: router.clone(),
                plan: plan.clone(),
                limit,
                log: feed.clone(),
            })?;
        }

        let workload: Arc<Mutex<Option<Workload>>> = Arc::default();
        let slot = workload.clone();
        self.cluster.clients.spawn(async move { *slot.lock() = Some(Workload::start(plan)) });
        self.until("clients run", 1000, |_| workload.lock().is_some())?;

        let undelete_state: Arc<Mutex<UndeleteState>> = Arc::default();
        let rng = Rng::new(options.seed ^ 0x7265_6772_6574);
        if options.scenario == Scenario::Undelete {
            self.cluster.clients.spawn(undelete::run_client(router, rng, undelete_state.clone()));
        } else if options.scenario == Scenario::Clocks {
            self.cluster.clients.spawn(retention::run_client(router, undelete_state.clone()));
        } else if options.scenario == Scenario::Rewind {
            let admin = admin_with_remotes(admin.clone(), seams.clone());
            self.cluster.clients.spawn(rewind::run_client(admin, router, rng, undelete_state.clone()));
        }
        let end = self.cluster.now_ms() + options.safety.as_millis() as u64 * options.scenario.length();
        self.operator = operated.then(|| Operator::start(options, &self.cluster, admin, self.archive.clone(), end));
        while self.cluster.now_ms() < end
            || self.adversary.owes_a_disk(&self.cluster)
            || self.adversary.awaits_a_return()
        {
            if let Some(event) = self.adversary.act(&mut self.cluster) {
                self.note(event);
            }
            if self.adversary.wiped.is_empty() {
                self.durable.damaged = self.adversary.rotten;
            }
            self.tick()?;
        }
        self.adversary.clear_faults(&mut self.cluster);
        self.note("all faults end".to_owned());
        if operated {
            let within = if options.scenario == Scenario::Recode { RECODED_WITHIN } else { MOVED_WITHIN };
            self.until_seen("commands and moves have ended under steady uploads", within, |simulation| {
                simulation.operator.as_ref().is_some_and(Operator::is_done)
            })?;
        }
        if migrates {
            let log = self.migration.clone();
            self.until("the migrations are finished", MIGRATED_WITHIN, |_| log.lock().result.is_some())?;
            log.lock().result.take().transpose().map_err(|violation| format!("migration: {violation}"))?;
            self.cluster.net.set_distance(SOURCE, 0);
            self.note(format!("the cache tier had {} hits", self.cluster.tier.as_ref().map_or(0, |tier| tier.hits())));
        }
        let settled = |cluster: &Cluster| cluster.is_ready() && cluster.split_step().is_none();
        self.until("every replica is ready, and no split is under way", WHOLE_WITHIN, settled)?;
        let operations = |workload: &Mutex<Option<Workload>>| workload.lock().as_ref().map_or(0, Workload::operations);
        let wanted = operations(&workload) + if operated || feeds { SERVED / 6 } else { SERVED };
        self.until("operations resume", WHOLE_WITHIN, |_| operations(&workload) >= wanted)?;
        if feeds {
            self.finish_feed(&feed)?;
        }
        if matches!(options.scenario, Scenario::Undelete | Scenario::Rewind | Scenario::Clocks) {
            let wanted = undelete_state.lock().back + 3;
            self.until("objects are restored", WHOLE_WITHIN, |_| {
                let told = undelete_state.lock();
                told.back >= wanted || !told.violations.is_empty()
            })?;
            undelete_state.lock().enough = true;
            self.until("the restoring client has finished", WHOLE_WITHIN, |_| undelete_state.lock().ended)?;
            let told = std::mem::take(&mut *undelete_state.lock());
            self.note(format!("{} restores were checked, {} were too old", told.back, told.too_late));
            if let Some(violation) = told.violations.first() {
                return Err(format!("{}: {violation}", options.scenario));
            }
            figures.acknowledged += told.back;
        }
        self.check_results(workload, figures)?;
        self.storage_is_as_reported(&observer)?;
        if options.scenario == Scenario::Restore {
            self.restore_elsewhere(observer.clone(), options)?;
        }
        self.sound()?;
        if options.scenario == Scenario::Recode { self.lose_an_object(&observer) } else { Ok(()) }
    }

    /// Turns erasure coding on. Nothing is coded while a voter is away, so most seeds let the backlog be coded before
    /// the faults begin. In the others the switch meets the first faults.
    fn begin_coding(&mut self, admin: holdfast::cluster::Cluster, seed: u64) -> Result<(), String> {
        let mut rng = Rng::new(seed ^ 0x636f_6469_6e67_0000);
        let late = rng.percent(20).then(|| Duration::from_millis(rng.below(1000)));
        self.cluster.clients.spawn(coding::turn_on(admin, late.unwrap_or_default()));
        let end = self.cluster.now_ms() + if late.is_some() { 0 } else { CODED_WITHIN };
        let has_begun =
            |custody: &Custody| custody.history.paths.background > 0 && custody.uploads.stats().fragments > 0;
        while self.cluster.now_ms() < end && !has_begun(&self.custody) {
            self.tick()?;
        }
        Ok(())
    }

    fn begin_migration(&mut self, operator: MigrationOperator, seed: u64) -> Result<(), String> {
        self.migration = operator.log.clone();
        let attached = Slot::default();
        let slot = attached.clone();
        self.cluster.clients.spawn(async move {
            operator.attach().await;
            *slot.lock() = Some(());
            operator.run().await;
        });
        self.until("the remote buckets are attached", FORMED_WITHIN, |_| attached.lock().is_some())?;
        // With a distant source, clients meet more keys that have not been copied yet.
        self.cluster.net.set_distance(SOURCE, *Rng::new(seed).pick(&[0, 30_000, 150_000]));
        Ok(())
    }

    fn begin_feed(&mut self, operator: FeedOperator) -> Result<(), String> {
        let log = operator.log.clone();
        self.cluster.clients.spawn(operator.run(self.cluster.net.host(WEBHOOK)));
        self.until("the bucket has a target", FORMED_WITHIN, |_| {
            let log = log.lock();
            log.phase == Phase::Faults || log.result.is_some()
        })?;
        log.lock().result.clone().transpose().map(drop)
    }

    fn finish_feed(&mut self, log: &Mutex<FeedLog>) -> Result<(), String> {
        log.lock().phase = Phase::Provoking;
        let ended = self.until("the feed is drained", DELIVERED_WITHIN, |_| log.lock().result.is_some());
        let mut log = log.lock();
        ended.map_err(|violation| format!("{violation}; the feed is {:?}: {}", log.phase, log.status))?;
        self.note(log.result.take().ok_or("the feed has no result")??);
        Ok(())
    }

    fn check_results(&mut self, workload: Arc<Mutex<Option<Workload>>>, figures: &mut RunStats) -> Result<(), String> {
        let scanned: Slot<(Finished, Vec<String>)> = Slot::default();
        let slot = scanned.clone();
        let running = workload.lock().take();
        self.cluster.clients.spawn(async move {
            if let Some(running) = running {
                let mut finished = running.stop().await;
                let unread = finished.scan().await;
                *slot.lock() = Some((finished, unread));
            }
        });
        self.archive.finish();
        self.until_seen("everything is read again", SCAN_WITHIN, |simulation| {
            scanned.lock().is_some() && simulation.archive.verdict().is_some()
        })?;
        figures.acknowledged += self.archive.verdict().ok_or("the archive has no result")??;
        let (finished, unread) = scanned.lock().take().ok_or("the scan has no result")?;
        self.watch.complete(&self.cluster)?;
        figures.operations = finished.history.operations() as u64;
        figures.acknowledged += finished.history.acknowledged() as u64;
        self.trace.extend(finished.history.records.iter().map(|record| format!("{record:?}")));
        self.trace.extend(finished.history.versioned.iter().map(|record| format!("{record:?}")));
        let mut report = Report::of(&finished.history);
        report.and_answers(&finished.statuses, finished.history.keys() as u64, &unread);
        if !report.passed() {
            return Err(format!("the history violates an invariant:\n{report}"));
        }
        self.agreement()?;
        self.took_every_path()?;
        self.one_owner()?;
        figures.shards = self.cluster.shards().len() as u64;
        Ok(())
    }
}
