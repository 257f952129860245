//! The pause of expiry in one group, and a count of what it holds back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::due::DueKind;
use holdfast_wire::expiry::{ExpiryPause, ExpirySwitch, Overdue, PauseCause, ShardOverdue};
use holdfast_wire::format::EXPIRY_PAUSE_FORMAT;
use holdfast_wire::id::BucketId;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::SiteRole;

use super::command::Command;
use super::engine::KeySpace;
use super::key::{self, ExpiryKey, Table};
use super::record::Reindex;
use super::rows::GroupRows;
use super::{Index, IndexError, IndexReader, Usage, apply, due, history};

type OverdueBuckets = BTreeMap<BucketId, Overdue>;

impl Index {
    pub fn expiry(&self) -> ExpirySwitch {
        self.0.state.read().resident.expiry
    }

    pub fn is_expiry_paused(&self) -> bool {
        self.expiry().pause.is_some()
    }

    /// Pauses expiry in a group of a new cluster, and raises the group to the format that this needs. No group may be
    /// running on the index. It is not durable yet on return.
    pub fn begin_paused(&self, cause: PauseCause, now_ms: u64) -> Result<(), IndexError> {
        let buckets = self.buckets_with_rules();
        self.edit(now_ms, |draft| {
            if draft.format() < EXPIRY_PAUSE_FORMAT {
                apply::apply(draft, Command::raising_to(EXPIRY_PAUSE_FORMAT))?;
                draft.need(EXPIRY_PAUSE_FORMAT);
            }

            // A former standby has no expiry rows, and neither its fence nor a promotion would create them.
            for home in
                buckets.iter().filter(|home| matches!(SiteRole::of(home), Some(SiteRole::Standby | SiteRole::Fenced)))
            {
                draft.put(key::bucket(Table::Reindex, home.id), &Reindex::default());
            }

            let pause = (!PlantedBug::RestoreExpires.is_planted()).then_some(ExpiryPause { cause, since_ms: now_ms });
            draft.put_expiry(ExpirySwitch { pause, ..ExpirySwitch::default() });
            Ok(())
        })
    }

    /// Counts what is overdue at `now_ms`, from at most `limit` expiry rows and as many rows of histories.
    pub fn overdue(&self, now_ms: u64, limit: usize) -> Result<ShardOverdue, IndexError> {
        let reader = self.reader();
        let mut buckets = OverdueBuckets::new();

        let is_complete = self.count_expirations(reader.rows(), now_ms, limit, &mut buckets)?;
        self.mark_uncounted(&reader, is_complete, &mut buckets)?;
        count_histories(reader.rows(), now_ms, limit, &mut buckets)?;

        let deleted = self.kept();
        Ok(ShardOverdue { buckets, deleted_objects: deleted.objects, deleted_bytes: deleted.bytes })
    }

    /// Returns whether it has read every row that is due.
    fn count_expirations(
        &self,
        rows: GroupRows<'_>,
        now_ms: u64,
        limit: usize,
        buckets: &mut OverdueBuckets,
    ) -> Result<bool, IndexError> {
        let mut seen = BTreeSet::new();
        for (number, row) in rows.older_than(Table::Expiry, now_ms.saturating_add(1)).enumerate() {
            if number == limit {
                return Ok(false);
            }

            let corrupt = IndexError::Corrupt { table: Table::Expiry as u8 };
            let ExpiryKey { bucket, what, .. } = key::read_expiry(&row?.0).ok_or(corrupt)?;
            // Earlier rules may have left rows for the same entry at other times.
            if !seen.insert(key::expiry(0, bucket, &what)) {
                continue;
            }

            let Some(home) = self.bucket(bucket) else { continue };
            let Some(lifecycle) = apply::rules_in_force(&home) else { continue };
            let scheduled = due::scheduled(rows, &home, lifecycle, what, now_ms)?;
            let Some(expiration) = scheduled.filter(|due| due.due_ms <= now_ms && !due.held) else { continue };

            let overdue = buckets.entry(bucket).or_default();
            match expiration.what {
                DueKind::Object(_) => overdue.objects += 1,
                DueKind::Version(_) => overdue.versions += 1,
                DueKind::Marker(_) => overdue.markers += 1,
                DueKind::Upload(_) => overdue.uploads += 1,
            }
        }
        Ok(true)
    }

    /// Names the buckets whose expiry rows were not all read, or do not all exist yet, as in a standby or a migration.
    fn mark_uncounted(
        &self,
        reader: &IndexReader,
        is_complete: bool,
        buckets: &mut OverdueBuckets,
    ) -> Result<(), IndexError> {
        for home in self.buckets_with_rules() {
            let is_suspended = apply::rules_in_force(&home).is_none();
            if !is_complete || is_suspended || reader.indexing(home.id)? {
                buckets.entry(home.id).or_default().is_partial = true;
            }
        }
        Ok(())
    }

    /// The buckets that have lifecycle rules, and contents in this shard.
    fn buckets_with_rules(&self) -> Vec<Arc<Bucket>> {
        let used = self.usages().into_iter().filter(|used| used.usage != Usage::default());
        used.filter_map(|used| self.bucket(used.bucket)).filter(|home| home.configuration.lifecycle.is_some()).collect()
    }
}

fn count_histories(
    rows: GroupRows<'_>,
    now_ms: u64,
    limit: usize,
    buckets: &mut OverdueBuckets,
) -> Result<(), IndexError> {
    let mut rows_left = limit;
    for (bucket, history) in history::states(rows, None)?.into_iter().filter(|(_, history)| history.is_due(now_ms)) {
        let end = key::history::at(Table::History, bucket, history.cutoff_ms(now_ms).saturating_add(1));
        for row in rows.range(KeySpace::Records, &key::bucket(Table::History, bucket), &end) {
            let overdue = buckets.entry(bucket).or_default();
            if rows_left == 0 {
                overdue.is_partial = true;
                break;
            }
            rows_left -= 1;

            let corrupt = IndexError::Corrupt { table: Table::History as u8 };
            match key::history::read(&row?.0).ok_or(corrupt)?.retained {
                Some(_) => overdue.history_objects += 1,
                None => overdue.history_changes += 1,
            }
        }
    }
    Ok(())
}
