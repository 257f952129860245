//! An engine for tests in which the first read of each place is a miss, which takes real time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread::{self, ThreadId};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::{
    Durability, Engine, EngineError, EngineFile, EngineRow, EngineStats, EngineView, KeySpace, MemoryEngine, Mutation,
};

/// A held miss ends after this many times its duration, so that a failed test ends too.
const HOLD_FACTOR: usize = 5000;

#[derive(Default)]
pub struct Cache {
    /// The rows that were read, and the starts of ranges.
    pub places: BTreeSet<Vec<u8>>,
    pub miss_time: Duration,
    /// While this is set, the misses of all other threads wait.
    pub held_by: Option<ThreadId>,
    /// The misses in progress, and the most that there have been.
    pub waiting: usize,
    pub waiting_max: usize,
}

/// Its views are not frozen.
#[derive(Clone)]
pub struct ColdEngine {
    pub rows: Arc<MemoryEngine>,
    pub cache: Arc<Mutex<Cache>>,
}

impl ColdEngine {
    fn visit(&self, place: &[u8]) {
        let mut cache = self.cache.lock();
        if !cache.places.insert(place.to_vec()) {
            return;
        }

        cache.waiting += 1;
        cache.waiting_max = cache.waiting_max.max(cache.waiting);
        let miss_time = cache.miss_time;
        for _ in 0..HOLD_FACTOR {
            MutexGuard::unlocked(&mut cache, || thread::sleep(miss_time));
            if cache.held_by.is_none_or(|holder| holder == thread::current().id()) {
                break;
            }
        }
        cache.waiting -= 1;
    }
}

impl EngineView for ColdEngine {
    fn get(&self, space: KeySpace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.visit(key);
        self.rows.get(space, key)
    }

    fn range<'a>(&'a self, space: KeySpace, from: &[u8], to: &[u8]) -> Box<dyn Iterator<Item = EngineRow> + Send + 'a> {
        self.visit(from);
        Box::new(self.rows.range(space, from, to).inspect(|row| self.visit(&row.as_ref().unwrap().0)))
    }
}

impl Engine for ColdEngine {
    fn write(&self, batch: Vec<Mutation>, durability: Durability) -> Result<(), EngineError> {
        self.rows.write(batch, durability)
    }

    fn snapshot(&self) -> Arc<dyn EngineView> {
        Arc::new(self.clone())
    }

    fn stats(&self) -> EngineStats {
        self.rows.stats()
    }

    fn stored(&self) -> Vec<EngineFile> {
        Vec::new()
    }

    fn opens_files(&self) -> bool {
        true
    }
}
