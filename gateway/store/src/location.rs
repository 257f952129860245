//! Finds the store that holds a bucket's objects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::{RequestModes, RouteError};
use holdfast_gateway_protocol::error::slow_down;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{BucketId, BucketName};
use holdfast_wire::migration::{MigrationOrigin, MigrationStage};
use holdfast_wire::remote::RemoteBucket;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::error::StoreError;
use super::local::{KeyUser, LocalBucket, LocalStore};
use super::object::{ObjectIndex, ObjectStore};
use super::remote::{RemoteObjects, RemoteRegistry, RemoteStore};
use super::remote_error::RemoteError;
use crate::encryption::CustomerKey;
use crate::migration::{MigratingBucket, MigratingObjects, MigrationCache};

/// How long a gateway treats a bucket as remote after the root group has confirmed that it is.
pub const LEASE: Duration = Duration::from_secs(5);

/// The age at which a lease is renewed.
pub(super) const RENEW_AFTER: Duration = Duration::from_secs(1);

/// How long a renewal may delay a request while the lease is still valid.
const RENEW_TIMEOUT: Duration = Duration::from_millis(250);

/// Where a bucket's objects are.
pub enum Location {
    Local,
    Remote(RemoteBucket),
    /// The bucket is being migrated, or was: the version IDs of its source remain valid afterwards.
    Migrating(MigrationOrigin),
}

impl Location {
    pub fn of(bucket: &Bucket) -> Self {
        match RemoteBucket::of(bucket) {
            Some(at) => Self::Remote(at),
            None => MigrationOrigin::of(bucket).map_or(Self::Local, Self::Migrating),
        }
    }
}

/// All stores that a gateway can reach. Cheap to clone.
#[derive(Clone)]
pub struct Stores {
    pub local: LocalStore,
    /// Remote and migrating buckets are unavailable without it.
    pub remotes: Option<Arc<RemoteRegistry>>,
    pub migrations: Arc<MigrationCache>,
    /// When the root group last confirmed that a remote bucket is not about to be migrated.
    leases: Arc<Mutex<BTreeMap<BucketId, Instant>>>,
}

impl Stores {
    pub fn new(local: LocalStore) -> Self {
        Self { local, remotes: None, migrations: Arc::default(), leases: Arc::default() }
    }

    pub async fn remote(&self, name: &str) -> Result<Arc<RemoteStore>, RemoteError> {
        self.remotes.as_ref().ok_or(RemoteError::Unknown)?.store(name).await
    }

    pub fn migrating(&self, bucket: Arc<Bucket>, origin: MigrationOrigin) -> MigratingBucket {
        let (local, remotes, cache) = (self.local.clone(), self.remotes.clone(), self.migrations.clone());
        MigratingBucket { local, remotes, cache, bucket, origin }
    }

    /// Opens a bucket for reading. `customer` is the SSE-C key of the objects that will be read.
    pub async fn objects<'a>(
        &'a self,
        bucket: Arc<Bucket>,
        modes: RequestModes,
        customer: Option<&'a CustomerKey>,
        user: KeyUser<'a>,
    ) -> Result<Box<dyn ObjectStore + 'a>, StoreError> {
        let local = LocalBucket { store: &self.local, bucket: bucket.clone(), modes, customer, user };
        Ok(match Location::of(&bucket) {
            Location::Local => Box::new(local),
            Location::Remote(at) => Box::new(RemoteObjects::new(self.remote(&at.remote).await?, at.bucket)),
            Location::Migrating(origin) => Box::new(MigratingObjects::new(self.migrating(bucket, origin), local)),
        })
    }

    /// Opens a bucket that this cluster serves itself.
    pub fn index(&self, bucket: Arc<Bucket>) -> Result<Box<dyn ObjectIndex + '_>, StoreError> {
        match Location::of(&bucket) {
            Location::Local => {
                let (store, modes) = (&self.local, RequestModes::default());
                Ok(Box::new(LocalBucket { store, bucket, modes, customer: None, user: KeyUser::Cluster }))
            }
            Location::Migrating(origin) => Ok(Box::new(self.migrating(bucket, origin))),
            // The migration was aborted after the request was dispatched.
            Location::Remote(_) => Err(slow_down().into()),
        }
    }

    /// Looks up a bucket. If the record says that it is remote, a lease guarantees that it still is.
    pub async fn confirmed(&self, name: &BucketName) -> Result<Arc<Bucket>, RouteError> {
        let bucket = self.local.router.bucket(name).await?;
        if !bucket.is_remote() {
            return Ok(bucket);
        }
        let leased = self.leases.lock().get(&bucket.id).copied().filter(|_| MigrationStage::of(&bucket).is_none());
        match leased.map(|since| since.elapsed()) {
            Some(age) if age < RENEW_AFTER => Ok(bucket),
            Some(age) if age < LEASE => match timeout(RENEW_TIMEOUT, Box::pin(self.renew(name))).await {
                Ok(answer @ (Ok(_) | Err(RouteError::NoSuchBucket))) => answer,
                Ok(Err(_)) | Err(_) => Ok(bucket),
            },
            Some(_) | None => Box::pin(self.renew(name)).await,
        }
    }

    /// Reads a bucket from the root group and renews its lease.
    pub(super) async fn renew(&self, name: &BucketName) -> Result<Arc<Bucket>, RouteError> {
        let asked = Instant::now();
        let bucket = self.local.router.bucket_now(name).await?;
        let mut leases = self.leases.lock();
        leases.retain(|_, since| since.elapsed() < LEASE);
        if MigrationStage::of(&bucket).is_none() {
            leases.insert(bucket.id, asked);
        }
        Ok(bucket)
    }
}
