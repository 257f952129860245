//! Reads the state of replication that the root group and the shards store.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::ParkedChange;
use holdfast_wire::id::{BucketId, GroupId, ObjectKey, Seq, VersionId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{
    DeliveryState, Era, IN_PROGRESS, KeyView, ListRecords, ProgressSelection, READER, ReadPoint, RecordPage,
    ReplicationLink, ReplicationProgress, SiteRole, VersionDelivery,
};

use super::engine::KeySpace;
use super::key::{self, Table};
use super::reader::IndexReader;
use super::rows::read;
use super::{IndexError, record, versions};

impl IndexReader {
    /// Root: the progress of replicated buckets.
    pub fn replications(&self, selection: ProgressSelection) -> Result<Vec<ReplicationProgress>, IndexError> {
        let prefix = match selection {
            ProgressSelection::Of(bucket) => key::bucket(Table::Replications, bucket),
            ProgressSelection::All | ProgressSelection::Due(_) => key::table(Table::Replications),
        };
        let mut records = Vec::new();
        for row in self.rows().under(&prefix) {
            let (suffix, value) = row?;
            let progress: ReplicationProgress = read(&suffix, record::decode(&value))?;
            let is_selected = match selection {
                ProgressSelection::Due(now_ms) => {
                    (progress.worker.is_some() || progress.due_ms <= now_ms)
                        && self
                            .stored_bucket(progress.bucket)?
                            .as_ref()
                            .and_then(SiteRole::of)
                            .is_some_and(SiteRole::sends)
                }
                ProgressSelection::All | ProgressSelection::Of(_) => true,
            };
            records.extend(is_selected.then_some(progress));
        }
        Ok(records)
    }

    /// The newest version of a key and the named ones.
    pub fn key_view(&self, bucket: BucketId, key: &ObjectKey, named: &[VersionId]) -> Result<KeyView, IndexError> {
        let (rows, bytes) = (self.rows(), key.as_str().as_bytes());
        let era = self.stored_bucket(bucket)?.as_ref().map(Era::of).unwrap_or_default();
        let newest = versions::newest(rows, bucket, bytes)?;
        let find = |id: &VersionId| match newest.as_ref().filter(|newest| newest.summary.version() == *id) {
            Some(newest) => Ok((*id, Some(newest.clone()))),
            None => versions::noncurrent(rows, bucket, bytes, *id).map(|found| (*id, found)),
        };
        let named = named.iter().map(find).collect::<Result<_, _>>()?;
        Ok(KeyView { as_of: ReadPoint { era, index: self.applied()? }, newest, named })
    }

    /// A page of versions; `None` if the shard does not know the round yet.
    pub fn records(&self, list: &ListRecords) -> Result<Option<RecordPage>, IndexError> {
        let round =
            self.stored_bucket(list.bucket)?.as_ref().and_then(ReplicationLink::of).map_or(0, |link| link.round);
        (round >= list.round).then(|| versions::records(self.rows(), list)).transpose()
    }

    /// How far a version has come; `None` if the bucket is not replicated.
    pub fn delivery(&self, id: BucketId, key: &ObjectKey, seq: Seq) -> Result<Option<VersionDelivery>, IndexError> {
        let Some(bucket) = self.stored_bucket(id)? else { return Ok(None) };
        let Some(link) = ReplicationLink::of(&bucket) else { return Ok(None) };
        let is_replica = link.role == SiteRole::Standby || link.role.is_paired() && seq.era().is_odd() != link.odd;
        let state = if is_replica { DeliveryState::Replica } else { self.sent(&bucket, &link, key, seq)? };
        Ok(Some(VersionDelivery { state, revision: bucket.revision }))
    }

    fn sent(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        key: &ObjectKey,
        seq: Seq,
    ) -> Result<DeliveryState, IndexError> {
        let Some((_, feed, cursor)) = self.feed_reader(bucket.id, READER)? else { return Ok(DeliveryState::Pending) };
        if feed.parked(cursor.id).rows > 0
            && let Some(row) = self.rows().under(&key::feed::parked_of(bucket.id, cursor.id, Some(key))).next()
        {
            let (suffix, value) = row?;
            let ParkedChange { error, .. } = read(&suffix, record::decode(&value))?;
            let has_failed = !error.is_empty() && error != IN_PROGRESS;
            return Ok(if has_failed { DeliveryState::Failed } else { DeliveryState::Pending });
        }
        // The numbers of migrated versions and of those of earlier eras are no positions in this log.
        let is_own = seq.era() == Era::of(bucket) && seq.position().group != GroupId::ROOT;
        let index = if is_own { seq.index } else { 0 };
        let awaits_pass =
            !link.complete && index <= cursor.round_index || cursor.unannounced().is_some_and(|gap| index <= gap.index);
        Ok(match index > cursor.index || awaits_pass && !PlantedBug::CompletedEarly.is_planted() {
            true => DeliveryState::Pending,
            false => DeliveryState::Completed,
        })
    }

    /// Whether a standby's marks or staged uploads have expired by `now_ms`.
    pub fn has_expired_marks(&self, now_ms: u64) -> Result<bool, IndexError> {
        let (from, to) = (key::table(Table::MarksAt), key::timed_from(Table::MarksAt, now_ms.saturating_add(1)));
        Ok(self.rows().range(KeySpace::Records, &from, &to).next().transpose()?.is_some())
    }

    /// The bucket as of this view.
    fn stored_bucket(&self, bucket: BucketId) -> Result<Option<Bucket>, IndexError> {
        self.rows().record(&key::bucket(Table::Buckets, bucket))
    }
}

/// Stops a bucket of a restored or salvaged cluster from replicating. Returns whether it has changed.
pub(super) fn suspend(bucket: &mut Bucket) -> bool {
    !PlantedBug::SalvageReplicated.is_planted() && ReplicationLink::suspend(bucket)
}

/// The progress after a restore or salvage. The shards may be older than the root group, so nothing is known to be
/// complete.
pub(super) fn restored(progress: ReplicationProgress) -> ReplicationProgress {
    ReplicationProgress { worker: None, complete_ms: None, partner: None, pass: None, ..progress }
}
