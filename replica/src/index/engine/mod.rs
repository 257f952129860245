//! The interface to the ordered key-value engine, its implementations, and their shared conformance suite.

pub mod dump;
mod lsm;
mod memory;
mod redis;

#[cfg(test)]
pub mod cold;
#[cfg(test)]
mod conformance;
#[cfg(test)]
pub mod counting;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

pub use lsm::{Lsm, LsmOptions};
pub use memory::MemoryEngine;
#[cfg(test)]
pub use redis::tests as in_redis;
pub use redis::{RedisEngine, RedisInfo, RedisOptions, RedisTimeouts, RedisUrlError, check_url, dump_path, look};

/// An engine failure. Unless the process only lacked a resource, it exits, and the index is verified or rebuilt.
#[derive(Debug, thiserror::Error)]
#[error("index engine: {0}")]
pub struct EngineError(#[source] pub Box<dyn std::error::Error + Send + Sync>);

/// One of the engine's two key spaces. A batch is atomic across both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum KeySpace {
    /// Records: small values, scanned in order.
    Records,
    /// Inline bodies: larger values, read by key.
    Bodies,
}

/// One change in a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mutation {
    Put(KeySpace, Vec<u8>, Bytes),
    /// Removes a key if it exists.
    Remove(KeySpace, Vec<u8>),
}

/// Whether a batch must be durable when `write` returns. After a power failure, a prefix of the buffered batches
/// survives: never a later one without the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The batch may be in memory only. If it is lost, it is applied again from the Raft log.
    Buffered,
    /// This batch and all earlier ones are durable.
    Synced,
}

impl KeySpace {
    pub const ALL: [KeySpace; 2] = [KeySpace::Records, KeySpace::Bodies];
}

/// A key for a lookup. One of a usual length needs no allocation.
pub type KeyBuffer = SmallVec<u8, 128>;

/// The key that consists of `prefix` and `suffix`.
#[inline]
pub fn joined(prefix: &[u8], suffix: &[u8]) -> KeyBuffer {
    let mut key = KeyBuffer::with_capacity(prefix.len() + suffix.len());
    key.extend_from_slice_copy(prefix);
    key.extend_from_slice_copy(suffix);
    key
}

/// The exclusive upper bound of all keys with `prefix`. Empty if there is no such bound.
pub fn behind(prefix: &[u8]) -> Vec<u8> {
    let kept = prefix.iter().rposition(|&byte| byte != 0xff).map_or(0, |last| last + 1);
    let mut end = prefix[..kept].to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end
}

/// Removes every row, durably on return. An interrupted call leaves some of them.
pub fn clear(engine: &dyn Engine) -> Result<(), EngineError> {
    const ROWS_PER_BATCH: usize = 1000;
    let mut removed = 0;
    for space in KeySpace::ALL {
        let mut from = Vec::new();
        loop {
            let mut batch = Vec::new();
            for row in engine.range(space, &from.clone(), &[]).take(ROWS_PER_BATCH) {
                let (key, value) = row?;
                removed += (key.len() + value.len()) as u64;
                from = key.to_vec();
                batch.push(Mutation::Remove(space, key.into()));
            }
            if batch.is_empty() {
                break;
            }
            engine.write(batch, Durability::Buffered)?;
        }
    }
    engine.write(Vec::new(), Durability::Synced)?;
    engine.reclaim(removed);
    Ok(())
}

/// An engine's resource usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EngineStats {
    /// Bytes on this node's disk.
    pub disk_bytes: u64,
    /// Bytes buffered in memory.
    pub memory_bytes: u64,
}

/// One row of a range: key and value.
pub type EngineRow = Result<(Bytes, Bytes), EngineError>;

/// The result of [`EngineView::seek`].
pub enum SeekResult<'a> {
    /// The key and value of only the first record, which the engine knew without searching.
    First(Bytes, Bytes),
    /// All records of the range.
    Rows(Box<dyn Iterator<Item = EngineRow> + Send + 'a>),
}

/// Read access to an engine's current state or to a snapshot of it.
pub trait EngineView: Send + Sync {
    fn get(&self, space: KeySpace, key: &[u8]) -> Result<Option<Bytes>, EngineError>;
    /// Lazily yields the rows with `from <= key < to` in byte order. An empty `to` means no upper bound. After an
    /// error for lack of a resource, the rows continue with the one that could not be read.
    fn range<'a>(&'a self, space: KeySpace, from: &[u8], to: &[u8]) -> Box<dyn Iterator<Item = EngineRow> + Send + 'a>;
    /// Like a [`range`](Self::range) of records, for a caller that may need only the first one.
    fn seek(&self, from: &[u8], to: &[u8]) -> SeekResult<'_> {
        SeekResult::Rows(self.range(KeySpace::Records, from, to))
    }
}

/// An ordered key-value engine.
pub trait Engine: EngineView + 'static {
    /// Applies all mutations atomically.
    fn write(&self, batch: Vec<Mutation>, durability: Durability) -> Result<(), EngineError>;
    /// Opens a point-in-time view, which does not see later writes. This is cheap.
    fn snapshot(&self) -> Arc<dyn EngineView>;
    fn stats(&self) -> EngineStats;
    /// The engine's current files, for verification against their checksums. They are kept while the result exists.
    fn stored(&self) -> Vec<EngineFile>;
    /// Looks up a bounded sample of the engine's files, and returns one that is gone. Consecutive calls cover all of
    /// them. Blocks.
    fn vanished_file(&self) -> Option<PathBuf> {
        None
    }
    /// Makes all writes durable before the process exits, without waiting for disk space to be freed.
    fn finish(&self) -> Result<(), EngineError> {
        self.write(Vec::new(), Durability::Synced)
    }
    /// Reports that rows of this total size were removed in bulk. An engine that would otherwise keep their space
    /// starts freeing it in the background.
    fn reclaim(&self, _bytes: u64) {}
    /// Signals that the process is shutting down, so that calls to an unresponsive engine stop retrying soon.
    fn leave(&self) {}
    /// Whether reads use the node's disk without going through the file seam.
    fn opens_files(&self) -> bool {
        false
    }
    /// The failure that currently makes the engine unavailable, if any.
    fn current_outage(&self) -> Option<EngineOutage> {
        None
    }
}

/// One of an engine's files.
pub struct EngineFile {
    pub name: String,
    /// The file's size in bytes.
    pub len: u64,
    /// Reads the file and verifies its checksum. Blocks.
    pub verify: Box<dyn FnOnce() -> Result<(), String> + Send>,
}

/// Why an engine is unavailable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EngineOutage {
    /// The engine is not responding, possibly only briefly. Reads fail and writes wait.
    Silent {
        /// How long it has been unresponsive.
        since: Duration,
        reason: String,
    },
    /// The engine has failed, or its contents differ from what was written. This process cannot keep using it.
    Lost(String),
}
