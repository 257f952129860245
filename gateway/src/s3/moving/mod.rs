//! Buckets that move here from another store while clients use them. The other store no longer changes, so what is not here yet can be fetched
//! at any time, by anybody, and twice: the shard decides what counts.
//!
//! ```text
//!  a client ─▶ switch ─▶ request, list ─┐                    ┌─▶ the other store
//!                                       ├─▶ key ─▶ fetch ────┤
//!  worker ─▶ settings, pass, review ────┘                    └─▶ Write::Bring
//! ```
//!
//! [`switch`] hands writes over from there to here. [`request`] brings what an ordinary handler needs, [`list`] shows both sides as one, and
//! [`upload`] ends what was begun there. [`worker`] takes a move through its [stages](holdfast_wire::moving::MigrationStage).

mod fetch;
mod key;
mod list;
mod pass;
mod record;
pub(super) mod request;
mod review;
mod settings;
pub(super) mod switch;
mod upload;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_cluster::router::{RequestModes, RouteError};
use holdfast_wire::bucket::{Bucket, ReadMode};
use holdfast_wire::id::{BucketId, ObjectKey};
use holdfast_wire::moving::{
    KeySelection, KeyState, MigrationCursor, MigrationOrigin, MigrationStage, ShardBucketState,
};
use http::StatusCode;
use parking_lot::Mutex;
use s3s::S3Error;
use tokio::time::Instant;

use super::S3Service;
use crate::error::{custom, of_route, slow_down};
use crate::remote::history::Lister;
use crate::remote::store::RemoteRequestError;
use crate::remote::{RemoteError, RemoteStore};

/// A replica that lags could lack what no longer is looked for in the other store.
pub(super) const STRONG: RequestModes = RequestModes { ack: None, read: Some(ReadMode::Strong), seq: None };

/// What a gateway remembers for moves.
#[derive(Default)]
pub(super) struct MigrationCache {
    /// When root was last asked and said that a bucket elsewhere is not about to move.
    leases: Mutex<BTreeMap<BucketId, Instant>>,
    /// How far moves have copied, by their ids.
    cursors: Mutex<BTreeMap<u64, MigrationCursor>>,
    /// Keys that are being brought because somebody has read them.
    fetching: Mutex<BTreeSet<(BucketId, ObjectKey)>>,
}

/// Why something of a move was not done.
#[derive(Debug, thiserror::Error)]
pub(super) enum MigrationError {
    /// The other store cannot be asked, or is not believed.
    #[error("the other store: {0}")]
    Remote(#[from] RemoteError),
    /// It refuses.
    #[error("the other store answers {}", .0.code().as_str())]
    Refused(Box<S3Error>),
    /// This cluster does not do it.
    #[error("this cluster answers {}: {}", .0.code().as_str(), .0.message().unwrap_or_default())]
    Here(#[from] S3Error),
    /// Somebody writes there.
    #[error("it was changed in the other store after the move began")]
    Changed,
    /// See [`leads_out`](crate::remote::request::leads_out).
    #[error("keys with . or .. between slashes cannot be fetched")]
    LeadsOut,
    /// The gateway's record of the bucket is old.
    #[error("the move is over")]
    Stale,
}

impl From<RemoteRequestError> for MigrationError {
    fn from(refused: RemoteRequestError) -> Self {
        match refused {
            RemoteRequestError::Said(error) => Self::Refused(error),
            RemoteRequestError::Trouble(trouble) => Self::Remote(trouble),
        }
    }
}

impl From<RouteError> for MigrationError {
    fn from(error: RouteError) -> Self {
        Self::Here(of_route(error))
    }
}

/// Never a 404: the object may be there.
impl From<MigrationError> for S3Error {
    fn from(setback: MigrationError) -> Self {
        match setback {
            MigrationError::Remote(trouble) => trouble.into(),
            MigrationError::Here(error) => error,
            MigrationError::Stale => slow_down(),
            MigrationError::Refused(_) | MigrationError::Changed | MigrationError::LeadsOut => {
                let message = format!("The bucket is moving here, and this cannot be fetched: {setback}.");
                custom("ServiceUnavailable", StatusCode::SERVICE_UNAVAILABLE, message)
            }
        }
    }
}

/// A bucket that moves here, or has.
#[derive(Clone)]
pub(super) struct MigratingBucket {
    s3: S3Service,
    bucket: Arc<Bucket>,
    origin: MigrationOrigin,
}

impl MigratingBucket {
    /// `None` for all other buckets.
    pub fn of(s3: &S3Service, bucket: &Arc<Bucket>) -> Option<Box<Self>> {
        MigrationOrigin::of(bucket).map(|origin| Box::new(Self { s3: s3.clone(), bucket: bucket.clone(), origin }))
    }

    async fn store(&self) -> Result<Arc<RemoteStore>, RemoteError> {
        self.s3.remotes.as_ref().ok_or(RemoteError::Unknown)?.store(&self.origin.at.remote).await
    }

    /// Lists the other store; `versions`: all that it has, rather than current objects.
    async fn lister(&self, versions: bool) -> Result<Lister, RemoteError> {
        let (bucket, versions) = (self.origin.at.bucket.clone(), versions && self.origin.versioned);
        Ok(Lister { store: self.store().await?, bucket, versions })
    }

    /// Up to where the other store need not be asked.
    fn copied(&self) -> MigrationCursor {
        match self.origin.stage {
            MigrationStage::Finished => MigrationCursor::End,
            _ => self.s3.moves.cursors.lock().get(&self.origin.id).cloned().unwrap_or(MigrationCursor::Start),
        }
    }

    /// States of keys; `None`: the move is finished.
    async fn states(&self, keys: KeySelection) -> Result<Option<BTreeMap<ObjectKey, KeyState>>, MigrationError> {
        if self.origin.stage == MigrationStage::Finished {
            return Ok(None);
        }
        let found = self.s3.router.key_states(&self.bucket, keys).await?;
        match found.standing {
            ShardBucketState::Here => Ok(None),
            ShardBucketState::Moving(id) if id == self.origin.id => Ok(Some(found.states.into_iter().collect())),
            ShardBucketState::Moving(_) | ShardBucketState::Away => Err(MigrationError::Stale),
        }
    }
}
