//! The progress of a drain or a removal, computed from the status.

use std::collections::BTreeSet;
use std::fmt;

use holdfast_wire::error::CallError;
use holdfast_wire::handover::{Handover, Unverified};
use holdfast_wire::id::GroupId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ClusterStatus, NodeView};

/// The maximum number of groups whose pending handover is described.
const DESCRIBED: usize = 5;
const UNCOPIED_ADVICE: &str = "check for full disks, and restart nodes that may have these objects. If this takes \
    long and the objects are lost, delete them and wait until `undelete-minutes` or the bucket's history has passed, \
    or use `holdfast cluster remove --lose-data`";

/// The progress of a drain or a removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum DrainProgress {
    /// The node is not being drained.
    Stays { name: String },
    /// The node still has replicas or leaderships.
    Holds {
        name: String,
        /// The number of groups that it leads.
        leads: usize,
        /// The number of groups in which it is still a voter.
        votes: usize,
        /// The number of groups whose data it still stores.
        hosts: usize,
        /// What other nodes are still missing, one sentence each.
        waits: Vec<String>,
    },
    /// It is not confirmed yet that other nodes have all of the node's data. Its disk may have the only copies.
    Unconfirmed {
        name: String,
        /// What is still pending, one sentence each.
        waits: Vec<String>,
    },
    /// The node is drained, and may be stopped and removed.
    Empty { name: String },
    /// The node has been removed from the list of nodes, and its groups are still changing their voters. Keep its disk.
    Leaving {
        /// The node id, with which to request the progress from now on.
        id: u64,
        /// What is still pending, one sentence each.
        waits: Vec<String>,
    },
    /// The node has been removed, and no group needs it.
    Removed { id: u64 },
}

/// The progress of `node` (a name or id) according to heartbeats alone. Returns `None` for an unknown node.
pub fn progress(status: &ClusterStatus, node: &str) -> Option<DrainProgress> {
    let found = status.node(node)?;
    Some(match found.draining {
        true => of_draining(status, found, None),
        false => DrainProgress::Stays { name: found.name.clone() },
    })
}

/// The progress of a draining node. `waits` is the result of the handover test, or `None` if it was not run.
pub fn of_draining(status: &ClusterStatus, node: &NodeView, waits: Option<Vec<String>>) -> DrainProgress {
    let name = node.name.clone();
    let count =
        |holds: &dyn Fn(&super::RaftGroupView) -> bool| status.groups.iter().filter(|group| holds(group)).count();
    let leads = count(&|group| group.leader == Some(node.id));
    let votes = count(&|group| group.voters.contains(&node.id));
    let stored = stored_groups(status, node);
    let hosts = count(&|group| node.alive && stored.contains(&GroupId(group.id)));
    // A node that has just started reports no groups yet, regardless of what is on its disk.
    let starting = node.alive && node.not_ready.as_ref().is_some_and(|reason| reason.starts_with("starting"));
    match ((leads, votes, hosts), waits) {
        ((0, 0, 0), _) if starting => DrainProgress::Unconfirmed { waits: vec![format!("{name} is starting")], name },
        ((0, 0, 0), Some(waits)) if waits.is_empty() => DrainProgress::Empty { name },
        // A running node deletes a group's data only after the handover test, so its own report is sufficient.
        ((0, 0, 0), None) if node.alive && node.not_ready.is_none() && node.custody => DrainProgress::Empty { name },
        ((0, 0, 0), waits) => DrainProgress::Unconfirmed { name, waits: waits.unwrap_or_default() },
        (_, waits) => DrainProgress::Holds { name, leads, votes, hosts, waits: waits.unwrap_or_default() },
    }
}

/// The groups of which a node has data according to its last heartbeat.
pub fn stored_groups(status: &ClusterStatus, node: &NodeView) -> BTreeSet<GroupId> {
    let running = status.groups.iter().filter(|group| group.members.iter().any(|member| member.node == node.id));
    running.map(|group| group.id).chain(node.kept_shards.iter().copied()).map(GroupId).collect()
}

fn describe_unverified(name: &str, reason: &Unverified) -> String {
    match reason {
        Unverified::Reading(blobs) => format!("{name} is reading and verifying its data, with {blobs} blobs left"),
        Unverified::Failed(error) => {
            format!("{name} cannot verify its data, because {error} (add a node, and then replace the disk of {name})")
        }
        Unverified::OlderRelease => format!("{name} has to be upgraded before it can verify its data"),
    }
}

/// Describes the groups that have not passed the handover test: at least one sentence if there are any.
pub fn describe(status: &ClusterStatus, pending: Vec<(GroupId, Result<Handover, CallError>)>) -> Vec<String> {
    let mut waits = Vec::new();
    for (group, result) in pending {
        let title = if group == GroupId::ROOT { "the root group".to_owned() } else { format!("shard {group}") };
        let handover = match result {
            Ok(handover) => handover,
            Err(error) => {
                waits.push((1, format!("{title} cannot confirm its copies: {error}")));
                continue;
            }
        };
        let pending = handover.pending.unwrap_or_default();
        let unverified = handover.unverified.0.iter().flatten();
        let unverified = unverified.map(|(node, reason)| describe_unverified(&status.short(node.0), reason));
        let lacking =
            pending.lacking.iter().map(|(node, blobs)| format!("{} is missing {blobs} blobs", status.short(node.0)));
        let silent = pending.silent.iter().map(|node| match status.is_alive(node.0) {
            true => format!("{} has not reported yet", status.short(node.0)),
            false => format!("{} is down (start it, or remove it if it is permanently gone)", status.short(node.0)),
        });
        let mut reasons: Vec<String> = lacking.chain(silent).chain(unverified).collect();
        let mut rank = 2;
        if reasons.is_empty() {
            rank = 3;
            reasons.push(
                if pending.member { "its members are changing" } else { "its voters are catching up" }.to_owned(),
            );
        }
        if !pending.objects.is_empty() {
            rank = 0;
            reasons.push(format!("these objects could not be copied: {}", pending.objects.join(", ")));
        }
        waits.push((rank, format!("{title}: {}", reasons.join("; "))));
    }
    // Sort what needs the operator's attention first.
    waits.sort_by_key(|(rank, _)| *rank);
    let advice = waits.first().filter(|(rank, _)| *rank == 0).map(|_| UNCOPIED_ADVICE.to_owned());
    let rest = (waits.len() > DESCRIBED).then(|| format!("{} more groups are pending", waits.len() - DESCRIBED));
    waits.into_iter().take(DESCRIBED).map(|(_, wait)| wait).chain(rest).chain(advice).collect()
}

impl fmt::Display for DrainProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let waits = match self {
            Self::Stays { name } => return write!(f, "{name} is not being drained"),
            Self::Holds { name, leads, votes, hosts, waits } => {
                write!(
                    f,
                    "{name} is draining: it still leads {leads} groups, votes in {votes}, and stores data \
                     of {hosts}"
                )?;
                waits
            }
            Self::Unconfirmed { name, waits } => {
                write!(
                    f,
                    "{name} may still have the only copy of some data: keep its disk until `holdfast \
                     cluster remove {name}` has succeeded"
                )?;
                waits
            }
            Self::Empty { name } => {
                return write!(f, "{name} is drained: stop it, then run `holdfast cluster remove {name}`");
            }
            Self::Leaving { id, waits } => {
                write!(
                    f,
                    "node {id} is leaving its groups: keep it running, and keep its disk, until this command ends"
                )?;
                waits
            }
            Self::Removed { id } => return write!(f, "node {id} is removed"),
        };
        waits.iter().try_for_each(|wait| write!(f, "\n  {wait}"))
    }
}
