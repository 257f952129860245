//! Replicates buckets to other S3 stores and to standbys, and switches the roles of two sites. The records and their
//! transitions are in [`holdfast_wire::replication`].
//!
//! ```text
//! feed::delivery ─▶ one change ─┬─▶ store    ─▶ transfer ═▶ any S3
//!                               └─▶ standby  ─▶ partner  ═▶ POST /BUCKET?replica ─▶ server ─▶ the standby's shards
//! gate     ─▶ demands a proof for whatever either way would destroy
//! witness  ─▶ stores the other site's positions, by which the gate notices a rollback
//! settings ─▶ holds back the objects of a site until the standby has its settings
//! job      ─▶ announces this site, records up to when the other is complete, and runs the pass
//! control  ─▶ start, stop, verify, demote and promote
//! trial    ─▶ reads objects and uses master keys at a standby, without changing anything
//! ```

mod compare;
pub mod control;
mod error;
mod gate;
pub mod job;
mod partner;
pub mod protocol;
pub mod rules;
pub mod server;
mod settings;
mod standby;
mod store;
mod stored;
pub(crate) mod trial;
mod witness;

use std::sync::Arc;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_gateway_store::Stores;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::replication::{ProgressSelection, ReplicationProgress, SiteId};
use holdfast_wire::seam::Seams;

pub use self::error::ReplicationError;
use self::gate::history::HistoryChecks;
use self::gate::timeline::ComparedRuns;
pub(crate) use self::gate::timeline::not_compared;
pub use self::partner::PartnerRefusal;
use self::settings::SiteLinkReads;
use self::store::{KnownMarks, RecordedSkips};
use self::witness::Witness;

/// A gateway's access to both sides of replication. Cheap to clone.
#[derive(Clone)]
pub struct Replicator {
    stores: Stores,
    seams: Seams,
    history_checks: Arc<HistoryChecks>,
    compared_runs: Arc<ComparedRuns>,
    witness: Arc<Witness>,
    site_reads: Arc<SiteLinkReads>,
    known_marks: Arc<KnownMarks>,
    recorded_skips: Arc<RecordedSkips>,
}

impl Replicator {
    pub fn new(stores: Stores, seams: Seams) -> Self {
        Self {
            stores,
            seams,
            history_checks: Arc::default(),
            compared_runs: Arc::default(),
            witness: Arc::default(),
            site_reads: Arc::default(),
            known_marks: Arc::default(),
            recorded_skips: Arc::default(),
        }
    }

    /// Replaces the stores, and keeps what is known about the standbys.
    pub fn with_stores(self, stores: Stores) -> Self {
        Self { stores, ..self }
    }

    pub(crate) fn stores(&self) -> &Stores {
        &self.stores
    }

    pub(crate) fn seams(&self) -> &Seams {
        &self.seams
    }

    pub(crate) fn router(&self) -> &Router {
        &self.stores.local.router
    }

    /// The current time in Unix milliseconds.
    pub(crate) fn now_ms(&self) -> u64 {
        self.seams.clock.unix_millis()
    }

    /// The time by which retention ends: the earliest possible one, in Unix milliseconds.
    fn lock_time_ms(&self) -> u64 {
        self.seams.clock.bounds().earliest_ms
    }

    /// Reads the bucket from the root group. Fails if it has been recreated.
    async fn same_bucket_now(&self, bucket: &Bucket) -> Result<Arc<Bucket>, RouteError> {
        Some(self.router().bucket_now(&bucket.name).await?)
            .filter(|now| now.id == bucket.id)
            .ok_or(RouteError::NoSuchBucket)
    }

    async fn progress_now(&self, bucket: &Bucket) -> Result<ReplicationProgress, RouteError> {
        let stored = self.router().replications(ProgressSelection::Of(bucket.id)).await?.pop();
        Ok(stored.unwrap_or_else(|| ReplicationProgress::new(bucket, self.now_ms())))
    }

    /// How the other site knows a bucket of this cluster.
    fn site_id(&self, bucket: &Bucket) -> Result<SiteId, RouteError> {
        let unknown = || RouteError::SlowDown("the cluster's ID is not known yet".to_owned());
        Ok(SiteId { cluster: self.router().cluster().ok_or_else(unknown)?, bucket: bucket.id })
    }
}
