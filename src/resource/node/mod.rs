//! Drains and decommissions nodes. A node is reported as empty or removed only after every group has passed the
//! handover test.

pub mod command;
mod machine;
mod ordinal;
pub mod routes;
mod safety;

use std::collections::BTreeSet;

use holdfast_replica::plan::change::PlacementChange;
use holdfast_replica::plan::targets::SharedZones;
use holdfast_wire::balance::PlacementObstacle;
use holdfast_wire::heartbeat::{ClusterView, STOPPING};
use holdfast_wire::id::{GroupId, NodeId, RequestId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::request::{RootRefusal, RootRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::status::drain::DrainProgress;
use crate::cluster::status::{ClusterStatus, NodeView, drain};
use crate::cluster::{Cluster, OperationError, RemovalRisk};

/// A request to start or cancel a drain.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainNode {
    /// The node's name or id.
    pub node: String,
    /// `false` cancels the drain, so that the node receives replicas again.
    pub drain: bool,
    /// Further nodes, by name or id. Either all drains start or none does.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub together_with: Vec<String>,
    /// Go ahead even if one zone or machine then holds more voters of a group than may fail.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_shared_zones: bool,
}

/// A request to decommission a node.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoveNode {
    /// The node's name or id.
    pub node: String,
    /// Remove the node even if a group could not tolerate another failure afterwards.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub last_spare: bool,
    /// Remove the node even if it has the only copy of some objects.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lose_data: bool,
    /// Take one step and respond with the progress. The node is removed only when `state` is `removed`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_wait: bool,
    /// Go ahead even if one zone or machine then holds more voters of a group than may fail.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_shared_zones: bool,
}

/// The risks that an operator accepts when removing a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemovalOptions {
    /// Remove the node even if a group could not tolerate another failure afterwards.
    pub last_spare: bool,
    /// Remove the node even if it has the only copy of some objects.
    pub lose_data: bool,
    pub shared_zones: SharedZones,
}

/// Starts the drains of all `nodes`, given by name or id, or of none.
pub async fn drain(cluster: &Cluster, nodes: &[String], shared_zones: SharedZones) -> Result<(), OperationError> {
    let (mut ids, mut sample) = (Vec::new(), None);
    for node in nodes {
        let (mut status, node) = find(cluster, node)?;
        if !node.draining {
            if sample.is_none() {
                sample = Some(cluster.sample_erasure().await);
            }
            sample.iter().for_each(|sample| status.add_storage(sample));
            safety::fragments(&status, &node, false)?;
        }
        if !ids.contains(&NodeId(node.id)) {
            ids.push(NodeId(node.id));
        }
    }
    cluster.place(PlacementChange::Drain(ids), shared_zones).await
}

/// Cancels the drain of a node, given by name or id.
pub async fn cancel_drain(cluster: &Cluster, node: &str) -> Result<(), OperationError> {
    let (node, request) = (NodeId(find(cluster, node)?.1.id), RequestId(cluster.random.next_u128()));
    cluster.change_root(RootRequest::DrainNode { request, node, drain: false }).await
}

/// The progress of the drain of a node, given by name or id.
pub async fn drained(cluster: &Cluster, node: &str) -> Result<DrainProgress, OperationError> {
    let (status, node) = find(cluster, node)?;
    if !node.draining {
        return Ok(DrainProgress::Stays { name: node.name });
    }
    Ok(drain::of_draining(&status, &node, Some(handover(cluster, &status, node.id, false).await)))
}

/// Takes the next step in removing a node, named by id or name. Call it again until it returns
/// [`DrainProgress::Removed`]; after [`DrainProgress::Leaving`], call [`removed`] instead.
///
/// The node is drained first. If too few nodes would be left for that, the remaining voters must have everything first.
pub async fn remove(cluster: &Cluster, node: &str, accepted: RemovalOptions) -> Result<DrainProgress, OperationError> {
    let (mut status, node) = find(cluster, node)?;
    if accepted.lose_data || !node.draining {
        status.add_storage(&cluster.sample_erasure().await);
        safety::fragments(&status, &node, accepted.lose_data)?;
    }
    if accepted.lose_data || !(node.draining || safety::has_successors(&status, &node)) {
        match safety::check(&status, &node) {
            Err(RemovalRisk::LastSpare { .. }) if accepted.last_spare => {}
            checked => checked?,
        }
    }
    let id = node.id;
    let remove = || cluster.place(PlacementChange::Remove(NodeId(id)), accepted.shared_zones);
    if accepted.lose_data {
        remove().await?;
        if PlantedBug::DepartureUnawaited.is_planted() {
            return Ok(DrainProgress::Removed { id });
        }
        let waits = drain::describe(&status, cluster.router.pending_departures(NodeId(id)).await);
        return Ok(if waits.is_empty() { DrainProgress::Removed { id } } else { DrainProgress::Leaving { id, waits } });
    }
    let start_drain = || cluster.place(PlacementChange::Drain(vec![NodeId(id)]), accepted.shared_zones);
    // A drain gets its votes back if its target stays down. The planner waits out every obstacle, but only the operator
    // can accept shared zones.
    if node.draining
        && is_placed(cluster, NodeId(id))
        && let Err(OperationError::NoHome(refusal)) = Box::pin(start_drain()).await
        && refusal.obstacle == PlacementObstacle::Zones
    {
        return Err(OperationError::NoHome(refusal));
    }
    let draining = node.draining
        || match start_drain().await {
            Err(OperationError::Refused(RootRefusal::TooFewNodes)) => false,
            ordered => ordered.map(|()| true)?,
        };
    let waits = handover(cluster, &status, id, !draining).await;
    if draining {
        return match drain::of_draining(&status, &node, Some(waits)) {
            DrainProgress::Empty { .. } => remove().await.map(|()| DrainProgress::Removed { id }),
            progress => Ok(progress),
        };
    }
    if !waits.is_empty() {
        return Ok(DrainProgress::Unconfirmed { name: node.name, waits });
    }
    remove().await.map(|()| DrainProgress::Leaving { id, waits })
}

/// Checks whether any group still needs a node that is [`DrainProgress::Leaving`].
///
/// `lose_data` gives up the node's blobs, but never its vote: another voter may have failed a moment ago.
pub async fn removed(cluster: &Cluster, id: u64, lose_data: bool) -> Result<DrainProgress, OperationError> {
    let status = ClusterStatus::of(&*cluster.view().ok_or(OperationError::NoView)?);

    // Every group would pass the tests for a mistyped ID.
    let waits = match cluster.has_never_had(NodeId(id)).await {
        Ok(true) => return Err(OperationError::NoSuchNode(id.to_string())),
        Ok(false) if lose_data && PlantedBug::DepartureUnawaited.is_planted() => Vec::new(),
        Ok(false) if lose_data => drain::describe(&status, cluster.router.pending_departures(NodeId(id)).await),
        Ok(false) => handover(cluster, &status, id, false).await,
        Err(error) => vec![format!("the root group cannot confirm the removal: {error}")],
    };

    let listed = status.nodes.iter().any(|node| node.id == id);
    Ok(if listed || !waits.is_empty() { DrainProgress::Leaving { id, waits } } else { DrainProgress::Removed { id } })
}

/// What the handover test is waiting for. The list is empty if all groups have passed.
async fn handover(cluster: &Cluster, status: &ClusterStatus, node: u64, while_member: bool) -> Vec<String> {
    if PlantedBug::VotesOnly.is_planted() {
        return Vec::new();
    }
    let stored = cluster.view().and_then(|view| known_groups(&view, status, node));
    let may_hold = |group| stored.as_ref().is_none_or(|stored| stored.contains(&group));
    drain::describe(status, cluster.router.pending_handovers(NodeId(node), while_member, &may_hold).await)
}

/// The only groups that a command has to have verified for a draining node; `None` if it may have data of any.
///
/// A running node has each group verified before it deletes it, and the command waits for that. A stopped one has done so
/// if its last heartbeat shows that it knew of the drain and ran no group any more.
fn known_groups(view: &ClusterView, status: &ClusterStatus, id: u64) -> Option<BTreeSet<GroupId>> {
    let node = status.nodes.iter().find(|node| node.id == id && node.draining)?;
    let stored = drain::stored_groups(status, node);
    if node.alive && status.groups.iter().any(|group| stored.contains(&GroupId(group.id))) {
        return Some(stored);
    }

    let (last, _) = view.heartbeats.iter().find(|(heartbeat, _)| heartbeat.node.id == NodeId(id))?;
    let has_started = last.not_ready.as_deref().is_none_or(|reason| reason == STOPPING);
    let is_drained = has_started && last.groups.is_empty() && last.layout.draining.contains(&NodeId(id));
    is_drained.then(|| last.files.kept.iter().copied().collect())
}

/// Whether the shard map gives `node` a vote.
fn is_placed(cluster: &Cluster, node: NodeId) -> bool {
    cluster.view().is_some_and(|view| view.layout.map.groups.iter().any(|place| place.voters.contains(&node)))
}

fn find(cluster: &Cluster, node: &str) -> Result<(ClusterStatus, NodeView), OperationError> {
    let status = ClusterStatus::of(&*cluster.view().ok_or(OperationError::NoView)?);
    let node = status.node(node).ok_or_else(|| OperationError::NoSuchNode(node.to_owned()))?.clone();
    Ok((status, node))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use futures::FutureExt;
    use futures::future::{BoxFuture, ready};
    use holdfast_replica::protocol::NEXT_NODE_ID;
    use holdfast_wire::error::CallError;
    use holdfast_wire::handshake::{ClusterSecret, PeerIdentity};
    use holdfast_wire::seam::{MemoryNet, Seams};
    use holdfast_wire::service::Body;
    use holdfast_wire::transport::{IdentityProvider, PeerHandler, serve};
    use tokio::task::JoinSet;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::cluster::status::tests::healthy;
    use crate::cluster::tests::{cluster, cluster_on};

    /// Node 1 of [`healthy`]. It only tells that there once was a node 4.
    struct RootLeader;

    impl PeerHandler for RootLeader {
        fn handle(&self, path: &str, head: Bytes, _: Body) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
            if !NEXT_NODE_ID.has_path(path) {
                return ready(Err(CallError::unavailable("no quorum"))).boxed();
            }
            ready(NEXT_NODE_ID.respond_now(&head, |()| Ok(NodeId(5)))).boxed()
        }
    }

    impl IdentityProvider for RootLeader {
        fn identity(&self) -> PeerIdentity {
            PeerIdentity { cluster: Some(healthy().cluster), node: Some(NodeId(1)) }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_whose_data_is_given_up_is_not_removed_until_its_groups_confirm_it() {
        let net = MemoryNet::default();
        let mut view = healthy();
        view.layout.nodes[0].address = "n1:1".to_owned();
        view.heartbeats[0].0.node = view.layout.nodes[0].clone();
        let seams = Seams { net: net.host("n1"), ..Seams::real() };
        let listener = seams.net.listen("n1:1").await.unwrap();
        let leader = Arc::new(RootLeader);
        let mut server = JoinSet::new();
        server.spawn(serve(listener, seams, ClusterSecret::new(""), leader.clone(), leader, CancellationToken::new()));

        let progress = removed(&cluster_on(&net, Some(view)), 4, true).await;
        let Ok(DrainProgress::Leaving { waits, .. }) = &progress else { panic!("{progress:?}") };
        assert!(waits[0].contains("cannot confirm its copies"), "{waits:?}");
    }

    /// Only the view of this cluster exists, so no leader ever runs the handover test.
    #[tokio::test(start_paused = true)]
    async fn a_silent_node_without_votes_is_not_drained_until_the_leaders_confirm_it() {
        let mut view = healthy();
        view.layout.draining.push(NodeId(3));
        view.heartbeats.pop();
        for (heartbeat, _) in &mut view.heartbeats {
            heartbeat.groups.iter_mut().for_each(|group| group.voters.retain(|voter| voter.0 != 3));
        }
        let cluster = cluster(Some(view));
        for progress in [drained(&cluster, "n3").await, remove(&cluster, "n3", RemovalOptions::default()).await] {
            let Ok(DrainProgress::Unconfirmed { waits, .. }) = &progress else { panic!("{progress:?}") };
            assert!(waits[0].contains("cannot confirm its copies"), "{waits:?}");
        }
    }

    #[test]
    fn every_group_is_verified_unless_it_is_known_what_the_node_has() {
        let known = |view: &ClusterView| known_groups(view, &ClusterStatus::of(view), 3).map(|groups| groups.len());
        let mut view = healthy();
        assert_eq!(known(&view), None, "it is not being drained");

        view.layout.draining.push(NodeId(3));
        view.heartbeats[2].0.groups.truncate(1);
        assert_eq!(known(&view), Some(1));
        view.heartbeats[2].1 = 9000;
        assert_eq!(known(&view), None, "it has died with data");

        view.heartbeats[2].0.groups.clear();
        assert_eq!(known(&view), None, "its last heartbeat is from before the drain");
        view.heartbeats[2].0.layout = view.layout.clone().into();
        assert_eq!(known(&view), Some(0));
        view.heartbeats[2].0.files.kept.push(GroupId(1));
        assert_eq!(known(&view), Some(1));
    }

    #[tokio::test(start_paused = true)]
    async fn drains_and_removals_are_checked_against_the_view_first() {
        let mut view = healthy();
        view.heartbeats.drain(..2);
        let started = drain(&cluster(Some(view)), &["n3".to_owned()], SharedZones::Refused).await;
        assert_eq!(started, Err(OperationError::NoLeader(GroupId::ROOT)));
        let result = remove(&cluster(Some(healthy())), "n3", RemovalOptions::default()).await;
        assert!(matches!(result, Err(OperationError::RemovalRisk(RemovalRisk::LastSpare { .. }))), "{result:?}");
    }
}
