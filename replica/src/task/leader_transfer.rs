//! Selects voters that can take over a group's leadership, and transfers leaderships to them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::heartbeat::Load;
use holdfast_wire::id::{GroupId, NodeId};
use tokio::time::{Instant, timeout};

use crate::blob::BlobStore;
use crate::file::NodeSpace;
use crate::group::RaftGroup;
use crate::member::Member;

/// The number of entries that a candidate may lag. It can lead only once it has them.
const LAG_MAX: u64 = 100;
/// The timeout of one transfer: an election and a margin.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A voter that could lead.
#[derive(Clone, Copy, Debug)]
pub struct LeaderCandidate {
    pub node: NodeId,
    /// The load in its last heartbeat.
    pub load: Load,
}

/// The other voters that are alive, ready, nearly caught up and have free disk space. A voter that is about to be
/// removed is excluded, because it would transfer the leadership back before every attempt to change the voters.
pub fn candidates(member: &Member, blobs: &BlobStore, group: &RaftGroup) -> Vec<LeaderCandidate> {
    let Some(facts) = group.member_facts() else { return Vec::new() };
    let layout = member.layout();
    let stays = |voter: &NodeId| layout.map.group(group.id()).is_none_or(|place| place.voters.contains(voter));
    let others = facts.voters.iter().filter(|voter| **voter != member.id() && stays(voter));
    let fit = others.filter_map(|voter| {
        let heartbeat = member.peer(*voter)?;
        let behind = facts.last.saturating_sub(facts.matched.get(voter).copied().unwrap_or(0));
        let has_room = !heartbeat.full && !is_full(blobs, &heartbeat.load);
        let fit = heartbeat.not_ready.is_none() && behind < LAG_MAX && has_room;
        fit.then_some(LeaderCandidate { node: *voter, load: heartbeat.load })
    });
    fit.collect()
}

/// Whether a node's reported free space is below the reserve, on either of its disks.
pub fn is_full(blobs: &BlobStore, load: &Load) -> bool {
    load.disk_total > 0 && load.disk_free < blobs.reserve(load.disk_total)
        || load.index_disk.is_some_and(|disk| disk.free < NodeSpace::index_reserve(disk.total))
}

/// Transfers all leaderships of this node, and logs `why`.
pub struct LeadershipHandoff {
    why: &'static str,
    /// The delay before a group is tried again.
    retry_delay: Duration,
    tried: BTreeMap<GroupId, Instant>,
}

impl LeadershipHandoff {
    pub fn new(why: &'static str, retry_delay: Duration) -> Self {
        Self { why, retry_delay, tried: BTreeMap::new() }
    }

    /// Makes one attempt for each group that this node leads. They run concurrently, so that a stuck transfer does not
    /// delay the others. `pick` selects the new leader; if it finds none, the group is considered again at the next
    /// call. Returns the number of successful transfers.
    pub async fn try_all(&mut self, member: &Member, pick: impl Fn(&RaftGroup) -> Option<NodeId>) -> u64 {
        let (why, now) = (self.why, Instant::now());
        let waits = |group: &RaftGroup| self.tried.get(&group.id()).is_some_and(|at| *at + self.retry_delay > now);
        let led = member.groups().into_iter().filter(|group| group.leads() && !waits(group));
        let offers: Vec<_> = led.filter_map(|group| pick(&group).map(|to| (group, to))).collect();
        self.tried.extend(offers.iter().map(|(group, _)| (group.id(), now)));
        let moves = offers.iter().map(|(group, to)| async move {
            let moved = group.transfer(*to, now + TIMEOUT).await;
            match &moved {
                Ok(leader) => tracing::info!(group = %group.id(), %leader, why, "transferred leadership"),
                Err(error) => {
                    tracing::info!(group = %group.id(), %to, why, %error, "failed to transfer leadership; will retry")
                }
            }
            moved.is_ok()
        });
        join_all(moves).await.into_iter().filter(|moved| *moved).count() as u64
    }
}

/// Transfers every leadership to a live voter, preferably a ready one that is not `avoided`. Gives up after
/// [`TIMEOUT`].
pub async fn transfer_all(member: &Member, avoided: &[NodeId]) {
    let transfers = member.groups().into_iter().filter(|group| group.leads()).map(|group| async move {
        let voters = group.status().voters;
        let deadline = Instant::now() + Duration::from_millis(1500);
        let ready = |voter: &&NodeId| member.peer(**voter).is_some_and(|heartbeat| heartbeat.not_ready.is_none());
        let is_slow = |voter: NodeId| member.view().slow_resource(voter, Instant::now()).is_some();
        let alive = voters.iter().filter(ready).min_by_key(|voter| (avoided.contains(voter), is_slow(**voter)));
        let alive = alive.or_else(|| voters.iter().find(|voter| member.peer(**voter).is_some()));
        if let Some(to) = alive
            && let Err(error) = group.transfer(*to, deadline).await
        {
            tracing::debug!(group = %group.id(), %to, %error, "failed to transfer leadership");
        }
    });
    let _ = timeout(TIMEOUT, join_all(transfers)).await;
}
