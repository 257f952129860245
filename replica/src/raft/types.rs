//! The openraft type configuration, and all conversions between openraft's types and our storage and wire formats. No
//! openraft type reaches a file or a socket.
//!
//! A log payload is `0x00` (blank), `0xff` and a postcard [`MemberSets`] (membership), or a command as
//! [`Envelope`](crate::index::command::Envelope) encodes it, whose first byte is its format version, 1 to 254.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use holdfast_wire::id::NodeId;
use openraft::alias::{CommittedLeaderIdOf, LogIdOf, StoredMembershipOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::vote::RaftVote;
use openraft::{EntryPayload, Membership};
use serde::{Deserialize, Serialize};

use crate::index::command::CommandOutcome;
use crate::log::LogEntry;
use crate::position::{Ballot, Position};

openraft::declare_raft_types!(
    /// The Raft types of this project.
    pub Types:
        D = Proposal,
        R = CommandOutcome,
        NodeId = u64,
        Node = (),
        AsyncRuntime = openraft_rt_tokio::TokioRuntime,
);

pub type LogId = LogIdOf<Types>;
pub type Vote = VoteOf<Types>;
pub type RaftLogEntry = openraft::alias::EntryOf<Types>;
/// A membership and its log position.
pub type StoredMembership = StoredMembershipOf<Types>;
/// Identifies a leadership by term and node.
pub type LeaderId = CommittedLeaderIdOf<Types>;

const BLANK: u8 = 0x00;
const MEMBERSHIP: u8 = 0xff;

/// A command on its way through the log: the bytes of an [`Envelope`](crate::index::command::Envelope).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal(pub Bytes);

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.0.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The stored representation of a membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSets {
    /// The log position of the membership; `None` before the first one.
    pub position: Option<Position>,
    /// One set of voters, or several during a joint membership change.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// All nodes that receive the log: voters and learners.
    pub nodes: BTreeSet<NodeId>,
}

impl MemberSets {
    pub fn encode(&self) -> Bytes {
        postcard::to_vec(self).expect("a membership is always encodable").into()
    }

    /// Decodes a membership. Empty input is the empty membership.
    pub fn decode(bytes: &[u8]) -> io::Result<Self> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        postcard::from_bytes(bytes).map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "undecodable membership"))
    }
}

/// Converts openraft's log id to our representation.
pub fn position(id: &LogId) -> Position {
    Position { term: id.leader_id.term, node: NodeId(id.leader_id.node_id), index: id.index }
}

/// The inverse of [`position`].
pub fn log_id(position: Position) -> LogId {
    LogId::new(LeaderId { term: position.term, node_id: position.node.0 }, position.index)
}

/// Converts openraft's vote to our representation.
pub fn ballot(vote: &Vote) -> Ballot {
    Ballot { term: vote.leader_id.term, node: NodeId(vote.leader_id.node_id), committed: vote.committed }
}

/// The inverse of [`ballot`].
pub fn vote(ballot: Ballot) -> Vote {
    Vote::from_leader_id(LeaderId { term: ballot.term, node_id: ballot.node.0 }, ballot.committed)
}

/// Converts openraft's membership to our representation.
pub fn members(at: Option<Position>, membership: &Membership<u64, ()>) -> MemberSets {
    MemberSets {
        position: at,
        voters: membership.get_joint_config().iter().map(|set| set.iter().copied().map(NodeId).collect()).collect(),
        nodes: membership.nodes().map(|(id, ())| NodeId(*id)).collect(),
    }
}

/// The inverse of [`members`].
pub fn membership(members: &MemberSets) -> io::Result<Membership<u64, ()>> {
    if members.voters.is_empty() {
        return Ok(Membership::default());
    }
    let voters = members.voters.iter().map(|set| set.iter().map(|id| id.0).collect()).collect::<Vec<BTreeSet<u64>>>();
    let nodes = members.nodes.iter().map(|id| (id.0, ())).collect::<BTreeMap<u64, ()>>();
    Membership::new(voters, nodes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()))
}

/// The membership that a state machine stored.
pub fn stored_membership(members: &MemberSets) -> io::Result<StoredMembership> {
    Ok(StoredMembership::new(members.position.map(log_id), membership(members)?))
}

/// Converts openraft's entry to our representation, without copying commands.
pub fn log_entry(entry: &RaftLogEntry) -> LogEntry {
    let payload = match &entry.payload {
        EntryPayload::Blank => return blank(position(&entry.log_id)),
        EntryPayload::Normal(proposal) => proposal.0.clone(),
        EntryPayload::Membership(membership) => {
            let members = members(Some(position(&entry.log_id)), membership).encode();
            let mut bytes = BytesMut::with_capacity(1 + members.len());
            bytes.put_u8(MEMBERSHIP);
            bytes.put_slice(&members);
            bytes.freeze()
        }
    };
    LogEntry { position: position(&entry.log_id), payload }
}

/// An entry without content.
pub fn blank(position: Position) -> LogEntry {
    LogEntry { position, payload: Bytes::from_static(&[BLANK]) }
}

/// Stands for the entry at `position`, whose payload has not been read. No real command is empty.
pub fn placeholder(position: Position) -> RaftLogEntry {
    RaftLogEntry::new(log_id(position), EntryPayload::Normal(Proposal(Bytes::new())))
}

pub fn is_placeholder(entry: &RaftLogEntry) -> bool {
    matches!(&entry.payload, EntryPayload::Normal(proposal) if proposal.0.is_empty())
}

/// Whether an entry of the log is a membership.
pub fn is_membership(entry: &LogEntry) -> bool {
    entry.payload.first() == Some(&MEMBERSHIP)
}

/// The [format version](crate::format) that a log entry requires.
pub fn format(entry: &LogEntry) -> u32 {
    entry.payload.first().filter(|first| **first != MEMBERSHIP).map_or(1, |format| (*format).into())
}

/// Converts a log entry to the state machine's input.
pub fn applied(entry: &LogEntry) -> crate::index::CommittedEntry<'_> {
    match entry.payload.first() {
        Some(&BLANK) | None => crate::index::CommittedEntry::Blank,
        Some(&MEMBERSHIP) => crate::index::CommittedEntry::Membership(entry.payload.slice(1..)),
        Some(_) => crate::index::CommittedEntry::Command(&entry.payload),
    }
}

/// The inverse of [`log_entry`].
pub fn entry(entry: LogEntry) -> io::Result<RaftLogEntry> {
    let payload = match entry.payload.first() {
        Some(&BLANK) => EntryPayload::Blank,
        Some(&MEMBERSHIP) => EntryPayload::Membership(membership(&MemberSets::decode(&entry.payload[1..])?)?),
        Some(_) => EntryPayload::Normal(Proposal(entry.payload)),
        None => return Err(io::Error::new(io::ErrorKind::InvalidData, "log entry has no payload")),
    };
    Ok(RaftLogEntry::new(log_id(entry.position), payload))
}
