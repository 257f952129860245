//! A pool of lanes of one kind.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use futures::FutureExt;
use futures::future::{BoxFuture, ready};

use crate::file::{Files, Lane, after_io};

/// Dispatches each job to the least busy lane.
pub(super) struct Lanes {
    files: Arc<dyn Files>,
    name: &'static str,
    /// Each has its number of jobs. Those beyond `usual` are created when they are first needed.
    lanes: Vec<(OnceLock<Lane>, Arc<AtomicUsize>)>,
    usual: usize,
}

/// Counts as a job of a lane until it is dropped.
pub(super) struct Occupancy(Arc<AtomicUsize>);

impl Drop for Occupancy {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Lanes {
    pub fn new(files: &Arc<dyn Files>, name: &'static str, count: usize) -> Self {
        let usual = count.max(1);
        let lanes = (0..usual).map(|n| (files.lane(&format!("{name}-{n}")).into(), Arc::default())).collect();
        Self { files: files.clone(), name, lanes, usual }
    }

    /// Lets the pool grow to `count` lanes.
    pub fn up_to(mut self, count: usize) -> Self {
        self.lanes.resize_with(count.max(self.usual), Default::default);
        self
    }

    /// A single lane of low priority, so that its work never takes more than one core or one request to the device.
    pub fn background(files: &Arc<dyn Files>, name: &'static str) -> Self {
        Self { files: files.clone(), name, lanes: vec![(files.background_lane(name).into(), Arc::default())], usual: 1 }
    }

    /// Chooses the lane for a job. A further lane is used only if all earlier ones are busy, and it gets a thread.
    pub fn occupy(&self, may_add_lane: bool) -> (&Lane, Occupancy) {
        let count = if may_add_lane { self.lanes.len() } else { self.usual };
        let number = (0..count).min_by_key(|n| self.lanes[*n].1.load(Ordering::Relaxed)).expect("there is a lane");
        let (lane, jobs) = &self.lanes[number];
        let start = || self.files.try_lane(&format!("{}-{number}", self.name)).ok();
        let Some(lane) = lane.get().or_else(|| start().map(|started| lane.get_or_init(|| started))) else {
            return self.occupy(false);
        };

        jobs.fetch_add(1, Ordering::Relaxed);
        (lane, Occupancy(jobs.clone()))
    }

    /// Runs `work` on the least busy lane, and passes its result to `then` once its I/O is complete.
    pub fn dispatch<T: Send + 'static>(
        &self,
        may_add_lane: bool,
        work: impl FnOnce() -> T + Send + 'static,
        then: impl FnOnce(T) + Send + 'static,
    ) {
        let (lane, occupancy) = self.occupy(may_add_lane);
        lane.submit(Box::new(move || {
            let output = work();
            after_io(move || {
                drop(occupancy);
                then(output);
            });
        }));
    }

    /// Runs `work` on the least busy lane. Dropping the future does not stop the work.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let (lane, occupancy) = self.occupy(false);
        lane.run(move || {
            let result = work();
            after_io(move || drop(occupancy));
            result
        })
        .await
    }
}

/// Polls `job` once, so that its work is submitted immediately.
pub(super) fn begun<T: Send + 'static>(mut job: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
    match (&mut job).now_or_never() {
        Some(done) => ready(done).boxed(),
        None => job,
    }
}
