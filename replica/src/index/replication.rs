//! Reads the state of replication that the root group and the shards store.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::id::{BucketId, ObjectKey, VersionId};
use holdfast_wire::object::Object;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{
    DatedRecords, Era, KeyView, ListRecords, ReadPoint, ReplicationLink, ReplicationProgress, VersionDelivery,
};
use holdfast_wire::request::TrailingField;
use holdfast_wire::site::{SiteLink, SiteSettings};

use super::delivery::Deliveries;
use super::key::{self, Table};
use super::reader::IndexReader;
use super::rows::decode;
use super::site::bucket_in;
use super::{Index, IndexError, versions};

impl IndexReader {
    /// Root: the stored progress of all replicated buckets.
    pub(super) fn stored_replications(&self) -> Result<Vec<ReplicationProgress>, IndexError> {
        self.rows().under(&key::table(Table::Replications)).map(decode).collect()
    }

    /// The newest version of a key and the named ones.
    pub fn key_view(&self, bucket: BucketId, key: &ObjectKey, named: &[VersionId]) -> Result<KeyView, IndexError> {
        let (rows, bytes) = (self.rows(), key.as_str().as_bytes());
        let home = bucket_in(rows, bucket)?;
        let era = home.as_deref().map(Era::of).unwrap_or_default();
        let newest = versions::newest(rows, bucket, bytes)?;
        let find = |id: &VersionId| match newest.as_ref().filter(|newest| newest.summary.version() == *id) {
            Some(newest) => Ok((*id, Some(newest.clone()))),
            None => versions::noncurrent(rows, bucket, bytes, *id).map(|found| (*id, found)),
        };
        let named: Vec<_> = named.iter().map(find).collect::<Result<_, _>>()?;
        let has_history = |home: &Bucket| Era::is_used_by(home) && home.versioning() != Versioning::Off;
        let position =
            named.first().filter(|_| home.as_deref().is_some_and(has_history)).and_then(|first| match first {
                (VersionId::Of(seq), _) => Some(*seq),
                (VersionId::Null, found) => found.as_ref().map(|found| found.summary.seq),
            });
        let previous = position.map_or(Ok(None), |seq| versions::before(rows, bucket, bytes, seq))?;

        // After a rollback, the blank entries of elections must not make an old state pass for a later one.
        let end = self.timeline_end()?;
        let index = end.map_or_else(|| self.applied(), |end| Ok(end.run.last))?;
        Ok(KeyView {
            as_of: ReadPoint { era, index },
            newest,
            named,
            previous: TrailingField(previous),
            position: TrailingField(end),
        })
    }

    /// A page of versions; `None` if the shard does not know the round yet.
    pub fn records(&self, list: &ListRecords) -> Result<Option<DatedRecords>, IndexError> {
        let round =
            bucket_in(self.rows(), list.bucket)?.as_deref().and_then(ReplicationLink::of).map_or(0, |link| link.round);
        (round >= list.round).then(|| versions::records(self.rows(), list)).transpose()
    }

    /// How far a version has come; `None` if it is not replicated.
    pub fn delivery(
        &self,
        id: BucketId,
        key: &ObjectKey,
        object: &Object,
    ) -> Result<Option<VersionDelivery>, IndexError> {
        let Some(mut deliveries) = Deliveries::of(self.rows(), id)? else { return Ok(None) };
        Ok(deliveries.status(key, object)?.map(|state| VersionDelivery { state, revision: deliveries.revision() }))
    }

    /// Whether a standby's marks or staged uploads have expired by `now_ms`.
    pub fn has_expired_marks(&self, now_ms: u64) -> Result<bool, IndexError> {
        Ok(self.rows().older_than(Table::MarksAt, now_ms.saturating_add(1)).next().transpose()?.is_some())
    }
}

impl Index {
    /// The link to another site (root).
    pub fn site(&self) -> Option<Arc<SiteLink>> {
        self.0.state.read().resident.site.clone()
    }

    /// The link, the identities and the buckets at one log index (root). `None` before genesis.
    pub fn site_settings(&self) -> Option<SiteSettings> {
        let state = self.0.state.read();
        let resident = &state.resident;
        let buckets = resident.names.values().filter_map(|id| resident.bucket(*id));
        Some(SiteSettings {
            cluster: resident.root.as_ref()?.cluster?,
            link: resident.site.as_deref().cloned(),
            identities: (*resident.identities).clone(),
            buckets: buckets.map(Arc::unwrap_or_clone).collect(),
        })
    }
}

/// Stops a restored or salvaged site from sending and from taking anything.
pub(super) fn suspend_site(link: SiteLink) -> SiteLink {
    if PlantedBug::SalvageReplicated.is_planted() { link } else { link.restored() }
}

/// Stops a bucket of a restored or salvaged cluster from replicating. Returns whether it has changed.
pub(super) fn suspend(bucket: &mut Bucket) -> bool {
    !PlantedBug::SalvageReplicated.is_planted() && ReplicationLink::suspend(bucket)
}

/// Like [`suspend`], for a salvage. Its groups may have had any terms, so it forgets them. `bucket` has its term applied.
pub(super) fn suspend_salvaged(bucket: &mut Bucket) -> bool {
    let had_term = bucket.configuration.relations.term.take().is_some();
    suspend(bucket) || had_term
}

/// The progress after a restore or salvage. The shards may be older than the root group, so nothing is known to be
/// complete.
pub(super) fn restored(progress: ReplicationProgress) -> ReplicationProgress {
    ReplicationProgress { worker: None, complete_ms: None, partner: None, pass: None, ..progress }
}
