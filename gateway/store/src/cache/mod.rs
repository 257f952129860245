//! A read cache for large bodies, in memory and in external [tiers](tier).
//!
//! ```text
//!  client ─▶ handler ─▶ read the record as usual ─▶ is its body cached? ─ yes ─▶ blocks ═▶ client
//!                                                           │ no                   │ a block is missing
//!                                                           ▼                      ▼
//!                                               read it from the origin    read the rest of the same version
//! ```
//! Every request still reads the object's current metadata from its shard or remote store. The cache supplies only
//! bytes, and only those of the [`BodyIdentity`] in that metadata. So nothing has to be invalidated, nothing expires,
//! and a tier that loses data, hangs or returns wrong data only adds latency.

mod body;
mod counts;
mod name;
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

/// Unseeded, so that simulated gateways behave the same in every run.
type UnseededHasher = BuildHasherDefault<DefaultHasher>;
type CacheTable<K, V, W = UnitWeighter> = sync::Cache<K, V, W, UnseededHasher>;

/// The name of the memory tier.
const MEMORY: &str = "memory";
/// The memory that a cached block uses in addition to its bytes.
const OVERHEAD: u64 = 256;
/// The number of object keys and blocks that are tracked without their bytes: about 10 MB.
const TRACKED_MAX: usize = 1 << 16;

/// A hash of the bucket, key and optional version that clients request. A collision only adds latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CacheKey(u64);

/// The body that was last read under a cache key.
#[derive(Clone, Copy, Debug)]
struct LastReadBody {
    body: CacheableBody,
    /// The object's size, which is smaller than the body's if the object is encrypted.
    size: u64,
}

/// A cached block of the body that was last read under a cache key.
pub struct CacheHit {
    block: Block,
    bytes: Bytes,
}

impl CacheHit {
    /// The body that the block belongs to.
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
    /// Ordered from nearest to farthest.
    tiers: Vec<GuardedTier>,
    /// Recently requested blocks, and whether they should be stored in the external tiers.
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
    /// Creates a cache with an optional memory budget in bytes and with external tiers, the nearest first. Data that
    /// leaves the process is encrypted with the cluster secret; without one it is unreadable after a restart. Spawns
    /// tasks, so it must be called within a runtime.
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

    /// The counters of each tier, by tier name.
    pub fn counts(&self) -> Vec<(&'static str, &TierCounters)> {
        let memory = self.memory.iter().map(|(_, counts)| (MEMORY, counts));
        memory.chain(self.tiers.iter().map(|tier| (tier.label(), tier.counts()))).collect()
    }

    /// The cache key for `what`.
    pub fn place(&self, what: &impl Hash) -> CacheKey {
        CacheKey(UnseededHasher::default().hash_one(what))
    }

    /// The first block of a response for `range`, assuming that the object is still the one that was last read. The
    /// caller has yet to verify that.
    pub async fn look(&self, place: CacheKey, range: RangeSpec) -> Option<CacheHit> {
        let LastReadBody { body, size } = self.last.get(&place)?;
        let first = match range {
            RangeSpec::All => 0,
            RangeSpec::FromTo { first, .. } | RangeSpec::From(first) => first,
            RangeSpec::Suffix(count) => size.saturating_sub(count),
            // Only the record says where such a range begins.
            RangeSpec::Part(_) | RangeSpec::Stored { .. } => return None,
        };
        if first >= size {
            return None;
        }
        // Encryption overhead is spread evenly. A guess that is off by one block only adds latency.
        let offset = u128::from(first) * u128::from(body.len) / u128::from(size);
        let block = body.block_at(offset as u64);
        Some(CacheHit { block, bytes: self.find(block).await? })
    }

    /// Caches a body as it is streamed, starting at byte `first`. `size` is the size of the current object.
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

    /// Records a miss in all tiers, and returns whether to cache the block. External tiers get a block when it is
    /// requested a second time.
    fn wants(&self, block: Block) -> bool {
        let again = self.wanted.get(&block).is_some();
        self.wanted.insert(block, again);
        again || self.memory.is_some()
    }

    /// Caches a block that no tier had.
    fn put(&self, block: Block, bytes: Bytes) {
        if self.wanted.get(&block) == Some(true) {
            self.store_in_tiers(block, &bytes, self.tiers.len());
        }
        self.remember(block, bytes);
    }

    fn remember(&self, block: Block, bytes: Bytes) {
        if let Some((memory, _)) = &self.memory {
            memory.insert(block, bytes);
        }
    }

    /// Stores a block in the first `tiers` tiers.
    fn store_in_tiers(&self, block: Block, bytes: &Bytes, tiers: usize) {
        self.wanted.insert(block, true);
        self.tiers[..tiers].iter().for_each(|tier| tier.put(block, bytes.clone()));
    }

    /// A block from the nearest tier that has it.
    async fn find(&self, block: Block) -> Option<Bytes> {
        if let Some((memory, counts)) = &self.memory
            && let Some(bytes) = counts.looked(memory.get(&block))
        {
            if self.wanted.get(&block) != Some(true) {
                self.store_in_tiers(block, &bytes, self.tiers.len());
            }
            return Some(bytes);
        }
        for (at, tier) in self.tiers.iter().enumerate() {
            if let Some(bytes) = tier.get(block).await {
                self.store_in_tiers(block, &bytes, at);
                self.remember(block, bytes.clone());
                return Some(bytes);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests;
