//! Caches the record that a seek found, so that a listing need not search the tree for each common prefix.
//!
//! The library cannot move an open iterator, and a new one searches every run of the tree. An entry states that
//! `from..=key` holds exactly one record. It affects how long a seek takes, never what it returns, because:
//!
//! - it is added under the writer lock, and only from a view that no batch has followed, so it is true when added;
//! - a batch removes the entries whose ranges it writes to before it becomes visible, so the others stay true;
//! - views that are older than an entry do not use it.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::Mutex;

use super::LsmView;
use crate::index::engine::{EngineView, KeySpace, Mutation, SeekResult};

/// The cache is emptied when it would exceed this size. It holds a few thousand typical records.
const MAX_BYTES: usize = 1 << 20;
/// Larger entries are not cached.
const MAX_ENTRY_BYTES: usize = 8 << 10;
/// An estimate of the memory that an entry takes in addition to its keys and value.
const ENTRY_OVERHEAD: usize = 192;

/// The results of recent seeks in one tree. Keys do not include the key space prefix.
#[derive(Default)]
pub struct SeekCache(Mutex<SeekState>);

#[derive(Default)]
struct SeekState {
    /// Indexed by the key that was found. The ranges do not overlap, because each holds only its own record.
    entries: BTreeMap<Bytes, SeekEntry>,
    bytes: usize,
}

struct SeekEntry {
    from: Vec<u8>,
    value: Bytes,
    /// The entry is true in every view with this number or a higher one.
    since: u64,
    bytes: usize,
}

impl SeekState {
    /// The entry whose range contains `key`.
    fn around(&self, key: &[u8]) -> Option<(&Bytes, &SeekEntry)> {
        let next = self.entries.range::<[u8], _>((Included(key), Unbounded)).next();
        next.filter(|(_, entry)| entry.from.as_slice() <= key)
    }

    fn remove(&mut self, key: &[u8]) {
        if let Some(entry) = self.entries.remove(key) {
            self.bytes -= entry.bytes;
        }
    }
}

impl SeekCache {
    /// Removes the entries that a batch affects. The caller holds the writer lock and has not yet made it visible.
    pub fn invalidate(&self, batch: &[Mutation]) {
        let mut state = self.0.lock();
        if state.entries.is_empty() {
            return;
        }
        for mutation in batch {
            let (Mutation::Put(space, key, _) | Mutation::Remove(space, key)) = mutation;
            if *space == KeySpace::Records
                && let Some(found) = state.around(key).map(|(found, _)| found.clone())
            {
                state.remove(&found);
            }
        }
    }

    /// The first record at or after `from` in the view `number`, if it is known.
    fn get(&self, from: &[u8], number: u64) -> Option<(Bytes, Bytes)> {
        let state = self.0.lock();
        let (key, entry) = state.around(from).filter(|(_, entry)| entry.since <= number)?;
        Some((key.clone(), entry.value.clone()))
    }

    /// Adds what a seek found in the newest view, `since`. The caller holds the writer lock.
    fn insert(&self, from: &[u8], key: &[u8], value: &[u8], since: u64) {
        let bytes = ENTRY_OVERHEAD + from.len() + key.len() + value.len();
        if bytes > MAX_ENTRY_BYTES {
            return;
        }
        let mut state = self.0.lock();
        state.remove(key);
        if state.bytes + bytes > MAX_BYTES {
            *state = SeekState::default();
        }
        state.bytes += bytes;
        // The originals would keep their whole block in memory.
        let entry = SeekEntry { from: from.to_vec(), value: Bytes::copy_from_slice(value), since, bytes };
        state.entries.insert(Bytes::copy_from_slice(key), entry);
    }
}

/// Implements [`EngineView::seek`].
pub(super) fn seek<'a>(view: &'a LsmView, from: &[u8], to: &[u8]) -> SeekResult<'a> {
    let (shared, number) = (&*view.shared, view.pin.number());
    if let Some((key, value)) = shared.seeks.get(from, number)
        && (to.is_empty() || key[..] < *to)
    {
        return SeekResult::First(key, value);
    }
    let mut rows = view.range(KeySpace::Records, from, to).peekable();
    if let Some(Ok((key, value))) = rows.peek()
        && let Some(_writer) = shared.writer.try_lock()
        && shared.visible.load(Ordering::Acquire) == number
    {
        shared.seeks.insert(from, key, value, number);
    }
    SeekResult::Rows(Box::new(rows))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{Lsm, LsmOptions};
    use super::*;
    use crate::index::engine::{Durability, Engine};

    fn put(key: &[u8], value: usize) -> Mutation {
        Mutation::Put(KeySpace::Records, key.to_vec(), Bytes::from(value.to_string()))
    }

    fn remove(key: &[u8]) -> Mutation {
        Mutation::Remove(KeySpace::Records, key.to_vec())
    }

    /// Checks a seek against a scan of the same view, and returns whether it was cached.
    fn check(view: &dyn EngineView, from: &[u8], to: &[u8]) -> bool {
        let (found, cached) = match view.seek(from, to) {
            SeekResult::First(key, value) => (Some((key, value)), true),
            SeekResult::Rows(mut rows) => (rows.next().map(Result::unwrap), false),
        };
        assert_eq!(found, view.range(KeySpace::Records, from, to).next().map(Result::unwrap));
        cached
    }

    #[test]
    fn an_entry_lasts_until_its_range_is_written() {
        let directory = tempfile::tempdir().unwrap();
        let engine = Lsm::open(directory.path(), LsmOptions::default()).unwrap();
        let steps = [
            (put(b"m", 0), false),
            (put(b"a", 0), true),
            (put(b"m\0", 0), true),
            (put(b"m", 1), false),
            (put(b"c", 0), false),
            (remove(b"c"), false),
        ];
        for (mutation, survives) in steps {
            engine.write(vec![mutation], Durability::Buffered).unwrap();
            assert_eq!(check(&*engine.snapshot(), b"c", b"z"), survives);
            // The engine's background threads may hold the writer lock for a moment.
            assert!((0..100_000).any(|_| check(&*engine.snapshot(), b"c", b"z")));
        }
    }

    #[test]
    fn the_cache_is_bounded() {
        let cache = SeekCache::default();
        cache.insert(b"a", b"a", &[0; MAX_ENTRY_BYTES], 1);
        assert!(cache.get(b"a", 1).is_none());
        for key in (0..3000u32).map(u32::to_be_bytes) {
            cache.insert(&key, &key, &[0; 1024], 1);
            assert!(cache.get(&key, 1).is_some() && cache.0.lock().entries.len() <= MAX_BYTES / 1024);
        }
    }

    #[test]
    fn seeks_match_their_view_during_writes() {
        let directory = tempfile::tempdir().unwrap();
        let engine = Lsm::open(directory.path(), LsmOptions::default()).unwrap();
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for round in 0..500 {
                    let batch = vec![put(&[(round % 7) as u8], round), remove(&[(round % 5) as u8, 1])];
                    engine.write(batch, Durability::Buffered).unwrap();
                    let batch = vec![remove(&[(round % 3) as u8]), put(&[(round % 4) as u8, 1], round)];
                    engine.write(batch, Durability::Buffered).unwrap();
                    check(&*engine.snapshot(), &[(round % 6) as u8], b"");
                }
            });
            while !writer.is_finished() {
                let view = engine.snapshot();
                for from in 0..7 {
                    check(&*view, &[from], b"");
                }
            }
        });
    }

    fn short_key() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(0..3u8, 0..3)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn seeks_match_scans_in_old_and_new_views(
            steps in prop::collection::vec((0..5u8, short_key(), short_key(), short_key()), 200),
        ) {
            let directory = tempfile::tempdir().unwrap();
            let engine = Lsm::open(directory.path(), LsmOptions::default()).unwrap();
            let mut old = engine.snapshot();
            for (round, (what, key, from, to)) in steps.into_iter().enumerate() {
                match what {
                    0 => engine.write(vec![put(&key, round)], Durability::Buffered).unwrap(),
                    1 | 2 => engine.write(vec![remove(&key)], Durability::Buffered).unwrap(),
                    3 => old = engine.snapshot(),
                    _ => {}
                }
                let new = engine.snapshot();
                for view in [&*old, &*new, &*old] {
                    check(view, &from, &to);
                    check(view, &key, b"");
                }
            }
        }
    }
}
