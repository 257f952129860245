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
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use holdfast::cluster::Cluster as Admin;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub(super) use self::recode::RecodeAct;
pub(super) use self::upkeep::{Backup, Backups};
use super::archive::Archive;
use super::cluster::ClusterAccess;
use super::handle::Handle;
use super::journal::Stage;
use super::plan::{Kind, Setting};
use crate::rng::Rng;

/// The polling interval of a waiting command.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Starts jobs until the faults end, and waits for them and for all moves of replicas.
pub async fn run(handle: Handle, archive: Archive, backups: Arc<Mutex<Backups>>) -> Result<(), String> {
    let context = JobContext { admin: handle.admin.cluster.clone(), handle, archive, backups, job: None };
    let plan = &context.handle.plan;
    let mut rng = plan.rng("operator");
    let mut running = JoinSet::new();
    for job in plan.kinds(|kind| matches!(kind, Kind::Split | Kind::Recode | Kind::Rearrange)) {
        running.spawn(context.clone().run_job(job, Rng::new(rng.next_u64())));
    }

    let mut jobs = plan.kinds(Kind::is_drawn_job);
    sleep(Duration::from_millis(rng.below(500))).await;
    while !jobs.is_empty() && !context.is_ending() {
        let job = *rng.pick(&jobs);
        // There are not enough machines for a second one.
        jobs.retain(|other| job != Kind::Turnover || *other != job);
        running.spawn(context.clone().run_job(job, Rng::new(rng.next_u64())));
        context.rest(100 + rng.below(plan[Setting::JobMs])).await;
    }
    running.join_all().await;

    while !context.is_ending() || !context.with_cluster(|site| site.calm).await {
        sleep(POLL_INTERVAL).await;
    }
    context.await_moves().await;

    let has_damage = context.with_cluster(|site| !site.cluster.decayed.is_empty()).await;
    if plan.has(Kind::Restore) || has_damage && plan.has(Kind::Backup) {
        let is_busy = |site: &ClusterAccess<'_>| !site.cluster.is_ready() || site.cluster.split_step().is_some();
        context.await_cluster("rest", move |site| is_busy(site).then(|| "a node or a split is busy".to_owned())).await;
        context.back_up().await.map_err(|error| format!("commands hold: without faults, a backup fails: {error}"))?;
    }
    Ok(())
}

/// The context that all jobs use.
#[derive(Clone)]
struct JobContext {
    handle: Handle,
    admin: Admin,
    archive: Archive,
    backups: Arc<Mutex<Backups>>,
    /// The job for which the events count.
    job: Option<Kind>,
}

impl JobContext {
    /// Has `action` run before the next tick.
    async fn with_cluster<T: Send + 'static>(
        &self,
        action: impl FnOnce(&mut ClusterAccess<'_>) -> T + Send + 'static,
    ) -> T {
        self.handle.with_run(|run| action(&mut run.access().0)).await
    }

    fn note(&self, event: String) {
        self.job.into_iter().for_each(|job| self.handle.journal.record(job));
        self.handle.journal.note(format!("operator: {event}"));
    }

    /// Records what `subject` waits for, and sleeps until the next poll.
    async fn wait(&self, subject: &str, reason: impl Display) {
        self.job.into_iter().for_each(|job| self.handle.journal.record(job));
        self.handle.journal.wait(subject, reason);
        sleep(POLL_INTERVAL).await;
    }

    /// Records that `subject` waits no longer.
    fn conclude(&self, subject: &str, outcome: &str) {
        self.handle.journal.end(subject);
        self.note(format!("{subject}: {outcome}"));
    }

    fn is_ending(&self) -> bool {
        self.handle.journal.stage() > Stage::Faults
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
            Kind::Backup => self.try_backup().await,
            Kind::Split => self.keep_splitting(rng).await,
            Kind::Recode => outcome = self.recode(self.handle.plan.seed).await,
            Kind::Rearrange => outcome = self.rearrange(rng).await,
            other => unreachable!("{other} is not a job"),
        }
        self.handle.journal.report(outcome);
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
