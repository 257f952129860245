//! Uploads that are stored directly as fragments: their plan, the reasons for copies instead, and the two requests of a
//! gateway that sends the fragments itself.

use std::collections::BTreeMap;

use holdfast_wire::erasure::{CodeWidth, Seat};
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use serde::{Deserialize, Serialize};

use crate::format::BLOCK;

/// Whether a blob of this length is ever stored as fragments.
pub fn is_codable(len: u64) -> bool {
    len > BLOCK as u64
}

/// The fragments of an upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectPlan {
    pub k: CodeWidth,
    /// The seat of every voter.
    pub seats: BTreeMap<NodeId, Seat>,
}

impl DirectPlan {
    pub fn voters(&self) -> Vec<NodeId> {
        self.seats.keys().copied().collect()
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct PlanRequest {
    pub group: GroupId,
    pub len: u64,
}

/// An upload of which only a majority has stored its fragments.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fallback {
    pub group: GroupId,
    pub blob: BlobId,
    pub len: u64,
    /// The nodes to which fragments were sent.
    pub voters: Vec<NodeId>,
    /// Those that have stored theirs.
    pub holders: Vec<NodeId>,
    pub reason: CopyReason,
}

/// Why an upload is stored in copies although erasure coding is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyReason {
    UnknownLength,
    /// The shard has no seats yet, or too few voters.
    NoSeats,
    Moving,
    Splitting,
    VoterDown,
    OldRelease,
    DiskFull,
    /// One voter's disk is busy and much slower than those of a majority.
    SlowDisk,
    /// The shard's uploads have kept falling back.
    Cooldown,
    /// A voter did not accept its fragment in time.
    FellBehind,
    /// A voter did not sync its fragment in time.
    LateResponse,
    /// The request to a voter failed.
    VoterError,
    /// A voter did not respond when the leader counted the fragments.
    Unconfirmed,
    /// At the commit, the fragments did not fit the voters or seats, or a move or split had begun.
    ShardChanged,
}

impl CopyReason {
    /// Every reason, in the order of the variants.
    pub const ALL: [Self; 14] = [
        Self::UnknownLength,
        Self::NoSeats,
        Self::Moving,
        Self::Splitting,
        Self::VoterDown,
        Self::OldRelease,
        Self::DiskFull,
        Self::SlowDisk,
        Self::Cooldown,
        Self::FellBehind,
        Self::LateResponse,
        Self::VoterError,
        Self::Unconfirmed,
        Self::ShardChanged,
    ];

    /// The value of the `reason` metric label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::UnknownLength => "unknown_length",
            Self::NoSeats => "no_seats",
            Self::Moving => "moving",
            Self::Splitting => "splitting",
            Self::VoterDown => "voter_down",
            Self::OldRelease => "old_release",
            Self::DiskFull => "disk_full",
            Self::SlowDisk => "slow_disk",
            Self::Cooldown => "cooldown",
            Self::FellBehind => "fell_behind",
            Self::LateResponse => "late_response",
            Self::VoterError => "voter_error",
            Self::Unconfirmed => "unconfirmed",
            Self::ShardChanged => "shard_changed",
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_reason_has_its_own_position_and_label() {
        assert!(CopyReason::ALL.into_iter().enumerate().all(|(position, reason)| reason as usize == position));
        assert_eq!(BTreeSet::from(CopyReason::ALL.map(CopyReason::as_str)).len(), CopyReason::ALL.len());
    }
}
