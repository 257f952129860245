//! One step of a pass: it compares a page and adds the differences to the feed, or it waits until they are sent.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use holdfast_cluster::router::{RequestModes, RouteError};
use holdfast_gateway_store::{RemoteError, RemoteRequestError, StoreError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::replication::{ReplicationLink, ReplicationPass};
use holdfast_wire::request::Write;
use tokio::time::{Instant, sleep_until};

use super::findings::{self, PassPage};
use crate::replication::{ReplicationError, Replicator};

/// The pass waits while the backlog has this many changes.
const BACKLOG_MAX: u64 = 10_000;

/// The shortest time that a page takes. It limits the load on both sides, and the saves in the root group.
const PAGE_INTERVAL: Duration = Duration::from_millis(250);

/// The number of keys that are compared, or whose differences are added, at a time.
const CONCURRENCY: usize = 16;

/// The reason why a step of a pass has to be repeated.
#[derive(Debug, thiserror::Error)]
pub(super) enum PassError {
    #[error(transparent)]
    Replication(#[from] ReplicationError),
    #[error("the backlog is unknown, because a shard does not respond")]
    BacklogUnknown,
    #[error("the pass waits for the backlog, which cannot be sent: {0}")]
    Sending(String),
    #[error("a listing returned no records although it has more")]
    EmptyPage,
}

impl From<RouteError> for PassError {
    fn from(error: RouteError) -> Self {
        Self::Replication(error.into())
    }
}

/// A pass at one position. `bucket` and `link` are of the pass's round.
pub(super) struct PassStep {
    pub replicator: Replicator,
    pub bucket: Arc<Bucket>,
    pub link: ReplicationLink,
    pub pass: ReplicationPass,
}

impl PassStep {
    /// Returns the pass at its next position. It may be repeated or cancelled at any point.
    pub async fn run(self) -> Result<ReplicationPass, PassError> {
        if self.pass.walked {
            self.wait_for_sender(|backlog| !backlog.differing && !backlog.gap).await?;
            return Ok(ReplicationPass { ended_ms: Some(self.replicator.now_ms()), ..self.pass });
        }
        self.wait_for_sender(|backlog| backlog.changes < BACKLOG_MAX).await?;
        let began = Instant::now();
        let page = match self.link.role.is_paired() {
            true => self.compare_with_standby().await?,
            false => self.compare_with_store().await?,
        };
        if !page.done && page.after.is_none() {
            return Err(PassError::EmptyPage);
        }
        self.add_to_feed(&page).await?;
        if !page.done {
            sleep_until(began + PAGE_INTERVAL).await;
        }
        Ok(page.add_to(self.pass))
    }

    async fn add_to_feed(&self, page: &PassPage) -> Result<(), RouteError> {
        let (router, bucket) = (self.replicator.router(), &*self.bucket);
        for finding in page.findings.iter().filter(|_| !self.pass.cause.is_repair()) {
            let (key, what) = (finding.key.as_str(), finding.what.as_str());
            tracing::warn!(bucket = %bucket.name, key, what, "a replication pass has found a difference");
        }
        let mut writes = Vec::new();
        for differences in findings::by_key(bucket.id, &page.findings) {
            writes.push(async move {
                let key = differences.key.clone();
                router.write(bucket, &key, RequestModes::default(), Write::Differs(differences)).await
            });
        }
        let mut writes = stream::iter(writes).buffer_unordered(CONCURRENCY);
        while writes.try_next().await?.is_some() {}
        Ok(())
    }

    /// Runs `read` for the numbers below `count`, several at a time. An inner error has occurred twice while both sides
    /// responded to other requests, so it concerns that one object. An outage must not be blamed on objects.
    pub async fn read_each<T, F>(
        &self,
        count: usize,
        read: impl Fn(usize) -> F,
    ) -> Result<Vec<Result<T, ReplicationError>>, ReplicationError>
    where
        F: Future<Output = Result<T, ReplicationError>>,
    {
        let reads: Vec<F> = (0..count).map(&read).collect();
        let mut results = concurrently(reads).await?;
        let failed: Vec<usize> = (0..count).filter(|at| results[*at].is_err()).collect();
        if !failed.is_empty() {
            self.check_both_sides().await?;
            let reads: Vec<F> = failed.iter().copied().map(&read).collect();
            let again = concurrently(reads).await?;
            self.check_both_sides().await?;
            failed.into_iter().zip(again).for_each(|(at, result)| results[at] = result);
        }
        Ok(results)
    }

    async fn check_both_sides(&self) -> Result<(), ReplicationError> {
        self.replicator.router().records(&self.bucket, None, 1).await?;
        if !self.link.role.is_paired() {
            return self.replicator.check_store(&self.link.other).await;
        }
        self.replicator.partner(&self.bucket, &self.link.other).await?.records(None, 1, true).await.map(drop)
    }
}

/// Returns the results in order, but gives up at an error that would affect any object.
async fn concurrently<T, F>(reads: Vec<F>) -> Result<Vec<Result<T, ReplicationError>>, ReplicationError>
where
    F: Future<Output = Result<T, ReplicationError>>,
{
    let (mut reads, mut results) = (stream::iter(reads).buffered(CONCURRENCY), Vec::new());
    while let Some(result) = reads.next().await {
        match result {
            Err(error) if concerns_all(&error) => return Err(error),
            result => results.push(result),
        }
    }
    Ok(results)
}

fn concerns_all(error: &ReplicationError) -> bool {
    use RemoteError::{BreakerOpen, Busy, Credentials, Unconfirmed, Unreachable};
    matches!(
        error,
        ReplicationError::Store(StoreError::Remote(RemoteRequestError::Failed(
            Unreachable(_) | Credentials(_) | Unconfirmed | BreakerOpen | Busy
        )))
    )
}
