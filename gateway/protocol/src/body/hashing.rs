//! Computes a body's MD5 and its one other checksum.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use holdfast_wire::object::ChecksumAlgorithm;
use holdfast_wire::seam::scheduler;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::pool::{HashPool, PooledHasher};
use crate::checksum::ChecksumHasher;

/// The number of chunks queued for the hashing task. Together with the chunk being hashed, the latest chunk or else the
/// backlog in the pool, and the next chunk in the connection, they make up the memory that a body pins: at most
/// [`Limits::body_window`](crate::limits::Limits::body_window).
const HASH_QUEUE: usize = 1;
/// Bodies up to this size are hashed inline and alone, because the router sends nothing until it has the whole body.
pub const INLINE_HASH_MAX: u64 = 1 << 20;

/// Hashes a body incrementally.
pub struct Digests {
    md5: BodyMd5,
    /// `None` if the checksum algorithm is also MD5.
    checksum: Option<ChecksumHasher>,
}

enum BodyMd5 {
    Alone(fast_md5::Md5),
    Pooled(PooledHasher),
}

impl Digests {
    pub fn new(algorithm: ChecksumAlgorithm, pool: Option<&HashPool>) -> Self {
        let md5 = match pool {
            Some(pool) => BodyMd5::Pooled(pool.open(false)),
            None => BodyMd5::Alone(fast_md5::Md5::new()),
        };
        Self { md5, checksum: (algorithm != ChecksumAlgorithm::Md5).then(|| ChecksumHasher::new(algorithm)) }
    }

    /// `is_bottleneck` means that the chunk had to wait for the hashing of the one before.
    pub async fn update(&mut self, chunk: &Bytes, is_bottleneck: bool) {
        if let Some(checksum) = &mut self.checksum {
            checksum.update(chunk);
        }
        match &mut self.md5 {
            BodyMd5::Alone(md5) => md5.update(chunk),
            BodyMd5::Pooled(md5) => md5.update(chunk, is_bottleneck).await,
        }
    }

    /// Returns the MD5 and the checksum, or `None` if the hashing panicked.
    pub async fn finish(self) -> Option<(Vec<u8>, Vec<u8>)> {
        let md5 = match self.md5 {
            BodyMd5::Alone(md5) => md5.finalize().to_vec(),
            BodyMd5::Pooled(md5) => md5.finish().await?.md5.to_vec(),
        };
        let value = self.checksum.map_or_else(|| md5.clone(), ChecksumHasher::finish);
        Some((md5, value))
    }
}

/// Where a streamed body is hashed.
pub enum Hashing {
    Here(Box<Digests>),
    Beside {
        chunks: mpsc::Sender<Bytes>,
        task: AbortOnDropHandle<Digests>,
        /// Whether the task may have left a backlog in the pool.
        is_sharing: Arc<AtomicBool>,
    },
}

impl Hashing {
    pub fn new(algorithm: ChecksumAlgorithm, len: u64, pool: Option<&HashPool>) -> Self {
        let is_long = len > INLINE_HASH_MAX;
        let mut digests = Digests::new(algorithm, pool.filter(|_| is_long));
        if !is_long || !scheduler::is_one_free() {
            return Self::Here(Box::new(digests));
        }
        let (chunks, mut queue) = mpsc::channel::<Bytes>(HASH_QUEUE);
        let is_sharing = Arc::new(AtomicBool::new(false));
        let report = is_sharing.clone();
        let task = tokio::spawn(scheduler::beside(async move {
            let mut is_bottleneck = false;
            while let Some(chunk) = queue.recv().await {
                digests.update(&chunk, is_bottleneck).await;
                report.store(matches!(&digests.md5, BodyMd5::Pooled(md5) if md5.is_sharing()), Ordering::Relaxed);
                is_bottleneck = !queue.is_empty();
            }
            digests
        }));
        Self::Beside { chunks, task: AbortOnDropHandle::new(task), is_sharing }
    }

    /// Waits until there is room for another chunk. Call it before reading one. A body without a backlog may read one
    /// chunk ahead of the queue.
    pub async fn ready(&mut self) {
        if let Self::Beside { chunks, is_sharing, .. } = self
            && is_sharing.load(Ordering::Relaxed)
        {
            drop(chunks.reserve().await);
        }
    }

    pub async fn update(&mut self, chunk: &Bytes) {
        match self {
            Self::Here(digests) => digests.update(chunk, false).await,
            // Fails only if the task has ended, which is detected at the end of the body.
            Self::Beside { chunks, .. } => drop(chunks.send(chunk.clone()).await),
        }
    }

    /// Returns the MD5 and the checksum, or `None` if the hashing panicked.
    pub async fn finish(self) -> Option<(Vec<u8>, Vec<u8>)> {
        match self {
            Self::Here(digests) => digests.finish().await,
            Self::Beside { chunks, task, .. } => {
                drop(chunks);
                task.await.ok()?.finish().await
            }
        }
    }
}
