//! One simulation run: clients, jobs and faults with invariant checks after every tick (safety), then no faults until
//! the cluster has recovered (liveness), then the final checkers.

mod claims;
mod clients;
mod end;
mod progress;
mod restore;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use futures::FutureExt;
use holdfast_wire::heartbeat::GroupStatus;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::task::JoinHandle;

use super::acknowledgements::AcknowledgementChecker;
use super::archive::Archive;
use super::cluster::{Cluster, ClusterAccess, name};
use super::custody::Custody;
use super::durable::Durable;
use super::faults::Adversary;
use super::handle::Handle;
use super::homes::HomeChecker;
use super::invariants::InvariantChecker;
use super::journal::{ACKNOWLEDGED, Entries, FAULTS, Journal, OPERATIONS, SIMULATED_MS, Stage};
use super::objects::Ledger;
use super::operator::{self, Backups};
use super::pending::PendingChecker;
use super::plan::{Kind, Plan, Setting};
use super::sites::{FINISHED_WITHIN, Partner, SCRIPT};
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
const OPERATOR: &str = "the operator";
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
    /// The counters, which show what it has exercised.
    pub figures: String,
    /// The kinds that have met.
    pub pairs: BTreeSet<(Kind, Kind)>,
}

impl Run {
    /// A digest of the trace: equal for equal runs.
    pub fn digest(&self) -> String {
        hex::encode(&Sha256::digest(self.trace.join("\n") + "\n")[..8])
    }
}

pub fn run(plan: &Plan) -> Run {
    let mut simulation = Simulation::new(plan);
    simulation.journal.note(plan);
    simulation.partner = plan.has(Kind::Sites).then(|| Box::new(Partner::new(plan)));

    let violation = simulation.through().err();
    if let Some(violation) = &violation {
        simulation.journal.note(format!("VIOLATION: {violation}"));
    }
    simulation.journal.count(SIMULATED_MS, simulation.cluster.now_ms());
    simulation.journal.count("fragments written", simulation.custody.uploads.fragments);
    simulation.journal.note(format!("{:?}", simulation.custody.history.paths));
    let Entries { trace, figures, pairs, .. } = simulation.journal.take();
    Run { trace, violation, figures: describe(figures), pairs }
}

/// `make prove` reads the first four figures by their position.
fn describe(mut figures: BTreeMap<&str, u64>) -> String {
    let seconds = figures.remove(SIMULATED_MS).unwrap_or(0) as f64 / 1000.0;
    let first = [FAULTS, OPERATIONS, ACKNOWLEDGED].map(|figure| (figure, figures.remove(figure).unwrap_or(0)));
    let counts = first.into_iter().chain(figures).map(|(figure, count)| format!("{count} {figure}"));
    format!("{seconds:.1} s simulated, {}", counts.collect::<Vec<_>>().join(", "))
}

/// One cluster with its faults, operator, clients and checkers.
#[derive(Default)]
pub(super) struct Simulation {
    pub cluster: Cluster,
    pub journal: Journal,
    /// The second site, which ticks with this one.
    pub partner: Option<Box<Partner>>,
    pub ledger: Option<Arc<Ledger>>,
    adversary: Adversary,
    operator: Option<JoinHandle<()>>,
    backups: Arc<Mutex<Backups>>,
    archive: Archive,
    custody: Custody,
    checkers: Checkers,
    /// The acknowledged writes and the written fragments at the previous tick.
    counts: (u64, u64),
}

/// The checkers besides [`Custody`], which faults and jobs use too.
#[derive(Default)]
struct Checkers {
    watch: InvariantChecker,
    homes: HomeChecker,
    acknowledgements: Option<AcknowledgementChecker>,
    durable: Durable,
    status: StatusChecker,
    pending: PendingChecker,
    /// The time of the next durability check.
    look_ms: u64,
}

impl Simulation {
    pub fn new(plan: &Plan) -> Self {
        let cluster = Cluster::new(plan);
        let acknowledgements = plan.has(Kind::Probes).then(|| AcknowledgementChecker::new(plan.seed));
        let checkers = Checkers { acknowledgements, ..Checkers::default() };
        Self { journal: cluster.journal.clone(), cluster, adversary: Adversary::new(plan), checkers, ..Self::default() }
    }

    /// Starts the checkers over, because the cluster has been replaced by an older state of itself.
    pub fn forget_history(&mut self) {
        self.operator.take().iter().for_each(JoinHandle::abort);
        self.journal.end(OPERATOR);
        self.custody = Custody::default();
        self.checkers = Checkers::default();
    }

    /// Grows with each acknowledged write. Without an archive, any applied entry counts.
    fn progress(&self) -> u64 {
        match self.cluster.plan[Setting::Clients] {
            0 => self.custody.groups.values().map(|shard| shard.applied).sum(),
            _ => self.archive.acknowledged() as u64,
        }
    }

    pub fn tick(&mut self) -> Result<(), String> {
        self.act(self.progress())?;
        for at in std::mem::take(&mut self.cluster.swapped) {
            self.checkers.watch.forget(at);
            self.checkers.durable.forget(at);
            self.custody.check_all(&self.cluster, &format!("when the disk of {} was removed", name(at)))?;
        }

        self.cluster.tick();
        self.check()?;

        let Some(mut partner) = self.partner.take() else { return Ok(()) };
        let stepped = partner.step(self);
        self.partner = Some(partner);
        stepped
    }

    pub fn access(&mut self) -> (ClusterAccess<'_>, &mut Adversary) {
        let calm = self.adversary.is_idle();
        (ClusterAccess { cluster: &mut self.cluster, custody: &self.custody, calm }, &mut self.adversary)
    }

    /// Lets the tasks, the adversary and the supervisor change the cluster.
    fn act(&mut self, progress: u64) -> Result<(), String> {
        let counts = (progress, self.custody.uploads.fragments);
        let before = std::mem::replace(&mut self.counts, counts);
        if counts.0 > before.0 {
            AMBIENT.into_iter().filter(|kind| self.cluster.plan.has(*kind)).for_each(|kind| self.journal.record(kind));
        }
        if counts.1 > before.1 {
            self.journal.record(Kind::Erasure);
        }

        let actions = std::mem::take(&mut *self.cluster.actions.lock());
        actions.into_iter().for_each(|action| action(self));
        let (mut site, adversary) = self.access();
        adversary.act(&mut site, progress);
        self.cluster.supervise()
    }

    fn check(&mut self) -> Result<(), String> {
        if let Some(panic) = PANIC.get() {
            return Err(format!("no panic: {panic}"));
        }
        self.journal.verdict()?;

        let spacing = self.cluster.plan[Setting::Spacing];
        let Checkers { watch, homes, acknowledgements, durable, status, pending, look_ms } = &mut self.checkers;
        watch.check(&self.cluster)?;
        status.check(&self.cluster, &self.custody)?;
        watch.left.iter().for_each(|member| durable.forget_member(*member));
        self.custody.check(&self.cluster, &watch.furthest, self.archive.take_acked_by_all())?;
        pending.check(&self.cluster, &self.custody, spacing)?;
        if let Some(acknowledgements) = acknowledgements {
            acknowledgements.check(&self.cluster)?;
        }
        if self.cluster.plan.has(Kind::Rearrange) {
            homes.check(&self.cluster, &self.custody)?;
        }

        if self.cluster.now_ms() < *look_ms {
            return Ok(());
        }
        *look_ms = self.cluster.now_ms() + LOOK_EVERY * spacing;
        self.custody.check_all(&self.cluster, "at a periodic check")?;
        durable.look(&self.cluster, &watch.committed, &self.custody)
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
        self.journal.note(what);
        Ok(())
    }

    /// Runs `work` on the clients' host.
    pub fn on_clients<T: Send + 'static>(
        &mut self,
        what: &str,
        work: impl Future<Output = Result<T, String>> + Send + 'static,
    ) -> Result<T, String> {
        let task = self.cluster.clients.spawn_task(work);
        self.until(what, SCAN_WITHIN, |_| task.is_finished())?;
        task.now_or_never().and_then(Result::ok).ok_or("the clients' host has no result")?
    }

    /// Waits for the end of a task that the journal tracks, if it has begun.
    pub fn await_end(&mut self, subject: &str, within: u64) -> Result<(), String> {
        self.until(&format!("{subject} has ended"), within, |run| run.journal.has_ended(subject))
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

        let partner = self.partner.iter().flat_map(|partner| partner.complaints());
        self.cluster.enabled_machines().map(describe).chain(self.journal.waits()).chain(partner).collect()
    }

    /// Waits until clients may begin, and connects the operator.
    pub fn prepare(&mut self) -> Result<Handle, String> {
        let plan = &self.cluster.plan;
        let voters = (!plan.has(Kind::Eager)).then(|| plan[Setting::Nodes].min(plan[Setting::Replicas]) as usize);
        self.until("the cluster is formed", FORMED_WITHIN, |run| {
            voters.is_none_or(|count| run.custody.voter_sets().all(|set| set.len() == count)) && run.cluster.is_ready()
        })?;

        self.on_clients("the operator is connected", Handle::connect(&self.cluster).map(Ok))
    }

    /// Lets faults and jobs begin.
    pub fn disturb(&mut self, handle: Handle) {
        self.journal.advance(Stage::Faults);
        let work = operator::run(handle, self.archive.clone(), self.backups.clone());
        self.operator = Some(self.cluster.clients.spawn_task(self.journal.track(OPERATOR, work)));
    }

    fn through(&mut self) -> Result<(), String> {
        let plan = self.cluster.plan.clone();
        let handle = self.prepare()?;
        if let Some(script) = plan.progress_script() {
            return self.check_progress(script, handle);
        }

        let workload = (plan[Setting::Clients] > 0).then(|| self.start_clients(&handle)).transpose()?;
        Partner::begin(self)?;
        self.disturb(handle.clone());
        // The script of two sites may end the faults early.
        let faults_ms = 1000 * plan[Setting::Safety] * plan[Setting::Length];
        self.run_for(faults_ms, |run| run.journal.stage() > Stage::Faults)?;
        self.journal.advance(Stage::Calm);

        self.until("all faults have ended", WHOLE_WITHIN, |run| run.adversary.is_idle())?;
        if workload.is_some() {
            let before = self.progress();
            self.until("writes are acknowledged again", SERVES_WITHIN, |run| run.progress() > before)?;
        }
        self.await_end(SCRIPT, FINISHED_WITHIN)?;
        self.recover()?;

        workload.map(|workload| self.finish_clients(workload)).transpose()?;
        self.mend()?;
        if plan[Setting::Clients] > 0 {
            self.survive_as_claimed(&handle)?;
        }
        Partner::finish(self, &handle)?;
        let backups = std::mem::take(&mut self.backups.lock().succeeded);
        self.agreement()?;
        if self.operator.is_some() {
            self.storage_is_as_reported(&handle.admin.cluster)?;
        }
        self.sound()?;
        if plan.has(Kind::Recode) {
            self.lose_an_object(&handle.admin.cluster)?;
        }
        backups.into_iter().enumerate().try_for_each(|(number, backup)| self.restore_elsewhere(backup, number))
    }

    pub fn recover(&mut self) -> Result<(), String> {
        self.until("commands and moves have ended", MOVED_WITHIN, |run| {
            run.adversary.is_idle() && run.journal.has_ended(OPERATOR)
        })?;
        self.until("every replica is ready, and no split is under way", MOVED_WITHIN, |run| {
            run.cluster.is_ready() && run.cluster.split_step().is_none()
        })
    }
}
