//! A mutex whose holder may wait for the disk.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::blocking;

/// A holder that does not wait for the disk is done by then.
const BRIEF_WAIT: Duration = Duration::from_millis(1);

/// A thread that waits long for it hands its other tasks over first, so that one slow sync cannot stall every worker.
#[derive(Default)]
pub struct DiskMutex<T>(Mutex<T>);

impl<T> DiskMutex<T> {
    pub fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.try_lock_for(BRIEF_WAIT).unwrap_or_else(|| blocking(|| self.0.lock()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use super::*;

    #[test]
    fn other_tasks_run_while_the_only_worker_waits_for_the_lock() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let mutex = Arc::new(DiskMutex::new(()));
        let _held = mutex.lock();

        let (waiter, (sender, has_run)) = (mutex.clone(), mpsc::channel());
        runtime.spawn(async move {
            tokio::spawn(async move { sender.send(()) });
            drop(waiter.lock());
        });
        has_run.recv_timeout(Duration::from_secs(20)).expect("the other task runs");
    }
}
