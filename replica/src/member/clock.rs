//! Cluster time: the latest time that more than half of the nodes' clocks have reached. No object expires, is deleted
//! or loses its lock early because one machine's clock has jumped. It can happen late: with two nodes, the slower clock
//! counts.

use std::sync::Arc;

use holdfast_cluster::membership::Membership;
use holdfast_wire::heartbeat::CLOCK_UNKNOWN;
use holdfast_wire::seam::Clock;
use tokio::time::Instant;

/// The clock that timestamps commands: the node's own, unless the majority disagrees.
pub struct ClusterClock {
    pub own: Arc<dyn Clock>,
    pub membership: Arc<Membership>,
}

impl ClusterClock {
    /// The current time on each node that has reported its clock, extrapolated from its last heartbeat.
    pub fn all(&self) -> Vec<u64> {
        let (view, now) = (self.membership.view(), Instant::now());
        let told = view.peers().filter(|heard| heard.heartbeat.clock_ms != CLOCK_UNKNOWN);
        let others = told.map(|heard| heard.heartbeat.clock_ms + now.duration_since(heard.at).as_millis() as u64);
        others.chain([self.own.unix_millis()]).collect()
    }
}

impl Clock for ClusterClock {
    fn unix_millis(&self) -> u64 {
        reached(&mut self.all())
    }
}

/// The latest time that more than half of the clocks have reached. `clocks` must not be empty.
fn reached(clocks: &mut [u64]) -> u64 {
    clocks.sort_unstable();
    clocks[(clocks.len() - 1) / 2]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minority_of_wrong_clocks_decides_nothing() {
        const NOON: u64 = 1_800_000_000_000;
        const HOUR: u64 = 3_600_000;
        for (clocks, reached_ms) in [
            (vec![NOON], NOON),
            (vec![NOON + HOUR, NOON, NOON + 5], NOON + 5),
            (vec![NOON - HOUR, NOON, NOON + 5], NOON),
            (vec![NOON, NOON + HOUR], NOON),
            (vec![NOON + HOUR, NOON, NOON, NOON + HOUR], NOON),
            (vec![NOON + HOUR, NOON + HOUR, NOON, NOON, NOON + 1], NOON + 1),
        ] {
            assert_eq!(reached(&mut clocks.clone()), reached_ms, "{clocks:?}");
        }
    }
}
