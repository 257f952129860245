//! The progress of rebuilding the copies of nodes that are down or were replaced, as the root leader has measured it.

use std::fmt;
use std::time::Duration;

use holdfast_wire::balance::RebuildProgress;
use indicatif::{HumanBytes, HumanDuration};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ClusterStatus;
use super::clocks::date_of;

/// A node that is down, or that an empty one has replaced, and that still votes in some groups. The figures can be 20
/// seconds old. The totals begin again when the root group elects another leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RebuildView {
    /// The id of the lost node. A replacement has the same name and another id.
    pub node: u64,
    /// Its name, or `id N` if the root leader has never known that.
    pub name: String,
    /// The number of its copies, including those that have been rebuilt.
    pub copies: u32,
    pub copies_left: u32,
    /// The copies that are being rebuilt now. It is 0 until `replace-after` has passed, and while all are blocked.
    pub copies_moving: u32,
    /// The number of nodes that receive these.
    pub receivers: u32,
    /// The size of its copies and fragments, including those that have been rebuilt.
    pub bytes: u64,
    pub bytes_left: u64,
    /// The rebuilt part of `bytes`, at most 99.
    pub percent: u8,
    /// The rate of the last five minutes, or absent until it has been measured.
    pub bytes_per_second: Option<u64>,
    /// When the rebuild ends at this rate, in Unix milliseconds. Absent without progress, or if copies are blocked.
    pub expected_end_ms: Option<u64>,
}

impl RebuildView {
    fn new(progress: &RebuildProgress, now_ms: u64) -> Self {
        let RebuildProgress { copies, copies_left, copies_moving, receivers, bytes, bytes_left, .. } = *progress;
        let rebuilt = u128::from(bytes.saturating_sub(bytes_left));
        Self {
            node: progress.node.0,
            name: progress.name.clone().unwrap_or_else(|| format!("id {}", progress.node)),
            copies,
            copies_left,
            copies_moving,
            receivers,
            bytes,
            bytes_left,
            percent: (100 * rebuilt).checked_div(bytes.into()).unwrap_or(0).min(99) as u8,
            bytes_per_second: progress.bytes_per_second,
            expected_end_ms: progress.seconds_left.map(|seconds| now_ms.saturating_add(seconds.saturating_mul(1000))),
        }
    }
}

/// A rebuild as a sentence, at a time in Unix milliseconds.
struct RebuildNote<'a>(&'a RebuildView, u64);

impl fmt::Display for RebuildNote<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(RebuildView { name, copies, copies_left, receivers, percent, bytes, .. }, now_ms) = self;
        let (bytes, nodes) = (HumanBytes(*bytes), if *receivers == 1 { "node" } else { "nodes" });
        write!(
            f,
            "rebuilding {name} on {receivers} {nodes}: {percent} % of {bytes}, {copies_left} of {copies} copies left; "
        )?;
        match (self.0.bytes_per_second, self.0.expected_end_ms) {
            (Some(rate), Some(end_ms)) => {
                let (left, end) = (Duration::from_millis(end_ms - now_ms), date_of(end_ms));
                write!(f, "at {}/s it ends in about {} ({end})", HumanBytes(rate), HumanDuration(left))
            }
            (Some(rate @ 1..), None) => {
                write!(f, "{}/s, but some copies are held up or grow faster, so its end is unknown", HumanBytes(rate))
            }
            (Some(0), None) => write!(f, "no progress was measured, so its end is unknown"),
            (None, _) => write!(f, "its end is not known yet"),
        }
    }
}

impl ClusterStatus {
    /// Adds the root leader's figures, except for nodes that have returned or lost their last vote since.
    pub(super) fn add_rebuilds(&mut self, rebuilds: &[RebuildProgress], now_ms: u64) {
        let is_lost = |id: u64| !self.is_alive(id) && self.groups.iter().any(|group| group.voters.contains(&id));
        let current = rebuilds.iter().filter(|progress| is_lost(progress.node.0));
        self.rebuilds = current.map(|progress| RebuildView::new(progress, now_ms)).collect();
        // They come first, because each moving copy has a line too.
        let running = self.rebuilds.iter().filter(|rebuild| rebuild.copies_moving > 0);
        self.doing.splice(..0, running.map(|rebuild| RebuildNote(rebuild, now_ms).to_string()));
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::NodeId;

    use super::*;
    use crate::cluster::status::history::StatusHistory;
    use crate::cluster::status::tests::healthy;

    #[test]
    fn the_status_gives_an_end_only_if_it_is_known() {
        for (bytes_per_second, seconds_left, expected) in [
            (Some(1 << 20), Some(7200), "at 1.00 MiB/s it ends in about 2 hours (1970-01-01"),
            (Some(1 << 20), None, "1.00 MiB/s, but some copies are held up"),
            (Some(0), None, "no progress was measured"),
            (None, None, "its end is not known yet"),
        ] {
            let (mut view, mut history) = (healthy(), StatusHistory::default());
            history.rebuilds = vec![RebuildProgress {
                node: NodeId(3),
                name: Some("n3".to_owned()),
                copies: 8,
                copies_left: 6,
                copies_moving: 4,
                receivers: 2,
                bytes: 4 << 30,
                bytes_left: 3 << 30,
                bytes_per_second,
                seconds_left,
            }];
            assert_eq!(ClusterStatus::seen(&view, &mut history, 0).rebuilds, [], "it has returned");
            view.heartbeats[2].1 = 9000;
            let status = ClusterStatus::seen(&view, &mut history, 1000);
            let expected = format!("rebuilding n3 on 2 nodes: 25 % of 4.00 GiB, 6 of 8 copies left; {expected}");
            assert!(status.doing[0].starts_with(&expected), "{:?}", status.doing);
            assert_eq!(status.rebuilds[0].expected_end_ms, seconds_left.map(|seconds| 1000 + 1000 * seconds));
        }
    }
}
