//! An entry's changes to the progress of replicated buckets, and to the state of a pair of sites.

use std::sync::Arc;

use holdfast_wire::id::BucketId;
use holdfast_wire::replication::{LeaderRun, ReplicationProgress, SiteRole};
use holdfast_wire::site::{SiteMember, SiteProgress};

use super::Draft;
use crate::index::key::{self, Table};
use crate::index::site::{MemberIndex, ProgressKeys, TermRecord};

impl Draft<'_> {
    pub fn term(&self) -> TermRecord {
        self.changes.resident.term.unwrap_or(self.resident.term)
    }

    pub fn put_term(&mut self, record: TermRecord) {
        self.put(key::table(Table::SiteTerm), &record);
        self.changes.resident.term = Some(record);
    }

    pub fn run(&self) -> Option<LeaderRun> {
        self.changes.resident.run.or(self.resident.run)
    }

    pub fn put_run(&mut self, run: LeaderRun) {
        self.put(key::table(Table::Timeline), &run);
        self.changes.resident.run = Some(run);
    }

    /// Root: the index of the members as it was before the entry.
    pub fn members(&self) -> &MemberIndex {
        &self.resident.members
    }

    /// The buckets whose feeds were not idle before the entry.
    pub fn active_feeds(&self) -> Vec<BucketId> {
        self.resident.active_feeds.iter().copied().collect()
    }

    /// The members with lifecycle rules and contents in this shard, whose stored records are those of standbys.
    pub fn buckets_with_suspended_rules(&self) -> Vec<BucketId> {
        let used = self.resident.usage.keys().filter_map(|id| self.resident.buckets.get(id));
        let standbys = used.filter(|it| SiteMember::of(it).is_some() && SiteRole::of(it) == Some(SiteRole::Standby));
        standbys.filter(|bucket| bucket.configuration.lifecycle.is_some()).map(|bucket| bucket.id).collect()
    }

    pub fn put_progress(&mut self, progress: &ReplicationProgress) {
        self.put(key::bucket(Table::Replications, progress.bucket), progress);
        self.changes.resident.replications.insert(progress.bucket, Some(ProgressKeys::of(progress)));
    }

    pub fn remove_progress(&mut self, bucket: BucketId) {
        self.remove(key::bucket(Table::Replications, bucket));
        self.changes.resident.replications.insert(bucket, None);
    }

    pub fn site_progress(&self) -> &SiteProgress {
        self.changes.resident.site_progress.as_ref().unwrap_or(&self.resident.site_progress)
    }

    /// The default has no row, so a root group with format 4 never gets one.
    pub fn put_site_progress(&mut self, progress: SiteProgress) {
        if progress == *self.site_progress() {
            return;
        }

        if progress == SiteProgress::default() {
            self.remove(key::table(Table::SiteProgress));
        } else {
            self.put(key::table(Table::SiteProgress), &progress);
        }
        self.changes.resident.site_progress = Some(Arc::new(progress));
    }
}
