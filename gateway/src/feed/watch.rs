//! What [pulling](super::pull) and [listening](super::listen) share: the parameters, the access check and the errors.

use std::sync::Arc;

use holdfast_gateway_iam::policy::keys::ActionKey;
use holdfast_gateway_iam::policy::principal::ACCOUNT;
use holdfast_gateway_protocol::error::{custom, not_implemented, of_route, slow_down};
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::query;
use holdfast_gateway_sync::feed::cursor::Cursor;
use holdfast_gateway_sync::feed::event::{EventFormat, EventSource};
use holdfast_gateway_sync::feed::record::{Record, RecordStyle};
use holdfast_gateway_sync::feed::source::{FeedSource, PullError, ShardPulls};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::{Change, FeedSettings};
use holdfast_wire::id::ClusterId;
use holdfast_wire::migration::MigrationStage;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::seam::Clock;
use http::StatusCode;
use s3s::{S3Error, S3Result, s3_error};
use tokio_util::sync::CancellationToken;

use crate::auth::{AccessChecker, FeedGrant, StandingAccess};
use crate::call::{Call, Intent, ObjectName, Params};

/// Serves the clients that pull or listen on one gateway.
pub struct WatchService {
    pub(super) source: Arc<dyn FeedSource>,
    access: AccessChecker,
    region: String,
    pub(super) clock: Arc<dyn Clock>,
    /// Cancelled when the gateway stops, which ends every wait.
    pub(super) stop: CancellationToken,
    /// Held while a listener enables a feed, so that the others do not repeat that.
    pub(super) enabling: tokio::sync::Mutex<()>,
}

impl WatchService {
    pub fn new(
        source: Arc<dyn FeedSource>,
        access: AccessChecker,
        region: String,
        clock: Arc<dyn Clock>,
        stop: CancellationToken,
    ) -> Self {
        Self { source, access, region, clock, stop, enabling: tokio::sync::Mutex::default() }
    }
}

/// The intent of a request that pulls or listens. Its prefix is the only one that the request will use.
pub fn intent(call: &Call, bucket: &str) -> Intent {
    let prefix = parameters(call, "prefix").next();
    let prefix = prefix.as_deref().map(|prefix| match call.operation {
        // MinIO's clients may end a prefix with a wildcard.
        Operation::ListenBucketNotification => prefix.trim_end_matches('*'),
        _ => prefix,
    });
    let params = Params::default().with(ActionKey::Prefix, prefix);
    Intent { target: ObjectName::new(bucket, ""), params, ..Intent::default() }
}

/// The values of a query parameter.
pub(super) fn parameters<'a>(call: &'a Call, name: &'a str) -> impl Iterator<Item = String> + 'a {
    let pairs = query::pairs(call.head.uri.query().unwrap_or_default());
    pairs.filter(move |pair| pair.name == name).map(|pair| pair.value.into_owned())
}

/// Rejects a bucket whose objects are in a remote store, because its shards see no writes.
pub(crate) fn require_local(bucket: &Bucket) -> S3Result<()> {
    match RemoteBucket::of(bucket).is_some() && MigrationStage::of(bucket).is_none() {
        true => Err(not_implemented("Reporting the changes of a remote bucket")),
        false => Ok(()),
    }
}

/// One authorized request that pulls or listens.
pub(super) struct Watch {
    pub service: Arc<WatchService>,
    access: StandingAccess,
    grant: FeedGrant,
    cluster: ClusterId,
    pub prefix: String,
    /// The largest number of ranges that a genuine cursor can have, allowing for an outdated shard map.
    pub ranges_max: usize,
}

impl Watch {
    pub async fn open(service: &Arc<WatchService>, call: &Arc<Call>) -> S3Result<Self> {
        let prefix = call.permit()?.intent().params.get(ActionKey::Prefix).unwrap_or_default().to_owned();
        let (access, grant) = StandingAccess::open(service.access.clone(), call.clone()).await?;
        let expected_owner = call.head.headers.get("x-amz-expected-bucket-owner");
        if expected_owner.is_some_and(|owner| owner != grant.bucket.owner.as_str() && owner != ACCOUNT) {
            return Err(s3_error!(AccessDenied));
        }
        require_local(&grant.bucket)?;
        let (cluster, shards) = service.source.identity().ok_or_else(slow_down)?;
        Ok(Self { service: service.clone(), access, grant, cluster, prefix, ranges_max: 2 * shards + 2 })
    }

    /// Fails if the caller has lost access.
    pub async fn recheck(&mut self) -> S3Result<()> {
        self.grant = self.access.check().await?;
        Ok(())
    }

    pub fn bucket(&self) -> &Bucket {
        &self.grant.bucket
    }

    /// A cursor for the request's bucket and prefix, which has no position yet.
    pub fn blank_cursor(&self) -> Cursor {
        Cursor::new(self.cluster, self.bucket(), &self.prefix)
    }

    /// A cursor at the current end of the feed.
    pub async fn cursor_at_end(&self) -> S3Result<Cursor> {
        let mut cursor = self.blank_cursor();
        match ShardPulls::skip_to_end(&self.service.source, &mut cursor).await {
            Ok(()) => Ok(cursor),
            Err(PullError::NoFeed) => Err(missing_feed(&*self.bucket_now().await?)),
            Err(PullError::Unavailable(_) | PullError::Expired) => Err(slow_down()),
        }
    }

    pub fn event_source(&self) -> EventSource<'_> {
        EventSource { bucket: self.bucket(), region: &self.service.region, cluster: self.cluster, target: "" }
    }

    /// The JSON record of a change, without what the caller may not see.
    pub async fn record(&self, change: &Change, format: EventFormat, encodes_key: bool) -> Option<String> {
        let has_metadata = format == EventFormat::Minio && change.metadata().is_some();
        let shows_metadata = has_metadata && self.access.may_read(&self.grant, change).await;
        let style = RecordStyle { rule: "", format, encodes_key, shows_actor: self.grant.sees_writers, shows_metadata };
        Some(Record::of_change(&self.event_source(), change, style)?.to_json())
    }

    /// The bucket's current record. Fails if the bucket has been deleted or recreated.
    pub async fn bucket_now(&self) -> S3Result<Arc<Bucket>> {
        let now = self.service.source.bucket_now(&self.bucket().name).await.map_err(of_route)?;
        if now.id == self.bucket().id { Ok(now) } else { Err(slow_down()) }
    }
}

/// The error for a shard that has no feed of the bucket.
fn missing_feed(bucket: &Bucket) -> S3Error {
    // The feed has not reached every shard yet.
    if FeedSettings::of(bucket).is_some() {
        return slow_down();
    }
    let command = format!("holdfast bucket changes {} --keep 7d", bucket.name);
    let message = format!("The bucket does not keep its changes. An operator enables that with `{command}`.");
    custom("NoSuchChangeFeed", StatusCode::NOT_FOUND, message)
}
