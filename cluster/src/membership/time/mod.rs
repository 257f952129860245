//! Cluster time: what the clocks of a majority of the machines show. `docs/internals/time.md` has the rules.

mod reading;
mod vote;

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::id::NodeId;
use holdfast_wire::seam::{Clock, TimeBounds};
use parking_lot::RwLock;
use tokio::time::Instant;

use super::{KnownNode, Membership, MembershipView};

pub(super) use reading::{ClockReading, DELAY_MAX};
pub use vote::{ClusterTime, NodeClock, ShownTime};

/// Clocks that differ by no more than this agree.
pub const TOLERANCE_MS: u64 = 30_000;
/// A smaller difference between two clocks may be an error of measurement.
pub const PRECISION_MS: u64 = 5_000;
/// An agreement is reused for this long, so that a request costs no work for each node.
const REUSE: Duration = Duration::from_millis(100);

/// The cluster time as one process knows it. As a [`Clock`], it is the process's own unless a majority contradicts that.
pub struct ClusterClock {
    membership: Arc<Membership>,
    agreement: RwLock<Option<Agreement>>,
}

/// The time of the majority and that of the own clock, at one instant.
#[derive(Clone, Copy)]
struct Agreement {
    at: Instant,
    agreed_ms: u64,
    own_ms: u64,
}

impl Agreement {
    /// Returns `None` if the agreement is too old, or the own clock has jumped.
    fn advanced_to(self, now: Instant, own_ms: u64) -> Option<u64> {
        let passed_ms = own_ms.checked_sub(self.own_ms)?;
        let age = now.duration_since(self.at).max(Duration::from_millis(passed_ms));
        (age < REUSE).then_some(self.agreed_ms + passed_ms)
    }
}

impl ClusterClock {
    pub fn new(membership: Arc<Membership>) -> Self {
        Self { membership, agreement: RwLock::default() }
    }

    pub fn time(&self) -> ClusterTime {
        self.time_at(self.own_ms())
    }

    /// How many of `nodes` are known to have a clock that agrees with `time_ms`.
    pub fn count_agreeing(&self, nodes: &[NodeId], time_ms: u64) -> usize {
        let view = self.membership.view();
        let times = nodes.iter().filter_map(|node| shown_by(view.node(*node)?, Instant::now(), self.own_ms()));
        times.filter(|shown| shown.unix_ms.abs_diff(time_ms) <= TOLERANCE_MS).count()
    }

    /// Describes the error of the process's own clock, if a majority, or every side of a dispute, disagrees with it.
    pub fn own_error(&self) -> Option<String> {
        let own_ms = self.own_ms();
        let nearest_ms = match self.time_at(own_ms) {
            ClusterTime::Agreed(agreed_ms) => agreed_ms,
            ClusterTime::Disputed(bounds) => own_ms.clamp(bounds.earliest_ms, bounds.latest_ms),
            ClusterTime::Unconfirmed(_) => return None,
        };

        let error_ms = own_ms.abs_diff(nearest_ms);
        let direction = if own_ms > nearest_ms { "ahead of" } else { "behind" };
        (error_ms > TOLERANCE_MS)
            .then(|| format!("the clock of this machine is {} s {direction} the cluster time", error_ms / 1000))
    }

    fn own_ms(&self) -> u64 {
        self.membership.shared.seams.clock.unix_millis()
    }

    fn time_at(&self, own_ms: u64) -> ClusterTime {
        let now = Instant::now();
        let reused = self.agreement.read().and_then(|agreement| agreement.advanced_to(now, own_ms));
        if let Some(agreed_ms) = reused {
            return ClusterTime::Agreed(agreed_ms);
        }

        let time = count_votes(&self.membership.view(), now, own_ms);
        if let ClusterTime::Agreed(agreed_ms) = time {
            *self.agreement.write() = Some(Agreement { at: now, agreed_ms, own_ms });
        }
        time
    }
}

impl Clock for ClusterClock {
    fn unix_millis(&self) -> u64 {
        let own_ms = self.own_ms();
        match self.time_at(own_ms) {
            ClusterTime::Agreed(agreed_ms) if agreed_ms.abs_diff(own_ms) > PRECISION_MS => agreed_ms,
            _ => own_ms,
        }
    }

    fn doubt(&self) -> Option<TimeBounds> {
        let own_ms = self.own_ms();
        let known = match self.time_at(own_ms) {
            ClusterTime::Agreed(_) => return None,
            ClusterTime::Unconfirmed(time_ms) if time_ms.abs_diff(own_ms) <= TOLERANCE_MS => return None,
            ClusterTime::Unconfirmed(time_ms) => TimeBounds { earliest_ms: time_ms, latest_ms: time_ms },
            ClusterTime::Disputed(bounds) => bounds,
        };
        Some(TimeBounds { earliest_ms: known.earliest_ms.min(own_ms), latest_ms: known.latest_ms.max(own_ms) })
    }
}

fn count_votes(view: &MembershipView, now: Instant, own_ms: u64) -> ClusterTime {
    let clocks = view.layout().nodes.iter().map(|info| NodeClock {
        address: &info.address,
        domain: view.domain(info.id),
        shown: view.node(info.id).and_then(|node| shown_by(node, now, own_ms)),
    });

    match ClusterTime::of(&clocks.collect::<Vec<_>>(), TOLERANCE_MS) {
        // A starting node may know only the founders of a cluster that has grown since.
        Some(ClusterTime::Agreed(time_ms)) if view.layout().version == 0 => ClusterTime::Unconfirmed(time_ms),
        Some(time) => time,
        None => ClusterTime::Unconfirmed(own_ms),
    }
}

fn shown_by(node: &KnownNode, now: Instant, own_ms: u64) -> Option<ShownTime> {
    if node.link.local {
        return Some(ShownTime { unix_ms: own_ms, age_ms: 0 });
    }
    node.clock.map(|reading| reading.shown_at(now))
}

#[cfg(test)]
mod tests;
