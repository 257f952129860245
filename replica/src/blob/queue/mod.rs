//! The one queue in front of a node's blob disk. Work waits here instead of in the device, where it would delay the
//! log, and could be neither reordered nor dropped.
//!
//! ```text
//! background jobs ──▶ rests ──┐
//! writes ─────────────────────┴──▶ schedule ──▶ limit ──┐
//! other reads and deletions ────────────────────────────┴──▶ lanes
//! ```
//!
//! The lane that ends a job starts the next, so a caller that is slow to poll holds up no other.

mod class;
mod job;
mod limit;
mod meter;
mod rests;
mod schedule;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use holdfast_wire::pressure::DiskBacklog;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

pub use self::class::WorkClass;
use self::class::WorkScope;
pub(super) use self::job::DiskJob;
use self::job::JobKind;
pub(super) use self::limit::MOST_JOBS;
use self::rests::Rests;
use self::schedule::{Schedule, Slot, Ticket};
use super::lanes::Lanes;

/// Sends a job to a lane.
type Launch = Box<dyn FnOnce(Slot) + Send>;

pub(super) struct DiskQueue {
    schedule: Mutex<Schedule<Launch>>,
    rests: [Option<Arc<Rests>>; WorkClass::ALL.len()],
}

/// Lanes, and the queue in front of them.
pub(super) struct QueuedLanes {
    queue: Arc<DiskQueue>,
    lanes: Arc<Lanes>,
}

/// A job's place on the device. It counts as running, and its time steers the limit, until [`finish`](Self::finish).
pub(super) struct DiskTurn<T> {
    queue: Arc<DiskQueue>,
    lanes: Arc<Lanes>,
    slot: Slot,
    done: oneshot::Sender<T>,
}

impl<T: Send + 'static> DiskTurn<T> {
    /// Whether enough jobs may run at once to form groups, and the disk is quick enough to wait for one.
    pub fn may_group(&self) -> bool {
        self.slot.may_group
    }

    /// Runs `work` on a lane, and finishes with its result.
    pub fn run(self, work: impl FnOnce() -> T + Send + 'static) {
        let lanes = self.lanes.clone();
        let may_add_lane = self.slot.may_add_lane;
        lanes.dispatch(may_add_lane, work, move |output| self.finish(output));
    }

    /// Starts the jobs that have waited for this place, and responds to the caller.
    pub fn finish(self, output: T) {
        self.queue.complete(self.slot);
        drop(self.done.send(output));
    }
}

impl QueuedLanes {
    pub fn new(queue: &Arc<DiskQueue>, lanes: Lanes) -> Self {
        Self { queue: queue.clone(), lanes: Arc::new(lanes) }
    }

    /// As [`run_job`](Self::run_job), for work that stores no data. It bypasses the queue unless its class rests.
    pub fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> impl Future<Output = T> {
        self.run_job(DiskJob::OTHER, work)
    }

    /// Runs `work` when it is its turn. To order two jobs, submit the second only after the first has finished.
    /// Dropping the future drops the work, unless it has reached a lane.
    pub async fn run_job<T: Send + 'static>(&self, job: DiskJob, work: impl FnOnce() -> T + Send + 'static) -> T {
        if job.kind == JobKind::Other && self.queue.rests[WorkScope::current().class as usize].is_none() {
            return self.lanes.run(work).await;
        }
        self.take_turn(job, move |turn: DiskTurn<T>| turn.run(work)).await
    }

    /// Calls `begin`, which must not block, when it is the job's turn. Dropping the future drops `begin`, unless it has
    /// been called.
    pub async fn take_turn<T: Send + 'static>(
        &self,
        job: DiskJob,
        begin: impl FnOnce(DiskTurn<T>) + Send + 'static,
    ) -> T {
        let scope = WorkScope::current();
        let rests = &self.queue.rests[scope.class as usize];

        let (done, result) = oneshot::channel();
        let queue = self.queue.clone();
        let lanes = self.lanes.clone();
        let launch = move |slot: Slot| begin(DiskTurn { queue, lanes, slot, done });

        let Some(rests) = rests.clone() else {
            let _waiter = self.queue.submit(scope.class, job, launch);
            return result.await.expect("work on a lane does not panic");
        };

        // A caller may await its next read before it polls this write again, and both need a turn.
        let rested = self.queue.clone().submit_rested(rests, scope, job, Box::new(launch), result);
        match AbortOnDropHandle::new(tokio::spawn(rested.boxed())).await {
            Ok(output) => output,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is shutting down.
            Err(_) => std::future::pending().await,
        }
    }

    /// Runs a step of jobs that already have their turns. See [`Lanes::dispatch`].
    pub fn run_step<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
        then: impl FnOnce(T) + Send + 'static,
    ) {
        self.lanes.dispatch(false, work, then);
    }

    /// Runs `work` without a turn and without a waiter.
    pub fn detach(&self, work: impl FnOnce() + Send + 'static) {
        let (lane, occupancy) = self.lanes.occupy(false);
        lane.submit(Box::new(move || {
            work();
            drop(occupancy);
        }));
    }
}

impl DiskQueue {
    pub fn new() -> Arc<Self> {
        let rests = WorkClass::ALL.map(|class| class.rest_rule().map(Rests::new).map(Arc::new));
        Arc::new(Self { schedule: Mutex::new(Schedule::new()), rests })
    }

    pub fn backlog(&self) -> DiskBacklog {
        self.schedule.lock().backlog(Instant::now())
    }

    /// The most bytes that one job should write at present.
    pub fn job_bytes(&self) -> usize {
        self.schedule.lock().job_bytes(Instant::now())
    }

    pub fn write_time(&self) -> Duration {
        self.schedule.lock().write_time(Instant::now())
    }

    pub fn note_request(&self) {
        self.schedule.lock().note_request(Instant::now());
    }

    /// Returns `None` if the job has started at once.
    fn submit(&self, class: WorkClass, job: DiskJob, launch: impl FnOnce(Slot) + Send + 'static) -> Option<Waiter<'_>> {
        let now = Instant::now();
        let mut schedule = self.schedule.lock();
        let Some(slot) = schedule.try_start(class, job, now) else {
            return Some(Waiter { queue: self, class, ticket: schedule.push(class, job, Box::new(launch), now) });
        };

        drop(schedule);
        launch(slot);
        None
    }

    async fn submit_rested<T>(
        self: Arc<Self>,
        rests: Arc<Rests>,
        scope: WorkScope,
        job: DiskJob,
        launch: Launch,
        result: oneshot::Receiver<T>,
    ) -> T {
        let turn = match scope.deadline {
            Some(deadline) => timeout_at(deadline, rests.turn()).await.ok(),
            None => Some(rests.turn().await),
        };
        let class = if turn.is_some() { scope.class } else { WorkClass::Repair };

        let began = Instant::now();
        let _waiter = self.submit(class, job, launch);
        let output = result.await.expect("work on a lane does not panic");

        let has_clients = self.schedule.lock().has_clients(Instant::now());
        rests.charge(began.elapsed(), has_clients);
        output
    }

    fn complete(&self, slot: Slot) {
        let now = Instant::now();
        let mut schedule = self.schedule.lock();
        schedule.complete(slot, now);
        while let Some((slot, launch)) = schedule.pop(now) {
            drop(schedule);
            launch(slot);
            schedule = self.schedule.lock();
        }
    }
}

/// Removes its job from the queue when it is dropped.
struct Waiter<'a> {
    queue: &'a DiskQueue,
    class: WorkClass,
    ticket: Ticket,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let abandoned = self.queue.schedule.lock().cancel(self.class, self.ticket, Instant::now());
        // This removes the job's staged file, so the lock must have been released.
        drop(abandoned);
    }
}
