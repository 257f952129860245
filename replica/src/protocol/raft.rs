//! The heads of Raft messages. `raft::message` converts them from and to openraft's types.

use bytes::Bytes;
use holdfast_wire::id::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

use crate::position::{Ballot, Position};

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

/// What a follower has seen of its group's appends with entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendProgress {
    /// The payload bytes that have arrived since the member started.
    pub received: u64,
    /// The number of appends that are complete, and wait for the disk.
    pub storing: u32,
}

impl AppendProgress {
    /// Whether nothing has arrived or was being stored since `earlier`.
    pub fn is_idle_since(self, earlier: Self) -> bool {
        self == earlier && self.storing == 0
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

/// The response to [`VoteQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteReply {
    /// The highest vote that this member knows.
    pub ballot: Ballot,
    pub granted: bool,
    /// This member's last entry.
    pub last: Option<Position>,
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
    /// The membership at that entry (`raft::types::MemberSets`).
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
