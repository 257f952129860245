//! Starts the automatic splits that [`plan::split`](crate::plan::split) chooses, and remembers which of them failed.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::GroupId;
use holdfast_wire::split::{SplitGoal, SplitReason, SplitRefusal, SplitRequest};
use tokio::time::Instant;

use super::Splitting;
use crate::plan::split::{ShardSize, due, early};

/// The minimum time between two automatic splits that are not early ones.
const COOLDOWN: Duration = Duration::from_secs(600);
/// The delay before a shard without a split point is tried again, unless it has doubled by then.
const INDIVISIBLE_DELAY: Duration = Duration::from_secs(6 * 3600);
/// After a failure, the delay is this multiple of the time that the attempt has held up the planner.
const FAILURE_DELAY_FACTOR: u32 = 10;

/// What the root leader remembers about automatic splits.
#[derive(Default)]
pub struct SplitSchedule {
    /// When the last split was requested that was not an early one.
    last_regular: Option<Instant>,
    /// These splits are skipped, so that they do not block others.
    deferred: BTreeMap<(GroupId, SplitGoal), Deferral>,
}

struct Deferral {
    until: Instant,
    /// The size of the shard at that time.
    bytes: u64,
}

/// What a round of planning has found.
pub struct SplitCandidates<'a> {
    pub layout: &'a Layout,
    pub sizes: &'a [ShardSize],
    /// See [`hot`](crate::plan::split::hot).
    pub hot: BTreeMap<GroupId, u32>,
    /// The early splits that would relieve disks.
    pub wanted: Vec<(GroupId, SplitReason)>,
    /// The shards that are being split.
    pub running: &'a [GroupId],
    /// The setting `split-rows`.
    pub rows: u64,
}

impl SplitSchedule {
    /// The next splits: the early ones that may begin, or else the one regular split that is due.
    pub fn next(&mut self, mut found: SplitCandidates<'_>) -> Vec<(GroupId, SplitReason)> {
        let now = Instant::now();
        self.deferred.retain(|(group, _), it| now < it.until && bytes_of(found.sizes, *group) <= 2 * it.bytes);
        let is_deferred = |group: GroupId, goal: SplitGoal| self.deferred.contains_key(&(group, goal));

        found.wanted.retain(|(group, reason)| found.rows > 0 && !is_deferred(*group, reason.goal()));
        let chosen = early(found.layout, found.sizes, &found.wanted, found.running);
        if !chosen.is_empty() {
            return chosen;
        }

        let mut sizes = found.sizes.to_vec();
        sizes.retain(|size| !found.running.contains(&size.group) && !is_deferred(size.group, SplitGoal::Rows));
        due(found.layout, &sizes, &found.hot, found.rows).into_iter().collect()
    }

    /// Starts the result of [`next`](Self::next). A regular split waits for its cooldown, and for the `running` splits.
    pub async fn start(
        &mut self,
        splitting: &Splitting,
        next: &[(GroupId, SplitReason)],
        sizes: &[ShardSize],
        running: &[GroupId],
    ) {
        if next.iter().any(|(_, reason)| reason.goal() == SplitGoal::Rows) {
            if !running.is_empty() || self.last_regular.is_some_and(|at| at.elapsed() < COOLDOWN) {
                return;
            }
            self.last_regular = Some(Instant::now());
        }

        let delays = join_all(next.iter().map(|&(group, reason)| start_one(splitting, group, reason))).await;
        for (&(group, reason), delay) in next.iter().zip(delays) {
            let Some(delay) = delay else { continue };
            let deferral = Deferral { until: Instant::now() + delay, bytes: bytes_of(sizes, group) };
            self.deferred.insert((group, reason.goal()), deferral);
        }
    }
}

/// Returns the delay before the next attempt, if this one has failed.
async fn start_one(splitting: &Splitting, group: GroupId, why: SplitReason) -> Option<Duration> {
    let began = Instant::now();
    match splitting.start_for(SplitRequest { shard: group, dry_run: false }, why.goal()).await {
        Ok(Ok((split, _))) => {
            tracing::info!(%group, child = %split.child, ?why, "splitting a shard automatically");
            return None;
        }
        Ok(Err(SplitRefusal::Indivisible(_))) => {
            tracing::info!(%group, ?why, "not splitting a shard: most of it is one key, shared blobs, or a directory that stays whole");
            return Some(INDIVISIBLE_DELAY);
        }
        Ok(Err(refusal)) => tracing::info!(%group, %refusal, "an automatic split was refused; will retry"),
        Err(error) => tracing::info!(%group, %error, "failed to start an automatic split; will retry"),
    }
    Some(began.elapsed() * FAILURE_DELAY_FACTOR)
}

fn bytes_of(sizes: &[ShardSize], group: GroupId) -> u64 {
    sizes.iter().find(|size| size.group == group).map_or(0, |size| size.bytes)
}
