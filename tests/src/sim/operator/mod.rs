//! An operator drawn from the seed. It runs the product's own logic of `holdfast cluster` and `holdfast backup`,
//! several commands at once, and destroys a disk in the tick after a command has allowed that.
//!
//! Each job is a task on the clients' host. What it does to machines it hands to the simulation, which does it between
//! two ticks.

mod nodes;
mod recode;
mod upkeep;
mod uploads;
mod volumes;
mod windows;
mod zones;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast::cluster::Cluster as Admin;
use holdfast_replica::file::SimulatedFiles;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub(super) use self::recode::RecodeAct;
pub(super) use self::upkeep::Backup;
use self::upkeep::BackupLocation;
use super::archive::Archive;
use super::cluster::{Cluster, ClusterAccess};
use super::faults::Event;
use super::meetings::Meetings;
use super::plan::{Kind, Plan, Setting};
use crate::rng::Rng;

/// The polling interval of a waiting command.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

type Action = Box<dyn FnOnce(&mut ClusterAccess<'_>) + Send>;

/// The state shared between the jobs and the simulation.
#[derive(Default)]
struct Shared {
    actions: Vec<Action>,
    events: Vec<Event>,
    /// The reason why each subject is waiting, for the report of a stalled run.
    waits: BTreeMap<String, String>,
    violation: Option<String>,
    /// The backups that are under way or have succeeded.
    backups_begun: u64,
    backups: Vec<Backup>,
    /// Whether no further job begins.
    is_ending: bool,
    done: bool,
}

/// The context that all jobs use.
#[derive(Clone)]
struct JobContext {
    admin: Admin,
    archive: Archive,
    location: BackupLocation,
    plan: Plan,
    meetings: Meetings,
    /// The job for which the events count.
    job: Option<Kind>,
    shared: Arc<Mutex<Shared>>,
}

impl JobContext {
    /// Has `action` run before the next tick.
    async fn with_cluster<T: Send + 'static>(
        &self,
        action: impl FnOnce(&mut ClusterAccess<'_>) -> T + Send + 'static,
    ) -> T {
        let (done, result) = oneshot::channel();
        self.shared.lock().actions.push(Box::new(move |site| drop(done.send(action(site)))));
        result.await.expect("the simulation runs every action")
    }

    fn note(&self, event: Event) {
        self.job.into_iter().for_each(|job| self.meetings.record(job));
        self.shared.lock().events.push(format!("operator: {event}"));
    }

    /// Records what `subject` waits for, and sleeps until the next poll.
    async fn wait(&self, subject: &str, reason: impl ToString) {
        self.job.into_iter().for_each(|job| self.meetings.record(job));
        self.shared.lock().waits.insert(subject.to_owned(), reason.to_string());
        sleep(POLL_INTERVAL).await;
    }

    /// Records that `subject` waits no longer.
    fn conclude(&self, subject: &str, outcome: &str) {
        self.shared.lock().waits.remove(subject);
        self.note(format!("{subject}: {outcome}"));
    }

    fn is_ending(&self) -> bool {
        self.shared.lock().is_ending
    }

    /// Sleeps, but not beyond the end of the faults.
    async fn rest(&self, ms: u64) {
        let end = Instant::now() + Duration::from_millis(ms);
        while Instant::now() < end && !self.is_ending() {
            sleep(POLL_INTERVAL.min(end - Instant::now())).await;
        }
    }

    async fn run_job(mut self, job: Kind, mut rng: Rng) {
        self.job = Some(job);
        let mut outcome = Ok(());
        match job {
            Kind::Grow => self.grow(1 + rng.below(3) as usize).await,
            Kind::Shrink => self.shrink(1 + rng.below(3) as usize, rng).await,
            Kind::Turnover => self.turn_over(rng).await,
            Kind::Reconsider => self.reconsider(rng).await,
            Kind::SwapVolume => outcome = self.swap_volume(rng).await,
            Kind::ToggleErasure => outcome = self.toggle_erasure(rng).await,
            Kind::Backup => self.back_up().await,
            Kind::Split => self.keep_splitting(rng).await,
            Kind::Recode => outcome = self.recode(self.plan.seed).await,
            Kind::Rearrange => outcome = self.rearrange(rng).await,
            other => unreachable!("{other} is not a job"),
        }
        self.shared.lock().report(outcome);
    }

    /// Starts jobs until the faults end, and waits for them and for all moves of replicas.
    async fn work(self) {
        let mut rng = self.plan.rng("operator");
        let mut running = JoinSet::new();
        for job in self.plan.kinds(|kind| matches!(kind, Kind::Split | Kind::Recode | Kind::Rearrange)) {
            running.spawn(self.clone().run_job(job, Rng::new(rng.next_u64())));
        }

        let mut jobs = self.plan.kinds(Kind::is_drawn_job);
        sleep(Duration::from_millis(rng.below(500))).await;
        while !jobs.is_empty() && !self.is_ending() {
            let job = *rng.pick(&jobs);
            // There are not enough machines for a second one.
            jobs.retain(|other| job != Kind::Turnover || *other != job);
            running.spawn(self.clone().run_job(job, Rng::new(rng.next_u64())));
            self.rest(100 + rng.below(self.plan[Setting::JobMs])).await;
        }
        running.join_all().await;

        while !self.is_ending() || !self.with_cluster(|site| site.calm).await {
            sleep(POLL_INTERVAL).await;
        }
        if self.plan.has(Kind::Restore) {
            self.back_up().await;
        }
        self.await_moves().await;
        if self.with_cluster(|site| !site.cluster.decayed.is_empty()).await {
            self.scrub().await;
        }
        self.shared.lock().done = true;
    }

    /// Waits until every group has the voters that the map gives it.
    async fn await_moves(&self) {
        loop {
            let places = self.admin.view().map(|view| view.layout.map.groups.clone()).unwrap_or_default();
            let moving = self.with_cluster(move |site| {
                let wanted = places.iter().map(|place| (place.group, place.voters.iter().copied().collect()));
                let mut wanted = wanted.collect::<BTreeMap<_, BTreeSet<_>>>();
                let moving = site.custody.groups.iter().filter_map(|(group, shard)| {
                    let wanted = wanted.remove(group).unwrap_or_default();
                    let text = format!("group {group} from {:?} to {wanted:?}", shard.voters);
                    (shard.voters != [wanted]).then_some(text)
                });
                let replacement = site.lacks_a_disk().then(|| "a node has not been replaced".to_owned());
                moving.chain(replacement).collect::<Vec<_>>()
            });
            match &moving.await[..] {
                [] => return self.conclude("moves", "ended"),
                moving => self.wait("moves", moving.join(", ")).await,
            }
        }
    }
}

impl Shared {
    fn report(&mut self, outcome: Result<(), String>) {
        self.violation = self.violation.take().or(outcome.err());
    }
}

/// The operator, as the simulation sees it.
pub(super) struct Operator(JobContext);

impl Operator {
    pub fn new(plan: &Plan, admin: &holdfast::Admin, archive: Archive, meetings: Meetings) -> Self {
        let location = BackupLocation { files: Arc::new(SimulatedFiles::new(plan.seed)), seams: admin.seams.clone() };
        let admin = admin.cluster.clone();
        Self(JobContext { admin, archive, location, plan: plan.clone(), meetings, job: None, shared: Arc::default() })
    }

    pub fn start(&self, cluster: &Cluster) {
        cluster.clients.spawn(self.0.clone().work());
    }

    /// Lets no further job begin.
    pub fn wind_up(&self) {
        self.0.shared.lock().is_ending = true;
    }

    /// Runs the jobs' queued actions, and returns their events or a job's failure.
    pub fn act(&self, site: &mut ClusterAccess<'_>) -> Result<Vec<Event>, String> {
        let actions = std::mem::take(&mut self.0.shared.lock().actions);
        actions.into_iter().for_each(|action| action(site));
        let mut shared = self.0.shared.lock();
        shared.violation.take().map_or_else(|| Ok(std::mem::take(&mut shared.events)), Err)
    }

    /// Whether all jobs and all moves have ended.
    pub fn is_done(&self) -> bool {
        self.0.shared.lock().done
    }

    pub fn take_backups(&self) -> Vec<Backup> {
        std::mem::take(&mut self.0.shared.lock().backups)
    }

    /// What the jobs wait for.
    pub fn pending(&self) -> Vec<String> {
        self.0.shared.lock().waits.iter().map(|(subject, reason)| format!("{subject}: {reason}")).collect()
    }
}
