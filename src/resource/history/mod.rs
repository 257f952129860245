//! The history of a bucket: its window, its size, its activity, and rewinding to a time in it.

mod access;
mod activity;
pub mod check;
pub mod command;
mod cursor;
mod review;
pub mod rewind;
pub mod routes;
mod tag_use;
pub mod times;

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::NAMES_MAX;
use holdfast_wire::configuration::BucketChange;
use holdfast_wire::format::REWIND_FORMAT;
use holdfast_wire::history::{
    DAYS_MAX, HistoryChange, HistoryQuery, HistoryResponse, HistoryState, HistoryUsage, HistoryWindow,
};
use holdfast_wire::id::BucketId;
use holdfast_wire::placement::HashRange;
use holdfast_wire::recovery::ClockSetback;
use holdfast_wire::request::{NotRead, Read, Response};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::admin::{Admin, AdminError, InvalidInput};
use crate::cluster::OperationError;
use crate::cluster::status::ClusterStatus;
use crate::cluster::status::bucket_history::HistoryStatus;
use crate::resource::lifecycle::pause;
use crate::text::timestamp;

/// The status reports the sizes as unknown if the shards take longer than this.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    #[error("bucket {0} has no history: start one with `holdfast bucket history {0} --days 7`")]
    Off(String),
    #[error("the history of bucket {0} has not started in every shard yet: repeat `holdfast bucket history --days`")]
    Starting(String),
    #[error("a history needs data format {REWIND_FORMAT}: run `holdfast cluster finalize`")]
    NotFinalized,
    #[error("the history does not reach back to {to}: the earliest time is {earliest}")]
    TooOld { to: String, earliest: String },
    #[error("{0} is in the future")]
    Future(String),
    #[error("the nodes do not agree on the time: see `holdfast cluster status`")]
    TimeInDoubt,
    #[error(
        "the claim of bucket {0} was deleted, so whatever is restored would be deleted again: first set the \
         `reclaimPolicy` of its ObjectBucket to `Retain`"
    )]
    Reclaimed(String),
}

/// The window of a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HistorySpec {
    /// From 1 to 3650. When shortening, 0 turns the history off.
    pub days: u32,
}

/// A bucket's history. Without one, every field is null.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryView {
    pub days: Option<u32>,
    /// The earliest time to which the bucket can be rewound, in RFC 3339.
    pub earliest: Option<String>,
    /// The size of the removed objects and the changes that it holds. It is part of the bucket's usage.
    pub bytes: Option<u64>,
    /// The number of those objects.
    pub objects: Option<u64>,
    /// The number of recorded changes.
    pub changes: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A bucket's history in all shards together.
#[derive(Clone, Copy, Debug, Default)]
pub struct HistoryTotals {
    pub usage: HistoryUsage,
    /// The earliest time to which every shard can rewind.
    pub horizon_ms: u64,
    /// A salvage has lost a shard's changes up to this time at most.
    lost_until_ms: Option<u64>,
    /// No change is newer than this.
    latest_ms: u64,
    /// The number of shards that record changes.
    recording: usize,
    /// Whether trimming is paused, so that the history may reach beyond its window.
    is_paused: bool,
}

impl HistoryTotals {
    fn add(&mut self, shard: HistoryState) {
        self.usage = self.usage.plus(shard.usage);
        self.horizon_ms = self.horizon_ms.max(shard.horizon_ms);
        self.latest_ms = self.latest_ms.max(shard.latest_ms);
        if shard.replaces_lost_shard() {
            self.lost_until_ms = self.lost_until_ms.max(Some(shard.oldest_ms.unwrap_or(u64::MAX)));
        }
        self.recording += usize::from(shard.keep_ms.is_some());
    }

    /// The reason why the history may lack changes that were made after `to_ms`, if there is one.
    pub fn gap_at(&self, to_ms: u64, setbacks: &[ClockSetback]) -> Option<String> {
        if self.lost_until_ms > Some(to_ms) {
            return Some(
                "a salvage has replaced a lost shard, whose keys can be neither restored nor named".to_owned(),
            );
        }
        let doubts = setbacks.iter().filter(|setback| setback.may_predate(to_ms));
        let back_to = timestamp::format_exact(doubts.map(|setback| setback.back_to_ms).min()?);
        Some(format!("the clock was set back to {back_to}, so a rewind to a later time may miss changes"))
    }

    /// The start of the window. The horizon may be older, but only until the next erasure.
    fn earliest_ms(&self, window: HistoryWindow, now_ms: u64) -> u64 {
        if self.is_paused { self.horizon_ms } else { self.horizon_ms.max(now_ms.saturating_sub(window.ms())) }
    }
}

/// Checks a number of days.
pub fn window(admin: &Admin, days: u32) -> Result<HistoryWindow, InvalidInput> {
    if (1..=DAYS_MAX).contains(&days) {
        return Ok(HistoryWindow { days, day_ms: admin.day_ms });
    }
    let what = "the days of a history".to_owned();
    Err(InvalidInput::Value { what, value: days.to_string(), expected: "a number from 1 to 3650" })
}

/// Whether the cluster's format allows a history. Until then, nodes may be unable to decode any request about one.
pub async fn is_available(admin: &Admin) -> Result<bool, AdminError> {
    admin.has_format(REWIND_FORMAT).await
}

/// Changes the window, and returns once every shard has it.
pub async fn change(admin: &Admin, name: &str, change: HistoryChange) -> Result<Bucket, AdminError> {
    if !is_available(admin).await? {
        return Err(AdminError::conflict(HistoryError::NotFinalized));
    }
    if matches!(change, HistoryChange::Shorten(_)) {
        pause::require_running(admin).await?;
    }
    admin.change_bucket(name, BucketChange::History(change)).await
}

pub async fn view(admin: &Admin, bucket: &Bucket) -> Result<HistoryView, AdminError> {
    let Some(window) = HistoryWindow::of(bucket) else { return Ok(HistoryView::default()) };
    let totals = totals(admin, bucket).await?;
    let now_ms = times::BucketTimes::read(admin, bucket).await?.now_ms;

    let has_quota = bucket.configuration.quota.is_some_and(|quota| quota.bytes.is_some());
    let warning = format!(
        "the bucket has no size quota, so a client that keeps overwriting objects can fill the disks: set one with \
         `holdfast bucket quota {} --bytes SIZE`",
        bucket.name
    );
    Ok(HistoryView {
        days: Some(window.days),
        earliest: Some(timestamp::format_exact(totals.earliest_ms(window, now_ms))),
        bytes: Some(totals.usage.bytes),
        objects: Some(totals.usage.objects),
        changes: Some(totals.usage.changes),
        warning: (!has_quota).then_some(warning),
    })
}

/// Fails unless every shard records the bucket's changes.
pub async fn totals(admin: &Admin, bucket: &Bucket) -> Result<HistoryTotals, AdminError> {
    require_window(bucket)?;
    admin.cluster.refresh_expiry().await;
    let all = all_totals(admin, &[bucket.id]).await?;
    all.get(&bucket.id).copied().ok_or_else(|| AdminError::conflict(HistoryError::Starting(bucket.name.to_string())))
}

fn require_window(bucket: &Bucket) -> Result<HistoryWindow, AdminError> {
    HistoryWindow::of(bucket).ok_or_else(|| AdminError::conflict(HistoryError::Off(bucket.name.to_string())))
}

/// The histories of these buckets that every shard records.
async fn all_totals(admin: &Admin, buckets: &[BucketId]) -> Result<BTreeMap<BucketId, HistoryTotals>, AdminError> {
    let mut all = BTreeMap::new();
    for batch in buckets.chunks(NAMES_MAX) {
        all.append(&mut totals_of_batch(admin, batch).await?);
    }
    Ok(all)
}

async fn totals_of_batch(admin: &Admin, buckets: &[BucketId]) -> Result<BTreeMap<BucketId, HistoryTotals>, AdminError> {
    let responses = ask_every_shard(admin, HistoryQuery::States(buckets.to_vec())).await?;
    let shards = responses.len();

    let mut all = BTreeMap::<BucketId, HistoryTotals>::new();
    for response in responses {
        match response {
            HistoryResponse::States(states) => {
                states.into_iter().for_each(|(bucket, shard)| all.entry(bucket).or_default().add(shard));
            }
            HistoryResponse::Off => {}
            _ => return Err(OperationError::UnexpectedResponse.into()),
        }
    }
    all.retain(|_, totals| totals.recording == shards);
    all.values_mut().for_each(|totals| totals.is_paused = admin.cluster.is_expiry_paused());
    Ok(all)
}

async fn ask_every_shard(admin: &Admin, query: HistoryQuery) -> Result<Vec<HistoryResponse>, AdminError> {
    let responses = admin.cluster.every_shard(&Read::History(query)).await?;
    let unwrapped = responses.into_iter().map(|response| match response {
        Response::History(response) => Ok(*response),
        Response::NotRead(NotRead::NoSuchBucket) => Ok(HistoryResponse::Off),
        _ => Err(AdminError::from(OperationError::UnexpectedResponse)),
    });
    unwrapped.collect()
}

/// Like [`Router::query_history`](holdfast_cluster::router::Router::query_history).
pub async fn ask_shard(
    admin: &Admin,
    bucket: &Bucket,
    point: u64,
    query: HistoryQuery,
) -> Result<Option<(HistoryResponse, HashRange)>, AdminError> {
    admin.cluster.router().query_history(point, query).await.map_err(|error| match error {
        RouteError::NoSuchBucket => AdminError::NoSuchBucket(bucket.name.to_string()),
        error => OperationError::Unanswered(error.to_string()).into(),
    })
}

/// Adds the histories of `buckets` to the status. If there is none, it sends no request.
pub async fn add_to(status: &mut ClusterStatus, admin: &Admin, buckets: &[Bucket]) {
    let windows: Vec<_> = buckets.iter().filter_map(|bucket| Some((bucket, HistoryWindow::of(bucket)?))).collect();
    if windows.is_empty() {
        return;
    }

    let ids: Vec<BucketId> = windows.iter().map(|(bucket, _)| bucket.id).collect();
    let all = timeout(STATUS_TIMEOUT, all_totals(admin, &ids)).await.ok().and_then(Result::ok).unwrap_or_default();
    let now_ms = admin.seams.clock.unix_millis();
    let histories = windows.into_iter().map(|(bucket, window)| {
        let known = all.get(&bucket.id).map(|totals| (totals.usage, totals.earliest_ms(window, now_ms)));
        HistoryStatus::new(bucket.name.to_string(), window, known, now_ms)
    });
    status.add_histories(histories.collect());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_salvage_leaves_a_gap_only_before_its_time() {
        let mut totals = HistoryTotals::default();
        totals.add(HistoryState { horizon_ms: 10, oldest_ms: Some(90), ..HistoryState::default() });
        assert_eq!(totals.gap_at(20, &[]), None);

        totals.add(HistoryState { horizon_ms: 0, oldest_ms: Some(50), ..HistoryState::default() });
        assert!(totals.gap_at(49, &[]).is_some_and(|gap| gap.contains("salvage")));
        assert_eq!(totals.gap_at(50, &[]), None);
    }
}
