//! One simulation run: clients, jobs and faults with invariant checks after every tick (safety), then no faults until
//! the cluster has recovered (liveness), then the final checkers.

mod claims;
mod clients;
mod end;
mod progress;
mod restore;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use holdfast_cluster::router::Router;
use holdfast_wire::heartbeat::GroupStatus;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::acknowledgements::AcknowledgementChecker;
use super::archive::Archive;
use super::cluster::{Cluster, ClusterAccess, admin_with_remotes, name};
use super::custody::Custody;
use super::durable::Durable;
use super::faults::Adversary;
use super::feed::FeedLog;
use super::homes::HomeChecker;
use super::invariants::InvariantChecker;
use super::meetings::Meetings;
use super::migration::MigrationLog;
use super::objects::Objects;
use super::operator::Operator;
use super::pending::PendingChecker;
use super::plan::{Kind, Plan, Setting};
use super::sites::Partner;
use super::stats::{RunStats, SimCodingStats};
use super::status::StatusChecker;

/// The interval between durability checks, in milliseconds.
const LOOK_EVERY: u64 = 457;
/// The timeout for bootstrapping the cluster.
pub(super) const FORMED_WITHIN: u64 = 40_000;
/// After the last fault a write must be acknowledged within this long.
const SERVES_WITHIN: u64 = 30_000;
/// The timeout for recovering after the last fault.
const WHOLE_WITHIN: u64 = 40_000;
/// After the last fault the operator's commands, and the moves that they began, must end within this long. A backup
/// whose release was lost holds blobs and splits back for a minute.
const MOVED_WITHIN: u64 = 150_000;
/// The final scan may take this long.
const SCAN_WITHIN: u64 = 120_000;
/// The features that are in effect whenever a write is acknowledged.
const AMBIENT: [Kind; 6] = [Kind::Embedded, Kind::BlobDisk, Kind::Domains, Kind::Drift, Kind::LeaderAck, Kind::AckAll];

/// The first panic of this process. A runtime catches those of its tasks, so the program reports them here.
pub static PANIC: OnceLock<String> = OnceLock::new();

/// The result of a run.
pub struct Run {
    /// The trace, one event per line.
    pub trace: Vec<String>,
    /// The failure, if any.
    pub violation: Option<String>,
    pub figures: RunStats,
    /// The kinds that have met.
    pub pairs: BTreeSet<(Kind, Kind)>,
}

impl Run {
    /// A digest of the trace: equal for equal runs.
    pub fn digest(&self) -> String {
        let mut hash = Sha256::new();
        self.trace.iter().for_each(|line| hash.update(format!("{line}\n")));
        hex::encode(&hash.finalize()[..8])
    }
}

pub fn run(plan: &Plan) -> Run {
    let mut simulation = Simulation::new(plan, Meetings::default());
    simulation.trace.push(plan.to_string());
    simulation.partner = plan.has(Kind::Sites).then(|| Box::new(Partner::new(plan, simulation.meetings.clone())));

    let violation = simulation.through().err();
    if let Some(violation) = &violation {
        simulation.note(format!("VIOLATION: {violation}"));
    }
    simulation.add_up();
    Run { trace: simulation.trace, violation, figures: simulation.figures, pairs: simulation.meetings.pairs() }
}

/// One cluster with its faults, operator, clients and checkers.
pub(super) struct Simulation {
    pub cluster: Cluster,
    pub adversary: Adversary,
    pub operator: Option<Operator>,
    /// The second site, which ticks with this one.
    pub partner: Option<Box<Partner>>,
    pub trace: Vec<String>,
    pub figures: RunStats,
    meetings: Meetings,
    archive: Archive,
    objects: Option<Objects>,
    migration: Arc<Mutex<MigrationLog>>,
    feed: Arc<Mutex<FeedLog>>,
    watch: InvariantChecker,
    homes: Option<HomeChecker>,
    acknowledgements: Option<AcknowledgementChecker>,
    durable: Durable,
    custody: Custody,
    status: StatusChecker,
    pending: PendingChecker,
    /// The time of the next durability check.
    look_ms: u64,
    /// The acknowledged writes and the written fragments at the previous tick.
    counts: (u64, u64),
}

/// Receives the result of a task on the clients' host.
type Slot<T> = Arc<Mutex<Option<T>>>;

impl Simulation {
    pub fn new(plan: &Plan, meetings: Meetings) -> Self {
        Self {
            cluster: Cluster::new(plan),
            adversary: Adversary::new(plan, meetings.clone()),
            operator: None,
            partner: None,
            trace: Vec::new(),
            figures: RunStats::default(),
            meetings,
            archive: Archive::new(plan),
            objects: None,
            migration: Arc::default(),
            feed: Arc::default(),
            watch: InvariantChecker::default(),
            homes: plan.has(Kind::Rearrange).then(HomeChecker::default),
            acknowledgements: plan.has(Kind::Probes).then(|| AcknowledgementChecker::new(plan.seed)),
            durable: Durable::default(),
            custody: Custody::default(),
            status: StatusChecker::default(),
            pending: PendingChecker::default(),
            look_ms: 0,
            counts: (0, 0),
        }
    }

    /// Starts the checkers over, because the cluster has been replaced by an older state of itself.
    pub fn forget_history(&mut self) {
        self.operator = None;
        self.custody = Custody::default();
        self.watch = InvariantChecker::default();
        self.durable = Durable::default();
        self.status = StatusChecker::default();
        self.pending = PendingChecker::default();
        self.acknowledgements = None;
    }

    pub fn note(&mut self, what: String) {
        self.trace.push(format!("{:>7} {what}", self.cluster.now_ms()));
    }

    /// Grows with each acknowledged write. Without an archive, any applied entry counts.
    fn progress(&self) -> u64 {
        match self.archive.is_filled() {
            true => self.archive.acknowledged() as u64,
            false => self.custody.groups.values().map(|shard| shard.applied).sum(),
        }
    }

    pub fn tick(&mut self) -> Result<(), String> {
        self.act()?;
        for at in std::mem::take(&mut self.cluster.swapped) {
            self.watch.forget(at);
            self.durable.forget(at);
            self.custody.check_all(&self.cluster, &format!("when the disk of {} was removed", name(at)))?;
        }

        self.cluster.tick();
        self.check()?;

        let Some(mut partner) = self.partner.take() else { return Ok(()) };
        let stepped = partner.step(self);
        self.partner = Some(partner);
        stepped
    }

    /// Lets the operator, the adversary and the supervisor change the cluster.
    fn act(&mut self) -> Result<(), String> {
        self.meetings.set_time(self.cluster.now_ms());
        let counts = (self.progress(), self.custody.uploads.stats().fragments);
        let before = std::mem::replace(&mut self.counts, counts);
        if counts.0 > before.0 {
            AMBIENT.into_iter().filter(|kind| self.cluster.plan.has(*kind)).for_each(|kind| self.meetings.record(kind));
        }
        if counts.1 > before.1 {
            self.meetings.record(Kind::Erasure);
        }

        let mut site =
            ClusterAccess { cluster: &mut self.cluster, custody: &self.custody, calm: self.adversary.is_idle() };
        let mut events = std::mem::take(&mut self.migration.lock().events);
        if let Some(operator) = &self.operator {
            events.extend(operator.act(&mut site)?);
        }
        events.extend(self.adversary.act(&mut site, counts.0));
        events.into_iter().for_each(|event| self.note(event));

        self.cluster.supervise()?.into_iter().for_each(|event| self.note(event));
        Ok(())
    }

    fn check(&mut self) -> Result<(), String> {
        if let Some(panic) = PANIC.get() {
            return Err(format!("no panic: {panic}"));
        }
        self.objects.as_ref().and_then(Objects::verdict).transpose()?;

        let spacing = self.cluster.plan[Setting::Spacing];
        self.watch.check(&self.cluster)?;
        self.status.check(&self.cluster, &self.custody)?;
        self.watch.left.drain(..).for_each(|member| self.durable.forget_member(member));
        for event in self.custody.check(&self.cluster, &self.watch.furthest, self.archive.take_acked_by_all())? {
            self.note(event);
        }
        self.pending.check(&self.cluster, &self.custody, spacing)?;
        if let Some(acknowledgements) = &mut self.acknowledgements {
            acknowledgements.check(&self.cluster)?;
        }
        if let Some(homes) = &mut self.homes {
            homes.check(&self.cluster, &self.custody)?;
        }

        if self.cluster.now_ms() < self.look_ms {
            return Ok(());
        }
        self.look_ms = self.cluster.now_ms() + LOOK_EVERY * spacing;
        self.custody.check_all(&self.cluster, "at a periodic check")?;
        self.durable.look(&self.cluster, &self.watch.committed, &self.custody)
    }

    /// Runs for `ms` milliseconds, or until `is_enough`.
    fn run_for(&mut self, ms: u64, mut is_enough: impl FnMut(&Self) -> bool) -> Result<(), String> {
        let end = self.cluster.now_ms() + ms;
        while self.cluster.now_ms() < end && !is_enough(self) {
            self.tick()?;
        }
        Ok(())
    }

    pub fn until(&mut self, what: &str, within: u64, mut done: impl FnMut(&Self) -> bool) -> Result<(), String> {
        self.run_for(within, &mut done)?;
        if !done(self) {
            return Err(format!("liveness: timed out after {within} ms waiting until {what}: {:?}", self.complaints()));
        }
        self.note(what.to_owned());
        Ok(())
    }

    /// Runs `work` on the clients' host.
    fn on_clients<T: Send + 'static>(
        &mut self,
        what: &str,
        work: impl Future<Output = Result<T, String>> + Send + 'static,
    ) -> Result<T, String> {
        let result = Slot::default();
        let slot = result.clone();
        self.cluster.clients.spawn(async move {
            let done = work.await;
            *slot.lock() = Some(done);
        });
        self.until(what, SCAN_WITHIN, |_| result.lock().is_some())?;
        result.lock().take().ok_or("the clients' host has no result")?
    }

    pub fn complaints(&self) -> Vec<String> {
        let describe = |at: usize| {
            let machine = &self.cluster.machines[at];
            let groups = self.cluster.statuses(at).into_iter().map(|status| {
                let GroupStatus { group, role, applied, whole_to, missing_blobs, .. } = status;
                format!(", group {group} {role:?} at {applied} complete to {whole_to} lacks {missing_blobs}")
            });
            let state = match (&*machine.died.lock(), &*machine.node.lock()) {
                (Some(why), _) => format!("has exited: {why}"),
                (None, None) => "is starting".to_owned(),
                (None, Some(node)) => node.not_ready().unwrap_or_else(|| "is ready".to_owned()),
            };
            format!("{} {state}{}", name(at), groups.collect::<String>())
        };

        let jobs = self.operator.iter().flat_map(Operator::pending);
        let partner = self.partner.iter().flat_map(|partner| partner.complaints());
        self.cluster.enabled_machines().map(describe).chain(jobs).chain(partner).collect()
    }

    /// Waits until clients may begin, and connects the operator.
    pub fn prepare(&mut self) -> Result<(holdfast::Admin, Router), String> {
        let plan = &self.cluster.plan;
        let voters = (!plan.has(Kind::Eager)).then(|| plan[Setting::Nodes].min(plan[Setting::Replicas]) as usize);
        self.until("the cluster is formed", FORMED_WITHIN, |run| {
            voters.is_none_or(|count| run.custody.voter_sets().all(|set| set.len() == count)) && run.cluster.is_ready()
        })?;

        let connect = self.cluster.connect();
        let (router, cluster, seams) = self.on_clients("the operator is connected", async { Ok(connect.await) })?;
        let admin = admin_with_remotes(cluster, seams);
        self.operator = Some(Operator::new(&self.cluster.plan, &admin, self.archive.clone(), self.meetings.clone()));
        Ok((admin, router))
    }

    /// Lets faults and jobs begin, or stops new ones.
    pub fn disturb(&mut self, is_on: bool) {
        self.adversary.is_on = is_on;
        match &self.operator {
            Some(operator) if is_on => operator.start(&self.cluster),
            Some(operator) => operator.wind_up(),
            None => {}
        }
    }

    fn through(&mut self) -> Result<(), String> {
        let plan = self.cluster.plan.clone();
        let (admin, router) = self.prepare()?;
        if let Some(script) = plan.progress_script() {
            return self.check_progress(script, &admin);
        }

        let workload = (plan[Setting::Clients] > 0).then(|| self.start_clients(&admin, &router)).transpose()?;
        Partner::begin(self)?;
        self.disturb(true);
        let has_ended = |run: &Self| run.partner.as_ref().is_some_and(|partner| partner.wants_calm());
        self.run_for(1000 * plan[Setting::Safety] * plan[Setting::Length], has_ended)?;
        self.disturb(false);

        Partner::calm_down(self);
        self.until("all faults have ended", WHOLE_WITHIN, |run| run.adversary.is_idle())?;
        if workload.is_some() {
            let before = self.progress();
            self.until("writes are acknowledged again", SERVES_WITHIN, |run| run.progress() > before)?;
        }
        Partner::finish(self)?;
        self.recover()?;

        if let Some(workload) = workload {
            self.finish_clients(workload)?;
            self.survive_as_claimed(&admin.cluster, &router)?;
        }
        let backups = self.operator.as_ref().map(Operator::take_backups).unwrap_or_default();
        self.agreement()?;
        if self.operator.is_some() {
            self.storage_is_as_reported(&admin.cluster)?;
        }
        self.sound()?;
        if plan.has(Kind::Recode) {
            self.lose_an_object(&admin.cluster)?;
        }
        backups.into_iter().enumerate().try_for_each(|(number, backup)| self.restore_elsewhere(backup, number))
    }

    pub fn recover(&mut self) -> Result<(), String> {
        self.until("commands and moves have ended", MOVED_WITHIN, |run| {
            run.adversary.is_idle() && run.operator.as_ref().is_none_or(Operator::is_done)
        })?;
        self.until("every replica is ready, and no split is under way", MOVED_WITHIN, |run| {
            run.cluster.is_ready() && run.cluster.split_step().is_none()
        })
    }

    /// Completes the figures with the counters of the cluster and the checkers.
    fn add_up(&mut self) {
        let coding = SimCodingStats { paths: self.custody.history.paths, ..self.custody.uploads.stats() };
        let figures = &mut self.figures;
        figures.simulated_ms += self.cluster.now_ms();
        figures.faults += self.adversary.installed;
        figures.power_cuts = self.cluster.power_cuts;
        figures.purged = self.durable.purged.len() as u64;
        figures.shards = self.custody.groups.len().saturating_sub(1) as u64;
        figures.coding = self.cluster.erasure.then_some(coding);
    }
}
