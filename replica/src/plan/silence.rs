//! Measures how long the root leader has watched each node stay silent.
//!
//! The timers live in the leader's memory and start at zero with each term, so an election or a restart can only delay
//! a replacement.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::id::NodeId;

/// A move is cancelled or sent elsewhere if its target node has been down for this long.
pub const TARGET_TIMEOUT: Duration = Duration::from_secs(60);
/// The most that one round adds. A leader that was suspended, or whose rounds failed, has observed nothing meanwhile.
const STEP_MAX: Duration = Duration::from_secs(30);

/// The observed silence of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeSilence {
    pub total: Duration,
    /// Without the time in which too many nodes were down. They return one by one after a partition, and the last ones
    /// must not be replaced at once.
    pub counted: Duration,
}

/// The nodes that are down.
#[derive(Clone, Debug, Default)]
pub struct SilenceTimers(BTreeMap<NodeId, NodeSilence>);

impl SilenceTimers {
    /// Adds a round that ends `elapsed` after the previous one. `down` has each node that is down now, with the age of
    /// its last heartbeat, if there has been one.
    pub fn observe(&mut self, elapsed: Duration, down: &[(NodeId, Option<Duration>)], too_many: bool) {
        let step = elapsed.min(STEP_MAX);
        let counted = if too_many { Duration::ZERO } else { step };
        let next = down.iter().map(|(node, age)| {
            let before = self.0.get(node).filter(|_| age.is_none_or(|age| age > elapsed));
            let now =
                before.map(|before| NodeSilence { total: before.total + step, counted: before.counted + counted });
            (*node, now.unwrap_or_default())
        });
        self.0 = next.collect();
    }

    /// Zero for a node that is alive.
    pub fn of(&self, node: NodeId) -> NodeSilence {
        self.0.get(&node).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_uninterrupted_and_observed_silence_counts() {
        let (node, mut timers, seconds) = (NodeId(1), SilenceTimers::default(), Duration::from_secs);
        for (case, elapsed, age, too_many, expected) in [
            ("an old heartbeat proves nothing to a new leader", 10, Some(Some(9000)), false, (0, 0)),
            ("a round", 10, Some(Some(9010)), false, (10, 10)),
            ("the leader was suspended", 3600, Some(None), false, (40, 40)),
            ("a partition", 10, Some(None), true, (50, 40)),
            ("a heartbeat between two rounds", 10, Some(Some(4)), false, (0, 0)),
            ("silent again", 10, Some(Some(14)), false, (10, 10)),
            ("alive", 10, None, false, (0, 0)),
            ("down again", 10, Some(None), false, (0, 0)),
        ] {
            let down = Vec::from_iter(age.map(|age: Option<u64>| (node, age.map(seconds))));
            timers.observe(seconds(elapsed), &down, too_many);
            let NodeSilence { total, counted } = timers.of(node);
            assert_eq!((total.as_secs(), counted.as_secs()), expected, "{case}");
        }
    }
}
