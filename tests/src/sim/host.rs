//! A simulated host: a process with its own runtime, whose time advances only in steps. Dropping the runtime kills the
//! process and cancels all its tasks.

use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, LocalSet};

/// A host, which is idle unless it has a process.
#[derive(Default)]
pub struct Host {
    runtime: Option<Runtime>,
    /// The tasks that are not `Send`, if the process has had any.
    local: Option<LocalSet>,
    /// While it is set, the process does not run, but its clock does (`SIGSTOP`).
    pub is_paused: bool,
    missed: Duration,
    /// The clock rate in thousandths of real speed, if it drifts.
    pub rate: Option<u64>,
    /// The fraction of a step that is carried over.
    owed: u64,
}

/// The rate of a clock without drift.
const EVEN: u64 = 1000;

pub fn paused_runtime() -> Runtime {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime without I/O needs nothing that could be missing")
}

impl Host {
    /// Starts a process, killing the previous one.
    pub fn start(&mut self, main: impl Future<Output = ()> + Send + 'static) {
        self.kill();
        let runtime = paused_runtime();
        runtime.spawn(main);
        self.runtime = Some(runtime);
    }

    /// Whether a process runs, paused or not.
    pub fn runs(&self) -> bool {
        self.runtime.is_some()
    }

    /// Advances the clock of the process without running it.
    pub fn suspend(&mut self, time: Duration) {
        self.missed += time;
    }

    /// Spawns a task in the process.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        if let Some(runtime) = &self.runtime {
            runtime.spawn(work);
        }
    }

    /// Like [`spawn`](Self::spawn), on a host that is never killed.
    pub fn spawn_task<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        self.runtime.as_ref().expect("the host runs").spawn(work)
    }

    pub fn spawn_local<T: 'static>(&mut self, work: impl Future<Output = T> + 'static) -> JoinHandle<T> {
        self.local.get_or_insert_default().spawn_local(work)
    }

    /// Runs `work` with the clock of the process. Outside of its runtime, `Instant::now` is the real time.
    pub fn within(&self, work: impl FnOnce()) {
        let _runtime = self.runtime.as_ref().map(Runtime::enter);
        work();
    }

    /// Kills the process immediately.
    pub fn kill(&mut self) {
        let local = self.local.take();
        self.within(|| drop(local));
        self.runtime = None;
        self.is_paused = false;
        self.missed = Duration::ZERO;
    }

    /// Runs the process for one step of `time`. With clock drift, it occasionally runs zero or two steps.
    pub fn step(&mut self, time: Duration) {
        let Some(runtime) = &self.runtime else { return };
        self.owed += self.rate.unwrap_or(EVEN);
        let steps = self.owed / EVEN;
        self.owed %= EVEN;
        if steps == 0 {
            return;
        }
        let time = time * steps as u32;
        if self.is_paused {
            self.missed += time;
            return;
        }
        let missed = std::mem::take(&mut self.missed);
        let step = async {
            if !missed.is_zero() {
                tokio::time::advance(missed).await;
            }
            tokio::time::sleep(time).await;
        };
        match &self.local {
            Some(local) => local.block_on(runtime, step),
            None => runtime.block_on(step),
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.kill();
    }
}
