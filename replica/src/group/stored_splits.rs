//! The splits that are in a shard's log, but that it has not applied.

use std::io;
use std::time::Duration;

use holdfast_wire::id::GroupId;
use holdfast_wire::placement::ShardMap;
use tokio::time::Instant;

use super::RaftGroup;
use crate::file::Lane;
use crate::index::Index;
use crate::index::command::Envelope;
use crate::log::GroupLog;
use crate::position::Position;
use crate::raft::log::READ_BYTES;

/// How long a leader gets to commit a split in the usual way.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);

/// A log entry that splits a shard.
#[derive(Clone, Copy)]
pub struct StoredSplit {
    pub position: Position,
    pub child: GroupId,
}

/// The unapplied entries of `log` that split the shard.
pub async fn read(log: &GroupLog, index: &Index, reads: &Lane) -> io::Result<Vec<StoredSplit>> {
    let [mut from, to] = [index.applied().position, log.state().last].map(|at| at.map_or(0, |at| at.index + 1));
    let mut splits = Vec::new();
    while from < to {
        let log = log.clone();
        let entries = reads.run(move || log.read(from, to, Some(READ_BYTES))).await?;
        for entry in &entries {
            let child = Envelope::split_child(&entry.payload);
            splits.extend(child.map(|child| StoredSplit { position: entry.position, child }));
        }
        from = entries.last().map_or(to, |last| last.position.index + 1);
    }
    Ok(splits)
}

impl RaftGroup {
    /// The entry of a split that an earlier leader has committed, if this leader fails to commit anything itself.
    ///
    /// A map shows a split only after it was committed, and a leader that a majority confirms afterwards has every
    /// committed entry. While its index lacks that split, its first unapplied one is therefore committed.
    pub(crate) async fn blocked_split(&self, map: &ShardMap, reads: &Lane) -> Option<StoredSplit> {
        let mapped = map.group(self.id)?.range?;
        let lacks_split = || self.index.range().is_some_and(|held| held.last > mapped.last);
        if !self.leads() || !lacks_split() {
            return None;
        }

        let ballot = self.log.ballot().filter(|ballot| ballot.node == self.own && ballot.committed)?;
        let split = *read(&self.log, &self.index, reads).await.ok()?.first()?;
        let is_uncommitted = || self.log.state().committed < Some(split.position);
        if map.group(split.child).is_none() || !is_uncommitted() || self.index.would_discard_half(split.child).ok()? {
            return None;
        }

        let deadline = Instant::now() + COMMIT_TIMEOUT;
        self.read_index(deadline).await.ok()?;
        let is_blocked = self.wait_applied(split.position.index, deadline).await.is_err() && is_uncommitted();
        (is_blocked && lacks_split() && self.log.ballot() == Some(ballot)).then_some(split)
    }

    /// Stores that a [blocked split](Self::blocked_split) is committed. This replica must have been stopped, and another
    /// may use its log and index afterwards.
    pub(crate) async fn commit_while_stopped(&self, split: StoredSplit) -> io::Result<()> {
        // The state machine drops the sender when its last apply has ended.
        let mut applied = self.applied.clone();
        while applied.changed().await.is_ok() {}

        // A snapshot may have claimed the new shard in the meantime.
        let _no_claims = self.append_gate.read().await;
        if !self.index.would_discard_half(split.child).map_err(io::Error::other)? {
            self.log.save_committed(self.log.state().committed.max(Some(split.position)));
        }

        // The next replica takes the whole log as durable.
        self.log.flushed().await
    }
}
