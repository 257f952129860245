//! Finds the age of the oldest pending call without a clock or a list of calls.
//!
//! A call joins the newer of two generations. A tick swaps them as soon as the older one is empty, so the ticks since
//! the last swap are a lower bound on the age of its calls. Any number of calls that each return in time is healthy.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU32, AtomicUsize};

/// The age at which a call makes its disk slow.
const STALLED_TICKS: u32 = 3;
/// The age at which a call makes its disk hung.
pub const HUNG_TICKS: u32 = 30;
/// A hang ends after this many generations have returned, so that a disk which answers once a minute stays hung.
const RECOVERY_GENERATIONS: u32 = 3;

#[derive(Default)]
pub struct PendingCalls {
    generations: [AtomicU32; 2],
    newer: AtomicUsize,
    age_ticks: AtomicU32,
    /// The generations that must still return before the hang ends.
    owed: AtomicU32,
}

/// Counts as pending until it is dropped.
pub struct PendingCall<'a>(&'a AtomicU32);

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

impl PendingCalls {
    pub fn enter(&self) -> PendingCall<'_> {
        self.resume(self.begin())
    }

    /// Begins a call that another thread will [`resume`](Self::resume), and returns its generation.
    pub fn begin(&self) -> usize {
        let generation = self.newer.load(SeqCst);
        self.generations[generation].fetch_add(1, SeqCst);
        generation
    }

    pub fn resume(&self, generation: usize) -> PendingCall<'_> {
        PendingCall(&self.generations[generation])
    }

    /// Only one thread may call this.
    pub fn tick(&self) {
        let older = 1 - self.newer.load(SeqCst);
        if self.generations[older].load(SeqCst) == 0 {
            self.newer.store(older, SeqCst);
            self.age_ticks.store(0, SeqCst);
            self.owed.store(self.owed.load(SeqCst).saturating_sub(1), SeqCst);
        } else if self.age_ticks.fetch_add(1, SeqCst) + 1 >= HUNG_TICKS {
            self.owed.store(RECOVERY_GENERATIONS, SeqCst);
        }
    }

    pub fn is_busy(&self) -> bool {
        self.generations.iter().any(|calls| calls.load(SeqCst) > 0)
    }

    pub fn stalled_ticks(&self) -> Option<u32> {
        Some(self.age_ticks.load(SeqCst)).filter(|ticks| *ticks >= STALLED_TICKS)
    }

    pub fn is_hung(&self) -> bool {
        self.owed.load(SeqCst) > 0
    }
}
