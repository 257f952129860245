//! The wire format of Raft messages: a postcard head, followed by the entry payloads as raw bytes.

use bytes::{Bytes, BytesMut};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, TransferLeaderRequest, VoteRequest, VoteResponse};
use serde::{Deserialize, Serialize};

use super::types::{self, Types};
use crate::log::LogEntry;
use crate::position::{Ballot, Position};

/// The path of [`Append`].
pub const APPEND: &str = "/raft/append";
/// The path of [`VoteQuery`].
pub const VOTE: &str = "/raft/vote";
/// The path of [`SnapshotHead`].
pub const SNAPSHOT: &str = "/snapshot";
/// The path of [`LeadershipTransfer`].
pub const TRANSFER: &str = "/raft/transfer";
/// The path of [`RoundRequest`].
pub const ROUND: &str = "/raft/round";

/// Entries, or a heartbeat. The payload holds the entries' bytes back to back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Append {
    pub group: GroupId,
    /// The leader's vote.
    pub ballot: Ballot,
    /// The entry that precedes the first one in `entries`.
    pub previous: Option<Position>,
    /// The leader's commit position.
    pub committed: Option<Position>,
    /// The position and length in bytes of each entry.
    pub entries: Vec<(Position, u32)>,
}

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

/// The response to [`Append`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Appended {
    /// All entries are on disk.
    Success,
    /// The entries up to this position are on disk.
    Partial(Option<Position>),
    /// The follower's log does not contain the preceding entry.
    Conflict,
    /// This member knows a higher vote.
    HigherVote(Ballot),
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

/// A vote or pre-vote request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteQuery {
    pub group: GroupId,
    /// Whether this is a pre-vote, which changes no state.
    pub pre: bool,
    /// The candidate's vote.
    pub ballot: Ballot,
    /// The candidate's last entry.
    pub last: Option<Position>,
    /// The election follows a leader transfer, so voters do not wait for the leader's lease to expire.
    pub transfer: bool,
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

/// The response to [`VoteQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteReply {
    /// The highest vote that this member knows.
    pub ballot: Ballot,
    pub granted: bool,
    /// This member's last entry.
    pub last: Option<Position>,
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

/// The head of a snapshot; row chunks follow, framed as in [`holdfast_wire::frame`]. Answered with the receiver's
/// [`Ballot`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotHead {
    pub group: GroupId,
    /// The leader's vote.
    pub ballot: Ballot,
    /// The last entry that the snapshot includes.
    pub applied: Position,
    /// The membership at that entry ([`types::MemberSets`]).
    pub members: Bytes,
    /// The rolling state hash at that entry.
    pub hash: u64,
}

/// A leader transfer request. The response is `()`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeadershipTransfer {
    pub group: GroupId,
    /// The leader's vote.
    pub ballot: Ballot,
    /// The intended new leader.
    pub to: NodeId,
    /// The leader's last entry.
    pub last: Option<Position>,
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

/// A batch of read confirmation queries about groups that both nodes are members of. The response has one
/// [`RoundResponse`] for each query, in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoundRequest {
    pub from: NodeId,
    /// One query for each group.
    pub questions: Vec<RoundQuery>,
}

/// Asks whether the receiver's latest vote is also for `leader` in `term`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoundQuery {
    pub group: GroupId,
    /// The sender's term.
    pub term: u64,
    /// The node that the sender considers the leader of that term.
    pub leader: NodeId,
}

/// The response to a [`RoundQuery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoundResponse {
    /// The receiver has a different vote, is not a member, or could not respond in time.
    No,
    /// The receiver has the same vote, and reports the extent of its log.
    Same(Extent),
    /// The receiver is that leader, has confirmed its quorum, and returns the read index.
    Index(u64),
}

/// How far a member's log reaches, and which membership it uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// The last log index, committed or not.
    pub last: u64,
    /// The log position of the newest membership; `None` while that is uncertain.
    pub members: Option<Position>,
}
