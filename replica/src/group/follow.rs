//! Handles a leader's appends, and answers its heartbeats without waiting for the disk.
//!
//! openraft answers an empty append only after its ballot and the preceding entry are synced. A success makes two claims: the follower
//! knows no higher ballot, and it has synced the leader's log up to the preceding entry. The first needs no disk. The
//! second is already proven if the follower has made it before.

use futures::FutureExt;
use holdfast_wire::error::CallError;
use holdfast_wire::planted::PlantedBug;
use openraft::raft::AppendEntriesRequest;
use tokio::task::unconstrained;
use tokio::time::Instant;

use super::RaftGroup;
use crate::log::GroupLog;
use crate::position::{Ballot, Position};
use crate::protocol::Appended;
use crate::raft::types::{Types, ballot, position};

/// A leader's ballot and the end of its entries, both of which are on this member's disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct SyncedPrefix {
    leader: Ballot,
    last: Option<Position>,
}

impl SyncedPrefix {
    /// What a log without pending writes proves.
    pub fn recover(log: &GroupLog) -> Self {
        let leader = log.ballot().unwrap_or_default();
        Self { leader, last: log.state().last.filter(|last| (last.term, last.node) == leader.rank()) }
    }

    fn covers(&self, leader: Ballot, previous: Position) -> bool {
        let is_same_leader = leader.rank() == self.leader.rank() || PlantedBug::HeartbeatOtherLeader.is_planted();
        is_same_leader && (Some(previous) <= self.last || PlantedBug::HeartbeatUnsynced.is_planted())
    }
}

impl RaftGroup {
    /// Handles an `AppendEntries` request from a leader.
    pub(crate) async fn append(&self, request: AppendEntriesRequest<Types>) -> Result<Appended, CallError> {
        *self.heard.lock() = Instant::now();
        self.commits.leader_committed(request.leader_commit.map_or(0, |committed| committed.index));

        let leader = ballot(&request.vote);
        let is_current = || self.log.ballot().is_none_or(|newest| leader.rank() >= newest.rank());
        if is_current() {
            // In this order, a concurrent vote either sees the renewed lease or is seen here.
            self.timers.hear_leader(leader);
            if self.open_votes.challenge(leader) && !PlantedBug::HeartbeatDeposed.is_planted() {
                return Err(CallError::unavailable("a vote for a later candidate is being decided"));
            }
        }

        let previous = request.prev_log_id.as_ref().map(position);
        let last = request.entries.last().map(|entry| position(&entry.log_id)).or(previous);
        let needs_no_sync = (request.entries.is_empty() || PlantedBug::EntriesAsHeartbeat.is_planted())
            && (is_current() || PlantedBug::HeartbeatDeposed.is_planted())
            && previous.is_none_or(|previous| self.synced.lock().covers(leader, previous));
        if needs_no_sync && !PlantedBug::HeartbeatWaits.is_planted() {
            // One poll queues the ballot and the commit index. If the queue is full, the next heartbeat repeats them.
            let Some(response) = unconstrained(self.raft.append_entries(request)).now_or_never() else {
                return Ok(Appended::Success);
            };
            return Ok(Appended::new(response.map_err(CallError::unavailable)?, last));
        }

        let response = self.raft.append_entries(request).await.map_err(CallError::unavailable)?;
        let response = Appended::new(response, last);
        if response == Appended::Success {
            self.note_synced(leader, last);
        }
        Ok(response)
    }

    /// Keeps a request from committing anything. Reads still learn how far this log is behind.
    pub(crate) fn withhold_commit(&self, request: &mut AppendEntriesRequest<Types>) {
        self.commits.leader_committed(request.leader_commit.take().map_or(0, |committed| committed.index));
    }

    /// Records that openraft has acknowledged the log of `leader` up to `last`.
    pub(crate) fn note_synced(&self, leader: Ballot, last: Option<Position>) {
        let mut synced = self.synced.lock();
        if (leader.rank(), last) > (synced.leader.rank(), synced.last) {
            *synced = SyncedPrefix { leader, last };
        }
    }
}
