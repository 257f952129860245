//! A client gets the correct bytes even from tiers that lose data, hang or return wrong data.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{FutureExt, stream};
use holdfast_wire::seam::OsRandom;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::body::tests::body;
use super::tier::{BlockName, TierError};
use super::*;

#[derive(Clone, Copy, PartialEq)]
enum TierBehavior {
    Well,
    Fails,
    Hangs,
}

struct Fake {
    kept: Mutex<HashMap<BlockName, Vec<u8>>>,
    mood: Mutex<TierBehavior>,
    asked: Mutex<u32>,
}

#[async_trait::async_trait]
impl Tier for Fake {
    fn label(&self) -> &'static str {
        "fake"
    }

    async fn get(&self, name: BlockName) -> Result<Option<Vec<u8>>, TierError> {
        *self.asked.lock() += 1;
        let mood = *self.mood.lock();
        match mood {
            TierBehavior::Well => Ok(self.kept.lock().get(&name).cloned()),
            TierBehavior::Fails => Err(TierError("full of sand".to_owned())),
            TierBehavior::Hangs => std::future::pending().await,
        }
    }

    async fn put(&self, name: BlockName, sealed: Vec<u8>) -> Result<(), TierError> {
        self.kept.lock().insert(name, sealed);
        Ok(())
    }
}

const LEN: u64 = 3 * BLOCK + 1000;

fn bytes() -> Bytes {
    (0..LEN).map(|at| (at / 7 % 251) as u8).collect()
}

fn passing(bytes: Bytes) -> BoxStream<'static, Result<Bytes, CallError>> {
    stream::iter((0..bytes.len()).step_by(100_000).map(move |at| Ok(bytes.slice(at..bytes.len().min(at + 100_000)))))
        .boxed()
}

async fn all(stream: BoxStream<'static, Result<Bytes, CallError>>) -> Result<Bytes, CallError> {
    Ok(stream.try_collect::<Vec<_>>().await?.concat().into())
}

/// The range that was requested from the origin, if any.
#[derive(Clone, Default)]
struct Source(Arc<Mutex<Option<(u64, u64)>>>);

impl Source {
    fn rest(&self) -> FetchRemainder {
        let asked = self.0.clone();
        Box::new(move |first, count| {
            *asked.lock() = Some((first, count));
            let part = bytes().slice(first as usize..(first + count) as usize);
            async move { Ok(passing(part)) }.boxed()
        })
    }
}

struct CacheFixture {
    cache: Arc<BodyCache>,
    tier: Arc<Fake>,
    place: CacheKey,
}

impl CacheFixture {
    /// Starts without a memory tier. The body has been read twice, so all its blocks are in the external tier.
    async fn start() -> Self {
        let tier =
            Arc::new(Fake { kept: Mutex::default(), mood: Mutex::new(TierBehavior::Well), asked: Mutex::default() });
        let cache = Arc::new(BodyCache::new(None, vec![tier.clone()], None, Arc::new(OsRandom)));
        let place = cache.place(&"k");
        let stand = Self { cache, tier, place };
        stand.pass().await;
        assert_eq!(stand.tier.kept.lock().len(), 0, "what is wanted once stays out");
        stand.pass().await;
        stand.stored(4).await;
        stand
    }

    async fn pass(&self) {
        let kept = self.cache.keep((self.place, LEN), body("k", LEN), 0, passing(bytes()));
        assert!(all(kept).await.unwrap() == bytes());
    }

    async fn stored(&self, blocks: usize) {
        let stored = async {
            while self.tier.kept.lock().len() < blocks {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(Duration::from_secs(10), stored).await.expect("blocks are stored");
    }

    async fn look(&self) -> Option<CacheHit> {
        self.cache.look(self.place, RangeSpec::All).await
    }

    fn count(&self, which: impl Fn(&TierCounters) -> u64) -> u64 {
        which(self.cache.counts()[0].1)
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_comes_out_of_its_blocks_without_its_source() {
    let (stand, source) = (CacheFixture::start().await, Source::default());
    for (first, count) in [(0, LEN), (5, 1), (BLOCK - 1, 2), (BLOCK, 2 * BLOCK), (LEN - 1, 1)] {
        let found = stand.look().await.expect("it is there");
        let got = all(stand.cache.serve(found, (first, count), source.rest())).await.unwrap();
        assert!(got == bytes().slice(first as usize..(first + count) as usize), "{first} {count}");
    }
    assert_eq!(*source.0.lock(), None);
}

#[tokio::test(start_paused = true)]
async fn from_the_first_lost_block_on_the_rest_comes_from_the_source() {
    let (stand, source) = (CacheFixture::start().await, Source::default());
    let found = stand.look().await.expect("it is there");
    stand.tier.kept.lock().clear();
    assert!(
        all(stand.cache.serve(found, (10, LEN - 20), source.rest())).await.unwrap()
            == bytes().slice(10..LEN as usize - 10)
    );
    assert_eq!(*source.0.lock(), Some((BLOCK, LEN - 20 + 10 - BLOCK)));
    // The blocks that were read completely are cached again.
    stand.stored(2).await;
    let found = stand.look().await;
    assert!(found.is_none(), "the first block did not pass");
}

#[tokio::test(start_paused = true)]
async fn a_forged_block_counts_as_a_miss() {
    let stand = CacheFixture::start().await;
    let (misses, unopened) = (
        |counts: &TierCounters| counts.misses.load(Ordering::Relaxed),
        |counts: &TierCounters| counts.unopened.load(Ordering::Relaxed),
    );
    let before = stand.count(misses);
    // Swap the blocks, all of which were produced by this same cache.
    {
        let mut kept = stand.tier.kept.lock();
        let names: Vec<_> = kept.keys().copied().collect();
        let mut blocks: Vec<_> = names.iter().map(|name| kept[name].clone()).collect();
        blocks.rotate_left(1);
        kept.extend(names.into_iter().zip(blocks));
    }
    assert!(stand.look().await.is_none());
    assert_eq!((stand.count(misses), stand.count(unopened)), (before + 1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_tier_that_hangs_or_fails_is_left_alone() {
    for mood in [TierBehavior::Hangs, TierBehavior::Fails] {
        let stand = CacheFixture::start().await;
        *stand.tier.mood.lock() = mood;
        let (began, before) = (Instant::now(), *stand.tier.asked.lock());
        for _ in 0..100 {
            assert!(stand.look().await.is_none());
        }
        assert_eq!(*stand.tier.asked.lock(), before + 5, "five questions in vain are enough");
        assert!(began.elapsed() <= Duration::from_millis(510), "{:?}", began.elapsed());
        *stand.tier.mood.lock() = TierBehavior::Well;
        sleep(Duration::from_secs(2)).await;
        assert!(stand.look().await.is_some(), "it is asked again");
    }
}

#[tokio::test]
async fn memory_keeps_no_more_than_it_may() {
    let cache = Arc::new(BodyCache::new(Some(16 << 20), Vec::new(), None, Arc::new(OsRandom)));
    let bytes = bytes();
    for name in 0..20 {
        let name = name.to_string();
        let kept = cache.keep((cache.place(&name), LEN), body(&name, LEN), 0, passing(bytes.clone()));
        all(kept).await.unwrap();
    }
    let (memory, _) = cache.memory.as_ref().expect("there is memory");
    assert!(memory.weight() <= 16 << 20 && memory.weight() > 12 << 20, "{}", memory.weight());
}
