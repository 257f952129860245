//! The progress of replicated buckets with what their site has reported, and an index of those that need attention.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketId;
use holdfast_wire::replication::{PASS_INTERVAL_MS, ProgressSelection, ReplicationProgress};
use holdfast_wire::site::SiteMember;

use crate::index::key::{self, Table};
use crate::index::resident::Resident;
use crate::index::rows::GroupRows;
use crate::index::{Index, IndexError};

/// The most members whose weekly passes one poll finds.
const WEEKLY_MAX: usize = 16;

/// What the index knows of one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProgressKeys {
    epoch: u64,
    weekly_ms: u64,
    is_notable: bool,
}

impl ProgressKeys {
    pub fn of(progress: &ReplicationProgress) -> Self {
        let is_notable = progress.is_unfinished() || progress.unexpected_differences() > 0;
        Self { epoch: progress.epoch(), weekly_ms: progress.weekly_pass_ms(), is_notable }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProgressIndex {
    keys: BTreeMap<BucketId, ProgressKeys>,
    by_epoch: BTreeSet<(u64, BucketId)>,
    by_weekly_pass: BTreeSet<(u64, BucketId)>,
    /// The buckets whose job is unfinished, or whose last pass has found differences.
    notable: BTreeSet<BucketId>,
}

impl ProgressIndex {
    pub fn set(&mut self, id: BucketId, keys: Option<ProgressKeys>) {
        if let Some(before) = self.keys.remove(&id) {
            self.by_epoch.remove(&(before.epoch, id));
            self.by_weekly_pass.remove(&(before.weekly_ms, id));
            self.notable.remove(&id);
        }

        let Some(keys) = keys else { return };
        self.keys.insert(id, keys);
        self.by_epoch.insert((keys.epoch, id));
        self.by_weekly_pass.insert((keys.weekly_ms, id));
        self.notable.extend(keys.is_notable.then_some(id));
    }
}

impl Index {
    /// Root: the progress of replicated buckets.
    pub fn replications(&self, selection: ProgressSelection) -> Result<Vec<ReplicationProgress>, IndexError> {
        let reader = self.reader();
        let state = self.0.state.read();
        let resident = &state.resident;
        let ids = match &selection {
            ProgressSelection::Of(id) => BTreeSet::from([*id]),
            ProgressSelection::Among(ids) => ids.iter().copied().collect(),
            ProgressSelection::PageFrom(first) => {
                resident.replications.keys.range(*first..).map(|(id, _)| *id).collect()
            }
            ProgressSelection::Due(now_ms) if resident.site_progress.is_paged => may_have_jobs(resident, *now_ms),
            ProgressSelection::All | ProgressSelection::Due(_) => resident.replications.keys.keys().copied().collect(),
        };

        let mut records = Vec::new();
        for bucket in ids.into_iter().filter_map(|id| resident.outline(id, &[])) {
            let progress = progress_of(resident, reader.rows(), &bucket)?;
            records.extend(progress.filter(|progress| match selection {
                ProgressSelection::Due(now_ms) => is_due(resident, &bucket, progress, now_ms),
                ProgressSelection::All
                | ProgressSelection::Of(_)
                | ProgressSelection::PageFrom(_)
                | ProgressSelection::Among(_) => true,
            }));
            if matches!(selection, ProgressSelection::PageFrom(_)) && records.len() == ProgressSelection::PAGE {
                break;
            }
        }
        Ok(records)
    }
}

pub(super) fn progress_of(
    resident: &Resident,
    rows: GroupRows<'_>,
    bucket: &Bucket,
) -> Result<Option<ReplicationProgress>, IndexError> {
    let mut stored: Option<ReplicationProgress> = rows.record(&key::bucket(Table::Replications, bucket.id))?;
    if let (Some(progress), Some(site)) = (&mut stored, &resident.site) {
        resident.term.term.apply_to_progress(progress, bucket);
        resident.site_progress.add_to(progress, site, bucket);
    }
    Ok(stored)
}

fn may_have_jobs(resident: &Resident, now_ms: u64) -> BTreeSet<BucketId> {
    let index = &resident.replications;
    let sends = resident.site.as_ref().is_some_and(|site| site.role.sends());
    // The week begins anew with a handover, which the index does not show.
    let may_be_due = sends && resident.term.term.handover.time_ms.saturating_add(PASS_INTERVAL_MS) <= now_ms;
    let overdue = index.by_weekly_pass.range(..(now_ms.saturating_add(1), BucketId(0))).map(|(_, id)| id);
    let misdated_ms = now_ms.saturating_add(2 * PASS_INTERVAL_MS);
    let misdated = index.by_weekly_pass.range((misdated_ms, BucketId(0))..).map(|(_, id)| id);
    // Neither a long pass nor a bucket that cannot begin one may keep the others from their turn.
    let can_begin = |id: &&BucketId| {
        let has_copy = |bucket: &Bucket| {
            let is_paired = bucket.configuration.relations.link.as_ref().is_some_and(|it| it.partner.is_some());
            is_paired && SiteMember::of(bucket).is_some()
        };
        !index.notable.contains(id) && resident.buckets.get(id).is_some_and(|bucket| has_copy(bucket))
    };
    let weekly =
        overdue.take_while(|_| may_be_due).chain(misdated.take_while(|_| sends)).filter(can_begin).take(WEEKLY_MAX);
    let others = resident.members.others.iter().filter(|id| index.keys.contains_key(id));
    others.chain(&index.notable).chain(weekly).copied().collect()
}

fn is_due(resident: &Resident, bucket: &Bucket, progress: &ReplicationProgress, now_ms: u64) -> bool {
    let Some(link) = bucket.configuration.relations.link.as_ref().filter(|link| link.role.sends()) else {
        return false;
    };
    let has_job = match SiteMember::of(bucket) {
        None => true,
        // It has nobody to report to until the other site has created its copy.
        Some(_) if link.partner.is_none() => false,
        Some(_) => !resident.site_progress.is_paged || progress.is_unfinished() || progress.is_weekly_pass_due(now_ms),
    };
    has_job && (progress.worker.is_some() || !progress.is_resting(now_ms))
}

/// See [`SiteQuery::Overview`](holdfast_wire::site::SiteQuery::Overview).
pub(super) fn overview(
    resident: &Resident,
    also: &BTreeSet<BucketId>,
    after_index: u64,
    samples: u32,
) -> BTreeSet<BucketId> {
    let members = &resident.members;
    let site = &resident.site_progress;
    let mut ids: BTreeSet<BucketId> = members.others.union(also).copied().collect();
    if !site.is_paged || site.recovery.complete_ms.is_none() {
        ids.extend(members.all());
        return ids;
    }

    let index = &resident.replications;
    let first_epoch = after_index.min(site.index) + 1;
    ids.extend(members.unready(resident.site.as_ref().and_then(|link| link.partner)));
    ids.extend(index.by_epoch.range((first_epoch, BucketId(0))..).map(|(_, id)| *id));
    ids.extend(index.notable.iter().copied());
    ids.extend(site.recovery.behind.keys().filter_map(|name| resident.names.get(name).copied()));

    let samples: Vec<BucketId> = members.all().filter(|id| !ids.contains(id)).take(samples as usize).collect();
    ids.extend(samples);
    ids
}
