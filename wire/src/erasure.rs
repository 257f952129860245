//! Erasure coding: each voter of a shard reduces its copy of a blob to a fragment, so that any majority of the voters
//! can rebuild the blob. The root group holds the switch, and each shard its seats and the code of each blob.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::{GroupId, NodeId};

/// The fewest voters with which a shard can be coded.
pub const VOTERS_MIN: usize = 3;
/// The most voters with which a shard can be coded, and the number of seats.
pub const VOTERS_MAX: usize = 7;

/// A member's place in the code, from 0 to 6. It says which fragment of each blob the member keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Seat(pub u8);

/// The number of fragments that rebuild a blob, `k`. With 1, every voter keeps a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CodeWidth(pub u8);

impl CodeWidth {
    pub const COPIES: Self = Self(1);

    /// The code of a shard with this many voters: a majority of them. `None` if such a shard cannot be coded.
    pub fn for_voters(voters: usize) -> Option<Self> {
        (VOTERS_MIN..=VOTERS_MAX).contains(&voters).then_some(Self((voters / 2 + 1) as u8))
    }

    pub fn is_coded(self) -> bool {
        self > Self::COPIES
    }
}

impl Default for CodeWidth {
    fn default() -> Self {
        Self::COPIES
    }
}

/// Which fragment of a blob a file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FragmentKind {
    pub k: CodeWidth,
    pub seat: Seat,
}

impl FragmentKind {
    /// Whether some shard can call for this fragment.
    pub fn is_valid(self) -> bool {
        self.k.is_coded() && usize::from(self.k.0) <= VOTERS_MAX / 2 + 1 && usize::from(self.seat.0) < VOTERS_MAX
    }
}

/// The cluster's switch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureSetting {
    pub enabled: bool,
    /// When it was last changed, in Unix milliseconds; 0 if never.
    pub since_ms: u64,
}

/// The referenced blobs of one code.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CodedUsage {
    pub blobs: u64,
    /// Their length in bytes, before coding.
    pub bytes: u64,
}

/// A shard's coding state. The default is that of a shard which keeps only copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardCoding {
    /// The seat of each member. A learner may share the seat of the voter that it replaces.
    pub seats: BTreeMap<NodeId, Seat>,
    /// The log index of the last entry that changed the seats or the code of a blob.
    pub changed: u64,
    /// By code, without copies and without empty entries.
    pub coded: BTreeMap<CodeWidth, CodedUsage>,
}

/// How one member stores a shard that has seats or is about to get them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardStorage {
    pub group: GroupId,
    pub coding: ShardCoding,
    /// The size of the coded blobs of which this member still has a whole copy, in bytes.
    pub unreduced_bytes: u64,
    /// Only from the leader: why it does not code or decode at present.
    pub waiting: Option<CodingWait>,
    /// Only from the leader, while the switch is on: it has walked the whole shard, and no blob waits to be coded.
    pub caught_up: bool,
}

impl ShardStorage {
    /// The bytes that this member's disk holds of a shard whose objects have `bytes`.
    pub fn stored_bytes(&self, bytes: u64) -> u64 {
        let saved = self.coding.coded.iter().map(|(k, usage)| {
            let saved_of = |bytes: u64| bytes - bytes / u64::from(k.0.max(1));
            saved_of(usage.bytes.saturating_sub(self.unreduced_bytes))
        });
        bytes.saturating_sub(saved.sum())
    }
}

/// What keeps a shard's leader from coding or decoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CodingWait {
    /// This voter does not respond.
    Away(NodeId),
    /// The shard has fewer than [`VOTERS_MIN`] or more than [`VOTERS_MAX`] voters.
    VoterCount,
    /// Its members are being changed, or it is being split.
    Changing,
    /// This voter's disk is too full to turn fragments back into copies.
    DiskFull(NodeId),
    /// The shard map asks for fewer voters, which the fragments do not allow.
    FewerVoters,
}

/// The reason why the root group rejects a change to the switch or to the number of voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ErasureRefusal {
    /// A connected process is too old to read the record.
    #[error("{0}")]
    TooEarly(String),
    #[error("erasure coding needs {VOTERS_MIN} to {VOTERS_MAX} voters in every shard, but one has {0}")]
    VoterCount(u8),
    #[error("a shard would have fewer voters, and too few fragments would be left; add a node first")]
    FewerVoters,
    #[error("the replication factor can only be raised, and it is {0} already")]
    OnlyUpwards(u8),
    #[error("a replication factor of {wanted} needs as many nodes that are not draining, but there are {nodes}")]
    TooFewNodes { wanted: u8, nodes: u8 },
    #[error("the replication factor can be at most {VOTERS_MAX}")]
    TooManyReplicas,
}

impl fmt::Display for Seat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
