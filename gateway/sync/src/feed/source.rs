//! Reads a bucket's changes from all of its shards concurrently.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use holdfast_cluster::router::{RouteError, Router};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::BucketChange;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::{FeedChange, FeedResponse, PAGE_MAX, Pull, PulledPage};
use holdfast_wire::id::{BucketId, BucketName, ClusterId};
use holdfast_wire::placement::HashRange;
use holdfast_wire::request::TrailingField;
use tokio::time::sleep;

use super::cursor::Cursor;

/// The smallest page that is requested from a shard, however many shards there are.
const PAGE_MIN: u32 = 100;
/// The delay before a shard that did not respond is queried again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The cluster, as far as clients that pull or listen need it.
#[async_trait::async_trait]
pub trait FeedSource: Send + Sync + 'static {
    /// The cluster's ID and its number of shards; `None` until they are known.
    fn identity(&self) -> Option<(ClusterId, usize)>;

    /// See [`Router::pull`].
    async fn pull(&self, pull: &Pull) -> Result<FeedResponse, CallError>;

    /// The bucket's record, which may be a few seconds old.
    async fn bucket(&self, name: &BucketName) -> Result<Arc<Bucket>, RouteError>;

    /// The bucket's current record.
    async fn bucket_now(&self, name: &BucketName) -> Result<Arc<Bucket>, RouteError>;

    /// Applies [`FeedChange::Listen`].
    async fn listen(&self, name: &BucketName) -> Result<(), RouteError>;
}

#[async_trait::async_trait]
impl FeedSource for Router {
    fn identity(&self) -> Option<(ClusterId, usize)> {
        Some((self.cluster()?, self.membership().view().map().shards().count()))
    }

    async fn pull(&self, pull: &Pull) -> Result<FeedResponse, CallError> {
        Router::pull(self, pull).await
    }

    async fn bucket(&self, name: &BucketName) -> Result<Arc<Bucket>, RouteError> {
        Router::bucket(self, name).await
    }

    async fn bucket_now(&self, name: &BucketName) -> Result<Arc<Bucket>, RouteError> {
        Router::bucket_now(self, name).await
    }

    async fn listen(&self, name: &BucketName) -> Result<(), RouteError> {
        self.change_bucket(name.clone(), BucketChange::Feed(FeedChange::Listen)).await.map(drop)
    }
}

/// The reason why a shard returned no page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PullError {
    /// The shard did not respond to this request.
    Unavailable(Pull),
    NoFeed,
    /// Changes after the position are no longer stored.
    Expired,
}

/// The requests in flight for the ranges of one cursor. Dropping it abandons them.
pub struct ShardPulls {
    source: Arc<dyn FeedSource>,
    bucket: BucketId,
    prefix: String,
    limit: u32,
    pending: FuturesUnordered<BoxFuture<'static, (Pull, Result<FeedResponse, CallError>)>>,
}

impl ShardPulls {
    /// Requests the changes after `cursor`. Each shard may wait this long for one.
    pub fn after(source: &Arc<dyn FeedSource>, cursor: &Cursor, wait: Duration) -> Self {
        let mut pulls = Self::new(source, cursor);
        cursor.positions().for_each(|(range, index)| pulls.request(range, index, wait));
        pulls
    }

    /// Moves a cursor to the current end of the feed.
    pub async fn skip_to_end(source: &Arc<dyn FeedSource>, cursor: &mut Cursor) -> Result<(), PullError> {
        let mut pulls = Self::new(source, cursor);
        cursor.positions().for_each(|(range, _)| pulls.send(pulls.pull(range, None, Duration::ZERO), Duration::ZERO));
        while let Some(page) = pulls.next().await.transpose()? {
            cursor.advance(page.range, page.upto);
        }
        Ok(())
    }

    /// Requests the changes of a range after a log index.
    pub fn request(&mut self, range: HashRange, after: u64, wait: Duration) {
        self.send(self.pull(range, Some(after), wait), Duration::ZERO);
    }

    /// Repeats a failed request after a delay.
    pub fn retry(&mut self, pull: Pull) {
        self.send(pull, RETRY_DELAY);
    }

    /// The next response; `None` if no request is in flight. If a page covers only part of its range, the rest is
    /// requested automatically. Cancel-safe.
    pub async fn next(&mut self) -> Option<Result<PulledPage, PullError>> {
        let (pull, response) = self.pending.next().await?;
        Some(match response {
            Ok(FeedResponse::Pulled(page)) if page.range.first == pull.range.first => {
                if let Some((_, range)) = page.range.last.checked_add(1).and_then(|next| pull.range.cut(next)) {
                    self.send(Pull { range, ..pull }, Duration::ZERO);
                }
                Ok(page)
            }
            Ok(FeedResponse::NoFeed) => Err(PullError::NoFeed),
            Ok(FeedResponse::Expired) => Err(PullError::Expired),
            other => {
                tracing::debug!(bucket = %self.bucket, error = ?other.err(), "failed to read changes from a shard");
                Err(PullError::Unavailable(pull))
            }
        })
    }

    fn new(source: &Arc<dyn FeedSource>, cursor: &Cursor) -> Self {
        let limit = (PAGE_MAX / cursor.positions().len() as u32).max(PAGE_MIN);
        let (bucket, prefix) = (cursor.bucket(), cursor.prefix().to_owned());
        Self { source: source.clone(), bucket, prefix, limit, pending: FuturesUnordered::new() }
    }

    fn pull(&self, range: HashRange, after: Option<u64>, wait: Duration) -> Pull {
        let wait_ms = wait.as_millis() as u32;
        Pull {
            bucket: self.bucket,
            range,
            prefix: self.prefix.clone(),
            after,
            limit: self.limit,
            wait_ms,
            reader: TrailingField(None),
        }
    }

    fn send(&mut self, pull: Pull, delay: Duration) {
        let source = self.source.clone();
        let call = async move {
            if !delay.is_zero() {
                sleep(delay).await;
            }
            let response = source.pull(&pull).await;
            (pull, response)
        };
        self.pending.push(call.boxed());
    }
}
