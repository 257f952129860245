//! Background jobs that gateways share. A job's record is stored in the root group, so any gateway can resume it.
//!
//! Every gateway polls for work. A job belongs to the gateway that saved its record last, and each save replaces exactly
//! the previous revision. A worker that was presumed dead, or overruled by an operator, finds out at its next save.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use futures::future::BoxFuture;
use holdfast_cluster::router::RouteError;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::seam::Seams;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// The delay before a failed step is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A worker saves its record at least this often.
const HEARTBEAT: Duration = Duration::from_secs(2);

/// The fields of a record that the runner maintains.
pub struct Lease<'a> {
    pub revision: &'a mut u64,
    /// The worker that holds the job. A step clears it when no work is left.
    pub worker: &'a mut Option<u64>,
    /// The reason why the last step failed, for the operator.
    pub waiting: &'a mut Option<String>,
}

/// A kind of job.
pub trait Job: Clone + Send + Sync + 'static {
    /// The name of the kind, for logs and for the list of workers.
    const KIND: &'static str;
    /// Bits that are set in the otherwise random ID of each worker.
    const WORKER_MARK: u64 = 0;
    /// The interval between polls for work.
    const POLL_INTERVAL: Duration = Duration::from_secs(1);
    /// Another gateway takes over a job whose record has not been saved for this long.
    const TAKEOVER_AFTER: Duration = Duration::from_secs(10);

    /// The stored state and progress of one job.
    type Record: Clone + Send + Sync + 'static;
    /// What a step needs besides the record.
    type Context: Send + 'static;
    type Error: Display + Send;

    /// Identifies a job among those of its kind.
    fn name(record: &Self::Record) -> String;

    fn lease(record: &mut Self::Record) -> Lease<'_>;

    /// Returns the jobs that have work left.
    fn pending(&self) -> BoxFuture<'_, Result<Vec<Self::Record>, RouteError>>;

    /// Replaces the previous revision, or fails if another was saved in between. `saved` is what this worker saved last.
    fn save<'a>(
        &'a self,
        record: &'a Self::Record,
        saved: Option<&'a Self::Record>,
    ) -> BoxFuture<'a, Result<Self::Context, RouteError>>;

    /// Does one unit of work and returns the updated record. A step may be repeated or cancelled at any point.
    fn step(&self, record: Self::Record, context: Self::Context) -> BoxFuture<'_, Result<Self::Record, Self::Error>>;
}

/// The worker that runs the jobs of one kind that no other gateway holds.
pub struct JobRunner<J> {
    job: J,
    seams: Seams,
    running: JoinSet<()>,
    /// When each revision of each job was first seen.
    seen: BTreeMap<(String, u64), Instant>,
}

impl<J: Job> JobRunner<J> {
    pub fn new(job: J, seams: Seams) -> Self {
        Self { job, seams, running: JoinSet::new(), seen: BTreeMap::new() }
    }

    fn start(&mut self, mut record: J::Record, activity: &Activity) {
        *J::lease(&mut record).worker = Some(self.seams.random.next_u64() | J::WORKER_MARK);
        let (job, name, activity) = (self.job.clone(), J::name(&record), activity.clone());
        let busy = activity.begin();
        self.running.spawn(self.seams.turns.light(async move {
            let _busy = busy;
            if let Err(error) = run_steps(job, record, &activity).await {
                tracing::debug!(kind = J::KIND, name, %error, "failed to save a job; another worker resumes it");
            }
        }));
    }
}

impl<J: Job> Worker for JobRunner<J> {
    const NAME: &'static str = J::KIND;

    fn interval(&self) -> Option<Duration> {
        Some(J::POLL_INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let records = match self.job.pending().await {
            Ok(records) => records,
            // The root group is down, or runs a release without this kind of job.
            Err(error) => {
                activity.failed(error);
                return Next::After(J::TAKEOVER_AFTER + J::POLL_INTERVAL);
            }
        };
        while self.running.try_join_next().is_some() {}
        let before = std::mem::take(&mut self.seen);
        for mut record in records {
            let (name, lease) = (J::name(&record), J::lease(&mut record));
            let revision = (name, *lease.revision);
            let since = before.get(&revision).copied().unwrap_or_else(Instant::now);
            self.seen.insert(revision, since);
            if lease.worker.is_none() || since.elapsed() > J::TAKEOVER_AFTER {
                self.start(record, activity);
            }
        }
        if !self.running.is_empty() {
            activity.progress(format!("running jobs: {}", self.running.len()));
        }
        Next::Interval
    }
}

/// Runs one job until it has no work left, or a save fails.
async fn run_steps<J: Job>(job: J, mut record: J::Record, activity: &Activity) -> Result<(), RouteError> {
    let mut saved = None;
    loop {
        *J::lease(&mut record).revision += 1;
        let context = job.save(&record, saved.as_ref()).await?;
        if J::lease(&mut record).worker.is_none() {
            return Ok(());
        }
        saved = Some(record.clone());
        let mut step = job.step(record.clone(), context);
        let stepped = loop {
            if let Ok(stepped) = timeout(HEARTBEAT, &mut step).await {
                break stepped;
            }
            *J::lease(&mut record).revision += 1;
            job.save(&record, saved.as_ref()).await?;
        };
        match stepped {
            Ok(mut next) => {
                let lease = J::lease(&mut next);
                (*lease.revision, *lease.waiting) = (*J::lease(&mut record).revision, None);
                record = next;
            }
            Err(error) => {
                activity.failed(format_args!("{}: {error}", J::name(&record)));
                *J::lease(&mut record).waiting = Some(error.to_string());
                sleep(RETRY_DELAY).await;
            }
        }
    }
}
