//! One group's part of the log.

use std::io;
use std::sync::Arc;

use holdfast_wire::id::GroupId;
use tokio::sync::oneshot;

use super::group_state::{DurableListener, LogGroup};
use super::memory::{InMemoryLog, PlannedRead};
use super::queue::{DurableCallback, Op, OpKind};
use super::read::ReadSource;
use super::record::{BODY_MAX, ENTRY_HEAD, HEADER};
use super::{LogEntry, WriterGuard, read};
use crate::position::{Ballot, Position};

/// Where a group's log begins and ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupLogState {
    /// The last entry that was purged.
    pub purged: Option<Position>,
    /// The last entry, purged or not.
    pub last: Option<Position>,
    /// The last position that was saved as committed.
    pub committed: Option<Position>,
}

/// One group's part of the log. It is cheap to clone. Only one task at a time may write to a group. Writes reach the
/// disk in call order, together with those of all other groups.
#[derive(Clone)]
pub struct GroupLog {
    pub(super) group: Arc<LogGroup>,
    pub(super) owner: Arc<WriterGuard>,
}

impl GroupLog {
    pub fn id(&self) -> GroupId {
        self.group.id
    }

    /// Appends entries, which are readable on return. `done` is called in call order, once they are durable or with the
    /// error that stopped the log. Entries that do not directly follow the last one are rejected.
    pub fn append(&self, entries: Vec<LogEntry>, done: impl FnOnce(io::Result<()>) + Send + 'static) {
        let mut memory = self.group.memory.lock();
        let mut expected = None;
        let mut bytes = 0;
        for entry in &entries {
            let index = entry.position.index;
            let follows = expected.map_or_else(|| memory.follows(index), |expected| index == expected);
            bytes += entry.payload.len() + HEADER + ENTRY_HEAD;
            if !follows || bytes > BODY_MAX {
                drop(memory);
                let refusal =
                    if follows { "the entries are too large" } else { "the entry does not follow the last one" };
                return done(Err(io::Error::new(io::ErrorKind::InvalidInput, refusal)));
            }
            expected = Some(index + 1);
        }
        for entry in &entries {
            memory.append(entry);
        }
        self.push(memory, OpKind::Entries(entries), Some(Box::new(done)));
    }

    /// Saves the vote: readable at once, durable on return.
    pub async fn save_ballot(&self, ballot: Ballot) -> io::Result<()> {
        let result = {
            let mut memory = self.group.memory.lock();
            memory.ballot = Some(ballot);
            let (done, result) = channel();
            self.push(memory, OpKind::Ballot(ballot), Some(done));
            result
        };
        wait(result).await
    }

    /// The last vote that was given to [`save_ballot`](Self::save_ballot).
    pub fn ballot(&self) -> Option<Ballot> {
        self.group.memory.lock().ballot
    }

    /// Removes all entries after `keep`, or all entries if it is `None`. The truncation is ordered with other writes
    /// and becomes durable with the next one, or after [`flushed`](Self::flushed).
    pub fn truncate_after(&self, keep: Option<Position>) {
        let mut memory = self.group.memory.lock();
        if memory.truncate_after(keep) {
            let last = memory.last();
            self.push(memory, OpKind::Truncate(last), None);
        }
    }

    /// Removes all entries up to `upto`, which may be beyond the last entry. The purge is ordered with other writes.
    /// Segments are released once it is durable and no group needs them.
    pub fn purge(&self, upto: Position) {
        let mut memory = self.group.memory.lock();
        if memory.purge(upto) {
            self.push(memory, OpKind::Purge(upto), None);
        }
    }

    /// Saves the commit position. It is readable at once and becomes durable with the next write.
    pub fn save_committed(&self, committed: Option<Position>) {
        let mut memory = self.group.memory.lock();
        memory.committed = committed;
        self.push(memory, OpKind::Committed(committed), None);
    }

    /// Waits until all earlier writes of this group are durable.
    pub async fn flushed(&self) -> io::Result<()> {
        let (done, result) = channel();
        self.push(self.group.memory.lock(), OpKind::Flush, Some(done));
        wait(result).await
    }

    /// Where the log begins and ends.
    pub fn state(&self) -> GroupLogState {
        let memory = self.group.memory.lock();
        GroupLogState { purged: memory.purged, last: memory.last(), committed: memory.committed }
    }

    /// The index of the first entry, or of the next one if the log is empty.
    pub fn first_index(&self) -> u64 {
        self.group.memory.lock().range().0
    }

    /// The bytes that the group's entries occupy in log segments.
    pub fn retained_bytes(&self) -> u64 {
        self.group.memory.lock().written.bytes()
    }

    /// The position of entry `index`, if the log has it.
    pub fn position(&self, index: u64) -> Option<Position> {
        self.group.memory.lock().position(index)
    }

    /// Whether all entries from `index` on can be read from memory.
    pub fn is_cached(&self, index: u64) -> bool {
        self.group.memory.lock().is_cached(index)
    }

    /// Reads the existing entries of `from..to`, in order and without gaps, up to `max_bytes` of payload but at least
    /// one. Blocks on file I/O unless [`is_cached`](Self::is_cached), and fails if a segment is corrupt or the
    /// group has been removed.
    pub fn read(&self, from: u64, to: u64, max_bytes: Option<usize>) -> io::Result<Vec<LogEntry>> {
        self.fetch(ReadSource::OpenFile, |memory| {
            if memory.forgotten {
                return Err(removed());
            }
            Ok(memory.plan(from, to, max_bytes.unwrap_or(usize::MAX)))
        })
    }

    /// The positions of the existing entries of `from..to`. Fails if the group has been removed.
    pub fn positions(&self, from: u64, to: u64) -> io::Result<Vec<Position>> {
        let memory = self.group.memory.lock();
        if memory.forgotten {
            return Err(removed());
        }

        let position = |planned: PlannedRead| match planned {
            PlannedRead::Cached(LogEntry { position, .. }) | PlannedRead::Stored(position, _) => position,
        };
        Ok(memory.plan(from, to, usize::MAX).into_iter().map(position).collect())
    }

    /// Reads entries from `from` on from the device, bypassing all caches, up to `max_bytes` of payload but at least
    /// one. Returns `None` if there are none. Blocks, and fails like [`read`](Self::read).
    pub fn reread(&self, from: u64, max_bytes: usize) -> io::Result<Option<RereadEntries>> {
        let entries = self.fetch(ReadSource::Device, |memory| Ok(memory.plan_stored(from, max_bytes)))?;
        let bytes = entries.iter().map(|entry| entry.payload.len() as u64).sum();
        let count = entries.len() as u64;
        Ok(entries.last().map(|last| RereadEntries { next: last.position.index + 1, count, bytes }))
    }

    /// Reads the entries that `plan` selects. The memory is not locked during the file I/O.
    fn fetch(
        &self,
        source: ReadSource,
        plan: impl Fn(&InMemoryLog) -> io::Result<Vec<PlannedRead>>,
    ) -> io::Result<Vec<LogEntry>> {
        loop {
            let (planned, seen) = {
                let memory = self.group.memory.lock();
                (plan(&memory)?, (memory.range().0, memory.truncations()))
            };
            let error = match read::fetch(planned, &self.owner.shared, source) {
                Ok(entries) => return Ok(entries),
                Err(error) => error,
            };
            // If entries were removed in the meantime, their segment may be gone, so retry.
            let memory = self.group.memory.lock();
            if (memory.range().0, memory.truncations()) == seen {
                return Err(error);
            }
        }
    }

    /// Sets a listener that is called with this group's entries as soon as they are durable. It runs on the writer's
    /// task and must not block.
    pub fn set_durable_listener(&self, listener: DurableListener) {
        *self.group.listener.lock() = Some(listener);
    }

    /// Enqueues the operation before unlocking the memory, so that both see operations in the same order.
    fn push(&self, memory: parking_lot::MutexGuard<'_, InMemoryLog>, what: OpKind, done: Option<DurableCallback>) {
        let op = Op { group: self.group.clone(), what, done };
        if memory.forgotten {
            drop(memory);
            return op.complete(Err(removed()));
        }
        self.owner.shared.queue.push(op, memory);
    }

    pub(super) async fn forget(&self) -> io::Result<()> {
        let (done, result) = channel();
        {
            let mut memory = self.group.memory.lock();
            memory.forgotten = true;
            let op = Op { group: self.group.clone(), what: OpKind::Forget, done: Some(done) };
            self.owner.shared.queue.push(op, memory);
        }
        wait(result).await
    }
}

fn removed() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "the group was removed from this log")
}

/// A summary of the entries that were read from disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RereadEntries {
    /// The index after the last entry.
    pub next: u64,
    pub count: u64,
    /// The total size of their payloads.
    pub bytes: u64,
}

fn channel() -> (DurableCallback, oneshot::Receiver<io::Result<()>>) {
    let (done, result) = oneshot::channel();
    (Box::new(move |told| drop(done.send(told))), result)
}

async fn wait(result: oneshot::Receiver<io::Result<()>>) -> io::Result<()> {
    result.await.unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::BrokenPipe, "the log is closed")))
}
