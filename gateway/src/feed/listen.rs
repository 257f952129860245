//! `ListenBucketNotification`, MinIO's stream of events for `mc watch` and `mc mirror --watch`.
//!
//! The stream begins now, and each line is `{"Records":[…]}` with one record, or with none as a heartbeat. It ends when
//! the caller loses access, after `holdfast:ChangesLost`, or when the gateway stops. Clients then reconnect, and miss
//! the changes in between.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use holdfast_cluster::router::RouteError;
use holdfast_gateway_protocol::error::{of_route, slow_down};
use holdfast_gateway_sync::feed::event::EventFormat;
use holdfast_gateway_sync::feed::record::Record;
use holdfast_gateway_sync::feed::rules::ChangeFilter;
use holdfast_gateway_sync::feed::source::{PullError, ShardPulls};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::{FeedSettings, Gap, GapCause, KEEP_MIN_MS, PulledPage};
use holdfast_wire::id::GroupId;
use http::{HeaderValue, Response, header};
use http_body::Frame;
use http_body_util::StreamBody;
use s3s::{Body, S3Result};
use tokio::time::timeout;

use super::watch::{Watch, WatchService, parameters};
use crate::call::Call;
use crate::front::renewal::Renewal;

const HEARTBEAT: Bytes = Bytes::from_static(b"{\"Records\":[]}\n");
/// How long a shard waits for a change before it responds without one.
const SHARD_WAIT: Duration = Duration::from_secs(5);
/// How long a new listener waits for a feed to be enabled.
const ENABLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long renewing a feed may interrupt a stream. A failed renewal is repeated with the next heartbeat.
const RENEW_TIMEOUT: Duration = Duration::from_secs(2);

/// Responds to an authorized request. Every write that begins after the response's head is in the stream.
pub async fn respond(service: &Arc<WatchService>, call: &Arc<Call>) -> S3Result<Response<Body>> {
    let watch = Watch::open(service, call).await?;
    let events: Vec<String> = parameters(call, "events").collect();
    let suffix = parameters(call, "suffix").next().unwrap_or_default();
    let filter = ChangeFilter::parse(&events, &watch.prefix, &suffix, EventFormat::Minio)?;
    enable(service, watch.bucket()).await?;
    let pulls = ShardPulls::after(&service.source, &watch.cursor_at_end().await?, SHARD_WAIT);
    let listener = Listener { watch, filter, pulls, heartbeat: Renewal::after(Duration::ZERO), lost: false };
    let chunks = stream::unfold(listener, |mut listener| async { Some((listener.next().await?, listener)) });
    let frames = chunks.take_until(service.stop.clone().cancelled_owned());
    let frames = frames.map(|chunk| Ok::<_, Infallible>(Frame::data(chunk)));
    let mut response = Response::new(Body::http_body_unsync(StreamBody::new(frames.boxed())));
    // These headers keep proxies from buffering the stream.
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

/// Claims the feed for a new listener. A feed that exists can be used even while the root group is unavailable.
async fn enable(service: &WatchService, bucket: &Bucket) -> S3Result<()> {
    if !is_due(bucket, service.clock.unix_millis()) {
        return Ok(());
    }
    let claimed = timeout(ENABLE_TIMEOUT, async {
        let _one_at_a_time = service.enabling.lock().await;
        claim(service, bucket).await
    });
    let claimed = claimed.await.map_or_else(|_| Err(slow_down()), |claimed| claimed.map_err(of_route));
    if FeedSettings::of(bucket).is_some() { Ok(()) } else { claimed }
}

/// Extends the listeners' claim, unless another listener has just done so.
async fn claim(service: &WatchService, bucket: &Bucket) -> Result<(), RouteError> {
    let latest = service.source.bucket(&bucket.name).await?;
    if latest.id == bucket.id && is_due(&latest, service.clock.unix_millis()) {
        service.source.listen(&bucket.name).await?;
    }
    Ok(())
}

/// Whether less than half of the listeners' claim is left.
fn is_due(bucket: &Bucket, now_ms: u64) -> bool {
    let until_ms = FeedSettings::of(bucket).and_then(|settings| settings.listen_until_ms);
    until_ms.is_none_or(|until_ms| until_ms < now_ms + KEEP_MIN_MS / 2)
}

struct Listener {
    watch: Watch,
    filter: ChangeFilter,
    pulls: ShardPulls,
    /// When the next heartbeat and access check are due.
    heartbeat: Renewal,
    /// Whether changes were lost, which ends the stream.
    lost: bool,
}

impl Listener {
    /// The next lines; `None` at the end of the stream.
    async fn next(&mut self) -> Option<Bytes> {
        while !self.lost {
            let Some(pulled) = self.heartbeat.unless_due(self.pulls.next()).await else { return self.beat().await };
            let lines = match pulled? {
                Ok(page) => self.lines(&page).await,
                Err(PullError::Unavailable(pull)) => {
                    self.pulls.retry(pull);
                    continue;
                }
                Err(PullError::NoFeed | PullError::Expired) => self.report_loss(),
            };
            if !lines.is_empty() {
                return Some(lines.into());
            }
        }
        None
    }

    async fn beat(&mut self) -> Option<Bytes> {
        self.watch.recheck().await.ok()?;
        let (service, bucket) = (&self.watch.service, self.watch.bucket());
        if is_due(bucket, service.clock.unix_millis())
            && let Ok(_one_at_a_time) = service.enabling.try_lock()
            && let Ok(Err(error)) = timeout(RENEW_TIMEOUT, claim(service, bucket)).await
        {
            tracing::debug!(bucket = %bucket.name, %error, "failed to renew the feed of a listener; will retry");
        }
        Some(HEARTBEAT)
    }

    /// Formats a page, and requests the next one of its range.
    async fn lines(&mut self, page: &PulledPage) -> String {
        self.pulls.request(page.range, page.upto, SHARD_WAIT);
        let mut lines = String::new();
        for change in &page.changes {
            if self.filter.matches(change) {
                lines.extend(self.watch.record(change, EventFormat::Minio, false).await.as_deref().map(line));
            }
        }
        lines
    }

    fn report_loss(&mut self) -> String {
        self.lost = true;
        let time_ms = self.watch.service.clock.unix_millis();
        // No shard has recorded this gap, so its time identifies it.
        let gap = Gap { index: time_ms, time_ms, lost: 0, cause: GapCause::Overflow, announced: false };
        line(&Record::of_gap(&self.watch.event_source(), GroupId::ROOT, &gap, EventFormat::Minio).to_json())
    }
}

fn line(record: &str) -> String {
    format!("{{\"Records\":[{record}]}}\n")
}

#[cfg(test)]
mod tests;
