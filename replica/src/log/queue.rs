//! The queue of pending operations, in log order.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::group_state::LogGroup;
use super::record::{SMALL_RECORD, entry_bytes};
use super::{LogEntry, LogFailure};
use crate::gather::gather;
use crate::position::{Ballot, Position};

/// Called when an operation is durable or has failed.
pub type DurableCallback = Box<dyn FnOnce(io::Result<()>) + Send>;

/// A pending write.
pub struct Op {
    pub group: Arc<LogGroup>,
    pub what: OpKind,
    pub done: Option<DurableCallback>,
}

/// The kinds of operations.
pub enum OpKind {
    /// Consecutive entries.
    Entries(Vec<LogEntry>),
    Ballot(Ballot),
    /// Removes the entries after this position.
    Truncate(Option<Position>),
    /// Removes the entries up to this position.
    Purge(Position),
    /// The commit position. It never triggers a batch on its own.
    Committed(Option<Position>),
    /// Removes the group.
    Forget,
    /// Writes nothing, and completes when all earlier operations are durable.
    Flush,
}

impl Op {
    /// An upper bound on the operation's size in a batch, in bytes.
    pub fn bytes(&self) -> u64 {
        match &self.what {
            OpKind::Entries(entries) => entries.iter().map(|entry| entry_bytes(entry.payload.len())).sum(),
            OpKind::Flush => 0,
            _ => SMALL_RECORD,
        }
    }

    /// Calls the operation's callback, if it has one.
    pub fn complete(self, result: io::Result<()>) {
        if let Some(done) = self.done {
            done(result);
        }
    }
}

#[derive(Default)]
struct PendingOps {
    ops: VecDeque<Op>,
    bytes: u64,
    urgent: bool,
    closed: bool,
    failed: Option<LogFailure>,
}

/// The queue of one log.
#[derive(Default)]
pub struct WriteQueue {
    waiting: Mutex<PendingOps>,
    wake: Notify,
}

impl WriteQueue {
    /// Enqueues `op` and then releases `order`, the lock that determined its position. After a failure or
    /// [`close`](Self::close), the operation fails immediately.
    pub fn push<T>(&self, op: Op, order: T) {
        let mut waiting = self.waiting.lock();
        if let Some(error) = waiting.refusal() {
            drop(waiting);
            drop(order);
            return op.complete(Err(error));
        }
        let calls = !waiting.urgent;
        waiting.push(op);
        if calls && waiting.urgent {
            self.wake.notify_one();
        }
    }

    /// The total size of the pending operations.
    pub fn bytes(&self) -> u64 {
        self.waiting.lock().bytes
    }

    /// Takes the pending operations, up to `max` bytes but at least one. It waits until one of them requires a batch
    /// and no more are arriving. Returns `None` after [`close`](Self::close), once the queue is empty.
    pub async fn next(&self, max: u64) -> Option<Vec<Op>> {
        loop {
            {
                let waiting = self.waiting.lock();
                if waiting.urgent || (waiting.closed && !waiting.ops.is_empty()) {
                    break;
                }
                if waiting.closed {
                    return None;
                }
            }
            self.wake.notified().await;
        }
        // A sync costs the same for one operation as for many.
        gather(|| self.waiting.lock().ops.len()).await;
        let mut waiting = self.waiting.lock();
        (!waiting.ops.is_empty()).then(|| waiting.take(max))
    }

    /// Rejects new operations. Pending ones are still written.
    pub fn close(&self) {
        self.waiting.lock().closed = true;
        self.wake.notify_one();
    }

    /// Fails all pending and future operations.
    pub fn fail(&self, failure: &LogFailure) {
        let ops = {
            let mut waiting = self.waiting.lock();
            waiting.failed = Some(failure.clone());
            std::mem::take(&mut waiting.ops)
        };
        for op in ops {
            op.complete(Err(failure.error()));
        }
    }
}

impl PendingOps {
    fn refusal(&self) -> Option<io::Error> {
        if let Some(failure) = &self.failed {
            return Some(failure.error());
        }
        self.closed.then(|| io::Error::new(io::ErrorKind::BrokenPipe, "the log is closed"))
    }

    fn push(&mut self, op: Op) {
        self.bytes += op.bytes();
        match (&op.what, self.ops.back_mut()) {
            (OpKind::Committed(new), Some(Op { group, what: OpKind::Committed(old), .. }))
                if Arc::ptr_eq(group, &op.group) =>
            {
                self.bytes -= SMALL_RECORD;
                *old = *new;
                return;
            }
            (OpKind::Committed(_), _) => {}
            _ => self.urgent = true,
        }
        self.ops.push_back(op);
    }

    fn take(&mut self, max: u64) -> Vec<Op> {
        let mut bytes = 0;
        let mut count = 0;
        for op in &self.ops {
            bytes += op.bytes();
            if bytes > max && count > 0 {
                bytes -= op.bytes();
                break;
            }
            count += 1;
        }
        self.bytes -= bytes;
        let rest = self.ops.split_off(count);
        let taken = std::mem::replace(&mut self.ops, rest);
        self.urgent = !self.ops.is_empty();
        taken.into()
    }
}
