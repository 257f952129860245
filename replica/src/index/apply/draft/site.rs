//! An entry's changes to the progress of replicated buckets, and of a pair of sites.

use std::sync::Arc;

use holdfast_wire::id::BucketId;
use holdfast_wire::replication::ReplicationProgress;
use holdfast_wire::site::SiteProgress;

use super::Draft;
use crate::index::key::{self, Table};
use crate::index::site::ProgressKeys;

impl Draft<'_> {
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
