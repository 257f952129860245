//! Keeps the feeds of the shards that this node leads within their [bound](crate::feed::bound), finds senders for
//! readers that have none, and prepares the shards of primary buckets to record their history.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Throttle, Worker};
use holdfast_wire::bucket::AckMode;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::{FeedSelection, FeedSettings, FeedStatus};
use holdfast_wire::id::BucketId;
use tokio::time::Instant;

use crate::feed::Feeds;
use crate::feed::bound::{self, StrictBacklog};
use crate::group::RaftGroup;
use crate::index::command::{Command, FeedCommand};
use crate::member::NodeHealth;
use crate::worker::GroupWorker;

const INTERVAL: Duration = Duration::from_secs(1);
const THROTTLE: Throttle = Throttle::Fixed(Duration::from_millis(20));
/// The maximum number of commands of each kind in a round, so that a long cleanup does not delay a pause.
const COMMANDS_MAX: usize = 30;
const TIMEOUT: Duration = Duration::from_secs(5);

/// Trims and pauses feeds.
pub struct FeedTrimmer {
    pub feeds: Arc<Feeds>,
    pub health: Arc<NodeHealth>,
}

impl FeedTrimmer {
    async fn round(&self, group: &RaftGroup) -> Result<(), CallError> {
        let (index, limit) = (group.index(), self.feeds.limit());
        for (bucket, paused) in bound::pauses(&self.strict_backlogs(group, limit)?, limit) {
            match paused {
                true => {
                    tracing::warn!(group = %group.id(), %bucket, "refusing writes: a strict target is too far behind")
                }
                false => tracing::info!(group = %group.id(), %bucket, "accepting writes again after a strict backlog"),
            }
            propose(group, bucket, FeedCommand::Pause(paused)).await?;
        }
        for _ in 0..COMMANDS_MAX {
            let Some((bucket, command)) = self.next_expiry(group) else { break };
            propose(group, bucket, command).await?;
            THROTTLE.pause().await;
        }
        for _ in 0..COMMANDS_MAX {
            let Some((bucket, command)) = bound::overflow(&index.active_feeds(), limit) else { break };
            propose(group, bucket, command).await?;
            THROTTLE.pause().await;
        }
        Ok(())
    }

    fn next_expiry(&self, group: &RaftGroup) -> Option<(BucketId, FeedCommand)> {
        let member = &self.feeds.member;
        let now_ms = member.knows_the_time().then(|| member.now_ms())?;
        group.index().active_feeds().into_iter().find_map(|(id, feed)| {
            let settings = group.index().bucket(id).and_then(|bucket| FeedSettings::of(&bucket)).unwrap_or_default();
            Some((id, bound::expire(&feed, now_ms.saturating_sub(settings.retention_ms()))?))
        })
    }

    /// Measures backlogs only if the feeds are large enough for a pause, or one is paused.
    fn strict_backlogs(&self, group: &RaftGroup, limit: u64) -> Result<Vec<StrictBacklog>, CallError> {
        let feeds = group.index().active_feeds();
        let strict = feeds.iter().map(|(_, feed)| feed).filter(|feed| feed.passed(true) != u64::MAX);
        if strict.clone().all(|feed| !feed.extent.paused) && strict.map(|feed| feed.bytes()).sum::<u64>() < limit / 2 {
            return Ok(Vec::new());
        }
        // A full disk takes no new objects anyway, and only deletes can make room.
        let counts = !self.health.is_disk_full();
        let backlog = |feed: FeedStatus| {
            let strict = feed.readers.iter().filter(|reader| reader.strict && counts);
            let bytes = strict.map(|reader| reader.backlog_bytes).max().unwrap_or(0);
            StrictBacklog { bucket: feed.bucket, bytes, paused: feed.refusing }
        };
        let active = FeedSelection::Of(feeds.iter().map(|(id, _)| *id).collect());
        Ok(self.feeds.select(group, active)?.feeds.into_iter().map(backlog).collect())
    }
}

impl GroupWorker for FeedTrimmer {
    const NAME: &'static str = "feed-trim";
    const INTERVAL: Duration = INTERVAL;
    const THROTTLE: Option<Throttle> = Some(THROTTLE);

    fn is_due(&self, group: &RaftGroup) -> bool {
        group.index().has_feeds() && group.leads()
    }

    async fn work(&self, group: &Arc<RaftGroup>, activity: &Activity) {
        if let Err(error) = self.round(group).await {
            tracing::debug!(group = %group.id(), %error, "failed to trim change feeds; will retry");
            activity.failed_in(group.id(), error);
        }
    }
}

/// Offers readers to the gateways when no client write does: after an election, an expired lease, or lifecycle work.
pub struct FeedDispatcher(pub Arc<Feeds>);

impl Worker for FeedDispatcher {
    const NAME: &'static str = "feed-dispatch";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, _: &Activity) -> Next {
        let (feeds, now) = (&self.0, Instant::now());
        let with_work = feeds.with_work();
        let mut leases = feeds.leases.lock();
        leases.retain(|reader| {
            let group = feeds.member.group(reader.group).ok().filter(|group| group.leads());
            let feed = group.and_then(|group| group.index().feed(reader.bucket));
            feed.is_some_and(|feed| feed.readers.cursors.contains_key(&reader.name))
        });
        if with_work.iter().any(|assignment| !leases.is_held(&assignment.reader, now)) {
            feeds.unclaimed.notify_waiters();
        }
        Next::Interval
    }
}

async fn propose(group: &RaftGroup, bucket: BucketId, command: FeedCommand) -> Result<(), CallError> {
    group.propose(None, Command::Feed(bucket, command), AckMode::Majority, Instant::now() + TIMEOUT).await.map(drop)
}
