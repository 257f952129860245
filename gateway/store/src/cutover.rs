//! The cutover from a remote bucket to a migrating one. Afterwards, no acknowledged write or read goes to the source.
//!
//! * A write to the remote is acknowledged only if the root group confirms *afterwards* that the cutover has not
//!   happened. This needs no clock.
//! * So that no write has to fail, writes register with the root group once a migration is announced, and the migration
//!   waits for them.
//! * Reads rely on a [lease](super::LEASE), and a migration is announced for longer than that.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_gateway_protocol::error::{of_route, slow_down};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketId;
use holdfast_wire::migration::{MigrationChange, MigrationOrigin, MigrationStage};
use holdfast_wire::request::RootRefusal;
use s3s::S3Result;
use tokio::time::{Instant, sleep};
use tokio_util::task::TaskTracker;

use super::location::{RENEW_AFTER, Stores};

/// How long a write waits for the cutover. It allows for a worker that dies and is replaced.
const WAIT_MAX: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Delays the cutover until it is dropped.
pub struct RegisteredWrite {
    router: Router,
    tasks: TaskTracker,
    bucket: BucketId,
    write: u64,
}

impl Drop for RegisteredWrite {
    fn drop(&mut self) {
        let (router, end) = (self.router.clone(), MigrationChange::EndWrite(self.bucket, self.write));
        self.tasks.spawn(async move {
            if let Err(error) = router.change_migration(end).await {
                tracing::warn!(%error, "failed to unregister a write; it may prevent the cutover of a migration");
            }
        });
    }
}

impl Stores {
    /// Waits until a write may begin. Returns the current record of the bucket, which says where the write goes.
    pub async fn writable(&self, mut bucket: Arc<Bucket>) -> S3Result<(Arc<Bucket>, Option<RegisteredWrite>)> {
        let began = Instant::now();
        // The bucket may have been released during the lease, and its name given to a new one.
        if bucket.is_remote() && MigrationStage::of(&bucket).is_none() {
            bucket = self.renew(&bucket.name).await.map_err(of_route)?;
        }
        while began.elapsed() < WAIT_MAX {
            match MigrationStage::of(&bucket) {
                Some(MigrationStage::Announced) => match self.register(&bucket).await {
                    Err(RouteError::Root(RootRefusal::Changed)) => {}
                    registered => return Ok((bucket, Some(registered.map_err(of_route)?))),
                },
                Some(MigrationStage::Draining | MigrationStage::Opening | MigrationStage::Closing) => {
                    sleep(POLL_INTERVAL).await
                }
                _ => return Ok((bucket, None)),
            }
            bucket = self.renew(&bucket.name).await.map_err(of_route)?;
        }
        Err(slow_down())
    }

    async fn register(&self, bucket: &Bucket) -> Result<RegisteredWrite, RouteError> {
        let (bucket, write) = (bucket.id, self.local.random.next_u64());
        let registered =
            RegisteredWrite { router: self.local.router.clone(), tasks: self.local.tasks.clone(), bucket, write };
        self.local.router.change_migration(MigrationChange::BeginWrite(bucket, write)).await?;
        Ok(registered)
    }

    /// Executes a write to a remote, and acknowledges it only if the bucket is still there.
    pub async fn write_remote<T>(
        &self,
        bucket: &Bucket,
        registered: Option<&RegisteredWrite>,
        write: impl Future<Output = S3Result<T>>,
    ) -> S3Result<T> {
        // During a long write, a migration may be announced, aborted and announced again.
        let mut known_to = registered.and(MigrationOrigin::of(bucket));
        let mut late = Vec::new();
        let watch = async {
            loop {
                sleep(RENEW_AFTER).await;
                if let Ok(now) = self.confirmed(&bucket.name).await
                    && MigrationStage::of(&now) == Some(MigrationStage::Announced)
                    && MigrationOrigin::of(&now) != known_to
                    && let Ok(registered) = self.register(&now).await
                {
                    late.push(registered);
                    known_to = MigrationOrigin::of(&now);
                }
            }
        };
        let answer = tokio::select! {
            biased;
            answer = write => answer?,
            never = watch => never,
        };
        let now = self.renew(&bucket.name).await.map_err(of_route)?;
        match MigrationStage::of(&now) {
            None | Some(MigrationStage::Announced | MigrationStage::Draining) if now.id == bucket.id => Ok(answer),
            _ => Err(of_route(RouteError::Unknown(
                "the bucket was migrated or released during a write to its remote".to_owned(),
            ))),
        }
    }
}
