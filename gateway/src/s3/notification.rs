//! PutBucketNotificationConfiguration and GetBucketNotificationConfiguration, and how DeleteBucket waits for events.

use std::time::Duration;

use futures::future::join_all;
use holdfast_gateway_protocol::error::{of_feed, of_route, slow_down};
use holdfast_gateway_protocol::xml::stored;
use holdfast_gateway_sync::feed::event::{Event, EventFormat, EventSource};
use holdfast_gateway_sync::feed::rules::{NotificationRules, TargetArn};
use holdfast_gateway_sync::feed::targets::{TargetError, TargetRegistry};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::context;
use holdfast_wire::feed::{FeedRefusal, FeedSettings, ReaderStatus, ShardFeeds};
use holdfast_wire::id::BucketId;
use s3s::dto::{
    GetBucketNotificationConfigurationInput, GetBucketNotificationConfigurationOutput, NotificationConfiguration,
    PutBucketNotificationConfigurationInput, PutBucketNotificationConfigurationOutput,
};
use s3s::{S3Request, S3Response, S3Result, s3_error};
use tokio::time::{Instant, sleep};

use super::S3Service;
use crate::feed::watch::require_local;

/// The interval at which DeleteBucket checks whether the events have been delivered.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub async fn get(
    s3: &S3Service,
    req: S3Request<GetBucketNotificationConfigurationInput>,
) -> S3Result<S3Response<GetBucketNotificationConfigurationOutput>> {
    let bucket = s3.bucket_now(&req.input.bucket, req.input.expected_bucket_owner.as_deref()).await?;
    let stored: Option<NotificationConfiguration> =
        bucket.document(Document::Notification).map(stored::read).transpose()?;
    let stored = stored.unwrap_or_default();
    Ok(S3Response::new(GetBucketNotificationConfigurationOutput {
        event_bridge_configuration: None,
        lambda_function_configurations: stored.lambda_function_configurations,
        queue_configurations: stored.queue_configurations,
        topic_configurations: stored.topic_configurations,
    }))
}

pub async fn put(
    s3: &S3Service,
    req: S3Request<PutBucketNotificationConfigurationInput>,
) -> S3Result<S3Response<PutBucketNotificationConfigurationOutput>> {
    let input = req.input;
    let bucket = s3.bucket_now(&input.bucket, input.expected_bucket_owner.as_deref()).await?;
    let rules = NotificationRules::from_configuration(input.notification_configuration)?;
    let change = rules.change_for(&bucket);
    if change.is_some() && !rules.rules().is_empty() {
        require_local(&bucket)?;
        check_targets(s3, &bucket, &rules).await?;
        if input.skip_destination_validation != Some(true) {
            test_new_targets(s3, &bucket, &rules).await?;
        }
    }
    s3.router.ensure_bucket(&bucket.name, change).await.map_err(of_route)?;
    Ok(S3Response::new(PutBucketNotificationConfigurationOutput {}))
}

/// Checks that an operator has opened every target to the bucket, before any of them is contacted. A target that is not
/// open gets the same error as one that does not exist.
async fn check_targets(s3: &S3Service, bucket: &Bucket, rules: &NotificationRules) -> S3Result<()> {
    let remotes = s3.router.remotes(0).await.map_err(of_route)?.unwrap_or_default();
    for TargetArn { name, kind: stated } in rules.rules().iter().map(|rule| &rule.target) {
        let remote = remotes.stores.get(name).filter(|remote| remote.accepts_events_of(bucket.name.as_str()));
        let Some(kind) = remote.and_then(|remote| remote.target_kind()) else {
            return Err(of_feed(&FeedRefusal::NoSuchTarget(name.clone())));
        };
        if stated.is_some_and(|stated| stated != kind) {
            return Err(s3_error!(InvalidArgument, "The ARN of the target {name:?} is arn:minio:sqs::{name}:{kind}"));
        }
    }
    Ok(())
}

/// Sends `s3:TestEvent` to the targets that the bucket does not have yet. The cause of a failure is only logged.
async fn test_new_targets(s3: &S3Service, bucket: &Bucket, rules: &NotificationRules) -> S3Result<()> {
    let (Some((targets, clock)), Some(cluster)) = (&s3.targets, s3.router.cluster()) else {
        return Err(slow_down());
    };
    let (request, now_ms) = (context::current().request.unwrap_or(context::RequestTag(0)), clock.unix_millis());
    let known = FeedSettings::of(bucket).unwrap_or_default().readers;
    let names: Vec<String> = rules.targets().into_iter().filter(|name| !known.contains_key(name)).collect();
    let event = |target: &str| {
        Event::test(&EventSource { bucket, region: &s3.config.region, cluster, target }, now_ms, request)
    };
    let results = join_all(names.iter().map(|name| test(targets, name, event(name)))).await;
    let mut failed = Vec::new();
    for (remote, result) in names.into_iter().zip(results) {
        if let Err(error) = result {
            tracing::warn!(bucket = %bucket.name, remote, %error, "a test event failed; rejecting the configuration");
            failed.push(remote);
        }
    }
    match failed.is_empty() {
        true => Ok(()),
        false => Err(s3_error!(
            InvalidArgument,
            "Unable to validate the following destination configurations: {}. The test event was not confirmed; the \
             gateway's log has the cause.",
            failed.join(", ")
        )),
    }
}

async fn test(targets: &TargetRegistry, name: &str, event: Event) -> Result<(), TargetError> {
    let target = targets.get(name).await?;
    match target.format() {
        EventFormat::Aws => target.send(&[event]).await,
        // MinIO sends no test event, so its consumers do not expect one.
        EventFormat::Minio => Ok(()),
    }
}

/// Waits until the shards report that a bucket has no undelivered events. Returns `false` at the deadline.
pub(super) async fn await_delivery(s3: &S3Service, bucket: BucketId, deadline: Instant) -> bool {
    while Instant::now() + POLL_INTERVAL < deadline {
        sleep(POLL_INTERVAL).await;
        let shards = s3.router.feed_statuses(&[bucket], deadline.saturating_duration_since(Instant::now())).await;
        if shards.iter().all(|(_, feeds)| feeds.as_ref().is_ok_and(|feeds| is_delivered(feeds, bucket))) {
            return true;
        }
    }
    false
}

fn is_delivered(shard: &ShardFeeds, bucket: BucketId) -> bool {
    let is_idle =
        |reader: &ReaderStatus| reader.backlog == 0 && reader.parked == 0 && reader.gap.is_none_or(|gap| gap.announced);
    shard.feeds.iter().filter(|feed| feed.bucket == bucket).flat_map(|feed| &feed.readers).all(is_idle)
}
