//! Converts between openraft's messages and those of the [peer protocol](crate::protocol).

use bytes::{Bytes, BytesMut};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest, VoteResponse,
};

use super::types::{self, Types, Vote};
use crate::log::LogEntry;
use crate::position::Position;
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

impl Appended {
    /// Converts from openraft's response to a request whose log ends at `last`.
    pub fn new(response: AppendResult<Types>, last: Option<Position>) -> Self {
        match response.map(|accepted| accepted.as_ref().map(types::position)) {
            Ok(accepted) if accepted == last => Self::Success,
            Ok(accepted) => Self::Partial(accepted),
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(types::ballot(&vote)),
        }
    }

    /// Converts to openraft's response to `request`.
    pub fn response(self, request: &Append) -> Result<AppendResult<Types>, CallError> {
        let last = request.entries.last().map(|(position, _)| *position).or(request.previous);
        Ok(match self {
            Self::Success => Ok(last.map(types::log_id)),
            Self::Partial(accepted) => Ok(accepted.map(types::log_id)),
            Self::Conflict => {
                let reason = "a conflict was reported for an append without a preceding entry";
                let previous = request.previous.ok_or_else(|| CallError::Malformed { reason: reason.to_owned() })?;
                Err(AppendError::Conflict { log_id: types::log_id(previous), hint: None })
            }
            Self::HigherVote(ballot) => Err(AppendError::HigherVote(types::vote(ballot))),
        })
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
            transfer: request.leadership_transfer_from.is_some(),
        }
    }

    /// Converts to openraft's request, which overrides the lease that belongs to the receiver's vote `current`.
    pub fn request(&self, current: Vote) -> VoteRequest<Types> {
        let mut request = VoteRequest::new(types::vote(self.ballot), self.last.map(types::log_id));
        request.leadership_transfer_from = Some(current);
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
