//! Keeps one of the runtime's workers out of disk calls, so that heartbeats and the gateway outlive a hung disk.
//!
//! Index calls run on the workers, because nearly all are served from memory in less time than a change of threads
//! takes. Only the last free worker pays for handing its other tasks to a new thread first. That is rare, because a
//! node's runtime has one worker more than it has CPUs.

use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use crossbeam_utils::CachePadded;
use tokio::runtime::Handle;

use crate::file::{blocking, has_handed_over};

thread_local! {
    /// The number of workers in this thread's runtime, or 0 on a lane.
    static WORKERS: usize = Handle::try_current().map_or(0, |runtime| runtime.metrics().num_workers());
    /// The slot that this thread tries first. A scan takes one for each row, so it should stay in this CPU's cache.
    static LAST_SLOT: Cell<usize> = const { Cell::new(0) };
}

#[derive(Default)]
pub struct WorkerReserve(OnceLock<WorkerSlots>);

struct WorkerSlots {
    runtime: Handle,
    /// One for each worker but the last. A slot is set while a worker is in a call without having handed over its tasks.
    occupied: Vec<CachePadded<AtomicBool>>,
}

struct OccupiedSlot<'a>(&'a AtomicBool);

impl Drop for OccupiedSlot<'_> {
    fn drop(&mut self) {
        self.0.store(false, Relaxed);
    }
}

impl WorkerSlots {
    fn new(workers: usize) -> Self {
        Self { runtime: Handle::current(), occupied: (1..workers).map(|_| CachePadded::default()).collect() }
    }

    fn occupy(&self) -> Option<OccupiedSlot<'_>> {
        let count = self.occupied.len();
        let first = LAST_SLOT.get().min(count);
        let free = (first..count).chain(0..first).find(|slot| !self.occupied[*slot].swap(true, Relaxed))?;

        LAST_SLOT.set(free);
        Some(OccupiedSlot(&self.occupied[free]))
    }
}

impl WorkerReserve {
    /// Runs a call that rarely waits for the disk.
    pub fn run<T>(&self, call: impl FnOnce() -> T) -> T {
        if has_handed_over() {
            return call();
        }
        // A single worker, as in tests, would have to hand over its tasks for every row.
        let workers @ 2.. = WORKERS.with(|workers| *workers) else { return call() };
        match self.0.get_or_init(|| WorkerSlots::new(workers)).occupy() {
            Some(_slot) => call(),
            None => blocking(call),
        }
    }

    /// If a blocked worker was the one that polled sockets and timers, the others sleep until a task wakes one.
    pub fn wake_one(&self) {
        if let Some(slots) = self.0.get().filter(|slots| slots.occupied.iter().any(|slot| slot.load(Relaxed))) {
            slots.runtime.spawn(async {});
        }
    }
}
