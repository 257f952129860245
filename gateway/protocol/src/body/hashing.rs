//! Computes a body's MD5, its one other checksum, and its SHA-256 if that is signed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use holdfast_wire::object::ChecksumAlgorithm;
use holdfast_wire::seam::scheduler;
use ring::digest::{Context, SHA256};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::pool::{BodyDigests, HashPool, PooledHasher};
use crate::checksum::ChecksumHasher;

/// The number of chunks queued for the hashing task. Together with the chunk being hashed, the latest chunk or else the
/// backlog in the pool, and the next chunk in the connection, they make up the memory that a body pins: at most
/// [`Limits::body_window`](crate::limits::Limits::body_window).
const HASH_QUEUE: usize = 1;
/// Bodies up to this size are hashed inline and alone, because the router sends nothing until it has the whole body.
pub const INLINE_HASH_MAX: u64 = 1 << 20;

/// The hashes of a whole body.
pub struct BodyHashes {
    pub md5: [u8; 16],
    /// `None` unless it is signed or is the checksum.
    pub sha256: Option<[u8; 32]>,
    pub checksum: Vec<u8>,
}

/// Hashes a body incrementally. No hash is computed twice.
pub struct Digests {
    hasher: BodyHasher,
    checksum: BodyChecksum,
}

/// Computes the MD5, and the SHA-256 if it is needed.
enum BodyHasher {
    Alone { md5: fast_md5::Md5, sha256: Option<Box<Context>> },
    Pooled(Box<PooledHasher>),
}

enum BodyChecksum {
    Md5,
    Sha256,
    Other(ChecksumHasher),
}

impl Digests {
    pub fn new(algorithm: ChecksumAlgorithm, has_signed_hash: bool, pool: Option<&HashPool>) -> Self {
        let with_sha256 = has_signed_hash || algorithm == ChecksumAlgorithm::Sha256;
        let hasher = match pool {
            Some(pool) => BodyHasher::Pooled(Box::new(pool.open(with_sha256))),
            None => BodyHasher::Alone {
                md5: fast_md5::Md5::new(),
                sha256: with_sha256.then(|| Box::new(Context::new(&SHA256))),
            },
        };
        let checksum = match algorithm {
            ChecksumAlgorithm::Md5 => BodyChecksum::Md5,
            ChecksumAlgorithm::Sha256 => BodyChecksum::Sha256,
            other => BodyChecksum::Other(ChecksumHasher::new(other)),
        };
        Self { hasher, checksum }
    }

    /// `is_bottleneck` means that the chunk had to wait for the hashing of the one before.
    pub async fn update(&mut self, chunk: &Bytes, is_bottleneck: bool) {
        if let BodyChecksum::Other(checksum) = &mut self.checksum {
            checksum.update(chunk);
        }
        match &mut self.hasher {
            BodyHasher::Alone { md5, sha256 } => {
                md5.update(chunk);
                if let Some(sha256) = sha256 {
                    sha256.update(chunk);
                }
            }
            BodyHasher::Pooled(hasher) => hasher.update(chunk, is_bottleneck).await,
        }
    }

    /// Returns `None` if the hashing panicked.
    pub async fn finish(self) -> Option<BodyHashes> {
        let BodyDigests { md5, sha256 } = match self.hasher {
            BodyHasher::Alone { md5, sha256 } => BodyDigests {
                md5: md5.finalize(),
                sha256: sha256.and_then(|sha256| sha256.finish().as_ref().try_into().ok()),
            },
            BodyHasher::Pooled(hasher) => hasher.finish().await?,
        };
        let checksum = match self.checksum {
            BodyChecksum::Md5 => md5.to_vec(),
            BodyChecksum::Sha256 => sha256?.to_vec(),
            BodyChecksum::Other(checksum) => checksum.finish(),
        };
        Some(BodyHashes { md5, sha256, checksum })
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
    pub fn new(algorithm: ChecksumAlgorithm, has_signed_hash: bool, len: u64, pool: Option<&HashPool>) -> Self {
        let is_long = len > INLINE_HASH_MAX;
        let mut digests = Digests::new(algorithm, has_signed_hash, pool.filter(|_| is_long));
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
                let is_sharing = matches!(&digests.hasher, BodyHasher::Pooled(hasher) if hasher.is_sharing());
                report.store(is_sharing, Ordering::Relaxed);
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

    /// Returns `None` if the hashing panicked.
    pub async fn finish(self) -> Option<BodyHashes> {
        match self {
            Self::Here(digests) => digests.finish().await,
            Self::Beside { chunks, task, .. } => {
                drop(chunks);
                task.await.ok()?.finish().await
            }
        }
    }
}
