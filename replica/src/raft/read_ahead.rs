//! Loads the rows of commands into the caches before they are applied, because every strong read of a shard waits
//! while apply waits for the disk.
//!
//! The leader does so before it proposes, so it serves reads meanwhile even if its disk reads one block at a time. Every
//! member does so before it applies. The rows are discarded, so nothing here can change an outcome.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_wire::error::CallError;
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::file::blocking;
use crate::index::{Index, Lookup};

/// The threads that the groups of a node share.
pub const NODE_THREADS: usize = 32;
/// The most threads of one batch.
const BATCH_THREADS: usize = 16;
/// The most lookups that a thread takes at once. Neighbours often share a block.
const RUN_MAX: usize = 16;
/// One of this many lookups is timed to find out whether a batch is cached.
const SAMPLE_STRIDE: usize = 16;
/// A lookup or an apply that takes this long has probably waited for the disk.
const DISK_WAIT: Duration = Duration::from_micros(300);
/// After such a wait, single writes are examined too, until this many samples in a row were cached.
const WARY_SAMPLES: usize = 16;

/// Reads ahead for one group.
pub struct ReadAhead {
    index: Index,
    is_useful: bool,
    threads: Arc<Semaphore>,
    /// The proposals of cold batches take turns, so that they are committed one by one, and followers can keep up.
    turn: Mutex<()>,
    wary_samples: AtomicUsize,
    /// Shifts each sample, because the previous attempt of a request has cached its own.
    samples: AtomicUsize,
}

impl ReadAhead {
    /// `threads` has [`NODE_THREADS`] permits.
    pub fn new(index: Index, threads: Arc<Semaphore>) -> Self {
        Self {
            is_useful: index.is_on_disk(),
            index,
            threads,
            turn: Mutex::default(),
            wary_samples: AtomicUsize::new(0),
            samples: AtomicUsize::new(0),
        }
    }

    pub fn index(&self) -> &Index {
        &self.index
    }

    /// Whether a command is worth examining.
    pub fn is_due(&self, is_batch: bool) -> bool {
        self.is_useful && (is_batch || self.wary_samples.load(Relaxed) > 0)
    }

    /// Records how long an entry or a lookup took, and returns whether that suggests a wait for the disk.
    pub fn observe(&self, elapsed: Duration) -> bool {
        let has_waited = elapsed >= DISK_WAIT;
        if has_waited {
            self.wary_samples.store(WARY_SAMPLES, Relaxed);
        }
        has_waited
    }

    /// After an error, the command must not be proposed. A retry finds the rows that were loaded by then.
    pub async fn before_proposal(&self, lookups: Vec<Lookup>, deadline: Instant) -> Result<(), CallError> {
        // The sample of a single lookup has loaded it.
        if !self.is_cold(&lookups) || lookups.len() == 1 {
            return Ok(());
        }

        let loading = async {
            let _turn = self.turn.lock().await;
            self.load(&lookups).await;
        };
        timeout_at(deadline, loading).await.map_err(|_| CallError::unavailable("the index is still reading the keys"))
    }

    /// Returns whether rows had to be loaded.
    pub async fn before_apply(&self, lookups: Vec<Lookup>) -> bool {
        let needs_loading = self.is_cold(&lookups) && lookups.len() > 1;
        if needs_loading {
            self.load(&lookups).await;
        }
        needs_loading
    }

    /// Times a sample on the calling thread, up to the first lookup that waits.
    fn is_cold(&self, lookups: &[Lookup]) -> bool {
        let first = self.samples.fetch_add(1, Relaxed) % lookups.len().clamp(1, SAMPLE_STRIDE);
        let is_cold = lookups.iter().skip(first).step_by(SAMPLE_STRIDE).any(|lookup| {
            let began = Instant::now();
            self.index.load(lookup).is_ok() && self.observe(began.elapsed())
        });

        if !is_cold {
            self.wary_samples.store(self.wary_samples.load(Relaxed).saturating_sub(1), Relaxed);
        }
        is_cold
    }

    /// Ignores errors, because apply meets and reports them.
    async fn load(&self, lookups: &[Lookup]) {
        let mut running = JoinSet::new();
        for run in lookups.chunks(lookups.len().div_ceil(BATCH_THREADS).clamp(1, RUN_MAX)) {
            if running.len() == BATCH_THREADS {
                running.join_next().await;
            }
            // One thread needs no permit, so that no group waits for the batches of another.
            let permit = loop {
                let permit = self.threads.clone().try_acquire_owned().ok();
                if permit.is_some() || running.join_next().await.is_none() {
                    break permit;
                }
            };

            let index = self.index.clone();
            let run = run.to_vec();
            running.spawn_blocking(move || {
                let _permit = permit;
                blocking(|| run.iter().try_for_each(|lookup| index.load(lookup)))
            });
        }
        while running.join_next().await.is_some() {}
    }
}
