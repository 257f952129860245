//! Reads the objects of a migrating bucket, and ingests them for the clients that need them.

use std::time::Duration;

use async_trait::async_trait;
use futures::{StreamExt, stream};
use holdfast_cluster::admission::DiskWork;
use holdfast_cluster::router::RouteError;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::feed::Actor;
use holdfast_wire::id::{BucketId, ObjectKey};
use holdfast_wire::request::NotRead;
use holdfast_wire::seam::scheduler;
use http::HeaderMap;
use tokio::time::timeout;

use super::fetch::CUSTOMER;
use super::key::{PendingVersion, VersionLocation};
use super::{MigratingBucket, MigrationError, STRONG};
use crate::local::LocalBucket;
use crate::remote::listing::NULL;
use crate::{ByteRange, ByteStream, ObjectHead, ObjectStore, StoreError, attributed};

/// A reader waits for up to this many bytes to be ingested. More are proxied, and ingested in the background.
const READ_WAIT_BYTES_MAX: u64 = 8 << 20;

/// How long a reader waits at most.
const READ_WAIT: Duration = Duration::from_secs(2);

/// The number of keys that a gateway ingests for readers at a time. Others are left to the background copy.
const FETCHING_MAX: usize = 32;

/// How long a write waits for the objects that it replaces or deletes.
const PRESERVE_WAIT: Duration = Duration::from_secs(10);

const PRESERVE_CONCURRENCY: usize = 16;

pub struct MigratingObjects<'a> {
    migrating: MigratingBucket,
    local: LocalBucket<'a>,
}

impl<'a> MigratingObjects<'a> {
    pub fn new(migrating: MigratingBucket, mut local: LocalBucket<'a>) -> Self {
        if !migrating.is_finished() {
            local.modes = STRONG;
        }
        Self { migrating, local }
    }
}

fn parse(key: &str) -> Result<ObjectKey, RouteError> {
    key.parse().map_err(|_| RouteError::NotRead(NotRead::NoSuchKey))
}

#[async_trait]
impl ObjectStore for MigratingObjects<'_> {
    async fn head(&self, key: &str, version: Option<&str>) -> Result<ObjectHead, StoreError> {
        let version = self.migrating.require(&parse(key)?, version).await?;
        self.local.head(key, version.map(|version| version.to_string()).as_deref()).await
    }

    async fn describe(&self, key: &str, version: Option<&str>) -> Result<ObjectHead, StoreError> {
        match self.migrating.find(&parse(key)?, version).await? {
            VersionLocation::Local(id) => self.local.head(key, id.map(|id| id.to_string()).as_deref()).await,
            VersionLocation::Pending(pending) if pending.summary().marker => {
                Err(RouteError::NotRead(NotRead::NoSuchKey).into())
            }
            VersionLocation::Pending(pending) => {
                let source = self.migrating.source(&pending.history.key, &HeaderMap::new()).await?;
                source.describe(key, self.migrating.origin.versioned.then_some(pending.source_id())).await
            }
        }
    }

    async fn get(&self, head: &ObjectHead, range: ByteRange) -> Result<ByteStream, StoreError> {
        self.local.get(head, range).await
    }
}

impl MigratingBucket {
    /// Returns a request's SSE-C headers if they can be passed on to the source, which requires TLS.
    pub async fn customer_headers(&self, headers: &HeaderMap) -> Result<HeaderMap, MigrationError> {
        let secure = self.store().await?.endpoint().secure;
        let headers = headers.iter().filter(|(name, _)| secure && CUSTOMER.contains(&name.as_str()));
        Ok(headers.map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    /// Starts to ingest a version that a client reads. Returns whether it is local now.
    pub async fn ingest_for_reader(
        &self,
        pending: &PendingVersion,
        customer: HeaderMap,
    ) -> Result<bool, MigrationError> {
        let Some(guard) = FetchGuard::begin(self, &pending.history.key) else { return Ok(false) };
        let ingesting = attributed(Actor::current(), guard.ingest(pending.clone(), customer));
        let ingesting = self.local.tasks.spawn(scheduler::beside(ingesting));
        if pending.bytes() > READ_WAIT_BYTES_MAX {
            return Ok(false);
        }
        match timeout(READ_WAIT, ingesting).await {
            Ok(Ok(Ok(()))) => Ok(true),
            Ok(Ok(Err(error @ (MigrationError::Remote(_) | MigrationError::Corrupt))))
                if pending.place == pending.state.brought =>
            {
                Err(error)
            }
            // For example, the disk is full. The background copy will report it.
            Ok(_) | Err(_) => Ok(false),
        }
    }

    /// Ingests the unversioned objects that a write is about to replace or delete, so that they can be undeleted. The
    /// write proceeds even if this fails, because it must not depend on the source, which keeps those objects.
    ///
    /// # Errors
    /// The disks had no room, or the caller lost its access during the wait. The write must then be refused.
    pub async fn preserve(&self, mut keys: Vec<ObjectKey>) -> Result<(), MigrationError> {
        let copied = self.copied();
        keys.retain(|key| !copied.passed(key.as_str()));
        if keys.is_empty()
            || self.bucket.versioning() == Versioning::Enabled
            || !self.store().await.is_ok_and(|store| store.last_error().is_none())
        {
            return Ok(());
        }
        let (bucket, id) = (&self.bucket.name, self.origin.versioned.then_some(NULL));
        let first = keys[0].clone();
        let all = stream::iter(keys).for_each_concurrent(PRESERVE_CONCURRENCY, |key| async move {
            if let Err(error) = self.require(&key, id).await {
                tracing::warn!(%bucket, %key, %error, "failed to fetch an object before a write; it cannot be undeleted");
            }
        });

        // The wait for the disks must not use up the time for fetching.
        let fetching = Box::pin(async { timeout(PRESERVE_WAIT, all).await });
        let fetched = self.local.router.with_room(&self.bucket, &first, DiskWork::upload(Some(0)), fetching).await?;
        if fetched.is_err() {
            tracing::warn!(%bucket, "timed out fetching objects before a write; they cannot be undeleted");
        }
        Ok(())
    }
}

/// Marks a key as being ingested for a reader, until it is dropped.
struct FetchGuard {
    migrating: MigratingBucket,
    key: (BucketId, ObjectKey),
}

impl FetchGuard {
    fn begin(migrating: &MigratingBucket, key: &ObjectKey) -> Option<Self> {
        let (mut all, key) = (migrating.cache.fetching.lock(), (migrating.bucket.id, key.clone()));
        (all.len() < FETCHING_MAX && all.insert(key.clone())).then(|| Self { migrating: migrating.clone(), key })
    }

    async fn ingest(self, pending: PendingVersion, customer: HeaderMap) -> Result<(), MigrationError> {
        self.migrating.ingest(&pending.history, pending.state, pending.place, &customer).await
    }
}

impl Drop for FetchGuard {
    fn drop(&mut self) {
        self.migrating.cache.fetching.lock().remove(&self.key);
    }
}
