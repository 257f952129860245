//! Finds the keys of a prefix that can be restored: those with a retained object, and those behind a delete marker.

use std::collections::BTreeMap;

use holdfast_cluster::router::RequestModes;
use holdfast_wire::bucket::ReadMode;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::request::{ListFrom, ListVersions, VersionPage};

use super::restore::{Choice, Restorer};
use super::{SHARD_PAGE_MAX, after_all_versions, newest, retained};
use crate::admin::AdminError;
use crate::cluster::OperationError;
use crate::resource::history::check::RestoreCheck;

pub struct PrefixScan<'a> {
    pub restorer: &'a Restorer<'a>,
    pub prefix: &'a str,
    /// The earliest time of the bucket's history, if it has one.
    pub horizon_ms: Option<u64>,
}

pub struct PrefixPage {
    /// In the order of the keys.
    pub wanted: Vec<(String, Choice)>,
    /// The earliest time at which one of their retained objects was removed.
    pub oldest_ms: Option<u64>,
    /// The key after which to continue; `None` at the end of the prefix.
    pub end: Option<String>,
}

impl PrefixScan<'_> {
    pub async fn page(&self, after: Option<String>) -> Result<PrefixPage, AdminError> {
        let RestoreCheck { admin, bucket, .. } = self.restorer.check;
        let replace = self.restorer.replace;
        let kept = retained(admin, bucket, self.prefix, after.clone().map(after_all_versions)).await?;
        let listed = self.versions(after.clone()).await?;

        let kept_end = kept.deleted.last().filter(|_| kept.more).map(|last| &last.key);
        let listed_end = listed.versions.last().filter(|_| listed.more).map(|last| &last.key);
        let end = kept_end.into_iter().chain(listed_end).min().cloned();

        let latest = kept.deleted.chunk_by(|a, b| a.key == b.key).map(|versions| &versions[0]);
        let mut oldest_ms = latest.filter(|found| replace || !found.covered).map(|found| found.since_ms).min();
        // The previous page saw more objects, so they may all have expired since.
        if after.is_some() && kept.deleted.is_empty() && listed.versions.is_empty() {
            oldest_ms = Some(0);
        }

        let mut wanted = BTreeMap::new();
        wanted.extend(newest(kept.deleted, replace).into_iter().map(|(key, seq)| (key, Choice::Retained(seq))));
        for marker in listed.versions.into_iter().filter(|version| version.latest && version.summary.marker) {
            let is_in_history = self.horizon_ms.is_some_and(|horizon_ms| marker.summary.modified_ms > horizon_ms);
            wanted.insert(marker.key, Choice::BehindMarker { is_in_history });
        }
        wanted.retain(|key, _| end.as_ref().is_none_or(|end| key <= end));
        Ok(PrefixPage { wanted: wanted.into_iter().collect(), oldest_ms, end })
    }

    async fn versions(&self, after: Option<String>) -> Result<VersionPage, AdminError> {
        let RestoreCheck { admin, bucket, .. } = self.restorer.check;
        if bucket.versioning() == Versioning::Off {
            return Ok(VersionPage::default());
        }

        let list = ListVersions {
            bucket: bucket.id,
            prefix: self.prefix.to_owned(),
            delimiter: None,
            after: after.map_or(ListFrom::Start, ListFrom::After),
            after_version: None,
            limit: SHARD_PAGE_MAX,
        };
        let modes = RequestModes { read: Some(ReadMode::Strong), ..RequestModes::default() };
        let page = admin.cluster.router().list_versions(bucket, modes, list).await;
        Ok(page.map_err(|error| OperationError::Unanswered(error.to_string()))?)
    }
}
