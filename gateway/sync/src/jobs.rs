//! Background jobs that gateways share. A job's record is stored in the root group, so any gateway can resume it.
//!
//! Every gateway polls for work. A job belongs to the gateway that saved its record last, and each save replaces exactly
//! the previous revision. A worker that was presumed dead, or overruled by an operator, finds out at its next save.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use async_trait::async_trait;
use holdfast_cluster::router::RouteError;
use holdfast_wire::seam::Seams;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// The interval between polls for work, and the delay before a failed step is retried.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A worker saves its record at least this often.
const HEARTBEAT: Duration = Duration::from_secs(2);

/// Another gateway takes over a job whose record has not been saved for this long.
const TAKEOVER_AFTER: Duration = Duration::from_secs(10);

/// The fields of a record that the runner maintains.
pub struct Lease<'a> {
    pub revision: &'a mut u64,
    /// The worker that holds the job. A step clears it when no work is left.
    pub worker: &'a mut Option<u64>,
    /// The reason why the last step failed, for the operator.
    pub waiting: &'a mut Option<String>,
}

/// A kind of job.
#[async_trait]
pub trait Job: Clone + Send + Sync + 'static {
    /// The name of the kind, for logs.
    const KIND: &'static str;
    /// Bits that are set in the otherwise random ID of each worker.
    const WORKER_MARK: u64 = 0;

    /// The stored state and progress of one job.
    type Record: Clone + Send + Sync + 'static;
    /// What a step needs besides the record.
    type Context: Send + 'static;
    type Error: Display + Send;

    /// Identifies a job among those of its kind.
    fn name(record: &Self::Record) -> String;

    fn lease(record: &mut Self::Record) -> Lease<'_>;

    /// Returns the jobs that have work left.
    async fn pending(&self) -> Result<Vec<Self::Record>, RouteError>;

    /// Replaces the previous revision, or fails if another was saved in between. `saved` is what this worker saved last.
    async fn save(&self, record: &Self::Record, saved: Option<&Self::Record>) -> Result<Self::Context, RouteError>;

    /// Does one unit of work and returns the updated record. A step may be repeated or cancelled at any point.
    async fn step(&self, record: Self::Record, context: Self::Context) -> Result<Self::Record, Self::Error>;
}

/// Works on the jobs that no other gateway holds, until the future is dropped.
pub async fn run<J: Job>(job: J, seams: Seams) {
    let mut workers = JoinSet::new();
    // When each revision of each job was first seen.
    let mut seen = BTreeMap::new();
    loop {
        sleep(POLL_INTERVAL).await;
        while workers.try_join_next().is_some() {}
        let Ok(records) = job.pending().await else {
            // The root group is down, or runs a release without this kind of job.
            sleep(TAKEOVER_AFTER).await;
            continue;
        };
        let before = std::mem::take(&mut seen);
        for mut record in records {
            let (name, lease) = (J::name(&record), J::lease(&mut record));
            let revision = (name.clone(), *lease.revision);
            let since = before.get(&revision).copied().unwrap_or_else(Instant::now);
            seen.insert(revision, since);
            if lease.worker.is_none() || since.elapsed() > TAKEOVER_AFTER {
                *lease.worker = Some(seams.random.next_u64() | J::WORKER_MARK);
                let work = work(job.clone(), record);
                workers.spawn(seams.turns.light(async move {
                    if let Err(error) = work.await {
                        tracing::debug!(kind = J::KIND, name, %error, "failed to save a job; another worker resumes it");
                    }
                }));
            }
        }
    }
}

async fn work<J: Job>(job: J, mut record: J::Record) -> Result<(), RouteError> {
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
                *J::lease(&mut record).waiting = Some(error.to_string());
                sleep(POLL_INTERVAL).await;
            }
        }
    }
}
