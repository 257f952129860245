//! What heartbeats contribute to the [rule of progress](holdfast_fragments::progress).

use std::time::Duration;

use holdfast_fragments::fanout::{FollowerHealth, FollowerPace};
use holdfast_fragments::progress::queue_time;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::pressure::{DELAY_LIMIT, Resource};
use smallvec::SmallVec;
use tokio::time::Instant;

use super::MembershipView;

/// A shorter delay does not explain why a request takes seconds.
pub const BUSY_DELAY: Duration = Duration::from_millis(250);
/// A change of a bucket takes this many commits in a row, and its caller sees none of them.
const ROOT_COMMITS: u32 = 4;

impl MembershipView {
    /// How long a write waits for a node's disks, in their queue or for a sync. Returns `None` if the node is down,
    /// which includes a hung disk.
    pub fn write_delay(&self, node: NodeId, now: Instant) -> Option<Duration> {
        let load = &self.alive(node, now)?.load;
        let backlog = load.pressure.map(|pressure| pressure.backlog).unwrap_or_default();
        let queued = Duration::from_millis(backlog.delay_ms.max(backlog.stalled_ms).into());
        Some(queued.max(Duration::from_micros(load.sync_us.into())))
    }

    /// The longest [delay](Self::write_delay) of a group's voters. Returns `None` unless a majority has one. Every node
    /// counts for the root group, whose changes go to all shards.
    pub fn group_delay(&self, group: GroupId, now: Instant) -> Option<Duration> {
        let (_, longest) = self.voter_delays(group, now)?;
        if group != GroupId::ROOT {
            return Some(longest);
        }
        let longest = self.nodes().filter_map(|node| self.write_delay(node.link.node, now)).max()?;
        Some(if longest < BUSY_DELAY { longest } else { longest * ROOT_COMMITS })
    }

    /// Lengthens the timeout of a single step by the time that it may spend in the queues of a group's disks.
    pub fn with_queue_time(&self, group: GroupId, timeout: Duration) -> Duration {
        let delay = self.group_delay(group, Instant::now()).filter(|delay| *delay >= BUSY_DELAY);
        timeout + delay.map_or(Duration::ZERO, queue_time)
    }

    /// Whether a node is slow in a way that delays uploads.
    pub fn is_slow_writer(&self, node: NodeId, now: Instant) -> bool {
        self.slow_resource(node, now).is_some_and(|resource| resource != Resource::DiskReads)
    }

    /// How an upload to `group` treats `node`.
    pub fn follower_health(&self, group: GroupId, node: NodeId, now: Instant) -> FollowerHealth {
        let delay = self.write_delay(node, now);
        let is_like_majority = |delay: Duration| {
            let majority = self.voter_delays(group, now).map_or(Duration::ZERO, |(majority, _)| majority);
            majority >= BUSY_DELAY && delay <= 2 * majority + DELAY_LIMIT
        };
        let pace = match delay {
            None => FollowerPace::Down,
            Some(_) if self.is_slow_writer(node, now) => FollowerPace::Slow,
            Some(delay) if is_like_majority(delay) => FollowerPace::Busy,
            Some(_) => FollowerPace::Normal,
        };
        FollowerHealth { pace, delay }
    }

    /// The voters according to the group's leader, because the map is ahead of them while a shard moves.
    pub fn acting_voters(&self, group: GroupId) -> &[NodeId] {
        match self.leader(group).and_then(|leader| self.node(leader.node)?.status(group)) {
            Some(status) if !status.voters.is_empty() => &status.voters,
            _ => self.map().group(group).map_or(&[][..], |place| &place.voters),
        }
    }

    /// The delay within which a majority of the voters stays, and the longest one.
    fn voter_delays(&self, group: GroupId, now: Instant) -> Option<(Duration, Duration)> {
        let voters = self.acting_voters(group);
        let mut delays: SmallVec<Duration, 8> =
            voters.iter().filter_map(|voter| self.write_delay(*voter, now)).collect();
        delays.sort_unstable();
        Some((*delays.get(voters.len() / 2)?, *delays.last()?))
    }
}
