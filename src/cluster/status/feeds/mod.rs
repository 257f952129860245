//! The change feeds of buckets, summed over the shards, and their problems.
//!
//! Only `GET /v1/cluster?feeds=true`, which `holdfast cluster status` calls, includes them. Probes, drains and
//! `holdfast_cluster_health` do not, so a target that is down never delays the operation of the cluster.

mod diagnosis;

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::router::Router;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::{FeedSettings, FeedStatus, ReaderStatus, ShardFeeds};
use holdfast_wire::id::{BucketId, GroupId};
use holdfast_wire::replication::READER;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The lag above which a target or a replicated bucket is a problem.
pub const LAG_MAX_MS: u64 = 15 * 60 * 1000;
/// How long changes may be parked before they are a problem.
pub const PARKED_MAX_MS: u64 = 60 * 60 * 1000;

/// The change feed of one bucket. Its counts and times, and those of its readers, are `null` while a shard is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FeedView {
    pub bucket: String,
    /// How long changes are kept for clients that pull, in milliseconds, if that has been set.
    pub keep_ms: Option<u64>,
    /// The shards that did not respond.
    pub unknown_shards: Vec<u32>,
    /// The number of stored changes.
    pub changes: Option<u64>,
    /// The size of the stored and the parked changes.
    pub bytes: Option<u64>,
    /// Whether a shard refuses the bucket's writes because of the backlog of a strict target or destination.
    pub refusing: bool,
    /// The targets of the bucket's notifications, sorted by name.
    pub readers: Vec<ReaderView>,
}

/// The delivery of one bucket's events to one target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReaderView {
    /// The name of the target.
    pub name: String,
    /// Whether writes are refused, instead of events being dropped, when the backlog reaches its limit.
    pub strict: bool,
    /// The number of changes that are neither delivered nor parked.
    pub backlog: Option<u64>,
    /// The age of the oldest change in the backlog, in milliseconds; 0 without a backlog.
    pub lag_ms: Option<u64>,
    /// The number of changes that have been set aside after repeated failures.
    pub parked: Option<u64>,
    /// The number of changes that were dropped without being delivered.
    pub lost: Option<u64>,
    /// A gap that the target has not been told of, or else the latest one.
    pub gap: Option<GapView>,
    /// Why deliveries currently fail.
    pub error: Option<String>,
}

/// A loss of changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GapView {
    /// When changes were last lost, in Unix milliseconds.
    pub time_ms: u64,
    /// `overflow`, `dropped`, `restored` or `migration-aborted`.
    pub cause: String,
    /// Whether the target has confirmed the event `holdfast:ChangesLost`.
    pub announced: bool,
}

/// What the shards have reported about their feeds.
#[derive(Debug, Default)]
pub struct FeedReports {
    pub shards: Vec<ShardFeeds>,
    /// The shards that did not respond.
    pub unknown: Vec<GroupId>,
}

impl FeedReports {
    /// Asks every shard about these buckets. One that does not respond `within` this time is unknown.
    pub async fn read(router: &Router, buckets: &[Bucket], within: Duration) -> Self {
        let ids: Vec<BucketId> = buckets.iter().map(|bucket| bucket.id).collect();
        let mut reports = Self::default();
        for (group, result) in router.feed_statuses(&ids, within).await {
            match result {
                Ok(shard) => reports.shards.push(shard),
                Err(_) => reports.unknown.push(group),
            }
        }
        reports
    }

    /// The feeds of those `buckets` that have one.
    pub fn views<'a>(&self, buckets: impl IntoIterator<Item = &'a Bucket>) -> Vec<FeedView> {
        let totals = totals(&self.shards);
        let view = |bucket: &Bucket| Some(self.view(bucket, FeedSettings::of(bucket)?, totals.get(&bucket.id)));
        buckets.into_iter().filter_map(view).collect()
    }

    fn view(&self, bucket: &Bucket, settings: FeedSettings, total: Option<&FeedStatus>) -> FeedView {
        let known = |value: Option<u64>| self.unknown.is_empty().then(|| value.unwrap_or(0));
        let readers = settings.readers.into_iter().filter(|(name, _)| name != READER).map(|(name, settings)| {
            let reader = total.and_then(|feed| feed.readers.iter().find(|reader| reader.name == name));
            ReaderView {
                name,
                strict: settings.strict,
                backlog: known(reader.map(|reader| reader.backlog)),
                lag_ms: known(reader.map(|reader| reader.lag_ms)),
                parked: known(reader.map(|reader| reader.parked)),
                lost: known(reader.map(|reader| reader.lost)),
                gap: reader.and_then(|reader| reader.gap).map(|gap| GapView {
                    time_ms: gap.time_ms,
                    cause: gap.cause.as_str().to_owned(),
                    announced: gap.announced,
                }),
                error: reader.and_then(|reader| reader.error.clone()),
            }
        });
        FeedView {
            bucket: bucket.name.to_string(),
            keep_ms: settings.keep_ms,
            unknown_shards: self.unknown.iter().map(|group| group.0).collect(),
            changes: known(total.map(|feed| feed.changes)),
            bytes: known(total.map(|feed| feed.bytes)),
            refusing: total.is_some_and(|feed| feed.refusing),
            readers: readers.collect(),
        }
    }
}

/// Combines each bucket's parts: counts and sizes are summed, and of ages the highest counts.
pub fn totals(shards: &[ShardFeeds]) -> BTreeMap<BucketId, FeedStatus> {
    let mut totals = BTreeMap::new();
    for part in shards.iter().flat_map(|shard| &shard.feeds) {
        totals.entry(part.bucket).and_modify(|total| add_feed(total, part)).or_insert_with(|| part.clone());
    }
    totals
}

fn add_feed(total: &mut FeedStatus, part: &FeedStatus) {
    total.changes += part.changes;
    total.bytes += part.bytes;
    total.refusing |= part.refusing;
    for reader in &part.readers {
        match total.readers.iter_mut().find(|known| known.name == reader.name) {
            Some(known) => add_reader(known, reader),
            None => total.readers.push(reader.clone()),
        }
    }
}

fn add_reader(total: &mut ReaderStatus, part: &ReaderStatus) {
    total.backlog += part.backlog;
    total.backlog_bytes += part.backlog_bytes;
    total.parked += part.parked;
    total.lost += part.lost;
    total.lag_ms = total.lag_ms.max(part.lag_ms);
    total.parked_for_ms = total.parked_for_ms.max(part.parked_for_ms);
    total.gap = total.gap.into_iter().chain(part.gap).max_by_key(|gap| (!gap.announced, gap.time_ms));
    total.error = total.error.take().or_else(|| part.error.clone());
}

/// The part of a shard's limit that undelivered changes take. The readers of a bucket share its changes.
pub fn backlog_bytes(shard: &ShardFeeds) -> u64 {
    shard.feeds.iter().filter_map(|feed| feed.readers.iter().map(|reader| reader.backlog_bytes).max()).sum()
}

#[cfg(test)]
pub mod tests;
