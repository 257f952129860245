//! The moment at which a bucket stops being elsewhere. No acknowledged write lands there after it, and no read goes there.
//!
//! * **Writes** there are acknowledged only if root says *afterwards* that the moment has not come. That needs no clock.
//! * So that none has to fail, they register with root once a move is announced, and the move waits for them.
//! * **Reads** rest on a lease: the bucket's record counts for [`LEASE`] from when root was asked. A move is announced for longer.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::{BucketId, BucketName};
use holdfast_wire::moving::{MigrationChange, MigrationStage};
use holdfast_wire::request::RootRefusal;
use s3s::S3Result;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::TaskTracker;

use crate::error::{of_route, slow_down};
use crate::s3::S3Service;

/// How long a gateway goes on without root's word that a bucket is elsewhere.
pub const LEASE: Duration = Duration::from_secs(5);
/// When it asks again.
const RENEW_AFTER: Duration = Duration::from_secs(1);
/// How long that may hold a request up while the lease lasts.
const RENEW_TIMEOUT: Duration = Duration::from_millis(250);
/// How long a write waits for the switch: a worker may die in it, and another take over.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// Between its looks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A write that a move waits for, until this is dropped.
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
            if let Err(error) = router.change_move(end).await {
                tracing::warn!(%error, "a write that has ended may still hold a move up");
            }
        });
    }
}

impl S3Service {
    /// The bucket of this name. If it says that the objects are elsewhere, they still are.
    pub(in crate::s3) async fn confirmed(&self, name: &BucketName) -> Result<Arc<Bucket>, RouteError> {
        let bucket = self.router.bucket(name).await?;
        if bucket.document(Document::Elsewhere).is_none() {
            return Ok(bucket);
        }
        let leased =
            self.moves.leases.lock().get(&bucket.id).copied().filter(|_| MigrationStage::of(&bucket).is_none());
        match leased.map(|since| since.elapsed()) {
            Some(age) if age < RENEW_AFTER => Ok(bucket),
            Some(age) if age < LEASE => match timeout(RENEW_TIMEOUT, Box::pin(self.renew(name))).await {
                Ok(answer @ (Ok(_) | Err(RouteError::NoSuchBucket))) => answer,
                Ok(Err(_)) | Err(_) => Ok(bucket),
            },
            Some(_) | None => Box::pin(self.renew(name)).await,
        }
    }

    async fn renew(&self, name: &BucketName) -> Result<Arc<Bucket>, RouteError> {
        let asked = Instant::now();
        let bucket = self.router.bucket_now(name).await?;
        let mut leases = self.moves.leases.lock();
        leases.retain(|_, since| since.elapsed() < LEASE);
        if MigrationStage::of(&bucket).is_none() {
            leases.insert(bucket.id, asked);
        }
        Ok(bucket)
    }

    /// Waits until a write may begin, here or there; gives the record that says where.
    pub(in crate::s3) async fn writable(
        &self,
        mut bucket: Arc<Bucket>,
    ) -> S3Result<(Arc<Bucket>, Option<RegisteredWrite>)> {
        let began = Instant::now();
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
        let (bucket, write) = (bucket.id, self.random.next_u64());
        let registered = RegisteredWrite { router: self.router.clone(), tasks: self.tasks.clone(), bucket, write };
        self.router.change_move(MigrationChange::BeginWrite(bucket, write)).await?;
        Ok(registered)
    }

    /// Carries out a write to the other store, and lets it count only if the bucket is still there.
    pub(in crate::s3) async fn written_there<T>(
        &self,
        bucket: &Bucket,
        registered: Option<&RegisteredWrite>,
        write: impl Future<Output = S3Result<T>>,
    ) -> S3Result<T> {
        // A long write may see a move announced, given up, and announced again.
        let mut known_to = registered.and(bucket.document(Document::Origin)).map(str::to_owned);
        let mut late = Vec::new();
        let watch = async {
            loop {
                sleep(RENEW_AFTER).await;
                if let Ok(now) = self.confirmed(&bucket.name).await
                    && MigrationStage::of(&now) == Some(MigrationStage::Announced)
                    && now.document(Document::Origin) != known_to.as_deref()
                    && let Ok(registered) = self.register(&now).await
                {
                    late.push(registered);
                    known_to = now.document(Document::Origin).map(str::to_owned);
                }
            }
        };
        let answer = tokio::select! {
            biased;
            answer = write => answer?,
            never = watch => never,
        };
        match MigrationStage::of(&*self.renew(&bucket.name).await.map_err(of_route)?) {
            None | Some(MigrationStage::Announced | MigrationStage::Draining) => Ok(answer),
            Some(_) => Err(of_route(RouteError::Unknown(
                "the bucket began to move during a write to the other store".to_owned(),
            ))),
        }
    }
}
