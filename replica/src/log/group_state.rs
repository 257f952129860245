//! The state of one group that its handle, the queue and the writer share.

use std::sync::Arc;

use holdfast_wire::id::GroupId;
use parking_lot::Mutex;

use super::LogEntry;
use super::memory::InMemoryLog;

/// Called with the entries of one append as soon as they are durable, before the append's own callback.
pub type DurableListener = Arc<dyn Fn(&[LogEntry]) + Send + Sync>;

/// A group's state in the log.
pub struct LogGroup {
    pub id: GroupId,
    pub memory: Mutex<InMemoryLog>,
    pub listener: Mutex<Option<DurableListener>>,
}

impl LogGroup {
    pub fn new(id: GroupId, memory: InMemoryLog) -> Arc<Self> {
        Arc::new(Self { id, memory: Mutex::new(memory), listener: Mutex::new(None) })
    }
}
