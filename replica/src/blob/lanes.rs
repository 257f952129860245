//! A pool of lanes of one kind.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::FutureExt;
use futures::future::{BoxFuture, ready};

use super::busy::BusyMeter;
use crate::file::{Files, Lane};

/// Dispatches each job to the least busy lane.
pub(super) struct Lanes {
    lanes: Vec<(Lane, Arc<AtomicUsize>)>,
    meter: Option<BusyMeter>,
}

impl Lanes {
    pub fn new(files: &dyn Files, name: &str, count: usize) -> Self {
        let lanes = (0..count.max(1)).map(|n| (files.lane(&format!("{name}-{n}")), Arc::default())).collect();
        Self { lanes, meter: None }
    }

    /// Makes the jobs count towards `meter`.
    pub fn metered(self, meter: &BusyMeter) -> Self {
        Self { meter: Some(meter.clone()), ..self }
    }

    /// A single lane of low priority, so that its work never takes more than one core or one request to the device.
    pub fn background(files: &dyn Files, name: &str) -> Self {
        Self { lanes: vec![(files.background_lane(name), Arc::default())], meter: None }
    }

    /// Runs `work` on the least busy lane. To order two jobs, submit the second only after the first has finished.
    /// Dropping the future does not stop the work.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let pending = self.meter.as_ref().map(BusyMeter::enter);
        self.run_unmetered(move || {
            let result = work();
            drop(pending);
            result
        })
        .await
    }

    /// As [`run`](Self::run), for deletions. They write no bytes, so counting their time would make the disk look slow.
    pub async fn run_unmetered<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let (lane, busy) =
            self.lanes.iter().min_by_key(|(_, busy)| busy.load(Ordering::Relaxed)).expect("there is at least one lane");
        busy.fetch_add(1, Ordering::Relaxed);
        let busy = busy.clone();
        lane.run(move || {
            let result = work();
            busy.fetch_sub(1, Ordering::Relaxed);
            result
        })
        .await
    }
}

/// Polls `job` once, so that its work starts on a lane immediately.
pub(super) fn begun<T: Send + 'static>(mut job: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
    match (&mut job).now_or_never() {
        Some(done) => ready(done).boxed(),
        None => job,
    }
}
