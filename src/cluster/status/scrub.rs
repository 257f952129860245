//! The nodes whose scrubs take longer than their interval. That leaves the health as it is, because it can last for as
//! long as the disks do, and upgrades and drains wait for a healthy cluster.

use holdfast_wire::scrub::SlowScrub;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ClusterStatus, NodeView, ProblemKind};
use crate::text::timestamp::format_duration;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// A scrub that takes longer than the interval between two scrubs.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SlowScrubView {
    /// The time for all blobs of the node, at the rate that it has measured.
    pub needed_ms: u64,
    /// The node's setting `scrub-hours`.
    pub interval_ms: u64,
}

impl From<SlowScrub> for SlowScrubView {
    fn from(SlowScrub { needed_ms, interval_ms }: SlowScrub) -> Self {
        Self { needed_ms, interval_ms }
    }
}

impl ClusterStatus {
    pub(super) fn diagnose_slow_scrub(&mut self, node: &NodeView) {
        let Some(slow) = node.slow_scrub else { return };

        let problem = format!(
            "at its measured rate, a scrub of node {} takes longer than its interval of {}: about {}",
            self.name(node.id),
            format_duration(slow.interval_ms),
            format_duration(round_up(slow.needed_ms))
        );
        self.problem(ProblemKind::ScrubSlow, problem);
        self.todo(
            "raise `scrub-bytes` if the disks have time to spare, or else raise `scrub-hours` or add disks; a slow \
             scrub finds bit rot later",
        );
    }
}

/// Rounds to whole hours, and from two days on to whole days.
fn round_up(ms: u64) -> u64 {
    let unit = if ms < 2 * DAY_MS { HOUR_MS } else { DAY_MS };
    ms.div_ceil(unit).saturating_mul(unit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::Health;
    use crate::cluster::status::tests::healthy;

    #[test]
    fn a_slow_scrub_is_reported_while_its_node_is_up_and_leaves_the_health_ok() {
        let mut view = healthy();
        view.heartbeats[2].0.files.slow_scrub = Some(SlowScrub { needed_ms: 30 * DAY_MS - 5, interval_ms: 7 * DAY_MS });

        let status = ClusterStatus::of(&view);
        assert_eq!(status.health, Health::Ok);
        assert!(status.problem_kinds.contains(&ProblemKind::ScrubSlow));
        assert!(status.problems[0].contains("node n3") && status.problems[0].contains("about 30d"), "{status:?}");

        view.heartbeats[2].1 = 60_000;
        assert!(!ClusterStatus::of(&view).problem_kinds.contains(&ProblemKind::ScrubSlow));
    }
}
