//! Positions in a shard's log that stay unique although a rollback uses its indexes and terms again. Pure.
//!
//! Every leader begins a run before its first change. A rollback needs a restart, so it cuts a run short for good.
//!
//! ```text
//! run 10..=40 ─▶ run 42..=57                 what the other site has witnessed
//! run 10..=40 ─▶ run 42..=57 ─▶ run 59..     after a restart, a new leader or a split
//! run 10..=40 ─▶ run 42..=51 ─▶ run 53..     after a rollback
//! ```

use serde::{Deserialize, Serialize};

use super::Era;
use crate::bucket::Bucket;
use crate::id::{BucketId, ClusterId};
use crate::placement::HashRange;
use crate::site::SiteMember;

/// The changes to paired buckets that one leader of a shard has made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderRun {
    pub id: RunId,
    /// The log index of its last change, or else of its start.
    pub last: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RunId {
    /// The log index at which the run began.
    pub index: u64,
    /// The time of that entry. It only tells two runs of one index apart, so the clock may be wrong.
    pub time_ms: u64,
}

impl LeaderRun {
    pub fn includes(&self, other: &Self) -> bool {
        self.id == other.id && self.last >= other.last
    }
}

/// A state that a shard has had. Both halves of a split inherit the runs, so it names a range and no group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimelinePosition {
    pub range: HashRange,
    pub run: LeaderRun,
}

/// What changes its role as one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PairScope {
    Site,
    Bucket(BucketId),
}

impl PairScope {
    pub fn of(bucket: &Bucket) -> Self {
        if SiteMember::of(bucket).is_some() { Self::Site } else { Self::Bucket(bucket.id) }
    }
}

/// Witnessed positions count only until a promotion, or until the partner is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Pairing {
    pub scope: PairScope,
    pub partner: ClusterId,
    /// The era of the scope.
    pub era: Era,
}

/// The partner's positions on which a site relies: those at which a primary has read what it sent, or those at which
/// a standby has stored what it confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessedPositions {
    pub pairing: Pairing,
    pub positions: Vec<TimelinePosition>,
}

/// A change to the [`WitnessedPositions`]. Those of a pairing that has ended are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WitnessChange {
    Add(Vec<(Pairing, TimelinePosition)>),
    /// Drops lost positions, once a repair has begun or an operator has accepted the loss.
    Forget(WitnessedPositions),
}

/// The result of looking for positions in the timelines of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimelineVerdict {
    Intact,
    Lost(Vec<TimelinePosition>),
    /// Nothing is known to be lost, but a shard has not responded.
    Unknown,
}
