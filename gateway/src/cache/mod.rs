//! Large bodies near their readers: in memory, and in [tiers](tier) beyond it.
//!
//! ```text
//!  client ─▶ handler ─▶ record, as strongly as ever ─▶ is it of the body that is here? ─ yes ─▶ blocks ═▶ client
//!                                                                 │ no                      │ one is lost
//!                                                                 ▼                         ▼
//!                                                    all bytes, as without a cache    the rest, of this very version
//! ```
//! What an object is now, its shard or its store says at every request: only bytes come from here, and only those of the [`BodyIdentity`] that was said.
//! So nothing has to be invalidated, nothing expires, and a tier that forgets, hangs or lies costs time.

mod body;
mod counts;
mod seal;
mod serving;
mod splitter;
pub mod tier;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use holdfast_wire::error::CallError;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::request::RangeSpec;
use holdfast_wire::seam::Random;
use quick_cache::sync::{self, DefaultLifecycle};
use quick_cache::{OptionsBuilder, UnitWeighter, Weighter};

use self::seal::BlockCipher;
use self::splitter::BlockSplitter;
use self::tier::{GuardedTier, Tier};

pub use self::body::{BLOCK, Block, BodyIdentity, CacheableBody};
pub use self::counts::TierCounters;
pub use self::serving::FetchRemainder;

/// Without a seed: simulated gateways do the same in every run.
type UnseededHasher = BuildHasherDefault<DefaultHasher>;
type CacheTable<K, V, W = UnitWeighter> = sync::Cache<K, V, W, UnseededHasher>;

/// What the memory tier is called.
const MEMORY: &str = "memory";
/// What a block in memory takes up besides its bytes.
const OVERHEAD: u64 = 256;
/// Places and blocks that are remembered without their bytes: some 10 MB.
const TRACKED_MAX: usize = 1 << 16;

/// Where clients look for a body: a bucket, a key, perhaps a version. Two places may be taken for one; that costs time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CacheKey(u64);

/// The body that was read last at a place.
#[derive(Clone, Copy, Debug)]
struct LastReadBody {
    body: CacheableBody,
    /// The object's bytes: fewer than the body's where it is encrypted.
    size: u64,
}

/// A block that is here, of the body that was read last at a place.
pub struct CacheHit {
    block: Block,
    bytes: Bytes,
}

impl CacheHit {
    /// Of which body it is.
    pub fn body(&self) -> CacheableBody {
        self.block.body
    }
}

#[derive(Clone)]
struct BlockWeighter;

impl Weighter<Block, Bytes> for BlockWeighter {
    fn weight(&self, _: &Block, bytes: &Bytes) -> u64 {
        bytes.len() as u64 + OVERHEAD
    }
}

/// The cache of one gateway.
pub struct BodyCache {
    memory: Option<(CacheTable<Block, Bytes, BlockWeighter>, TierCounters)>,
    /// The nearest first.
    tiers: Vec<GuardedTier>,
    /// Blocks that somebody wanted lately, and whether the tiers beyond memory are to have them.
    wanted: CacheTable<Block, bool>,
    last: CacheTable<CacheKey, LastReadBody>,
}

fn table<K: Eq + Hash, V: Clone, W: Weighter<K, V> + Clone>(
    items: usize,
    weight: u64,
    weigh: W,
) -> CacheTable<K, V, W> {
    let options = OptionsBuilder::new().shards(8).estimated_items_capacity(items).weight_capacity(weight).build();
    sync::Cache::with_options(
        options.expect("both capacities are given"),
        weigh,
        UnseededHasher::default(),
        DefaultLifecycle::default(),
    )
}

impl BodyCache {
    /// With so many bytes of memory, if any, and with tiers beyond it, the nearest first. What leaves the process is sealed under the cluster's secret;
    /// without one nobody can read it after a restart. Runs tasks, so it is made within a runtime.
    pub fn new(
        memory: Option<u64>,
        tiers: Vec<Arc<dyn Tier>>,
        secret: Option<&ClusterSecret>,
        random: Arc<dyn Random>,
    ) -> Self {
        let sealer = Arc::new(BlockCipher::new(secret, random));
        Self {
            memory: memory
                .map(|bytes| (table((bytes / BLOCK) as usize, bytes, BlockWeighter), TierCounters::default())),
            tiers: tiers.into_iter().map(|tier| GuardedTier::new(tier, sealer.clone())).collect(),
            wanted: table(TRACKED_MAX, TRACKED_MAX as u64, UnitWeighter),
            last: table(TRACKED_MAX, TRACKED_MAX as u64, UnitWeighter),
        }
    }

    /// What each tier has counted, by its name.
    pub fn counts(&self) -> Vec<(&'static str, &TierCounters)> {
        let memory = self.memory.iter().map(|(_, counts)| (MEMORY, counts));
        memory.chain(self.tiers.iter().map(|tier| (tier.label(), tier.counts()))).collect()
    }

    /// The place that `what` names.
    pub fn place(&self, what: &impl Hash) -> CacheKey {
        CacheKey(UnseededHasher::default().hash_one(what))
    }

    /// The block with which an answer about `range` would begin, if the object at this place is still the one that was read last. Nobody knows that yet.
    pub async fn look(&self, place: CacheKey, range: RangeSpec) -> Option<CacheHit> {
        let LastReadBody { body, size } = self.last.get(&place)?;
        let first = match range {
            RangeSpec::All => 0,
            RangeSpec::FromTo { first, .. } | RangeSpec::From(first) => first,
            RangeSpec::Suffix(count) => size.saturating_sub(count),
            // Where it begins only the record says.
            RangeSpec::Part(_) | RangeSpec::Stored { .. } => return None,
        };
        if first >= size {
            return None;
        }
        // Encryption adds the same share everywhere. A guess that is a block off costs time.
        let offset = u128::from(first) * u128::from(body.len) / u128::from(size);
        let block = body.block_at(offset as u64);
        Some(CacheHit { block, bytes: self.find(block).await? })
    }

    /// Keeps what passes of a body, from its byte `first` on. At this place there is an object of `size` bytes now.
    pub fn keep(
        self: &Arc<Self>,
        (place, size): (CacheKey, u64),
        body: CacheableBody,
        first: u64,
        bytes: BoxStream<'static, Result<Bytes, CallError>>,
    ) -> BoxStream<'static, Result<Bytes, CallError>> {
        self.last.insert(place, LastReadBody { body, size });
        self.passing(body, first, bytes)
    }

    fn passing(
        self: &Arc<Self>,
        body: CacheableBody,
        first: u64,
        bytes: BoxStream<'static, Result<Bytes, CallError>>,
    ) -> BoxStream<'static, Result<Bytes, CallError>> {
        let (cache, mut cutter) = (self.clone(), BlockSplitter::new(body, first));
        let keep = move |bytes: &Bytes| {
            cutter.take(bytes, |block| cache.wants(block), |block, bytes| cache.put(block, bytes));
        };
        bytes.inspect_ok(keep).boxed()
    }

    /// Notes that a block is wanted that is nowhere; whether to keep it. Tiers beyond memory get what is wanted a second time.
    fn wants(&self, block: Block) -> bool {
        let again = self.wanted.get(&block).is_some();
        self.wanted.insert(block, again);
        again || self.memory.is_some()
    }

    /// Keeps a block that was nowhere.
    fn put(&self, block: Block, bytes: Bytes) {
        if self.wanted.get(&block) == Some(true) {
            self.hand_on(block, &bytes, self.tiers.len());
        }
        self.remember(block, bytes);
    }

    fn remember(&self, block: Block, bytes: Bytes) {
        if let Some((memory, _)) = &self.memory {
            memory.insert(block, bytes);
        }
    }

    /// Gives a block to the first so many tiers.
    fn hand_on(&self, block: Block, bytes: &Bytes, tiers: usize) {
        self.wanted.insert(block, true);
        self.tiers[..tiers].iter().for_each(|tier| tier.put(block, bytes.clone()));
    }

    /// A block from the nearest tier that has it.
    async fn find(&self, block: Block) -> Option<Bytes> {
        if let Some((memory, counts)) = &self.memory
            && let Some(bytes) = counts.looked(memory.get(&block))
        {
            if self.wanted.get(&block) != Some(true) {
                self.hand_on(block, &bytes, self.tiers.len());
            }
            return Some(bytes);
        }
        for (at, tier) in self.tiers.iter().enumerate() {
            if let Some(bytes) = tier.get(block).await {
                self.hand_on(block, &bytes, at);
                self.remember(block, bytes.clone());
                return Some(bytes);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests;
