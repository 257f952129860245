//! A simulated host: a process with its own runtime, whose time advances only in steps. Dropping the runtime kills the
//! process and cancels all its tasks.

use std::future::Future;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

/// A host, which is idle unless it has a process.
pub struct Host {
    runtime: Option<Runtime>,
    /// The number of steps for which the process stays paused.
    paused: u64,
    missed: Duration,
    /// The clock rate in thousandths of real speed, and the fraction of a step that is carried over.
    rate: u64,
    owed: u64,
}

impl Default for Host {
    fn default() -> Self {
        Self { runtime: None, paused: 0, missed: Duration::ZERO, rate: EVEN, owed: 0 }
    }
}

/// The rate of a clock without drift.
const EVEN: u64 = 1000;

impl Host {
    /// Starts a process, killing the previous one.
    pub fn start(&mut self, main: impl Future<Output = ()> + Send + 'static) {
        self.kill();
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without I/O needs nothing that could be missing");
        runtime.spawn(main);
        self.runtime = Some(runtime);
    }

    /// Whether a process runs, paused or not.
    pub fn runs(&self) -> bool {
        self.runtime.is_some()
    }

    /// Whether its process is paused.
    pub fn is_paused(&self) -> bool {
        self.paused > 0
    }

    /// Pauses the process for `steps` steps while its clock keeps running (`SIGSTOP`).
    pub fn pause(&mut self, steps: u64) {
        self.paused = steps;
    }

    /// Ends the pause.
    pub fn resume(&mut self) {
        self.paused = 0;
    }

    /// Sets the clock rate, in thousandths of real speed.
    pub fn drift(&mut self, rate: u64) {
        self.rate = rate;
    }

    /// Spawns a task in the process.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        if let Some(runtime) = &self.runtime {
            runtime.spawn(work);
        }
    }

    /// Runs `work` with the clock of the process. Outside of its runtime, `Instant::now` is the real time.
    pub fn within(&self, work: impl FnOnce()) {
        let _runtime = self.runtime.as_ref().map(Runtime::enter);
        work();
    }

    /// Kills the process immediately.
    pub fn kill(&mut self) {
        drop(self.runtime.take());
        (self.paused, self.missed) = (0, Duration::ZERO);
    }

    /// Runs the process for one step of `time`. With clock drift, it occasionally runs zero or two steps.
    pub fn step(&mut self, time: Duration) {
        let Some(runtime) = &self.runtime else { return };
        self.owed += self.rate;
        let steps = self.owed / EVEN;
        self.owed %= EVEN;
        if steps == 0 {
            return;
        }
        let time = time * steps as u32;
        if self.paused > 0 {
            self.paused -= 1;
            self.missed += time;
            return;
        }
        let missed = std::mem::take(&mut self.missed);
        runtime.block_on(async {
            if !missed.is_zero() {
                tokio::time::advance(missed).await;
            }
            tokio::time::sleep(time).await;
        });
    }
}
