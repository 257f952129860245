//! An entry's changes to what a pair of sites stores besides its link.

use std::sync::Arc;

use holdfast_wire::site::SiteProgress;

use super::Draft;
use crate::index::key::{self, Table};

impl Draft<'_> {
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
