//! What is known about one missing blob, and the summary of many that a report needs.

use std::collections::BTreeSet;

use holdfast_wire::heartbeat::UnreadableBlobs;
use holdfast_wire::id::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

use super::RepairOutcome;
use crate::protocol::{CustodyReport, UnreadableReport};

/// What is known about a missing or corrupt blob. This is the value of a row in the index's backlog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lack {
    /// The index of the entry from which on it is missing; 0 if that is unknown.
    pub(super) at: u64,
    /// The file exists but fails verification.
    pub(super) corrupt: bool,
    /// The outcome of the last attempt.
    pub(super) last: RepairOutcome,
    /// The result of the last [survey](crate::custody::survey).
    pub(super) dispensable: BTreeSet<NodeId>,
}

impl Lack {
    pub(super) const UNKNOWN: Self = Self::since(0);

    pub(super) const fn since(at: u64) -> Self {
        Self { at, corrupt: false, last: RepairOutcome::Expected, dispensable: BTreeSet::new() }
    }
}

/// The summary of a set of missing blobs. Its counts are exact. After a removal the rest may be too pessimistic.
#[derive(Clone, Debug, Default)]
pub(super) struct Shortfall {
    lost: Missing,
    unreachable: Missing,
    others: Missing,
    /// The nodes that are dispensable for all lost and unreachable blobs; `None` if there are none of those.
    dispensable: Option<BTreeSet<NodeId>>,
}

/// Blobs of one kind.
#[derive(Clone, Copy, Debug, Default)]
struct Missing {
    count: u64,
    /// None of them is missing before this entry; `None` if there are none.
    from: Option<u64>,
}

impl Missing {
    fn add(&mut self, other: Self) {
        self.count += other.count;
        self.from = self.from.into_iter().chain(other.from).min();
    }

    /// Lowers a log index to one up to which none of them is missing.
    fn limit(self, index: u64) -> u64 {
        self.from.map_or(index, |from| index.min(from.saturating_sub(1)))
    }
}

impl Shortfall {
    /// This many blobs of which nothing is known.
    pub fn unknown(count: u64) -> Self {
        Self { others: Missing { count, from: (count > 0).then_some(0) }, ..Self::default() }
    }

    pub fn count(&self) -> u64 {
        self.lost.count + self.unreachable.count + self.others.count
    }

    /// Whether any of the blobs is lost or unreachable.
    pub fn has_verdicts(&self) -> bool {
        self.lost.count + self.unreachable.count > 0
    }

    pub fn add(&mut self, lack: &Lack) {
        self.kind_of(lack).add(Missing { count: 1, from: Some(lack.at) });
        if lack.last >= RepairOutcome::Unreachable {
            self.narrow(&lack.dispensable);
        }
    }

    pub fn remove(&mut self, lack: &Lack) {
        let kind = self.kind_of(lack);
        kind.count = kind.count.saturating_sub(1);
        kind.from = kind.from.filter(|_| kind.count > 0);
        if !self.has_verdicts() {
            self.dispensable = None;
        }
    }

    pub fn merge(&mut self, other: &Self) {
        self.lost.add(other.lost);
        self.unreachable.add(other.unreachable);
        self.others.add(other.others);
        if let Some(nodes) = &other.dispensable {
            self.narrow(nodes);
        }
    }

    /// The report of a member that lacks these blobs and has applied its log up to `applied`.
    pub fn report(self, group: GroupId, applied: u64) -> CustodyReport {
        let reachable_to = self.others.limit(applied);
        let obtainable_to = self.unreachable.limit(reachable_to);
        let (whole_to, missing) = (self.lost.limit(obtainable_to), self.count());
        let (lost, unreachable) = (self.lost.count, self.unreachable.count);
        let blobs = UnreadableBlobs { group, lost, unreachable, obtainable_to, reachable_to };
        let mut report = CustodyReport { whole_to, obtainable_to, missing, ..CustodyReport::default() };
        report.unreadable.0 = self.dispensable.map(|dispensable| UnreadableReport { blobs, dispensable });
        report
    }

    fn kind_of(&mut self, lack: &Lack) -> &mut Missing {
        match lack.last {
            RepairOutcome::Lost => &mut self.lost,
            RepairOutcome::Unreachable => &mut self.unreachable,
            RepairOutcome::Settled | RepairOutcome::Expected | RepairOutcome::Failed => &mut self.others,
        }
    }

    fn narrow(&mut self, nodes: &BTreeSet<NodeId>) {
        self.dispensable.get_or_insert_with(|| nodes.clone()).retain(|node| nodes.contains(node));
    }
}
