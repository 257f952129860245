//! `ReadIndex`: a log index that is at or above everything acknowledged before the read arrived.
//!
//! A majority must confirm, after the read arrived, that this leader is still the last one they voted for. The
//! requesting follower and the leader both count towards that majority. With three voters, one request between two
//! nodes is therefore enough, and all waiting reads share it ([`ReadRounds`]). No clock is trusted.
//!
//! While a group has no writes, its leader need not be contacted. Every committed entry is in the log of at least one
//! member of each majority, and stays there. A follower is therefore up to date if it has applied everything in the
//! logs of a majority that includes itself. This lets a node send the queries of all its groups to the same neighbour,
//! in one request. The two must also agree on the newest membership: at least one member of a majority receives each
//! membership change before later entries can be committed without that majority.
//!
//! A write with `ack=leader` may be in the leader's log alone. The leader's read index includes it, and reads of a bucket
//! with that mode always query the leader.

use std::pin::pin;
use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::NodeId;
use holdfast_wire::race::Race;
use openraft::LinearizerOption;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::quorum::{VoterList, is_quorum, missing};
use super::round::{ReadRounds, RoundKind, SLOW_THRESHOLD};
use super::timers::RaftTimers;
use crate::log::GroupLog;
use crate::position::Position;
use crate::protocol::{Extent, RoundQuery, RoundResponse};
use crate::raft::commit_tracker::CommitTracker;
use crate::raft::machine::Raft;
use crate::raft::types::{StoredMembership, position};

/// Obtains read indexes for one group.
pub struct ReadIndex {
    raft: Raft,
    own: NodeId,
    timers: Arc<RaftTimers>,
    log: GroupLog,
    applied: watch::Receiver<u64>,
    commits: Arc<CommitTracker>,
    rounds: ReadRounds,
}

impl ReadIndex {
    pub fn new(
        own: NodeId,
        raft: Raft,
        log: GroupLog,
        applied: watch::Receiver<u64>,
        commits: Arc<CommitTracker>,
        rounds: ReadRounds,
        timers: Arc<RaftTimers>,
    ) -> Self {
        Self { raft, own, timers, log, applied, commits, rounds }
    }

    /// Obtains the read index, whether this member or another one is the leader. While `needs_leader` is true, the logs
    /// of followers do not suffice.
    pub async fn ask(&self, needs_leader: impl Fn() -> bool + Sync, deadline: Instant) -> Result<u64, CallError> {
        let leader = self.raft.server_metrics().borrow_watched().current_leader.map(NodeId);
        // Pinned, because the timeout would keep a second copy of the future.
        let asked = pin!(async {
            match leader {
                Some(leader) if leader == self.own => self.here(None).await,
                Some(leader) => match self.beside(leader, &needs_leader).await {
                    Some(index) => Ok(index),
                    None => match self.rounds.ask(leader, RoundKind::OwnRead, &self.log).await {
                        RoundResponse::Index(index) => Ok(index),
                        // Do not pass the follower's error on to the gateway, which should retry here or on another
                        // replica.
                        RoundResponse::Same(_) | RoundResponse::No => Err(CallError::NotFresh),
                    },
                },
                None => Err(CallError::NotFresh),
            }
        });
        timeout_at(deadline, asked).await.unwrap_or(Err(CallError::NotFresh))
    }

    /// Answers a query from node `from`.
    pub async fn answer(&self, from: NodeId, question: &RoundQuery) -> RoundResponse {
        let same = self.log.ballot().is_some_and(|own| (own.term, own.node) == (question.term, question.leader));
        match same {
            true if question.leader != self.own => RoundResponse::Same(self.extent(&self.membership())),
            true => {
                let index = self.here(Some(from)).await.inspect(|index| self.commits.note_awaited(*index));
                index.map_or(RoundResponse::No, RoundResponse::Index)
            }
            false => RoundResponse::No,
        }
    }

    /// The current extent of this member's log. `members` is the newest membership that it knows.
    fn extent(&self, members: &StoredMembership) -> Extent {
        let (last, ballot) = (self.log.state().last, self.log.ballot());
        // A member whose last entry comes from its current leader has everything that was committed earlier. A member
        // that rejoined the group with an empty log may lack entries until then.
        let led = last.zip(ballot).is_some_and(|(last, ballot)| (last.term, last.node) == (ballot.term, ballot.node));
        let last = last.map_or(0, |last| last.index);
        let members = members.log_id().as_ref().map(position);
        let certain =
            |members: &Position| led && self.commits.is_newest_membership(*members) && self.commits.is_complete(last);
        Extent { last, members: members.filter(certain) }
    }

    /// The read index without the leader, if this member and its neighbour are a majority and it has applied all that
    /// their logs hold.
    async fn beside(&self, leader: NodeId, needs_leader: impl Fn() -> bool) -> Option<u64> {
        let membership = self.membership();
        let own = self.extent(&membership);
        let fresh =
            |held: Extent| held.last <= *self.applied.borrow() && held.members == own.members && !needs_leader();
        let neighbour = *self.others(&membership, RoundKind::OwnRead).first()?;
        if own.members.is_none()
            || !fresh(own)
            || neighbour == leader
            || !is_quorum(membership.get_joint_config(), &[self.own, neighbour])
        {
            return None;
        }
        match timeout(SLOW_THRESHOLD, self.rounds.ask(neighbour, RoundKind::OwnRead, &self.log)).await {
            Ok(RoundResponse::Same(held)) if fresh(held) => Some(*self.applied.borrow()),
            // The neighbour has just been elected leader.
            Ok(RoundResponse::Index(index)) => Some(index),
            _ => None,
        }
    }

    /// The newest membership, committed or not.
    fn membership(&self) -> Arc<StoredMembership> {
        self.raft.server_metrics().borrow_watched().membership_config.clone()
    }

    /// The other voters, in the order in which to query them. It starts at the next node in the ring, so that the reads
    /// of all groups query the same node. Slow nodes come last.
    fn others(&self, membership: &StoredMembership, kind: RoundKind) -> VoterList {
        // openraft's `voter_ids` would build a set.
        let voters = membership.get_joint_config().iter().flatten().copied().map(NodeId);
        let mut others: VoterList = voters.filter(|voter| *voter != self.own).collect();
        others.sort_unstable_by_key(|voter| (*voter < self.own, *voter));
        others.dedup();
        let (mut quick, slow): (VoterList, VoterList) =
            others.into_iter().partition(|voter| !self.rounds.is_slow(*voter, kind));
        quick.extend(slow);
        quick
    }

    /// The read index, if this member is the leader. `with` is a voter that has just confirmed this leader and term.
    async fn here(&self, with: Option<NodeId>) -> Result<u64, CallError> {
        let Some(ballot) = self.log.ballot().filter(|ballot| ballot.node == self.own) else {
            return Err(CallError::NotLeader { leader: None });
        };
        let Some(index) = self.commits.read_index(ballot.term, ballot.node) else {
            return Box::pin(self.by_heartbeats()).await;
        };
        let membership = self.membership();
        let sets = membership.get_joint_config();
        let mut have: VoterList = [self.own].into_iter().chain(with).collect();
        if is_quorum(sets, &have) {
            return Ok(index);
        }

        let kind = if with.is_some() { RoundKind::Nested } else { RoundKind::OwnRead };
        // The follower's round has queries of other groups too, which would wait for this one's timeout.
        if kind == RoundKind::Nested && !self.timers.has_quorum() {
            return Err(CallError::NotFresh);
        }

        let others = self.others(&membership, kind);
        let Some(first) = missing(sets, &have, &others) else { return Err(CallError::NotFresh) };
        let mut waiting: VoterList = others.into_iter().filter(|voter| !first.contains(voter)).collect();
        let ask = |voter: NodeId| async move { (voter, self.rounds.ask(voter, kind, &self.log).await) };
        let mut asked: Race<'_, _> = first.into_iter().map(ask).collect();
        loop {
            tokio::select! {
                answer = asked.next() => match answer {
                    Some((voter, RoundResponse::Same(_))) => {
                        have.push(voter);
                        // This member may have voted for another candidate in the meantime.
                        let still = self.log.ballot().is_some_and(|now| (now.term, now.node) == (ballot.term, ballot.node));
                        if still && is_quorum(sets, &have) {
                            return Ok(index);
                        }
                    }
                    Some(_) => asked.extend(waiting.drain(..).map(ask)),
                    None => return Ok(Box::pin(self.by_heartbeats()).await?.max(index)),
                },
                () = sleep(SLOW_THRESHOLD), if !waiting.is_empty() => asked.extend(waiting.drain(..).map(ask)),
            }
        }
    }

    /// Falls back to openraft's own method, a round of heartbeats. Callers box it, because it is rare.
    async fn by_heartbeats(&self) -> Result<u64, CallError> {
        if self.timers.is_silent() {
            return Err(CallError::NotFresh);
        }
        // An acknowledgement requested before the read arrived proves nothing, so the maximum age is zero.
        let option = LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(self.timers.lease());
        match self.raft.get_read_linearizer(option).await {
            Ok(linearizer) => Ok(linearizer.read_log_id().index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(CallError::NotLeader { leader: forward.leader_id.map(NodeId) })
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => Err(CallError::NotFresh),
            Err(RaftError::Fatal(fatal)) => Err(CallError::Unavailable { reason: fatal.to_string() }),
        }
    }
}
