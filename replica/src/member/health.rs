//! The conditions that workers detect and heartbeats report, and the node's fatal error.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::watch;

/// How the reason begins with which a node is not ready after it has lost a file of its log or index.
pub const VANISHED_FILE: &str = "vanished file";

/// The health of this node.
#[derive(Default)]
pub struct NodeHealth {
    /// Incremented when something that heartbeats report has changed.
    changes: watch::Sender<u64>,
    failed: watch::Sender<Option<String>>,
    started: AtomicBool,
    stopping: AtomicBool,
    disk_full: AtomicBool,
    disk_error: Mutex<Option<String>>,
    vanished_file: Mutex<Option<String>>,
    slow_sync_us: AtomicU64,
}

impl NodeHealth {
    /// Creates the health of a starting node whose first fatal error goes to `failed`.
    pub fn new(failed: watch::Sender<Option<String>>) -> Self {
        Self { failed, ..Self::default() }
    }

    /// Reports a fatal error, after which the process must exit.
    pub fn fail(&self, reason: String) {
        tracing::error!(reason, "fatal error; the node is stopping");
        self.failed.send_if_modified(|failed| {
            let first = failed.is_none();
            if first {
                *failed = Some(reason);
            }
            first
        });
    }

    /// Sends heartbeats now, because something that they report has changed.
    pub fn notify_peers(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    /// Subscribes to [`notify_peers`](Self::notify_peers).
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Whether the groups in the log have been started.
    pub fn is_started(&self) -> bool {
        self.started.load(Ordering::Acquire)
    }

    pub fn set_started(&self) {
        self.started.store(true, Ordering::Release);
    }

    /// Whether a graceful shutdown has begun.
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    pub fn set_stopping(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.notify_peers();
    }

    /// Whether the disk is too full for new objects.
    pub fn is_disk_full(&self) -> bool {
        self.disk_full.load(Ordering::Relaxed)
    }

    pub fn set_disk_full(&self, full: bool) {
        self.disk_full.store(full, Ordering::Relaxed);
        self.notify_peers();
    }

    /// The I/O error that keeps the node from storing new objects, if there is one.
    pub fn disk_error(&self) -> Option<String> {
        self.vanished_file().or_else(|| self.disk_error.lock().clone())
    }

    pub fn set_disk_error(&self, error: Option<String>) {
        *self.disk_error.lock() = error;
    }

    /// Describes a file of the log or the index that has vanished, if one has.
    pub fn vanished_file(&self) -> Option<String> {
        self.vanished_file.lock().clone()
    }

    pub fn set_vanished_file(&self, loss: Option<&str>) {
        *self.vanished_file.lock() = loss.map(|loss| format!("{VANISHED_FILE}: {loss}"));
        self.notify_peers();
    }

    /// The 99th percentile of log sync times in microseconds while the disk is slow, and 0 otherwise.
    pub fn slow_sync_us(&self) -> u64 {
        self.slow_sync_us.load(Ordering::Relaxed)
    }

    pub fn set_slow_sync_us(&self, p99_us: u64) {
        self.slow_sync_us.store(p99_us, Ordering::Relaxed);
    }
}
