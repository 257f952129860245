//! A bucket that is being migrated: the local store on top of the remote source. The source no longer changes, so any
//! gateway can fetch a version at any time, even twice. The shard decides which copy counts.
//!
//! A GET looks up the key's state in its shard ([`MigratingBucket::find`]). If the version is still pending, it is
//! [transferred](super::transfer) into the shard, and the ordinary handler serves it. If that would take long, the
//! request is proxied to the source while the transfer continues.

mod error;
mod fetch;
mod key;
mod keys;
mod list;
mod objects;
mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_cluster::router::RequestModes;
use holdfast_wire::bucket::{Bucket, ReadMode};
use holdfast_wire::id::{BucketId, ObjectKey};
use holdfast_wire::migration::{
    KeySelection, KeyState, MigrationCursor, MigrationOrigin, MigrationStage, ShardBucketState,
};
use parking_lot::Mutex;

pub use self::error::MigrationError;
pub use self::key::{PendingVersion, VersionLocation};
pub use self::objects::MigratingObjects;
use super::RemoteError;
use super::local::LocalStore;
use super::remote::history::Lister;
use super::remote::{RemoteRegistry, RemoteStore};

/// A lagging replica could lack a version that is no longer looked for in the source.
pub const STRONG: RequestModes = RequestModes { ack: None, read: Some(ReadMode::Strong), seq: None };

/// A gateway's in-memory state of all migrations.
#[derive(Default)]
pub struct MigrationCache {
    /// How far each migration has copied, by its ID.
    pub cursors: Mutex<BTreeMap<u64, MigrationCursor>>,
    /// For each migration, a key of which only the length could be verified.
    pub unverified: Mutex<BTreeMap<u64, ObjectKey>>,
    /// For each migration, a key whose copy is encrypted with SSE-KMS.
    pub with_kms: Mutex<BTreeMap<u64, ObjectKey>>,
    /// The keys that are being ingested because a client has read them.
    fetching: Mutex<BTreeSet<(BucketId, ObjectKey)>>,
}

/// A bucket that is being migrated, or was.
#[derive(Clone)]
pub struct MigratingBucket {
    pub local: LocalStore,
    pub remotes: Option<Arc<RemoteRegistry>>,
    pub cache: Arc<MigrationCache>,
    pub bucket: Arc<Bucket>,
    pub origin: MigrationOrigin,
}

impl MigratingBucket {
    pub fn is_finished(&self) -> bool {
        self.origin.stage == MigrationStage::Finished
    }

    pub async fn store(&self) -> Result<Arc<RemoteStore>, RemoteError> {
        self.remotes.as_ref().ok_or(RemoteError::Unknown)?.store(&self.origin.at.remote).await
    }

    /// Lists the source: all its versions, or only its current objects.
    pub async fn lister(&self, versions: bool) -> Result<Lister, RemoteError> {
        let (bucket, versions) = (self.origin.at.bucket.clone(), versions && self.origin.versioned);
        Ok(Lister { store: self.store().await?, bucket, versions })
    }

    /// The position up to which the source need not be consulted.
    fn copied(&self) -> MigrationCursor {
        match self.is_finished() {
            true => MigrationCursor::End,
            false => self.cache.cursors.lock().get(&self.origin.id).cloned().unwrap_or(MigrationCursor::Start),
        }
    }

    /// Reads the states of keys from their shards; `None` if the migration is finished.
    pub async fn states(&self, keys: KeySelection) -> Result<Option<BTreeMap<ObjectKey, KeyState>>, MigrationError> {
        if self.is_finished() {
            return Ok(None);
        }
        let found = self.local.router.key_states(&self.bucket, keys).await?;
        match found.standing {
            ShardBucketState::Here => Ok(None),
            ShardBucketState::Migrating(id) if id == self.origin.id => Ok(Some(found.states.into_iter().collect())),
            ShardBucketState::Migrating(_) | ShardBucketState::Away => Err(MigrationError::Stale),
        }
    }
}
