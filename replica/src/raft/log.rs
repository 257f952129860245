//! Implements openraft's log storage on the node's write-ahead log. It makes no decisions of its own.
//!
//! `append` returns once the entries are readable, and the log writer reports them as flushed after the fdatasync.
//! A new vote and a truncation are durable on return; `purge` and `save_committed` are queued in order with
//! other writes. Reads from disk run on a lane, so that they never block a task.
//!
//! openraft holds thousands of entries for each group's state machine, whatever their size. It therefore gets only
//! their positions, and the state machine reads the payloads as it advances.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, Stream, stream};
use holdfast_wire::planted::PlantedBug;
use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use parking_lot::Mutex;

use super::commit_tracker::CommitTracker;
use super::types::{self, LogId, RaftLogEntry, Types, Vote};
use crate::file::Lane;
use crate::format::Format;
use crate::log::GroupLog;
use crate::position::Ballot;

/// The maximum payload of one read of entries, as for a follower, in bytes.
pub const READ_BYTES: usize = 4 << 20;
/// The maximum payload that is read ahead of a state machine, in bytes.
const APPLY_BYTES: usize = 1 << 20;

/// One group's log behind openraft's writer and reader traits. Cheap to clone.
#[derive(Clone)]
pub struct LogStore {
    log: GroupLog,
    pub(super) commits: Arc<CommitTracker>,
    pub(super) format: Arc<Format>,
    lane: Lane,
    /// The indexes of the memberships that were appended since the start, and have not been prefetched yet.
    memberships: Arc<Mutex<BTreeSet<u64>>>,
}

/// Called with the index and payload of entries that have just become durable, in log order.
pub type DurableEntriesListener = Arc<dyn Fn(&[(u64, Bytes)]) + Send + Sync>;

impl LogStore {
    /// Reads from disk run on `lane`. Appended entries are reported to `commits`, and the format version that they
    /// require to `format`.
    pub fn new(log: GroupLog, commits: Arc<CommitTracker>, format: Arc<Format>, lane: Lane) -> Self {
        Self { log, commits, format, lane, memberships: Arc::default() }
    }

    /// The underlying group log.
    pub fn log(&self) -> &GroupLog {
        &self.log
    }

    /// Registers `listener` to be called with this group's entries right after their fdatasync, before openraft is
    /// notified. It runs on the log writer and must not block.
    pub fn set_durable_listener(&self, listener: DurableEntriesListener) {
        self.log.set_durable_listener(Arc::new(move |entries| {
            let told = entries.iter().map(|entry| (entry.position.index, entry.payload.clone()));
            listener(&told.collect::<Vec<_>>());
        }));
    }

    /// Placeholders for the entries of `range`. A new membership is read, because openraft returns it to its proposer.
    async fn prefetch(&self, range: Range<u64>) -> io::Result<Vec<RaftLogEntry>> {
        let mut entries = Vec::new();
        for position in self.log.positions(range.start, range.end)? {
            if self.memberships.lock().remove(&position.index) {
                entries.extend(self.read(position.index, position.index + 1, None).await?);
            } else {
                entries.push(types::placeholder(position));
            }
        }
        Ok(entries)
    }

    /// Replaces the [placeholders](types::placeholder) among consecutive entries with the stored entries.
    pub fn with_payloads(
        &self,
        entries: Vec<EntryResponder<Types>>,
    ) -> impl Stream<Item = io::Result<EntryResponder<Types>>> + Send {
        let end = entries.last().map_or(0, |(entry, _)| entry.log_id.index + 1);
        let state = (entries.into_iter(), Vec::<RaftLogEntry>::new().into_iter());

        stream::try_unfold(state, move |(mut entries, mut loaded)| async move {
            let Some((mut entry, responder)) = entries.next() else { return Ok(None) };
            if types::is_placeholder(&entry) {
                let id = entry.log_id;
                if loaded.as_slice().last().is_none_or(|last| last.log_id.index < id.index) {
                    loaded = self.read(id.index, end, Some(APPLY_BYTES)).await?.into_iter();
                }
                let stored = loaded.find(|stored| stored.log_id == id);
                entry = stored.ok_or_else(|| io::Error::other(format!("the log lacks the committed entry {id}")))?;
            }
            Ok(Some(((entry, responder), (entries, loaded))))
        })
    }

    async fn read(&self, from: u64, to: u64, max_bytes: Option<usize>) -> io::Result<Vec<RaftLogEntry>> {
        let entries = if self.log.is_cached(from) {
            self.log.read(from, to, max_bytes)?
        } else {
            let log = self.log.clone();
            self.lane.run(move || log.read(from, to, max_bytes)).await?
        };
        entries.into_iter().map(types::entry).collect()
    }
}

fn half_open(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<RaftLogEntry>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let Range { start, end } = half_open(&range);
        self.read(start, end, None).await
    }

    /// openraft calls this only for the entries that it will pass to the state machine.
    async fn entries_stream<R>(&mut self, range: R) -> impl Stream<Item = io::Result<RaftLogEntry>> + OptionalSend
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        stream::iter(match self.prefetch(half_open(&range)).await {
            Ok(entries) => entries.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        })
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.log.ballot().map(types::vote))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<RaftLogEntry>> {
        self.read(start, end, Some(READ_BYTES)).await
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let state = self.log.state();
        Ok(LogState { last_purged_log_id: state.purged.map(types::log_id), last_log_id: state.last.map(types::log_id) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    /// openraft's core does nothing else during this call, so a new leader would be silent for a sync. The mark that a
    /// durable vote has won promises nothing new, and is therefore only queued, ahead of the winner's entries.
    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let ballot = types::ballot(vote);
        let is_promised = self.log.ballot() == Some(Ballot { committed: false, ..ballot });

        let saved = self.log.save_ballot(ballot);
        if ballot.committed && (is_promised || PlantedBug::LeaderUnsynced.is_planted()) {
            return saved.now_or_never().unwrap_or(Ok(()));
        }
        saved.await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.log.save_committed(committed.as_ref().map(types::position));
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.log.state().committed.map(types::log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftLogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<_> = entries.into_iter().map(|entry| types::log_entry(&entry)).collect();
        for entry in &entries {
            self.commits.appended(entry.position);
            if types::is_membership(entry) {
                self.commits.membership_appended(entry.position);
                self.memberships.lock().insert(entry.position.index);
            }
            self.format.need_on(&self.lane, types::format(entry)).await?;
        }
        self.log.append(entries, |result| callback.io_completed(result));
        Ok(())
    }

    /// Durable on return, because a snapshot that replaces the truncated entries goes to other files and could
    /// otherwise become durable first.
    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        self.log.truncate_after(last_log_id.as_ref().map(types::position));
        self.log.flushed().await
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.log.purge(types::position(&log_id));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
