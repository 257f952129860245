//! Measures free space for the runtime's workers. Heartbeats and uploads need it, and on a network file system the call
//! hangs like any other. It therefore runs on a lane, and a caller that would have to wait gets the previous result.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use parking_lot::{Condvar, Mutex};
use tokio::time::Instant;

use crate::file::{DiskSpace, Lane, blocking};

/// Callers share a measurement that is younger than this.
const SHARED_FOR: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_millis(10);

pub struct SpaceMeter {
    lane: Lane,
    paths: Mutex<BTreeMap<PathBuf, Measurement>>,
    measured: Condvar,
}

struct Measurement {
    result: io::Result<DiskSpace>,
    /// `None` while the next one is in progress.
    at: Option<Instant>,
}

impl SpaceMeter {
    pub fn new(lane: Lane) -> Arc<Self> {
        Arc::new(Self { lane, paths: Mutex::default(), measured: Condvar::new() })
    }

    pub fn space(
        self: &Arc<Self>,
        path: &Path,
        measure: impl FnOnce(&Path) -> io::Result<DiskSpace> + Send + 'static,
    ) -> io::Result<DiskSpace> {
        let claim = |last: &mut Measurement| last.at.take_if(|at| at.elapsed() >= SHARED_FOR).is_some();
        let is_outdated = self.paths.lock().get_mut(path).map(claim);
        match is_outdated {
            None => self.record(path, blocking(|| measure(path))),
            Some(false) => {}
            Some(true) => {
                let meter = self.clone();
                let owned = path.to_owned();
                // Polling once submits the job.
                self.lane.run(move || meter.record(&owned, measure(&owned))).now_or_never();
                self.measured.wait_while_for(&mut self.paths.lock(), |paths| paths[path].at.is_none(), TIMEOUT);
            }
        }

        let paths = self.paths.lock();
        paths[path].result.as_ref().copied().map_err(|error| io::Error::new(error.kind(), error.to_string()))
    }

    fn record(&self, path: &Path, result: io::Result<DiskSpace>) {
        self.paths.lock().insert(path.to_owned(), Measurement { result, at: Some(Instant::now()) });
        self.measured.notify_all();
    }
}
