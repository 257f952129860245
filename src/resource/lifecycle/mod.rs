//! Lifecycle rules, the progress of expiration, and a preview of what will expire.

pub mod command;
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

/// A bucket's lifecycle rules, and expiration statistics for all buckets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LifecycleView {
    pub rules: Vec<RuleEntry>,
    /// The length of a day in these rules.
    pub day_seconds: u64,
    /// Whether objects that existed before the rules are still being indexed.
    pub indexing: bool,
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
    let nodes: BTreeMap<_, LifecycleReport> = pages.iter().map(|page| page.done).collect();
    let sum = |of: fn(&LifecycleReport) -> u64| nodes.values().map(of).sum();
    let last_ms = nodes.values().map(|report| report.last_ms).max().filter(|ms| *ms > 0);
    let lifecycle = bucket.configuration.lifecycle.as_ref();
    Ok(LifecycleView {
        rules: lifecycle.map(|lifecycle| lifecycle.rules.iter().map(rules::entry).collect()).unwrap_or_default(),
        day_seconds: lifecycle.map_or(admin.day_ms, |lifecycle| lifecycle.day_ms) / 1000,
        indexing: pages.iter().any(|page| page.indexing),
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
    let pages = due_pages(admin, &bucket, limit.min(DUE_MAX)).await?;
    let mut due: Vec<Due> = pages.into_iter().flat_map(|page| page.due).collect();
    due.sort_by(|a, b| (a.due_ms, &a.key).cmp(&(b.due_ms, &b.key)));
    due.truncate(limit as usize);
    Ok(due.into_iter().map(due_view).collect())
}
