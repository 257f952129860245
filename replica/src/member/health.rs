//! The conditions that workers detect and heartbeats report, and the node's fatal error.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use holdfast_cluster::shortage::RESOURCES;
use holdfast_wire::error::CallError;
use holdfast_wire::pressure::{Resource, Waits};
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
    is_volume_checked: AtomicBool,
    started: AtomicBool,
    stopping: AtomicBool,
    disk_full: AtomicBool,
    disk_error: Mutex<Option<String>>,
    vanished_file: Mutex<Option<String>>,
    /// The resources that are slow, with the wait for each in milliseconds.
    slow: Mutex<BTreeMap<Resource, u32>>,
    waits: Mutex<Waits>,
    /// The bytes that this node has received and returned in tests of links.
    pub link_test_bytes: AtomicU64,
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

    /// A starting node may yet learn that its volume was rolled back, so it must not count as a holder of a new blob.
    pub fn may_take_blobs(&self) -> Result<(), CallError> {
        let is_checked = self.is_volume_checked.load(Ordering::Relaxed);
        is_checked.then_some(()).ok_or_else(|| CallError::unavailable("the node is starting"))
    }

    pub fn set_volume_checked(&self) {
        self.is_volume_checked.store(true, Ordering::Relaxed);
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

    /// The resource that makes this node much slower than its peers. Slow reads come last, because they alone do not
    /// keep uploads away.
    pub fn slow_resource(&self) -> Option<Resource> {
        let slow = self.slow.lock();
        let resources = RESOURCES.into_iter().filter(|resource| slow.contains_key(resource));
        resources.min_by_key(|resource| *resource == Resource::DiskReads)
    }

    /// The wait for a write or sync in microseconds while those are slow, and 0 otherwise.
    pub fn slow_sync_us(&self) -> u64 {
        self.slow.lock().get(&Resource::DiskWrites).map_or(0, |wait_ms| u64::from(*wait_ms) * 1000)
    }

    /// Records the wait for a slow resource, or `None` if it is not slow. Returns whether the verdict has changed.
    pub fn set_slow(&self, resource: Resource, wait_ms: Option<u32>) -> bool {
        let has_changed = match wait_ms {
            Some(wait_ms) => self.slow.lock().insert(resource, wait_ms).is_none(),
            None => self.slow.lock().remove(&resource).is_some(),
        };
        if has_changed {
            self.notify_peers();
        }
        has_changed
    }

    pub fn waits(&self) -> Waits {
        *self.waits.lock()
    }

    pub fn edit_waits(&self, edit: impl FnOnce(&mut Waits)) {
        edit(&mut self.waits.lock());
    }
}
