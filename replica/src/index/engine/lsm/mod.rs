//! The embedded engine: one log-structured merge tree per node, for both records and inline bodies. Large values are
//! stored separately from their keys, so that compaction does not rewrite them. The engine has no write-ahead log of
//! its own, because the Raft log serves as one.
//!
//! Writes stay in memory until the write buffer is full, and the whole buffer is then flushed atomically. Buffers are
//! rotated only between batches and flushed in order, so after a crash the tree holds a prefix of the batches and the
//! log holds the rest.
//!
//! Views see only whole batches, because their sequence number (`visible`) advances only after a batch is complete. The
//! library's own counter is not used, since a flush can advance it in the middle of a batch.

#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "the engine opens its files itself")]

mod commit;
mod compaction;
mod flush;
mod gaps;
mod obsolete_files;
mod pins;
mod reclaim;
mod retired;
mod scan;
mod seeks;
mod stored;
mod throttle;
mod vanished;

use std::fs::TryLockError;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use lsm_tree::config::CompressionPolicy;
use lsm_tree::{
    AbstractTree, AnyTree, Cache, CompressionType, Config, InternalValue, KvSeparationOptions, Memtable,
    SequenceNumberCounter, ValueType,
};
use parking_lot::Mutex;

use self::commit::CommitLock;
use self::compaction::{Compactor, WriteStall};
use self::gaps::Gaps;
use self::pins::{Pin, ViewPins};
use self::retired::Retired;
use self::scan::RangeScan;
use self::seeks::SeekCache;
use self::throttle::MergeThrottle;
use super::{
    Durability, Engine, EngineError, EngineFile, EngineOutage, EngineRow, EngineStats, EngineView, KeyBuffer, KeySpace,
    Mutation, SeekResult, joined,
};
use crate::file::{FileLock, if_exists};

/// Values of at least this many bytes are stored separately from their keys.
const SEPARATE_FROM: u32 = 1024;

/// The memory limits of the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LsmOptions {
    /// The size of the block cache that all groups share, in bytes.
    pub cache_bytes: u64,
    /// The size of the write buffer, in bytes. Up to three more buffers may await flushing, and three more release.
    pub buffer_bytes: u64,
}

impl Default for LsmOptions {
    fn default() -> Self {
        Self { cache_bytes: 32 << 20, buffer_bytes: 8 << 20 }
    }
}

/// The embedded LSM-tree index engine.
pub struct Lsm {
    shared: Arc<LsmShared>,
    upkeep: Compactor,
    sampler: Mutex<vanished::FileSampler>,
    buffer_bytes: u64,
    /// Held for as long as the tree is open.
    _lock: FileLock,
}

/// State shared between the engine and its background threads.
struct LsmShared {
    tree: AnyTree,
    cache: Arc<Cache>,
    /// Sequence numbers for batches and for versions of the tree.
    numbers: SequenceNumberCounter,
    /// Views see batches below this number. It is advanced only while `writer` is held.
    visible: AtomicU64,
    /// Bytes of batches that are in memory.
    buffered: AtomicU64,
    /// Held while a batch is inserted and while buffers are rotated.
    writer: Mutex<()>,
    /// The buffers that await their flush, oldest first.
    sealed: Mutex<Vec<Arc<Memtable>>>,
    commits: CommitLock,
    retired: Retired,
    pins: Arc<ViewPins>,
    gaps: Gaps,
    seeks: SeekCache,
    /// Rows removed since the last full compaction.
    removed: AtomicU64,
    /// The engine is closing and waits for the running compaction.
    closing: AtomicBool,
    /// The running compaction only frees space and may be interrupted.
    reclaiming: AtomicBool,
}

impl LsmShared {
    /// Opens a view of the current state.
    fn pin(&self) -> Pin {
        self.pins.pin(|| self.visible.load(Ordering::Acquire))
    }

    /// No current or future view can see a superseded row version that is older than this number.
    fn watermark(&self) -> u64 {
        self.pins.lowest(|| self.visible.load(Ordering::Acquire)).saturating_sub(1)
    }

    /// Seals the active buffer for the next flush. The caller must hold `writer`.
    fn rotate_buffer(&self) {
        // The lock comes first, so that a flush finds every buffer that the tree counts as sealed.
        let mut sealed = self.sealed.lock();
        sealed.extend(self.tree.rotate_memtable());
    }
}

impl From<lsm_tree::Error> for EngineError {
    fn from(error: lsm_tree::Error) -> Self {
        Self(Box::new(error))
    }
}

impl From<io::Error> for EngineError {
    fn from(error: io::Error) -> Self {
        Self(Box::new(error))
    }
}

impl Lsm {
    /// Opens the tree in `directory`, or creates it. Fails if another process or engine already has it open.
    pub fn open(directory: &Path, options: LsmOptions) -> Result<Self, EngineError> {
        Self::with_gaps(directory, options, Gaps::default())
    }

    fn with_gaps(directory: &Path, options: LsmOptions, gaps: Gaps) -> Result<Self, EngineError> {
        std::fs::create_dir_all(directory)?;
        let lock = FileLock::take(std::fs::File::create(directory.join("lock"))?).map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::new(io::ErrorKind::ResourceBusy, "the index is already in use"),
            TryLockError::Error(error) => error,
        })?;
        vanished::check_before_opening(&directory.join("tree"))?;
        stored::check(&directory.join("tree"))?;
        let cache = Arc::new(Cache::with_capacity_bytes(options.cache_bytes));
        let numbers = SequenceNumberCounter::default();
        // Separated values are object bodies, most of which do not compress. The first levels are soon compacted again.
        let separation =
            KvSeparationOptions::default().separation_threshold(SEPARATE_FROM).compression(CompressionType::None);
        let pace = Arc::new(MergeThrottle::default());
        let tree = Config::new(directory.join("tree"), numbers.clone(), SequenceNumberCounter::default())
            .use_cache(cache.clone())
            .data_block_compression_policy(CompressionPolicy::new([
                CompressionType::None,
                CompressionType::None,
                CompressionType::Lz4,
            ]))
            .with_kv_separation(Some(separation))
            .with_compaction_filter_factory(Some(pace.clone()))
            .open()
            .map_err(|error| match error {
                lsm_tree::Error::Unrecoverable => vanished::incomplete(&directory.join("tree")).into(),
                other => EngineError::from(other),
            })?;
        // Start above every sequence number in the tree, and above 0, at which a view sees nothing.
        numbers.fetch_max(tree.get_highest_seqno().map_or(1, |highest| highest + 1));
        let visible = AtomicU64::new(numbers.get());
        let shared = Arc::new(LsmShared {
            removed: AtomicU64::new(tree.tombstone_count()),
            gaps,
            seeks: SeekCache::default(),
            tree,
            cache,
            numbers,
            visible,
            buffered: AtomicU64::new(0),
            writer: Mutex::default(),
            sealed: Mutex::default(),
            commits: CommitLock::default(),
            retired: Retired::default(),
            pins: Arc::new(ViewPins::default()),
            closing: AtomicBool::new(false),
            reclaiming: AtomicBool::new(false),
        });
        pace.follow(&shared);
        let upkeep = Compactor::start(shared.clone())?;
        Ok(Self {
            shared,
            upkeep,
            sampler: Mutex::default(),
            buffer_bytes: options.buffer_bytes.max(64 << 10),
            _lock: lock,
        })
    }

    /// Opens the state of the stopped tree in `original`, which is only read. Changes go to the new directory `scratch`.
    pub fn fork(original: &Path, scratch: &Path, options: LsmOptions) -> Result<Self, EngineError> {
        stored::fork(&original.join("tree").canonicalize()?, &scratch.join("tree"))?;
        Self::open(scratch, options)
    }

    /// Whether there is a tree in `directory`.
    pub fn exists(directory: &Path) -> bool {
        directory.join("tree").exists()
    }

    /// Removes the tree in `directory`, if any, and the directory unless it has other files. The tree must not be open.
    pub fn remove(directory: &Path) -> io::Result<()> {
        if_exists(std::fs::remove_dir_all(directory.join("tree")))?;
        if_exists(std::fs::remove_file(directory.join("lock")))?;

        if let Err(error) = if_exists(std::fs::remove_dir(directory)) {
            tracing::info!(path = %directory.display(), %error, "removed an index, but kept its directory");
        }
        Ok(())
    }

    fn frozen(&self) -> LsmView {
        LsmView { shared: self.shared.clone(), pin: self.shared.pin() }
    }
}

impl Drop for Lsm {
    fn drop(&mut self) {
        if let Some(reason) = self.upkeep.failed() {
            tracing::error!(reason, "failed to flush the last index writes; they will be replayed from the log");
            return;
        }
        if let Err(error) = self.finish() {
            tracing::error!(%error, "failed to flush the last index writes; they will be replayed from the log");
        }
    }
}

impl EngineView for Lsm {
    fn get(&self, space: KeySpace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        // Read the newest value, regardless of its sequence number.
        Ok(self.shared.tree.get(whole(space, key).as_slice(), u64::MAX)?.map(Bytes::from))
    }

    fn range<'a>(&'a self, space: KeySpace, from: &[u8], to: &[u8]) -> Box<dyn Iterator<Item = EngineRow> + Send + 'a> {
        rows(&self.shared, self.shared.pin(), space, from, to)
    }
}

impl Engine for Lsm {
    fn write(&self, mutations: Vec<Mutation>, durability: Durability) -> Result<(), EngineError> {
        let shared = &*self.shared;
        {
            let _writer = shared.writer.lock();
            shared.seeks.invalidate(&mutations);
            let buffer = shared.tree.active_memtable();
            let number = shared.numbers.next();
            let (mut bytes, mut removed) = (0, 0);
            for mutation in mutations {
                let (size, _) = buffer.insert(match mutation {
                    Mutation::Put(space, key, value) => {
                        let key = into_whole(space, key);
                        shared.gaps.fill(&key);
                        InternalValue::from_components(key, value, number, ValueType::Value)
                    }
                    Mutation::Remove(space, key) => {
                        removed += 1;
                        InternalValue::new_tombstone(into_whole(space, key), number)
                    }
                });
                bytes += size;
            }
            shared.removed.fetch_add(removed, Ordering::Relaxed);
            shared.buffered.fetch_add(bytes, Ordering::AcqRel);
            shared.visible.store(number + 1, Ordering::Release);
            if durability == Durability::Buffered && buffer.size() <= self.buffer_bytes {
                return Ok(());
            }
            shared.rotate_buffer();
        }
        self.upkeep.wait(match durability {
            Durability::Buffered => WriteStall::Room,
            Durability::Synced => WriteStall::Flushed,
        })
    }

    fn finish(&self) -> Result<(), EngineError> {
        {
            let _writer = self.shared.writer.lock();
            self.shared.rotate_buffer();
        }
        self.upkeep.wait(WriteStall::End)
    }

    fn reclaim(&self, bytes: u64) {
        self.upkeep.reclaim(bytes);
    }

    fn snapshot(&self) -> Arc<dyn EngineView> {
        Arc::new(self.frozen())
    }

    fn stats(&self) -> EngineStats {
        let shared = &*self.shared;
        EngineStats {
            disk_bytes: shared.tree.disk_space(),
            memory_bytes: shared.buffered.load(Ordering::Acquire) + shared.cache.size(),
        }
    }

    fn stored(&self) -> Vec<EngineFile> {
        stored::files(&self.shared.tree)
    }

    fn vanished_file(&self) -> Option<PathBuf> {
        self.sampler.lock().find(&self.shared.tree)
    }

    fn opens_files(&self) -> bool {
        true
    }

    fn current_outage(&self) -> Option<EngineOutage> {
        self.upkeep.failed().map(|reason| EngineOutage::Lost(format!("the index engine has failed: {reason}")))
    }
}

/// A point-in-time view.
struct LsmView {
    shared: Arc<LsmShared>,
    pin: Pin,
}

impl EngineView for LsmView {
    fn get(&self, space: KeySpace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Ok(self.shared.tree.get(whole(space, key).as_slice(), self.pin.number())?.map(Bytes::from))
    }

    fn range<'a>(&'a self, space: KeySpace, from: &[u8], to: &[u8]) -> Box<dyn Iterator<Item = EngineRow> + Send + 'a> {
        rows(&self.shared, self.pin.clone(), space, from, to)
    }

    fn seek(&self, from: &[u8], to: &[u8]) -> SeekResult<'_> {
        seeks::seek(self, from, to)
    }
}

/// Builds a tree key by prefixing `key` with the byte of its key space.
fn whole(space: KeySpace, key: &[u8]) -> KeyBuffer {
    joined(&[space as u8], key)
}

/// Like [`whole`], but in place. A key with one spare byte needs no allocation.
fn into_whole(space: KeySpace, mut key: Vec<u8>) -> Vec<u8> {
    key.reserve_exact(1);
    key.insert(0, space as u8);
    key
}

fn rows<'a>(
    shared: &'a LsmShared,
    pin: Pin,
    space: KeySpace,
    from: &[u8],
    to: &[u8],
) -> Box<dyn Iterator<Item = EngineRow> + Send + 'a> {
    if !to.is_empty() && from >= to {
        return Box::new(std::iter::empty());
    }
    let to = if to.is_empty() { vec![space as u8 + 1] } else { whole(space, to).into_vec() };
    Box::new(RangeScan::new(shared, pin, whole(space, from).into_vec(), to))
}

#[cfg(test)]
mod descriptor_tests;
#[cfg(test)]
mod tests;
