//! Computes the MD5 and SHA-256 of concurrent bodies together, in the lanes of [`Kernels`].
//!
//! Bodies are rarely ready at the same instant, so each leaves a short backlog unhashed. The first to exceed its limit
//! runs a *batch*: it hashes its own backlog and those of the others, on its own thread. The pool has no task and no
//! timer, and several batches can run at once.
//!
//! * **No body waits for another's client.** It waits only for a batch that is running, or for one round of the tasks
//!   that are ready to run.
//! * **A lane is slower than the code for one stream**, so lanes must not take the place of idle threads. While a thread
//!   is free, a body whose client outruns the hashing stays alone.
//! * **A batch never awaits**, so cancelling a request cannot leave another's state half updated.
//!
//! [`backlogs`] makes the decisions, and this file waits and hashes.

mod backlogs;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
pub use holdfast_gateway_lanes::BodyDigests;
use holdfast_gateway_lanes::{Hashes, Kernels};
use holdfast_wire::seam::scheduler;
use parking_lot::Mutex;

use self::backlogs::{Backlogs, BodyId, Share, Sharing};

/// The long bodies that one gateway is receiving. Cheap to clone.
#[derive(Clone)]
pub struct HashPool {
    kernels: Kernels,
    backlogs: Arc<Mutex<Backlogs>>,
}

impl Default for HashPool {
    fn default() -> Self {
        Self { kernels: Kernels::detect(), backlogs: Arc::default() }
    }
}

impl HashPool {
    /// Adds a body. Its MD5 is always computed.
    pub(super) fn open(&self, with_sha256: bool) -> PooledHasher {
        PooledHasher { id: self.backlogs.lock().open(), pool: self.clone(), kept: Some(Hashes::new(with_sha256)) }
    }
}

/// The hashes of one body. Dropping it removes the body from the pool.
pub(super) struct PooledHasher {
    pool: HashPool,
    id: BodyId,
    /// The state, while the body is hashed alone. Otherwise the pool has it.
    kept: Option<Hashes>,
}

impl PooledHasher {
    /// Appends `chunk`, and returns when the backlog is within its limits. `is_bottleneck` means that the chunk had to
    /// wait for the hashing of the one before.
    pub async fn update(&mut self, chunk: &Bytes, is_bottleneck: bool) {
        let is_alone = self.pool.backlogs.lock().count(self.id, chunk.len());
        let stays_alone = is_alone || (is_bottleneck && scheduler::is_one_free());
        if stays_alone && let Some(hashes) = &mut self.kept {
            return self.pool.kernels.update(&mut [(hashes, &[&chunk[..]][..])]);
        }
        self.pool.backlogs.lock().push(self.id, self.kept.take(), chunk.clone());
        if stays_alone {
            return self.withdraw(|| Sharing::None).await;
        }
        while self.pool.backlogs.lock().is_due(self.id) {
            if !scheduler::is_one_free() && self.pool.backlogs.lock().has_empty_lanes() {
                let_others_run().await;
            }
            self.hash_if(Backlogs::is_due, sharing).await;
        }
    }

    /// Whether the body may have a backlog until its next update.
    pub fn is_sharing(&self) -> bool {
        self.kept.is_none()
    }

    /// Returns the digests, or `None` if a batch with this body panicked.
    pub async fn finish(mut self) -> Option<BodyDigests> {
        if self.is_sharing() {
            self.withdraw(sharing).await;
        }
        let mean_lanes = self.pool.backlogs.lock().mean_lanes();
        let kernels = &self.pool.kernels;
        tracing::debug!(md5 = kernels.md5_name(), sha256 = kernels.sha256_name(), mean_lanes, "hashed a long body");
        self.kept.take().map(Hashes::finish)
    }

    /// Hashes the whole backlog, and takes the state out of the pool.
    async fn withdraw(&mut self, sharing: fn() -> Sharing) {
        while self.hash_if(|backlogs, id| backlogs.unhashed(id) > 0, sharing).await {}
        self.kept = self.pool.backlogs.lock().withdraw(self.id);
    }

    /// Runs one batch, unless other bodies' batches make it unnecessary. Returns whether it did.
    async fn hash_if(&self, is_needed: fn(&Backlogs, BodyId) -> bool, sharing: fn() -> Sharing) -> bool {
        poll_fn(|cx| {
            let mut backlogs = self.pool.backlogs.lock();
            if !is_needed(&backlogs, self.id) {
                return Poll::Ready(false);
            }
            if backlogs.is_in_batch(self.id, cx.waker()) {
                return Poll::Pending;
            }
            let shares = backlogs.take(self.id, sharing());
            drop(backlogs);
            Batch { pool: &self.pool, shares, is_hashed: false }.run();
            Poll::Ready(true)
        })
        .await
    }
}

impl Drop for PooledHasher {
    fn drop(&mut self) {
        self.pool.backlogs.lock().close(self.id);
    }
}

/// Gives its shares back when it is dropped, so that no body waits forever after a panic.
struct Batch<'a> {
    pool: &'a HashPool,
    shares: Vec<Share>,
    is_hashed: bool,
}

impl Batch<'_> {
    fn run(mut self) {
        let mut lanes: Vec<(&mut Hashes, Vec<&[u8]>)> = Vec::with_capacity(self.shares.len());
        for Share { hashes, pieces, .. } in &mut self.shares {
            lanes.push((hashes, pieces.iter().map(|piece| &piece[..]).collect()));
        }
        let mut bodies: Vec<_> = lanes.iter_mut().map(|(hashes, pieces)| (&mut **hashes, pieces.as_slice())).collect();
        self.pool.kernels.update(&mut bodies);
        self.is_hashed = true;
    }
}

impl Drop for Batch<'_> {
    fn drop(&mut self) {
        let mut backlogs = self.pool.backlogs.lock();
        let waiters: Vec<_> =
            self.shares.iter().filter_map(|share| backlogs.give_back(share, self.is_hashed)).collect();
        drop(backlogs);
        waiters.into_iter().for_each(Waker::wake);
    }
}

fn sharing() -> Sharing {
    if scheduler::is_one_free() { Sharing::NotDue } else { Sharing::All }
}

/// Yields to the tasks that are ready to run, which may add to their backlogs.
///
/// A bare `yield_now` ends at the next poll, and a connection's task often wakes itself and is polled again at once.
/// `FuturesUnordered` polls it only after the runtime has woken it.
async fn let_others_run() {
    FuturesUnordered::from_iter([tokio::task::yield_now()]).next().await;
}
