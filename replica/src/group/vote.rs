//! Answers candidates. openraft decides and stores each vote, but whether a leader is alive is decided here.

use holdfast_wire::error::CallError;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;

use super::RaftGroup;
use crate::position::Ballot;
use crate::protocol::{VoteQuery, VoteReply};
use crate::raft::types::ballot;

/// The votes that are being decided. One that has passed the check of the lease must prevent the lease's renewal.
#[derive(Default)]
pub struct OpenVotes(Mutex<Vec<Ballot>>);

impl OpenVotes {
    pub fn challenge(&self, leader: Ballot) -> bool {
        self.0.lock().iter().any(|candidate| candidate.rank() > leader.rank())
    }

    fn open(&self, candidate: Ballot) -> OpenVote<'_> {
        self.0.lock().push(candidate);
        OpenVote { votes: self, candidate }
    }
}

struct OpenVote<'a> {
    votes: &'a OpenVotes,
    candidate: Ballot,
}

impl Drop for OpenVote<'_> {
    fn drop(&mut self) {
        let mut votes = self.votes.0.lock();
        if let Some(at) = votes.iter().position(|candidate| *candidate == self.candidate) {
            votes.swap_remove(at);
        }
    }
}

impl RaftGroup {
    /// Handles a request for a vote or a Pre-Vote. Only a vote waits for the disk.
    pub(crate) async fn vote(&self, query: VoteQuery) -> Result<VoteReply, CallError> {
        if !self.may_vote_for(query.last) {
            let reason =
                "this node has rejoined the group, and the candidate's log ends before the point where it left";
            return Err(CallError::unavailable(reason));
        }

        let _open = (!query.pre).then(|| self.open_votes.open(query.ballot));
        let is_refused = !query.transfer && self.timers.refuses_candidate(query.pre);
        if is_refused || query.pre {
            let synced = ballot(&self.raft.server_metrics().borrow_watched().vote);
            let last = self.log.state().last;
            let granted = !is_refused && query.last >= last && query.ballot.rank() >= synced.rank();
            return Ok(VoteReply { ballot: synced, granted, last });
        }

        // Our lease has been checked, so openraft's is overridden. The vote in the metrics would lag by a sync.
        let current = self.raft.with_raft_state(|state| *state.vote_ref()).await.map_err(CallError::unavailable)?;
        let request = query.request(current);
        self.raft.vote(request).await.map(VoteReply::from).map_err(CallError::unavailable)
    }
}
