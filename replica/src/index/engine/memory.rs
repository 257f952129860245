//! An in-memory engine for tests and simulation. It uses multi-version maps, so a point-in-time view costs only the
//! versions that are superseded while it is open.
//!
//! [`MemoryEngine::with_power_cuts`] also tracks unsynced batches, and [`MemoryEngine::cut_power`] discards any suffix
//! of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::{Durability, Engine, EngineError, EngineFile, EngineRow, EngineStats, EngineView, KeySpace, Mutation};

/// The number of rows that a range scan fetches per lock acquisition.
const FETCH: usize = 64;

/// An engine in memory. Clones share the data.
#[derive(Clone, Default)]
pub struct MemoryEngine {
    store: Arc<Mutex<MemoryStore>>,
}

#[derive(Default)]
struct MemoryStore {
    rows: [BTreeMap<Bytes, ValueHistory>; 2],
    /// The number of the newest batch.
    newest: u64,
    /// The newest batch that survives a power failure, if power failures are simulated.
    synced: Option<u64>,
    /// The number of open views at each batch.
    pinned: BTreeMap<u64, usize>,
    /// Keys that have old versions or a tombstone.
    stale: BTreeSet<(KeySpace, Bytes)>,
    bytes: u64,
    scanned: u64,
}

/// The values of one key, oldest first, each with the number of its batch; `None` is a removal.
#[derive(Default)]
struct ValueHistory(Vec<(u64, Option<Bytes>)>);

impl ValueHistory {
    fn at(&self, batch: u64) -> Option<&Bytes> {
        self.0.iter().rev().find(|(number, _)| *number <= batch).and_then(|(_, value)| value.as_ref())
    }
}

impl MemoryEngine {
    /// An empty engine that loses nothing in a power failure.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty engine that loses unsynced batches when its power is cut.
    pub fn with_power_cuts() -> Self {
        let engine = Self::default();
        engine.store.lock().synced = Some(0);
        engine
    }

    /// Discards the unsynced batches except for the oldest `surviving`. Returns how many batches were unsynced.
    pub fn cut_power(&self, surviving: u64) -> u64 {
        let mut store = self.store.lock();
        let Some(synced) = store.synced else { return 0 };
        let unsynced = store.newest - synced;
        let last = synced + surviving.min(unsynced);
        for rows in &mut store.rows {
            rows.retain(|_, versions| {
                versions.0.retain(|(number, _)| *number <= last);
                !versions.0.is_empty()
            });
        }
        store.newest = last;
        store.synced = Some(last);
        store.sweep();
        unsynced
    }

    /// The number of rows that range scans have fetched so far.
    pub fn scanned(&self) -> u64 {
        self.store.lock().scanned
    }

    fn pin(&self) -> MemoryView {
        let mut store = self.store.lock();
        let batch = store.newest;
        *store.pinned.entry(batch).or_default() += 1;
        MemoryView { store: self.store.clone(), batch }
    }
}

impl MemoryStore {
    fn set(&mut self, batch: u64, space: KeySpace, key: Bytes, value: Option<Bytes>) {
        self.bytes += (key.len() + value.as_ref().map_or(0, Bytes::len)) as u64;
        let versions = self.rows[space as usize].entry(key.clone()).or_default();
        if versions.0.last().is_some_and(|(number, _)| *number == batch) {
            versions.0.pop();
        }
        versions.0.push((batch, value));
        self.trim(space, key);
    }

    /// The oldest batch that a view sees, or that a power failure can return to.
    fn horizon(&self) -> u64 {
        self.pinned.keys().next().copied().into_iter().chain(self.synced).min().unwrap_or(self.newest)
    }

    /// Drops the versions of a key that no view can see any more.
    fn trim(&mut self, space: KeySpace, key: Bytes) {
        let oldest = self.horizon();
        let Some(versions) = self.rows[space as usize].get_mut(&key) else { return };
        // Versions before the one that the oldest view sees are unreachable.
        let seen = versions.0.iter().rposition(|(number, _)| *number <= oldest).unwrap_or(0);
        for (_, value) in versions.0.drain(..seen) {
            self.bytes = self.bytes.saturating_sub((key.len() + value.map_or(0, |value| value.len())) as u64);
        }
        match &versions.0[..] {
            [(number, None)] if *number <= oldest => {
                self.bytes = self.bytes.saturating_sub(key.len() as u64);
                self.rows[space as usize].remove(&key);
                self.stale.remove(&(space, key));
            }
            [(_, Some(_))] => {
                self.stale.remove(&(space, key));
            }
            _ => {
                self.stale.insert((space, key));
            }
        }
    }

    /// Sweeps unless the horizon is still `before`, to which all keys are trimmed already.
    fn sweep_if_moved(&mut self, before: u64) {
        if self.horizon() != before {
            self.sweep();
        }
    }

    fn sweep(&mut self) {
        for (space, key) in std::mem::take(&mut self.stale) {
            self.trim(space, key);
        }
    }
}

impl EngineView for MemoryEngine {
    fn get(&self, space: KeySpace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Ok(self.store.lock().rows[space as usize].get(key).and_then(|versions| versions.at(u64::MAX)).cloned())
    }

    fn range<'a>(&'a self, space: KeySpace, from: &[u8], to: &[u8]) -> Box<dyn Iterator<Item = EngineRow> + Send + 'a> {
        Box::new(Range::new(self.pin(), space, from, to))
    }
}

impl Engine for MemoryEngine {
    fn write(&self, batch: Vec<Mutation>, durability: Durability) -> Result<(), EngineError> {
        let mut store = self.store.lock();
        store.newest += 1;
        let number = store.newest;
        for mutation in batch {
            match mutation {
                Mutation::Put(space, key, value) => store.set(number, space, key.into(), Some(value)),
                Mutation::Remove(space, key) => {
                    if store.rows[space as usize].contains_key(&key[..]) {
                        store.set(number, space, key.into(), None);
                    }
                }
            }
        }
        if durability == Durability::Synced && store.synced.is_some() {
            let horizon = store.horizon();
            store.synced = Some(number);
            store.sweep_if_moved(horizon);
        }
        Ok(())
    }

    fn snapshot(&self) -> Arc<dyn EngineView> {
        Arc::new(self.pin())
    }

    fn stats(&self) -> EngineStats {
        EngineStats { disk_bytes: 0, memory_bytes: self.store.lock().bytes }
    }

    fn stored(&self) -> Vec<EngineFile> {
        Vec::new()
    }
}

/// A point-in-time view.
struct MemoryView {
    store: Arc<Mutex<MemoryStore>>,
    batch: u64,
}

impl EngineView for MemoryView {
    fn get(&self, space: KeySpace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Ok(self.store.lock().rows[space as usize].get(key).and_then(|versions| versions.at(self.batch)).cloned())
    }

    fn range<'a>(&'a self, space: KeySpace, from: &[u8], to: &[u8]) -> Box<dyn Iterator<Item = EngineRow> + Send + 'a> {
        Box::new(Range::new(self, space, from, to))
    }
}

impl AsRef<MemoryView> for MemoryView {
    fn as_ref(&self) -> &MemoryView {
        self
    }
}

impl Drop for MemoryView {
    fn drop(&mut self) {
        let mut store = self.store.lock();
        let Some(views) = store.pinned.get_mut(&self.batch) else { return };
        *views -= 1;
        if *views == 0 {
            let horizon = store.horizon();
            store.pinned.remove(&self.batch);
            store.sweep_if_moved(horizon);
        }
    }
}

/// The rows of a view, fetched in small batches.
struct Range<V> {
    view: V,
    space: KeySpace,
    from: Bound<Bytes>,
    to: Bytes,
    fetched: std::vec::IntoIter<(Bytes, Bytes)>,
    done: bool,
}

impl<V: AsRef<MemoryView>> Range<V> {
    fn new(view: V, space: KeySpace, from: &[u8], to: &[u8]) -> Self {
        Self {
            view,
            space,
            from: Bound::Included(Bytes::copy_from_slice(from)),
            to: Bytes::copy_from_slice(to),
            fetched: Vec::new().into_iter(),
            done: !to.is_empty() && from >= to,
        }
    }

    fn fetch(&mut self) {
        let frozen = self.view.as_ref();
        let mut store = frozen.store.lock();
        let to = if self.to.is_empty() { Bound::Unbounded } else { Bound::Excluded(self.to.clone()) };
        if let Bound::Excluded(last) = &self.from
            && !self.to.is_empty()
            && *last >= self.to
        {
            self.done = true;
            return;
        }
        let rows: Vec<_> = store.rows[self.space as usize]
            .range((self.from.clone(), to))
            .filter_map(|(key, versions)| Some((key.clone(), versions.at(frozen.batch)?.clone())))
            .take(FETCH)
            .collect();
        store.scanned += rows.len() as u64;
        self.done = rows.len() < FETCH;
        if let Some((last, _)) = rows.last() {
            self.from = Bound::Excluded(last.clone());
        }
        drop(store);
        self.fetched = rows.into_iter();
    }
}

impl<V: AsRef<MemoryView>> Iterator for Range<V> {
    type Item = EngineRow;

    fn next(&mut self) -> Option<EngineRow> {
        loop {
            if let Some(row) = self.fetched.next() {
                return Some(Ok(row));
            }
            if self.done {
                return None;
            }
            self.fetch();
        }
    }
}
