//! The background job of a bucket that sends. It announces a primary to its standby, stores up to when the other side
//! is complete, ends a demotion that has timed out, and runs the pass.
//!
//! Between passes no gateway holds the job, so an idle bucket costs two or three root log entries for each report.
//! A member of a pair of sites with format 5 has no job between passes, because its site reports for it.

mod findings;
mod pass;
mod report;
mod settle;
mod standby;
mod store;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture, Shared};
use holdfast_cluster::router::RouteError;
use holdfast_cluster::worker::Worker;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::replication::{
    PassCause, ProgressSelection, ReplicationChange, ReplicationLink, ReplicationPass, ReplicationProgress, SiteRole,
};
use holdfast_wire::seam::Seams;
use tokio::time::{Instant, timeout, timeout_at};

use self::pass::PassStep;
use super::Replicator;
use super::gate::history;
use crate::jobs::{Job, JobRunner, Lease};

/// The delay before whatever has failed is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// How long a step of the job waits for a step of the pass. It is shorter than the runner's heartbeat, so that the saves
/// which keep the job also store the latest report.
const PASS_WAIT: Duration = Duration::from_millis(1500);

/// The number of passes, and of jobs that only report, up to which a poll starts more than one.
const PASSES_MAX: usize = 16;
const REPORTS_MAX: usize = 32;

/// A gateway's share in the jobs of replicated buckets. Cheap to clone.
#[derive(Clone)]
pub struct ReplicationJob {
    replicator: Replicator,
}

/// A bucket's progress, together with what its worker keeps only in memory.
#[derive(Clone)]
pub struct ReplicationWork {
    progress: ReplicationProgress,
    next_report: Instant,
    /// Whether a primary has compared its history with the standby's, and announces once its progress is saved.
    has_vouched: bool,
    /// Why this worker's last report failed.
    report_error: Option<String>,
    /// The running step of the pass. It outlives steps of the job, because reading one object can take hours.
    pass_step: Option<Shared<BoxFuture<'static, Result<ReplicationPass, String>>>>,
}

impl ReplicationJob {
    pub fn new(replicator: Replicator) -> Self {
        Self { replicator }
    }

    /// The worker for the jobs that are due and that no other gateway holds.
    pub fn worker(self, seams: Seams) -> impl Worker {
        JobRunner::new(self, seams)
    }

    /// Reports if that is due, and then waits briefly for the pass.
    async fn advance(
        &self,
        mut work: ReplicationWork,
        bucket: &Arc<Bucket>,
        link: &ReplicationLink,
    ) -> ReplicationWork {
        // A demotion waits for an empty backlog, so the pass must not add to it.
        if work.pass_step.is_none() && link.role != SiteRole::Demoting {
            work.pass_step = next_pass(&work.progress, link.round, self.replicator.now_ms()).map(|pass| {
                let step =
                    PassStep { replicator: self.replicator.clone(), bucket: bucket.clone(), link: link.clone(), pass };
                work.progress.pass = Some(step.pass.clone());
                async move { step.run().await.map_err(|error| error.to_string()) }.boxed().shared()
            });
        }
        if work.next_report <= Instant::now() {
            // The pass keeps running, or its requests would time out behind a slow announcement.
            let running = OptionFuture::from(work.pass_step.clone());
            let pass = async move {
                running.await;
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                () = self.report(&mut work, bucket, link) => {}
                () = pass => {}
            }
            if work.has_vouched {
                return work;
            }
        }
        let Some(pass_step) = work.pass_step.clone() else {
            work.progress.error = work.report_error.clone();
            let rest = work.next_report.saturating_duration_since(Instant::now());
            return self.release(work, link, rest);
        };
        let Ok(stepped) = timeout_at(work.next_report.min(Instant::now() + PASS_WAIT), pass_step).await else {
            work.progress.error = work.report_error.clone().or(work.progress.error);
            return work;
        };
        (work.pass_step, work.progress.error) = (None, work.report_error.clone());
        match stepped {
            Ok(pass) if pass.ended_ms.is_some() => {
                let (cause, differences) = (pass.cause.as_str(), pass.differences.count);
                tracing::info!(bucket = %bucket.name, cause, differences, "a replication pass has ended");
                // The next save can make the link complete, which the standby should learn at once.
                (work.progress.pass, work.progress.last_pass, work.next_report) = (None, Some(pass), Instant::now());
            }
            Ok(pass) => work.progress.pass = Some(pass),
            Err(error) => {
                work.progress.error.get_or_insert(error);
                return self.release(work, link, RETRY_DELAY);
            }
        }
        work
    }

    /// Gives the job up until `rest` has passed, or until the demotion times out.
    fn release(&self, mut work: ReplicationWork, link: &ReplicationLink, rest: Duration) -> ReplicationWork {
        let due_ms = self.replicator.now_ms().saturating_add(rest.as_millis() as u64);
        work.progress.due_ms = if link.role == SiteRole::Demoting { due_ms.min(link.until_ms) } else { due_ms };
        work.progress.worker = None;
        work
    }
}

impl Job for ReplicationJob {
    const KIND: &'static str = "replication";
    const WORKER_MARK: u64 = history::WORKER_MARK;

    type Record = ReplicationWork;
    type Context = Arc<Bucket>;
    type Error = RouteError;

    fn name(work: &ReplicationWork) -> String {
        work.progress.name.to_string()
    }

    fn lease(work: &mut ReplicationWork) -> Lease<'_> {
        let ReplicationProgress { revision, worker, waiting, .. } = &mut work.progress;
        Lease { revision, worker, waiting }
    }

    fn pending(&self) -> BoxFuture<'_, Result<Vec<ReplicationWork>, RouteError>> {
        Box::pin(async move {
            let (router, now_ms) = (self.replicator.router(), self.replicator.now_ms());
            let mut due = router.replications(ProgressSelection::Due(now_ms)).await?;
            // The demotion of a site makes the jobs of all its buckets due, and their reports would prolong the pause.
            if !due.is_empty()
                && let Some(site) =
                    router.site().await?.filter(|it| it.role == SiteRole::Demoting && now_ms < it.until_ms)
            {
                due.retain(|progress| site.scope.excludes(progress.name.as_str()));
            }
            let due = spread(due);
            let next_report = Instant::now();
            let work = |mut progress: ReplicationProgress| {
                if history::is_older_release_reporting(&progress) && progress.contact_ms.is_some() {
                    progress.heard_revision = 0;
                }
                ReplicationWork { progress, next_report, has_vouched: false, report_error: None, pass_step: None }
            };
            Ok(due.into_iter().map(work).collect())
        })
    }

    fn save<'a>(
        &'a self,
        work: &'a ReplicationWork,
        _: Option<&'a ReplicationWork>,
    ) -> BoxFuture<'a, Result<Arc<Bucket>, RouteError>> {
        Box::pin(async move {
            let save = ReplicationChange::Save(Box::new(work.progress.clone()));
            self.replicator.router().change_replication(work.progress.bucket, save).await
        })
    }

    fn step(
        &self,
        mut work: ReplicationWork,
        bucket: Arc<Bucket>,
    ) -> BoxFuture<'_, Result<ReplicationWork, RouteError>> {
        Box::pin(async move {
            let Some(link) = ReplicationLink::of(&bucket).filter(|link| link.role.sends()) else {
                work.progress.worker = None;
                return Ok(work);
            };
            if link.role != SiteRole::Demoting {
                return Ok(self.advance(work, &bucket, &link).await);
            }
            // Writes are paused, so a partner that does not respond must not delay the end of the demotion.
            let left = Duration::from_millis(link.until_ms.saturating_sub(self.replicator.now_ms()));
            if !left.is_zero()
                && let Ok(work) = timeout(left, self.advance(work.clone(), &bucket, &link)).await
            {
                return Ok(work);
            }
            let cancel = ReplicationChange::CancelDemote { until_ms: link.until_ms };
            let after = self.replicator.router().change_replication(bucket.id, cancel).await?;
            if SiteRole::of(&after) == Some(SiteRole::Primary) {
                tracing::warn!(bucket = %bucket.name, "a demotion has timed out; the bucket takes writes again");
            }
            Ok(work)
        })
    }
}

/// Keeps the jobs that have a worker, and as many of those that have waited longest as there is room for. The buckets of
/// a site become due together, and would overload the root group. One always starts, because a pass can take days.
fn spread(due: Vec<ReplicationProgress>) -> Vec<ReplicationProgress> {
    let (mut kept, mut waiting): (Vec<_>, Vec<_>) = due.into_iter().partition(|progress| progress.worker.is_some());
    waiting.sort_by_key(|progress| progress.due_ms);
    for (has_pass, limit) in [(true, PASSES_MAX), (false, REPORTS_MAX)] {
        let is_of_kind = |progress: &&ReplicationProgress| progress.pass.is_some() == has_pass;
        let room = limit.saturating_sub(kept.iter().filter(is_of_kind).count()).max(1);
        kept.extend(waiting.iter().filter(is_of_kind).take(room).cloned());
    }
    kept
}

/// The pass that is requested or running, or else a new weekly one if that is due.
fn next_pass(progress: &ReplicationProgress, round: u64, now_ms: u64) -> Option<ReplicationPass> {
    let is_due = progress.is_weekly_pass_due(now_ms);
    progress.pass.clone().or_else(|| is_due.then(|| ReplicationPass::new(PassCause::Weekly, round, now_ms, 0)))
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::fixtures::bucket;
    use holdfast_wire::replication::PASS_INTERVAL_MS as WEEK_MS;

    use super::*;

    #[test]
    fn a_poll_starts_the_jobs_that_have_waited_longest_and_have_room() {
        let jobs = |count: u64, worker: Option<u64>, has_pass: bool| -> Vec<ReplicationProgress> {
            let pass = has_pass.then(|| ReplicationPass::new(PassCause::Start, 1, 0, 0));
            let model = ReplicationProgress { worker, pass, ..ReplicationProgress::new(&bucket(), 0) };
            (0..count).rev().map(|due_ms| ReplicationProgress { due_ms, ..model.clone() }).collect()
        };
        let started = |due: Vec<ReplicationProgress>| -> Vec<u64> {
            spread(due).iter().filter(|job| job.worker.is_none()).map(|job| job.due_ms).collect()
        };
        assert_eq!(started(jobs(1000, None, true)), Vec::from_iter(0..16));
        assert_eq!(started([jobs(30, Some(1), false), jobs(9, None, false)].concat()), [0, 1]);
        let busy = [jobs(20, Some(1), true), jobs(9, None, true), jobs(3, None, false)].concat();
        assert_eq!(started(busy), [0, 0, 1, 2], "long passes hold back neither reports nor all other passes");
    }

    #[test]
    fn a_weekly_pass_begins_a_week_after_the_last_one_and_never_replaces_another() {
        let mut progress = ReplicationProgress {
            bucket: "1".parse().unwrap(),
            name: "photos".parse().unwrap(),
            revision: 0,
            worker: None,
            waiting: None,
            due_ms: 0,
            started_ms: 100,
            complete_ms: None,
            contact_ms: None,
            partner: None,
            error: None,
            heard_revision: 0,
            pass: None,
            last_pass: None,
        };
        let weekly = |now_ms| Some(ReplicationPass::new(PassCause::Weekly, 7, now_ms, 0));
        assert_eq!(next_pass(&progress, 7, WEEK_MS + 99), None);
        assert_eq!(next_pass(&progress, 7, WEEK_MS + 100), weekly(WEEK_MS + 100));

        let verify = ReplicationPass::new(PassCause::Verify, 7, 200, 0);
        progress.last_pass = Some(ReplicationPass { ended_ms: Some(300), ..verify.clone() });
        assert_eq!(next_pass(&progress, 7, WEEK_MS + 299), None);
        assert_eq!(next_pass(&progress, 7, WEEK_MS + 300), weekly(WEEK_MS + 300));

        progress.last_pass = Some(ReplicationPass { ended_ms: Some(50 * WEEK_MS), ..verify.clone() });
        assert_eq!(next_pass(&progress, 7, 400), weekly(400), "a clock that was ahead has dated the last pass");

        progress.pass = Some(verify.clone());
        assert_eq!(next_pass(&progress, 7, 2 * WEEK_MS), Some(verify));
    }
}
