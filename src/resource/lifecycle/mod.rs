//! Lifecycle rules, the progress of expiration, and a preview of what will expire.

pub mod command;
pub mod emptying;
pub mod pause;
pub mod routes;
pub mod rules;

use std::collections::BTreeMap;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::BucketChange;
use holdfast_wire::due::{Due, DueKind, DuePage, LifecycleReport};
use holdfast_wire::request::{Read, Response};
use schemars::JsonSchema;
use serde::Serialize;

use self::rules::RuleEntry;
use crate::admin::{Admin, AdminError};
use crate::cluster::OperationError;
use crate::text::timestamp;

/// The maximum number of entries in a preview.
pub const DUE_MAX: u32 = 10_000;
const SEARCH_STOPPED: &str = "this bucket may have expirations that the preview cannot find, because a shard has too many \
    earlier ones of other buckets or rules";

/// A bucket's lifecycle rules, and expiration statistics for all buckets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LifecycleView {
    pub rules: Vec<RuleEntry>,
    /// The length of a day in these rules.
    pub day_seconds: u64,
    /// Whether objects that existed before the rules are still being indexed.
    pub indexing: bool,
    /// Whether expiry is known to be paused in the whole cluster.
    pub paused: bool,
    pub done: LifecycleStatsView,
}

/// What lifecycle rules have removed since the nodes started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LifecycleStatsView {
    /// Current objects that were deleted, or hidden by a delete marker.
    pub objects: u64,
    pub versions: u64,
    pub markers: u64,
    pub uploads: u64,
    /// The time of the last expiration, in RFC 3339.
    pub last: Option<String>,
}

/// A scheduled expiration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DueView {
    pub due: String,
    /// `object`, `version`, `marker` or `upload`.
    pub what: String,
    pub key: String,
    /// The version ID or the upload ID.
    pub id: String,
    pub bytes: u64,
    /// Whether Object Lock will still protect it at that time, which delays the expiration.
    pub held: bool,
    /// On the last entry of an incomplete list: what the list lacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub omitted: Option<String>,
}

fn due_view(due: Due) -> DueView {
    let (what, id) = match due.what {
        DueKind::Object(version) => ("object", version.to_string()),
        DueKind::Version(version) => ("version", version.to_string()),
        DueKind::Marker(version) => ("marker", version.to_string()),
        DueKind::Upload(upload) => ("upload", upload.to_string()),
    };
    DueView {
        due: timestamp::format(due.due_ms),
        what: what.to_owned(),
        key: due.key,
        id,
        bytes: due.size,
        held: due.held,
        omitted: None,
    }
}

/// The change that gives the bucket these rules, or `None` if it has them already.
pub fn change(admin: &Admin, bucket: &Bucket, entries: &[RuleEntry]) -> Result<Option<BucketChange>, AdminError> {
    let before = bucket.configuration.lifecycle.as_ref();
    let rules = rules::parse(entries, admin.day_ms)?;
    let same = match (before, &rules) {
        (Some(before), Some(rules)) => before.rules == rules.rules,
        (before, rules) => before.is_none() && rules.is_none(),
    };
    Ok((!same).then_some(BucketChange::Lifecycle(rules)))
}

async fn due_pages(admin: &Admin, bucket: &Bucket, limit: u32) -> Result<Vec<DuePage>, AdminError> {
    let answers = admin.cluster.every_shard(&Read::Due { bucket: bucket.id, limit }).await?;
    let pages = answers.into_iter().map(|answer| match answer {
        Response::Due(page) => Ok(*page),
        _ => Err(OperationError::UnexpectedResponse.into()),
    });
    pages.collect()
}

/// A bucket's rules, and the statistics of all nodes.
pub async fn show(admin: &Admin, name: &str) -> Result<LifecycleView, AdminError> {
    let bucket = admin.bucket(name).await?;
    let pages = due_pages(admin, &bucket, 0).await?;
    admin.cluster.refresh_expiry().await;
    let nodes: BTreeMap<_, LifecycleReport> = pages.iter().map(|page| page.done).collect();
    let sum = |of: fn(&LifecycleReport) -> u64| nodes.values().map(of).sum();
    let last_ms = nodes.values().map(|report| report.last_ms).max().filter(|ms| *ms > 0);
    let lifecycle = bucket.configuration.lifecycle.as_ref();
    Ok(LifecycleView {
        rules: lifecycle.map(|lifecycle| lifecycle.rules.iter().map(rules::entry).collect()).unwrap_or_default(),
        day_seconds: lifecycle.map_or(admin.day_ms, |lifecycle| lifecycle.day_ms) / 1000,
        indexing: pages.iter().any(|page| page.indexing),
        paused: admin.cluster.is_expiry_paused(),
        done: LifecycleStatsView {
            objects: sum(|report| report.objects),
            versions: sum(|report| report.versions),
            markers: sum(|report| report.markers),
            uploads: sum(|report| report.uploads),
            last: last_ms.map(timestamp::format),
        },
    })
}

/// The next `limit` expirations in a bucket, earliest first.
pub async fn due(admin: &Admin, name: &str, limit: u32) -> Result<Vec<DueView>, AdminError> {
    let bucket = admin.bucket(name).await?;
    let limit = limit.min(DUE_MAX);
    earliest(due_pages(admin, &bucket, limit + 1).await?, limit as usize)
}

/// Merges pages for which one entry more than `limit` was requested, and says what is left out.
fn earliest(pages: Vec<DuePage>, limit: usize) -> Result<Vec<DueView>, AdminError> {
    let has_stopped = pages.iter().any(|page| page.more && page.due.len() <= limit);
    let is_indexing = pages.iter().any(|page| page.indexing);
    let mut due: Vec<Due> = pages.into_iter().flat_map(|page| page.due).collect();
    due.sort_by(|a, b| (a.due_ms, &a.key).cmp(&(b.due_ms, &b.key)));

    let omitted = if has_stopped {
        Some(SEARCH_STOPPED.to_owned())
    } else if due.len() > limit {
        Some(format!("more expirations follow these {limit}; the limit can be up to {DUE_MAX}"))
    } else {
        is_indexing.then(|| "the rules do not apply to all existing objects yet".to_owned())
    };
    let mut views: Vec<_> = due.into_iter().take(limit).map(due_view).collect();
    match views.last_mut() {
        Some(last) => last.omitted = omitted,
        None if has_stopped => return Err(AdminError::conflict(SEARCH_STOPPED)),
        None => {}
    }
    Ok(views)
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::VersionId;

    use super::*;

    #[test]
    fn an_incomplete_preview_says_so() {
        let omitted = |count: usize, more| {
            let due = Due { due_ms: 1, key: "k".into(), what: DueKind::Object(VersionId::Null), size: 0, held: false };
            let page = DuePage { due: vec![due; count], more, indexing: false, done: Default::default() };
            earliest(vec![page], 2).map(|mut views| views.pop().and_then(|last| last.omitted))
        };
        assert_eq!(omitted(2, false).unwrap(), None);
        assert!(omitted(3, true).unwrap().unwrap().starts_with("more expirations follow"));
        assert_eq!(omitted(1, true).unwrap().unwrap(), SEARCH_STOPPED);
        assert!(omitted(0, true).is_err());
    }
}
