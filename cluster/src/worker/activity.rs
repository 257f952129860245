//! What a worker reports about itself.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::id::GroupId;
use holdfast_wire::worker::{WorkerError, WorkerStatus};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::throttle::Throttle;

/// The live status of one worker. Clones share it.
#[derive(Clone)]
pub struct Activity(Arc<Mutex<ActivityState>>);

#[derive(Default)]
struct ActivityState {
    name: &'static str,
    interval: Option<Duration>,
    throttle: Option<Throttle>,
    /// The number of [`Busy`] guards. A worker can work on several groups or jobs at once.
    running: usize,
    progress: Option<String>,
    last_run: Option<Instant>,
    errors: u64,
    last_error: Option<(String, Instant)>,
}

/// Marks a worker as busy until it is dropped.
pub struct Busy(Activity);

impl Activity {
    pub(super) fn new(name: &'static str, interval: Option<Duration>, throttle: Option<Throttle>) -> Self {
        Self(Arc::new(Mutex::new(ActivityState { name, interval, throttle, ..ActivityState::default() })))
    }

    /// Marks the worker as busy with work that outlasts the round which started it.
    pub fn begin(&self) -> Busy {
        self.0.lock().running += 1;
        Busy(self.clone())
    }

    /// Describes what the worker is doing. The description is cleared when the worker becomes idle.
    pub fn progress(&self, progress: String) {
        self.0.lock().progress = Some(progress);
    }

    /// Records an error. Logging it is up to the worker.
    pub fn failed(&self, error: impl Display) {
        let error = (error.to_string(), Instant::now());
        let mut state = self.0.lock();
        state.errors += 1;
        state.last_error = Some(error);
    }

    /// Records an error that concerns one group.
    pub fn failed_in(&self, group: GroupId, error: impl Display) {
        self.failed(format_args!("group {group}: {error}"));
    }

    pub(super) fn status(&self) -> WorkerStatus {
        let state = self.0.lock();
        let age_ms = |at: Instant| at.elapsed().as_millis() as u64;
        WorkerStatus {
            name: state.name.to_owned(),
            busy: state.running > 0,
            progress: state.progress.clone(),
            last_run_age_ms: state.last_run.map(age_ms),
            errors: state.errors,
            last_error: state.last_error.clone().map(|(message, at)| WorkerError { message, age_ms: age_ms(at) }),
            interval_ms: state.interval.map(|interval| interval.as_millis() as u64),
            throttle: state.throttle.map(|throttle| throttle.to_string()),
        }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.failed("the worker panicked; restart the process");
        }
        let mut state = self.0.0.lock();
        state.running -= 1;
        state.last_run = Some(Instant::now());
        if state.running == 0 {
            state.progress = None;
        }
    }
}
