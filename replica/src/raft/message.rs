//! Converts between openraft's messages and those of the [peer protocol](crate::protocol).

use bytes::{Bytes, BytesMut};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, TransferLeaderRequest, VoteRequest, VoteResponse};

use super::types::{self, Types};
use crate::log::LogEntry;
use crate::protocol::{Append, Appended, LeadershipTransfer, VoteQuery, VoteReply};

impl Append {
    /// Converts openraft's request into a head and a payload.
    pub fn new(group: GroupId, request: &AppendEntriesRequest<Types>) -> (Self, Bytes) {
        let entries: Vec<LogEntry> = request.entries.iter().map(types::log_entry).collect();
        let head = Self {
            group,
            ballot: types::ballot(&request.vote),
            previous: request.prev_log_id.as_ref().map(types::position),
            committed: request.leader_commit.as_ref().map(types::position),
            entries: entries.iter().map(|entry| (entry.position, entry.payload.len() as u32)).collect(),
        };
        let payload = match &entries[..] {
            [] => Bytes::new(),
            [one] => one.payload.clone(),
            many => {
                let mut all = BytesMut::with_capacity(many.iter().map(|entry| entry.payload.len()).sum());
                many.iter().for_each(|entry| all.extend_from_slice(&entry.payload));
                all.freeze()
            }
        };
        (head, payload)
    }

    /// Converts back to openraft's request. The entries share the memory of `payload`.
    pub fn request(self, mut payload: Bytes) -> Result<AppendEntriesRequest<Types>, CallError> {
        let malformed = |reason: &str| CallError::Malformed { reason: reason.to_owned() };
        let mut entries = Vec::with_capacity(self.entries.len());
        for (position, len) in self.entries {
            if payload.len() < len as usize {
                return Err(malformed("the payload is shorter than the declared entry lengths"));
            }
            let entry = LogEntry { position, payload: payload.split_to(len as usize) };
            entries.push(types::entry(entry).map_err(|error| malformed(&error.to_string()))?);
        }
        Ok(AppendEntriesRequest {
            vote: types::vote(self.ballot),
            prev_log_id: self.previous.map(types::log_id),
            entries,
            leader_commit: self.committed.map(types::log_id),
        })
    }
}

impl From<AppendEntriesResponse<Types>> for Appended {
    fn from(response: AppendEntriesResponse<Types>) -> Self {
        match response {
            AppendEntriesResponse::Success => Self::Success,
            AppendEntriesResponse::PartialSuccess(upto) => Self::Partial(upto.as_ref().map(types::position)),
            AppendEntriesResponse::Conflict => Self::Conflict,
            AppendEntriesResponse::HigherVote(vote) => Self::HigherVote(types::ballot(&vote)),
        }
    }
}

impl From<Appended> for AppendEntriesResponse<Types> {
    fn from(appended: Appended) -> Self {
        match appended {
            Appended::Success => Self::Success,
            Appended::Partial(upto) => Self::PartialSuccess(upto.map(types::log_id)),
            Appended::Conflict => Self::Conflict,
            Appended::HigherVote(ballot) => Self::HigherVote(types::vote(ballot)),
        }
    }
}

impl VoteQuery {
    /// Converts from openraft's request.
    pub fn new(group: GroupId, pre: bool, request: &VoteRequest<Types>) -> Self {
        Self {
            group,
            pre,
            ballot: types::ballot(&request.vote),
            last: request.last_log_id.as_ref().map(types::position),
            transfer: request.leadership_transfer,
        }
    }

    /// Converts to openraft's request.
    pub fn request(&self) -> VoteRequest<Types> {
        let mut request = VoteRequest::new(types::vote(self.ballot), self.last.map(types::log_id));
        request.leadership_transfer = self.transfer;
        request
    }
}

impl From<VoteResponse<Types>> for VoteReply {
    fn from(response: VoteResponse<Types>) -> Self {
        Self {
            ballot: types::ballot(&response.vote),
            granted: response.vote_granted,
            last: response.last_log_id.as_ref().map(types::position),
        }
    }
}

impl From<VoteReply> for VoteResponse<Types> {
    fn from(answer: VoteReply) -> Self {
        Self::new(types::vote(answer.ballot), answer.last.map(types::log_id), answer.granted)
    }
}

impl LeadershipTransfer {
    /// Converts from openraft's request.
    pub fn new(group: GroupId, request: &TransferLeaderRequest<Types>) -> Self {
        Self {
            group,
            ballot: types::ballot(request.from_leader()),
            to: NodeId(*request.to_node_id()),
            last: request.last_log_id().map(types::position),
        }
    }

    /// Converts to openraft's request.
    pub fn request(&self) -> TransferLeaderRequest<Types> {
        TransferLeaderRequest::new(types::vote(self.ballot), self.to.0, self.last.map(types::log_id))
    }
}
