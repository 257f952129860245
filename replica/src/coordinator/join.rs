//! Whether a node with an empty data directory may replace the member that has its name.
//!
//! Replacing a member retires its id for good. If a group needs that member for its quorum, the group can never elect a
//! leader or change its voters again, even when the old volume turns out to have been merely unmounted.

use std::time::Duration;

use holdfast_cluster::membership::MembershipView;
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::{NodeInfo, RaftRole};
use holdfast_wire::id::{GroupId, NodeId, RequestId};
use holdfast_wire::placement::GroupPlacement;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::request::Response;
use tokio::time::Instant;

use super::{Coordinator, commit};
use crate::index::command::RootCommand;
use crate::member::Member;

/// Timeout for the shards to confirm their quorums.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of groups that a message lists.
const LISTED_MAX: usize = 8;

/// Adds a node to the cluster if it may join, or updates the entry of one that is listed.
pub(super) async fn admit(
    coordinator: &Coordinator,
    request: RequestId,
    node: NodeInfo,
    deadline: Instant,
) -> Result<Response, CallError> {
    if coordinator.member.layout().nodes.iter().any(|listed| listed.id == node.id) {
        return commit(coordinator, request, RootCommand::UpdateNode { node }, deadline).await;
    }

    check(&coordinator.member, &node, deadline).await?;
    commit(coordinator, request, RootCommand::Join { node }, deadline).await
}

/// Some groups have no quorum without a member.
#[derive(Debug, thiserror::Error)]
#[error(
    "{name} has an empty data directory and needs its old volume: without node {node} there is no quorum in {groups}. \
     The volume may only be unmounted: mount it and restart {name}, and start any other node that is down. If a \
     majority of the volumes is lost for good, run `holdfast salvage` on a remaining node or restore a backup \
     (docs/runbooks.md, \"A node needs its old volume\")"
)]
pub struct NeedsOldVolume {
    name: String,
    node: NodeId,
    groups: String,
}

impl NeedsOldVolume {
    /// The reason without the advice, which is for an empty data directory.
    pub fn summary(&self) -> String {
        format!("without node {} there is no quorum in {}", self.node, self.groups)
    }
}

/// Refuses `node` if it would replace a member that a group needs for its quorum. Only the root leader decides.
pub async fn check(member: &Member, node: &NodeInfo, deadline: Instant) -> Result<(), CallError> {
    let root = member.group(GroupId::ROOT)?;
    root.leadership()?;
    // This confirms root's own quorum and makes the list of names current.
    root.confirm(deadline).await?;
    if PlantedBug::JoinUnchecked.is_planted() {
        return Ok(());
    }
    let layout = root.index().layout();
    let old = layout.nodes.iter().find(|known| known.name == node.name);
    if let Some(needed) = old.and_then(|old| without_quorum(&member.view(), old, Instant::now())) {
        return Err(CallError::unavailable(needed));
    }
    // The layout no longer has the name of a removed voter, so any new node may be that one without its volume.
    if old.is_none() && member.view().removed_voters(Instant::now()).is_empty() {
        return Ok(());
    }
    // A node that failed a moment ago still looks alive, and heartbeats do not show both sets of a voter change. A
    // strong read is answered only after a quorum of the actual voters has responded.
    let confirmed = member.router().confirm_shards(CONFIRM_TIMEOUT).await;
    confirmed
        .map_err(|(shard, error)| CallError::unavailable(format!("shard {shard} has not confirmed a quorum: {error}")))
}

/// A removed node without which a group has no live majority, if there is one.
pub fn needed_removed_voter(view: &MembershipView, now: Instant) -> Option<NodeId> {
    view.removed_voters(now).into_iter().find_map(|(voter, groups)| {
        let mut places = groups.into_iter().filter_map(|group| view.layout().map.group(group));
        places.any(|place| !has_quorum(view, place, voter, now)).then_some(voter)
    })
}

/// Lists the groups that have no live majority without `old` according to their heartbeats, if there are any.
pub fn without_quorum(view: &MembershipView, old: &NodeInfo, now: Instant) -> Option<NeedsOldVolume> {
    let places = view.layout().map.groups.iter();
    let stuck: Vec<GroupId> = places.filter(|place| !has_quorum(view, place, old.id, now)).map(|it| it.group).collect();
    let title =
        |group: &GroupId| if *group == GroupId::ROOT { "the root group".to_owned() } else { format!("shard {group}") };
    let mut groups = stuck.iter().take(LISTED_MAX).map(title).collect::<Vec<_>>().join(", ");
    if stuck.len() > LISTED_MAX {
        groups += &format!(" and {} more shards", stuck.len() - LISTED_MAX);
    }
    (!stuck.is_empty()).then(|| NeedsOldVolume { name: old.name.clone(), node: old.id, groups })
}

/// The voters are those that the members report. The map names the voters that a group is moving to, such as an earlier
/// replacement that is still a learner.
fn has_quorum(view: &MembershipView, place: &GroupPlacement, without: NodeId, now: Instant) -> bool {
    let live = view.nodes().filter(|node| node.link.node != without && node.alive(now));
    let members: Vec<_> = live.filter_map(|node| Some((node.link.node, node.status(place.group)?))).collect();
    let reports = members.iter().map(|(_, status)| status).filter(|status| !status.voters.is_empty());
    let newest = reports.max_by_key(|status| (status.term, status.role == RaftRole::Leader, status.committed));
    let voters = newest.map_or(&place.voters, |status| &status.voters);
    2 * members.iter().filter(|(node, _)| voters.contains(node)).count() > voters.len()
}
