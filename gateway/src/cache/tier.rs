//! Tiers beyond this process's memory: a folder, a Redis. Nothing that they say is believed, and nobody waits long for them: blocks are
//! [sealed](super::seal), questions have a deadline, and a tier that keeps failing or is slow is left alone for a while.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::body::Block;
use super::counts::TierCounters;
use super::seal::BlockCipher;
use crate::breaker::CircuitBreaker;

/// The longest wait for a block.
const READ_TIMEOUT: Duration = Duration::from_millis(100);
/// A block that takes longer counts as a failure: its source would hardly be slower.
const SLOW: Duration = Duration::from_millis(30);
/// The longest that a block may take to be stored.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long nothing is stored in a tier that did not take a block.
const STORE_COOLDOWN: Duration = Duration::from_secs(5);
/// Bytes that wait to be stored at most; others are not.
const QUEUE: usize = 16 << 20;

/// What a block is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BlockName(pub [u8; 32]);

/// 64 hexadecimal digits.
impl fmt::Display for BlockName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// Why a tier has no answer.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TierError(pub String);

/// A place for blocks, which may forget them at any time.
#[async_trait::async_trait]
pub trait Tier: Send + Sync + 'static {
    /// What metrics and logs call it.
    fn label(&self) -> &'static str;

    /// What was stored under this name, if it is still there.
    async fn get(&self, name: BlockName) -> Result<Option<Vec<u8>>, TierError>;

    /// Stores something, in the place of what has that name.
    async fn put(&self, name: BlockName, sealed: Vec<u8>) -> Result<(), TierError>;
}

/// A block on its way into a tier.
type PendingBlock = (Block, Bytes, OwnedSemaphorePermit);

/// A tier, as far as it is trusted.
pub struct GuardedTier {
    tier: Arc<dyn Tier>,
    sealer: Arc<BlockCipher>,
    breaker: CircuitBreaker,
    counts: TierCounters,
    queue: mpsc::UnboundedSender<PendingBlock>,
    room: Arc<Semaphore>,
    /// Stores what waits; ends with this.
    _storing: JoinSet<()>,
}

impl GuardedTier {
    /// Begins to store what it will be given.
    pub fn new(tier: Arc<dyn Tier>, sealer: Arc<BlockCipher>) -> Self {
        let ((queue, waiting), mut storing) = (mpsc::unbounded_channel(), JoinSet::new());
        storing.spawn(store(tier.clone(), sealer.clone(), waiting));
        let (breaker, counts) = (CircuitBreaker::default(), TierCounters::default());
        Self { tier, sealer, breaker, counts, queue, room: Arc::new(Semaphore::new(QUEUE)), _storing: storing }
    }

    /// What metrics call it.
    pub fn label(&self) -> &'static str {
        self.tier.label()
    }

    /// What came of questions.
    pub fn counts(&self) -> &TierCounters {
        &self.counts
    }

    /// Has a block stored, if there is room for it to wait.
    pub fn put(&self, block: Block, bytes: Bytes) {
        if let Ok(room) = self.room.clone().try_acquire_many_owned(bytes.len() as u32) {
            // It is received as long as this is there.
            let _ = self.queue.send((block, bytes, room));
        }
    }

    /// A block, if it is there, in time, and sound.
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
