//! The background job of a primary site. It sends the settings when they have changed, and a heartbeat otherwise, and
//! ends a demotion that has timed out.
//!
//! While nothing changes, it reads only the link and what needs attention, so its cost does not depend on users,
//! buckets or objects.

use std::time::Duration;

use futures::future::BoxFuture;
use holdfast_cluster::router::RouteError;
use holdfast_cluster::worker::Worker;
use holdfast_wire::backoff::Backoff;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::seam::Seams;
use holdfast_wire::site::{SiteChange, SiteJobLease, SiteLink};
use tokio::time::{Instant, sleep, timeout};

use super::send::Heartbeat;
use super::{SiteError, SiteReplicator};
use crate::jobs::{Job, JobRunner, Lease};

/// The interval between reads of the link. It adds to the time that a revocation takes.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between probes, from which a primary learns that it was superseded.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between heartbeats, each of which writes to the root log of both sites.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
const RETRY: Backoff = Backoff::new(POLL_INTERVAL, Duration::from_secs(1));

/// A gateway's share in the job of a primary site. Cheap to clone.
#[derive(Clone)]
pub struct SiteJob {
    site: SiteReplicator,
}

/// The job's lease, together with what its worker keeps only in memory.
#[derive(Clone)]
pub struct SiteWork {
    lease: SiteJobLease,
    next_probe: Instant,
    next_heartbeat: Instant,
    /// The number of consecutive exchanges that have failed.
    failures: u32,
}

impl SiteJob {
    pub fn new(site: SiteReplicator) -> Self {
        Self { site }
    }

    /// The worker that runs the job unless another gateway holds it.
    pub fn worker(self, seams: Seams) -> impl Worker {
        JobRunner::new(self, seams)
    }

    /// Runs one exchange and schedules the next. Returns why it has failed.
    async fn exchange(&self, work: &mut SiteWork, link: SiteLink, read_ms: u64) -> Option<String> {
        let began = Instant::now();
        let heartbeat = if began >= work.next_heartbeat { Heartbeat::Send } else { Heartbeat::Skip };
        if heartbeat == Heartbeat::Send {
            work.next_heartbeat = began + HEARTBEAT_INTERVAL;
        }
        // Writes are paused, so a partner that does not respond must not delay the end of the demotion.
        let left = (link.role == SiteRole::Demoting).then(|| link.until_ms.saturating_sub(read_ms));
        let exchange = Box::pin(self.site.exchange(link, read_ms, heartbeat));
        let result = match left {
            Some(left_ms) => {
                timeout(Duration::from_millis(left_ms), exchange).await.unwrap_or(Err(SiteError::Interrupted))
            }
            None => exchange.await,
        };
        (work.next_probe, work.failures) = match result {
            Ok(_) => (began + PROBE_INTERVAL, 0),
            Err(_) => (Instant::now() + RETRY.after(work.failures).delay(), (work.failures + 1).min(8)),
        };
        if result.is_err() {
            // The standby may have restarted, which is when its disks are most often copied.
            work.next_heartbeat = began;
        }
        result.err().map(|error| error.to_string())
    }
}

impl Job for SiteJob {
    const KIND: &'static str = "site";
    // Revocations and objects wait meanwhile, and two workers do no harm.
    const TAKEOVER_AFTER: Duration = Duration::from_secs(3);

    type Record = SiteWork;
    type Context = ();
    type Error = RouteError;

    fn name(_: &SiteWork) -> String {
        "settings".to_owned()
    }

    fn lease(work: &mut SiteWork) -> Lease<'_> {
        let SiteJobLease { revision, worker, waiting, .. } = &mut work.lease;
        Lease { revision, worker, waiting }
    }

    fn pending(&self) -> BoxFuture<'_, Result<Vec<SiteWork>, RouteError>> {
        Box::pin(async move {
            let (link, now) = (self.site.router().site().await?.filter(|link| link.role.sends()), Instant::now());
            let work = |link: SiteLink| SiteWork { lease: link.job, next_probe: now, next_heartbeat: now, failures: 0 };
            Ok(link.map(work).into_iter().collect())
        })
    }

    fn save<'a>(&'a self, work: &'a SiteWork, _: Option<&'a SiteWork>) -> BoxFuture<'a, Result<(), RouteError>> {
        Box::pin(async move { self.site.router().change_site(SiteChange::Save(work.lease.clone())).await.map(drop) })
    }

    /// Runs until there is something to save.
    fn step(&self, mut work: SiteWork, (): ()) -> BoxFuture<'_, Result<SiteWork, RouteError>> {
        Box::pin(async move {
            loop {
                let (read_ms, link) = (self.site.now_ms(), self.site.router().site().await?);
                let Some(link) = link.filter(|link| link.role.sends() && link.job.worker == work.lease.worker) else {
                    work.lease.worker = None;
                    return Ok(work);
                };
                if link.role == SiteRole::Demoting && read_ms >= link.until_ms {
                    let after =
                        self.site.router().change_site(SiteChange::CancelDemote { until_ms: link.until_ms }).await?;
                    if after.is_some_and(|link| link.role == SiteRole::Primary) {
                        tracing::warn!("a demotion has timed out; the site takes writes again");
                    }
                } else if Instant::now() >= work.next_probe || work.failures == 0 && !link.is_in_sync() {
                    let error = self.exchange(&mut work, link, read_ms).await;
                    if error != work.lease.error || work.lease.waiting.is_some() {
                        match &error {
                            Some(error) => {
                                tracing::warn!(%error, "failed to send the settings to the other site; will retry")
                            }
                            None => tracing::info!("the other site takes the settings again"),
                        }
                        work.lease.error = error;
                        return Ok(work);
                    }
                }
                sleep(POLL_INTERVAL).await;
            }
        })
    }
}
