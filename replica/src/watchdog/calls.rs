//! Finds the age of the oldest pending call without a clock or a list of calls.
//!
//! A call joins the newer of two generations. A tick swaps them as soon as the older one is empty, so the ticks since
//! the last swap are a lower bound on the age of its calls. Any number of calls that each return in time is healthy.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU32, AtomicUsize};

use crossbeam_utils::CachePadded;

/// The age at which a call makes its disk stalled.
const STALLED_TICKS: u32 = 3;
/// The age at which a call makes its disk hung.
pub const HUNG_TICKS: u32 = 30;
/// A hang ends after this many generations have returned, so that a disk which answers once a minute stays hung.
const RECOVERY_GENERATIONS: u32 = 3;

/// Threads count their calls separately, because a scan makes one for each row.
const STRIPES: usize = 32;

thread_local! {
    static STRIPE: usize = {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        THREADS.fetch_add(1, SeqCst) % STRIPES
    };
}

#[derive(Default)]
pub struct PendingCalls {
    /// The number of calls in each generation.
    stripes: [CachePadded<[AtomicU32; 2]>; STRIPES],
    newer: AtomicUsize,
    age_ticks: AtomicU32,
    /// The generations that must still return before the hang ends.
    owed: AtomicU32,
}

/// Where a call is counted.
pub struct CallTicket {
    stripe: usize,
    generation: usize,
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

    /// Begins a call that another thread will [`resume`](Self::resume).
    pub fn begin(&self) -> CallTicket {
        let stripe = STRIPE.with(|stripe| *stripe);
        let generation = self.newer.load(SeqCst);
        self.stripes[stripe][generation].fetch_add(1, SeqCst);
        CallTicket { stripe, generation }
    }

    pub fn resume(&self, ticket: CallTicket) -> PendingCall<'_> {
        PendingCall(&self.stripes[ticket.stripe][ticket.generation])
    }

    /// Only one thread may call this.
    pub fn tick(&self) {
        let older = 1 - self.newer.load(SeqCst);
        if !self.has_calls(older) {
            self.newer.store(older, SeqCst);
            self.age_ticks.store(0, SeqCst);
            self.owed.store(self.owed.load(SeqCst).saturating_sub(1), SeqCst);
        } else if self.age_ticks.fetch_add(1, SeqCst) + 1 >= HUNG_TICKS {
            self.owed.store(RECOVERY_GENERATIONS, SeqCst);
        }
    }

    pub fn is_busy(&self) -> bool {
        self.has_calls(0) || self.has_calls(1)
    }

    fn has_calls(&self, generation: usize) -> bool {
        self.stripes.iter().any(|stripe| stripe[generation].load(SeqCst) > 0)
    }

    pub fn stalled_ticks(&self) -> Option<u32> {
        Some(self.age_ticks.load(SeqCst)).filter(|ticks| *ticks >= STALLED_TICKS)
    }

    pub fn is_hung(&self) -> bool {
        self.owed.load(SeqCst) > 0
    }
}
