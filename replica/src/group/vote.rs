//! Answers candidates. openraft decides and stores each vote, but whether a leader is alive is decided here.

use holdfast_wire::error::CallError;
use openraft::async_runtime::watch::WatchReceiver;

use super::RaftGroup;
use crate::raft::message::{VoteQuery, VoteReply};
use crate::raft::types::ballot;

impl RaftGroup {
    /// Handles a request for a vote or a Pre-Vote. Only a vote waits for the disk.
    pub(crate) async fn vote(&self, query: VoteQuery) -> Result<VoteReply, CallError> {
        if !self.may_vote_for(query.last) {
            let reason =
                "this node has rejoined the group, and the candidate's log ends before the point where it left";
            return Err(CallError::unavailable(reason));
        }

        let is_refused = !query.transfer && self.timers.refuses_candidate(query.pre);
        if is_refused || query.pre {
            let synced = ballot(&self.raft.server_metrics().borrow_watched().vote);
            let last = self.log.state().last;
            let granted = !is_refused && query.last >= last && query.ballot.rank() >= synced.rank();
            return Ok(VoteReply { ballot: synced, granted, last });
        }

        // The flag skips openraft's check of its own lease, and has no other effect.
        let request = VoteQuery { transfer: true, ..query }.request();
        self.raft.vote(request).await.map(VoteReply::from).map_err(CallError::unavailable)
    }
}
