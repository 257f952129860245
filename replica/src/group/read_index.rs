//! ReadIndex: a log index such that everything acknowledged before the question lies at or below it.
//!
//! It takes the word of a majority, given after the question came, that this leader is still the last that they voted
//! for. The asking follower is one of that majority and the leader another: with three voters one request between
//! two nodes is the whole proof, shared by all reads that wait ([`Rounds`]). No clock is trusted.
//!
//! While nobody writes to a group, its leader need not be asked. Whatever is committed is in the log of one member at least
//! of each majority, and stays there: a follower that has applied all that a majority has in its logs, itself included, is
//! fresh. So everything that a node wants to know for its reads it asks of the same neighbour, in one request. They must
//! agree on the newest membership, too: one of a majority has heard of every change before what comes after it can be committed
//! without them.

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

use super::quorum::{is_quorum, missing};
use super::round::{QUICK, Rounds};
use crate::log::GroupLog;
use crate::position::Position;
use crate::raft::commit_tracker::CommitTracker;
use crate::raft::message::{Extent, RoundAnswer, RoundQuestion};
use crate::raft::types::{Raft, StoredMembership, position};

/// Answers with read indexes.
pub struct ReadIndex {
    raft: Raft,
    own: NodeId,
    lease: Duration,
    log: GroupLog,
    applied: watch::Receiver<u64>,
    commits: Arc<CommitTracker>,
    rounds: Rounds,
}

impl ReadIndex {
    /// For the group of `raft` and `log`; `lease` bounds how long openraft is waited for.
    pub fn new(
        own: NodeId,
        raft: Raft,
        log: GroupLog,
        applied: watch::Receiver<u64>,
        commits: Arc<CommitTracker>,
        rounds: Rounds,
        lease: Duration,
    ) -> Self {
        Self { raft, own, lease, log, applied, commits, rounds }
    }

    /// The read index, from wherever the leader is.
    pub async fn ask(&self, deadline: Instant) -> Result<u64, CallError> {
        let leader = self.raft.server_metrics().borrow_watched().current_leader.map(NodeId);
        let asked = async {
            match leader {
                Some(leader) if leader == self.own => self.here(None).await,
                Some(leader) => match self.beside(leader).await {
                    Some(index) => Ok(index),
                    None => match self.rounds.ask(leader, &self.log).await {
                        RoundAnswer::Index(index) => Ok(index),
                        // A follower's trouble with the leader is not the gateway's: it should try again or elsewhere.
                        RoundAnswer::Same(_) | RoundAnswer::No => Err(CallError::NotFresh),
                    },
                },
                None => Err(CallError::NotFresh),
            }
        };
        timeout_at(deadline, asked).await.unwrap_or(Err(CallError::NotFresh))
    }

    /// Answers `from`'s question.
    pub async fn answer(&self, from: NodeId, question: &RoundQuestion) -> RoundAnswer {
        let same = self.log.ballot().is_some_and(|own| (own.term, own.node) == (question.term, question.leader));
        match same {
            true if question.leader != self.own => RoundAnswer::Same(self.extent(&self.membership())),
            true => {
                let index = self.here(Some(from)).await.inspect(|index| self.commits.note_awaited(*index));
                index.map_or(RoundAnswer::No, RoundAnswer::Index)
            }
            false => RoundAnswer::No,
        }
    }

    /// What this member's log holds now; `members` is the newest membership that it knows of.
    fn extent(&self, members: &StoredMembership) -> Extent {
        let (last, ballot) = (self.log.state().last, self.log.ballot());
        // Whose last entry is of the leader that it follows has all that was committed before: a member that came back to a
        // group that it had left, with an empty log, has not until then.
        let led = last.zip(ballot).is_some_and(|(last, ballot)| (last.term, last.node) == (ballot.term, ballot.node));
        let last = last.map_or(0, |last| last.index);
        let members = members.log_id().as_ref().map(position);
        let certain =
            |members: &Position| led && self.commits.is_newest_membership(*members) && self.commits.is_complete(last);
        Extent { last, members: members.filter(certain) }
    }

    /// The read index without the leader, if this member and its neighbour are a majority and it has applied all that
    /// their logs hold.
    async fn beside(&self, leader: NodeId) -> Option<u64> {
        let membership = self.membership();
        let own = self.extent(&membership);
        let fresh = |held: Extent| held.last <= *self.applied.borrow() && held.members == own.members;
        let neighbour = self.others(&membership).min_by_key(|voter| self.turn(*voter))?;
        if own.members.is_none()
            || !fresh(own)
            || neighbour == leader
            || !is_quorum(membership.get_joint_config(), &[self.own, neighbour])
        {
            return None;
        }
        match timeout(QUICK, self.rounds.ask(neighbour, &self.log)).await {
            Ok(RoundAnswer::Same(held)) if fresh(held) => Some(*self.applied.borrow()),
            // It has just been elected.
            Ok(RoundAnswer::Index(index)) => Some(index),
            _ => None,
        }
    }

    /// The newest membership, committed or not.
    fn membership(&self) -> Arc<StoredMembership> {
        self.raft.server_metrics().borrow_watched().membership_config.clone()
    }

    fn others<'a>(&self, membership: &'a StoredMembership) -> impl Iterator<Item = NodeId> + use<'a> {
        let own = self.own;
        membership.voter_ids().map(NodeId).filter(move |voter| *voter != own)
    }

    /// When a voter is asked, the lowest first: from the next node in the ring on, so that reads of all groups ask the
    /// same one; slow ones last.
    fn turn(&self, voter: NodeId) -> (bool, bool, NodeId) {
        (self.rounds.is_slow(voter), voter < self.own, voter)
    }

    /// The read index, if this member leads; `with` has just said that it stands behind this leader and term.
    async fn here(&self, with: Option<NodeId>) -> Result<u64, CallError> {
        let Some(ballot) = self.log.ballot().filter(|ballot| ballot.node == self.own) else {
            return Err(CallError::NotLeader { leader: None });
        };
        let Some(index) = self.commits.read_index(ballot.term, ballot.node) else {
            return self.by_heartbeats().await;
        };
        let membership = self.membership();
        let sets = membership.get_joint_config();
        let mut have = vec![self.own];
        have.extend(with);
        if is_quorum(sets, &have) {
            return Ok(index);
        }
        let mut others: Vec<NodeId> = self.others(&membership).collect();
        others.sort_by_cached_key(|voter| self.turn(*voter));
        let Some(first) = missing(sets, &have, &others) else { return Err(CallError::NotFresh) };
        let mut waiting: Vec<NodeId> = others.into_iter().filter(|voter| !first.contains(voter)).collect();
        let ask = |voter: NodeId| async move { (voter, self.rounds.ask(voter, &self.log).await) };
        let mut asked: Race<'_, _> = first.into_iter().map(ask).collect();
        loop {
            tokio::select! {
                answer = asked.next() => match answer {
                    Some((voter, RoundAnswer::Same(_))) => {
                        have.push(voter);
                        // This member may have voted for somebody else meanwhile.
                        let still = self.log.ballot().is_some_and(|now| (now.term, now.node) == (ballot.term, ballot.node));
                        if still && is_quorum(sets, &have) {
                            return Ok(index);
                        }
                    }
                    Some(_) => asked.extend(waiting.drain(..).map(ask)),
                    None => return self.by_heartbeats().await,
                },
                () = sleep(QUICK), if !waiting.is_empty() => asked.extend(waiting.drain(..).map(ask)),
            }
        }
    }

    /// openraft's own way: a round of heartbeats.
    async fn by_heartbeats(&self) -> Result<u64, CallError> {
        // An acknowledgement that was sent for before the question came proves nothing: zero age.
        let option = LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(self.lease);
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
