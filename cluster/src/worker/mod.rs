//! The common shape of background work in nodes and gateways: a [`Worker`] has a name, works in rounds, waits between
//! them, and limits its own load. [`Workers`] runs them and reports their status for `holdfast cluster workers`.
//!
//! A worker is stopped by dropping it, which can happen at any `await`.

mod activity;
mod grid;
mod throttle;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::worker::WorkerStatus;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use activity::{Activity, Busy};
pub use grid::Grid;
pub use throttle::Throttle;

/// One kind of background work.
pub trait Worker: Send + 'static {
    /// The name that operators see.
    const NAME: &'static str;
    /// Whether the first round starts at once. Otherwise the worker waits first.
    const RUNS_AT_START: bool = false;

    /// The time between rounds, which is aligned to the [`Grid`]. `None` if only events start a round.
    fn interval(&self) -> Option<Duration>;

    /// The throttle that [`work`](Self::work) applies between its steps.
    fn throttle(&self) -> Option<Throttle> {
        None
    }

    /// Runs one round, and reports its progress and errors to `activity`.
    fn work(&mut self, activity: &Activity) -> impl Future<Output = Next> + Send;

    /// Resolves when an event calls for a round before the interval is over. Must be cancel safe.
    fn wait(&mut self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

/// When a worker's next round starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// After the worker's interval, or at an event.
    Interval,
    /// After exactly this time, or at an event. This costs a wake-up of its own, so an idle worker does not use it.
    After(Duration),
    /// At once, because more work is waiting.
    Now,
    /// Never, because the work is done for good or the node has failed.
    Stop,
}

/// The workers of one node or gateway. Clones share them.
#[derive(Clone)]
pub struct Workers {
    grid: Grid,
    tasks: TaskTracker,
    stop: CancellationToken,
    activities: Arc<Mutex<Vec<Activity>>>,
}

impl Workers {
    /// Creates a runner whose workers are tracked by `tasks` and end when `stop` is cancelled.
    pub fn new(tasks: TaskTracker, stop: CancellationToken) -> Self {
        Self { grid: Grid::new(), tasks, stop, activities: Arc::default() }
    }

    /// A runner for workers with another lifetime. They share the grid and the list of statuses with these.
    pub fn scope(&self, tasks: TaskTracker, stop: CancellationToken) -> Self {
        Self { grid: self.grid, tasks, stop, activities: self.activities.clone() }
    }

    /// The grid that the workers' intervals are aligned to.
    pub fn grid(&self) -> Grid {
        self.grid
    }

    /// Runs `worker` in a task of its own.
    pub fn spawn(&self, worker: impl Worker) {
        self.tasks.spawn(self.run(worker));
    }

    /// Registers `worker`, and returns a future that runs it until it or the runner stops.
    pub fn run<W: Worker>(&self, worker: W) -> impl Future<Output = ()> + Send + use<W> {
        let activity = Activity::new(W::NAME, worker.interval(), worker.throttle());
        self.activities.lock().push(activity.clone());
        let (rounds, stop) = (Box::pin(rounds(worker, activity, self.grid)), self.stop.clone());
        async move {
            stop.run_until_cancelled_owned(rounds).await;
        }
    }

    /// The status of every worker, sorted by name.
    pub fn statuses(&self) -> Vec<WorkerStatus> {
        let mut statuses: Vec<WorkerStatus> = self.activities.lock().iter().map(Activity::status).collect();
        statuses.sort_by(|one, other| one.name.cmp(&other.name));
        statuses
    }
}

impl Default for Workers {
    /// A runner that never stops its workers.
    fn default() -> Self {
        Self::new(TaskTracker::new(), CancellationToken::new())
    }
}

impl fmt::Debug for Workers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.statuses()).finish()
    }
}

async fn rounds<W: Worker>(mut worker: W, activity: Activity, grid: Grid) {
    let mut next = if W::RUNS_AT_START { Next::Now } else { Next::Interval };
    loop {
        match next {
            Next::Interval => {
                let due = worker.interval().map(|interval| grid.after(interval));
                wait(&mut worker, due).await;
            }
            Next::After(delay) => wait(&mut worker, Some(Instant::now() + delay)).await,
            Next::Now => {}
            Next::Stop => return,
        }
        let _busy = activity.begin();
        next = worker.work(&activity).await;
    }
}

async fn wait(worker: &mut impl Worker, due: Option<Instant>) {
    let Some(due) = due else { return worker.wait().await };
    tokio::select! {
        biased;
        () = worker.wait() => {}
        () = sleep_until(due) => {}
    }
}

#[cfg(test)]
mod tests;
