//! A feed in memory, for unit tests.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_gateway_protocol::fixtures::change;
use holdfast_gateway_sync::feed::FeedSource;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::{Change, ChangeId, ChangeKind, FeedResponse, FeedSettings, KEEP_MIN_MS, Pull, PulledPage};
use holdfast_wire::id::{BucketName, ClusterId};
use holdfast_wire::object::Upload;
use holdfast_wire::placement::{HashRange, hash};
use holdfast_wire::seam::{Clock, SystemClock};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::auth::{BucketLookup, BucketSource, ObjectAccessRecord, RecordUnavailable};

/// One bucket's feed in memory, in shards of equal size that share one log.
pub struct MemoryFeed {
    state: Mutex<FeedState>,
    changed: Notify,
}

struct FeedState {
    bucket: Arc<Bucket>,
    shards: u32,
    /// The change at log index `n` is element `n - 1`.
    changes: Vec<Change>,
    floor: u64,
    first_shard_down: bool,
    claims: usize,
}

impl MemoryFeed {
    pub fn new(bucket: Bucket, shards: u32) -> Arc<Self> {
        let bucket = Arc::new(bucket);
        let state = FeedState { bucket, shards, changes: Vec::new(), floor: 0, first_shard_down: false, claims: 0 };
        Arc::new(Self { state: Mutex::new(state), changed: Notify::new() })
    }

    pub fn enable(&self) {
        self.configure(|bucket| FeedSettings { keep_ms: Some(1), ..FeedSettings::default() }.store_in(bucket));
    }

    pub fn configure(&self, change: impl FnOnce(&mut Bucket)) {
        let mut state = self.state.lock();
        let bucket = Arc::make_mut(&mut state.bucket);
        bucket.revision += 1;
        change(bucket);
    }

    pub fn write(&self, key: &str) {
        let mut state = self.state.lock();
        let index = state.changes.len() as u64 + 1;
        state.changes.push(Change {
            id: ChangeId { index, number: 0 },
            time_ms: index,
            ..change(ChangeKind::Put, key)
        });
        self.changed.notify_waiters();
    }

    /// Writes a change, and drops it with all earlier ones.
    pub fn overflow(&self) {
        self.write("lost");
        let mut state = self.state.lock();
        state.floor = state.changes.len() as u64;
    }

    pub fn set_shards(&self, shards: u32) {
        self.state.lock().shards = shards;
    }

    pub fn set_first_shard_down(&self, down: bool) {
        self.state.lock().first_shard_down = down;
    }

    /// The number of times that listeners have enabled the feed.
    pub fn claims(&self) -> usize {
        self.state.lock().claims
    }

    fn page(&self, pull: &Pull) -> Result<FeedResponse, CallError> {
        let state = self.state.lock();
        let shard = HashRange::tile(state.shards).into_iter().find(|shard| shard.contains(pull.range.first)).unwrap();
        let (bucket, end) = (&state.bucket, state.changes.len() as u64);
        let after = pull.after.unwrap_or(end);
        match FeedSettings::of(bucket) {
            _ if shard.first == 0 && state.first_shard_down => return Err(CallError::Overloaded),
            None => return Ok(FeedResponse::NoFeed),
            Some(_) if after < state.floor => return Ok(FeedResponse::Expired),
            Some(_) => {}
        }
        let range = HashRange { first: pull.range.first, last: pull.range.last.min(shard.last) };
        let is_wanted = |change: &&Change| {
            change.key.as_str().starts_with(&pull.prefix)
                && range.contains(hash(bucket.id, bucket.placement, &change.key))
        };
        let later = state.changes[after as usize..].iter().filter(is_wanted);
        let changes: Vec<Change> = later.take(pull.limit as usize).cloned().collect();
        let upto = changes.last().filter(|_| changes.len() == pull.limit as usize).map_or(end, |last| last.id.index);
        Ok(FeedResponse::Pulled(PulledPage { range, changes, upto, more: upto < end }))
    }
}

#[async_trait::async_trait]
impl FeedSource for MemoryFeed {
    fn identity(&self) -> Option<(ClusterId, usize)> {
        Some((ClusterId(1), self.state.lock().shards as usize))
    }

    async fn pull(&self, pull: &Pull) -> Result<FeedResponse, CallError> {
        let changed = self.changed.notified();
        if pull.wait_ms > 0 && pull.after == Some(self.state.lock().changes.len() as u64) {
            let _ = tokio::time::timeout(Duration::from_millis(pull.wait_ms.into()), changed).await;
        }
        self.page(pull)
    }

    async fn bucket(&self, _: &BucketName) -> Result<Arc<Bucket>, RouteError> {
        Ok(self.state.lock().bucket.clone())
    }

    async fn bucket_now(&self, name: &BucketName) -> Result<Arc<Bucket>, RouteError> {
        self.bucket(name).await
    }

    async fn listen(&self, _: &BucketName) -> Result<(), RouteError> {
        self.state.lock().claims += 1;
        let listen_until_ms = Some(SystemClock.unix_millis() + KEEP_MIN_MS);
        self.configure(|bucket| FeedSettings { listen_until_ms, ..FeedSettings::default() }.store_in(bucket));
        Ok(())
    }
}

/// Lets a gateway serve the feed. The bucket has no objects.
pub struct FeedBuckets(pub Arc<MemoryFeed>);

#[async_trait::async_trait]
impl BucketSource for FeedBuckets {
    async fn find(&self, _: &str) -> BucketLookup {
        BucketLookup::Found(self.0.state.lock().bucket.clone())
    }

    async fn record(
        &self,
        _: &Bucket,
        _: &str,
        _: Option<&str>,
    ) -> Result<Option<ObjectAccessRecord>, RecordUnavailable> {
        Ok(None)
    }

    async fn upload(&self, _: &Bucket, _: &str, _: &str) -> Result<Option<Upload>, RecordUnavailable> {
        Ok(None)
    }

    fn feeds(&self) -> Option<Arc<dyn FeedSource>> {
        Some(self.0.clone())
    }
}
