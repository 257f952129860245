//! External cache tiers, such as a directory or Redis. They are not trusted and may not delay requests for long: blocks
//! are [encrypted](super::seal), lookups have a timeout, and a circuit breaker skips a tier that keeps failing or is
//! slow.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::body::Block;
use super::counts::TierCounters;
pub use super::name::BlockName;
use super::seal::BlockCipher;
use crate::breaker::CircuitBreaker;

/// The timeout for fetching a block.
const READ_TIMEOUT: Duration = Duration::from_millis(100);
/// A slower fetch counts as a failure, because the origin would hardly be slower.
const SLOW: Duration = Duration::from_millis(30);
/// The timeout for storing a block.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long writes to a tier are suspended after a failed write.
const STORE_COOLDOWN: Duration = Duration::from_secs(5);
/// The maximum number of bytes queued for storing. Further blocks are dropped.
const QUEUE: usize = 16 << 20;

/// An error from a cache tier.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TierError(pub String);

/// A store for blocks, which may evict them at any time.
#[async_trait::async_trait]
pub trait Tier: Send + Sync + 'static {
    /// The tier's name in metrics and logs.
    fn label(&self) -> &'static str;

    /// The data stored under this name, unless it was evicted.
    async fn get(&self, name: BlockName) -> Result<Option<Vec<u8>>, TierError>;

    /// Stores data under a name, replacing any previous data.
    async fn put(&self, name: BlockName, sealed: Vec<u8>) -> Result<(), TierError>;
}

/// A block that is queued for storing.
type PendingBlock = (Block, Bytes, OwnedSemaphorePermit);

/// Wraps an untrusted tier with encryption, timeouts and a circuit breaker.
pub struct GuardedTier {
    tier: Arc<dyn Tier>,
    sealer: Arc<BlockCipher>,
    breaker: CircuitBreaker,
    counts: TierCounters,
    queue: mpsc::UnboundedSender<PendingBlock>,
    room: Arc<Semaphore>,
    /// The task that stores queued blocks. It ends when this is dropped.
    _storing: JoinSet<()>,
}

impl GuardedTier {
    /// Starts the task that stores blocks.
    pub fn new(tier: Arc<dyn Tier>, sealer: Arc<BlockCipher>) -> Self {
        let ((queue, waiting), mut storing) = (mpsc::unbounded_channel(), JoinSet::new());
        storing.spawn(store(tier.clone(), sealer.clone(), waiting));
        let (breaker, counts) = (CircuitBreaker::default(), TierCounters::default());
        Self { tier, sealer, breaker, counts, queue, room: Arc::new(Semaphore::new(QUEUE)), _storing: storing }
    }

    /// The tier's name in metrics.
    pub fn label(&self) -> &'static str {
        self.tier.label()
    }

    /// The tier's lookup counters.
    pub fn counts(&self) -> &TierCounters {
        &self.counts
    }

    /// Queues a block for storing, unless the queue is full.
    pub fn put(&self, block: Block, bytes: Bytes) {
        if let Ok(room) = self.room.clone().try_acquire_many_owned(bytes.len() as u32) {
            // The receiver lives as long as `self`.
            let _ = self.queue.send((block, bytes, room));
        }
    }

    /// The block, if the tier returns it intact and in time.
    pub async fn get(&self, block: Block) -> Option<Bytes> {
        self.counts.looked(self.ask(block).await)
    }

    async fn ask(&self, block: Block) -> Option<Bytes> {
        let began = Instant::now();
        let attempt = self.breaker.attempt(began)?;
        let answer = timeout(READ_TIMEOUT, self.tier.get(self.sealer.name(block))).await;
        let took = began.elapsed();
        let answer = answer.unwrap_or_else(|_| Err(TierError("the request timed out".to_owned())));
        match &answer {
            Ok(_) if took <= SLOW => attempt.worked(),
            Ok(_) => attempt.failed(Instant::now()),
            Err(error) => {
                attempt.failed(Instant::now());
                self.counts.failures.fetch_add(1, Ordering::Relaxed);
                tracing::debug!(tier = self.label(), %error, "failed to fetch a cached block; treating it as a miss");
            }
        }
        let opened = self.sealer.open(block, answer.ok()??);
        if opened.is_none() {
            self.counts.unopened.fetch_add(1, Ordering::Relaxed);
        }
        opened
    }
}

async fn store(tier: Arc<dyn Tier>, sealer: Arc<BlockCipher>, mut waiting: mpsc::UnboundedReceiver<PendingBlock>) {
    let mut rests_until = None;
    while let Some((block, bytes, _room)) = waiting.recv().await {
        if rests_until.is_some_and(|until| Instant::now() < until) {
            continue;
        }
        let stored = timeout(STORE_TIMEOUT, tier.put(sealer.name(block), sealer.seal(block, &bytes))).await;
        let stored = stored.unwrap_or_else(|_| Err(TierError("the request timed out".to_owned())));
        rests_until = match stored {
            Ok(()) => None,
            Err(error) => {
                tracing::warn!(tier = tier.label(), %error, "failed to write a block to the cache");
                Some(Instant::now() + STORE_COOLDOWN)
            }
        };
    }
}
