//! The way to a node that holds blobs, and what all reads of this process remember about it.

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::service::Service;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a node counts as late after it has kept a read waiting.
const LATE_FOR: Duration = Duration::from_secs(10);

pub struct HolderLink {
    pub(super) service: Arc<dyn Service>,
    /// Whether the node runs in this process, so that its blocks cross no network.
    pub(super) is_local: bool,
    late_at: Mutex<Option<Instant>>,
}

impl HolderLink {
    pub fn new(service: Arc<dyn Service>, is_local: bool) -> Arc<Self> {
        Arc::new(Self { service, is_local, late_at: Mutex::new(None) })
    }

    /// Whether the node has recently kept any read waiting.
    pub fn is_late(&self) -> bool {
        self.late_at.lock().is_some_and(|at| at.elapsed() < LATE_FOR)
    }

    pub fn mark_late(&self) {
        *self.late_at.lock() = Some(Instant::now());
    }
}
