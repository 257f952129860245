//! Keeps one of the runtime's workers out of disk calls, so that heartbeats and the gateway outlive a hung disk.
//!
//! Index calls run on the workers, because nearly all are served from memory in less time than a change of threads
//! takes. Only the last free worker pays for handing its other tasks to a new thread first.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use tokio::runtime::Handle;

use crate::file::{blocking, has_handed_over};

/// How often the last free worker looks whether another has returned, which takes less time than a handover.
const SPINS: u32 = 200;
/// How often it then gives up its core. If cores are scarce, the other worker usually waits for one and not for the disk.
const YIELDS: u32 = 8;

thread_local! {
    /// The number of workers in this thread's runtime, or 0 on a lane.
    static WORKERS: usize = Handle::try_current().map_or(0, |runtime| runtime.metrics().num_workers());
}

#[derive(Default)]
pub struct WorkerReserve {
    runtime: OnceLock<Handle>,
    /// The workers that are in a call without having handed over their tasks.
    occupied: AtomicUsize,
    /// Whether the last wait for one of them was in vain.
    are_slow: AtomicBool,
}

struct OccupiedWorker<'a>(&'a AtomicUsize);

impl Drop for OccupiedWorker<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl WorkerReserve {
    /// Runs a call that rarely waits for the disk.
    pub fn run<T>(&self, call: impl FnOnce() -> T) -> T {
        if has_handed_over() {
            return call();
        }
        // A single worker would have to hand over its tasks for every row.
        let workers @ 2.. = WORKERS.with(|workers| *workers) else { return call() };
        match self.occupy(workers - 1) {
            Some(_worker) => call(),
            None => blocking(call),
        }
    }

    fn occupy(&self, most: usize) -> Option<OccupiedWorker<'_>> {
        self.runtime.get_or_init(Handle::current);
        let attempts = if self.are_slow.load(Relaxed) { 1 } else { SPINS + YIELDS };
        for attempt in 0..attempts {
            let occupied = self.occupied.load(Relaxed);
            if occupied < most && self.occupied.compare_exchange(occupied, occupied + 1, Relaxed, Relaxed).is_ok() {
                self.are_slow.store(false, Relaxed);
                return Some(OccupiedWorker(&self.occupied));
            }
            if attempt < SPINS { std::hint::spin_loop() } else { std::thread::yield_now() }
        }
        self.are_slow.store(true, Relaxed);
        None
    }

    /// If a blocked worker was the one that polled sockets and timers, the others sleep until a task wakes one.
    pub fn wake_one(&self) {
        if let Some(runtime) = self.runtime.get().filter(|_| self.occupied.load(Relaxed) > 0) {
            runtime.spawn(async {});
        }
    }
}
