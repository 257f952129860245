//! Moves each group that this node leads towards the voters that the map names: new ones first learn, entries and blobs,
//! then vote, in the same step in which old ones leave.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::heartbeat::GroupStatus;
use holdfast_wire::id::NodeId;
use openraft::ChangeMembers;
use tokio::time::{Instant, timeout};

use super::each::each_group;
use crate::group::{Group, MemberFacts};
use crate::node::Host;

/// Between looks.
const EVERY: Duration = Duration::from_millis(300);
/// One step may take so long; the next look takes it up again.
const STEP_WITHIN: Duration = Duration::from_secs(8);
/// A learner this close to the leader's last entry may vote, and lack so many blobs of the newest entries: under steady
/// uploads some always are on their way. Whoever leaves keeps its copies until nobody who stays lacks them.
const CLOSE: u64 = 200;

/// Looks after the groups that this node leads.
pub async fn run(host: Arc<Host>) {
    each_group(&host, EVERY, async |group| {
        let Some(step) = next_step(&host, &group) else { return };
        match timeout(STEP_WITHIN, take(&group, step)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::debug!(group = %group.id(), error, "a step towards the map's voters has to wait");
            }
            Err(_) => tracing::warn!(group = %group.id(), "a step towards the map's voters is not committed yet"),
        }
    })
    .await;
}

/// `None`: this node does not lead the group, or the map does not have it.
fn next_step(host: &Host, group: &Group) -> Option<Step> {
    let wanted = host.layout().borrow().map.group(group.id())?.voters.clone();
    let facts = group.member_facts()?;
    let alive = |node: NodeId| node == host.id() || host.peer(node).is_some();
    // By one and the same heartbeat: up to where it has applied, and what it lacks for that.
    let whole = |node: NodeId| {
        let status = match host.peer(node) {
            _ if node == host.id() => Some(host.group_status(group)),
            Some(heartbeat) => heartbeat.groups.iter().find(|status| status.group == group.id()).cloned(),
            None => None,
        };
        status.is_some_and(|status| is_whole(&status, facts.last))
    };
    Some(decide(host.id(), &wanted, &facts, alive, whole))
}

/// Whether a member has entries and blobs, all but the newest, of a log that ends at `last`.
pub fn is_whole(status: &GroupStatus, last: u64) -> bool {
    let old_blobs = status.whole_to > 0;
    status.applied + CLOSE >= last && old_blobs && status.missing_blobs <= CLOSE
}

/// The next step.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Nothing,
    /// Let these learn.
    AddLearners(BTreeSet<NodeId>),
    /// Hand the leadership to one that stays: this leader is to leave.
    HandOver(NodeId),
    /// Make these, and only these, the voters; everybody else leaves.
    Vote(BTreeSet<NodeId>),
    /// Learners that are not to vote any more leave.
    Drop(BTreeSet<NodeId>),
}

fn decide(
    own: NodeId,
    wanted: &[NodeId],
    facts: &MemberFacts,
    alive: impl Fn(NodeId) -> bool,
    whole: impl Fn(NodeId) -> bool,
) -> Step {
    let wanted: BTreeSet<NodeId> = wanted.iter().copied().collect();
    if let Some(target) = &facts.target {
        // A change stopped half way, with its leader perhaps: nobody else finishes it.
        return Step::Vote(target.clone());
    }
    if wanted.is_empty() || (facts.voters == wanted && facts.members == wanted) {
        return Step::Nothing;
    }
    if facts.voters == wanted {
        return Step::Drop(facts.members.difference(&wanted).copied().collect());
    }
    let strangers: BTreeSet<NodeId> = wanted.difference(&facts.members).copied().collect();
    if !strangers.is_empty() {
        return Step::AddLearners(strangers);
    }
    let close = |node: &NodeId| {
        let matched = if *node == own { facts.last } else { facts.matched.get(node).copied().unwrap_or(0) };
        facts.last.saturating_sub(matched) <= CLOSE
    };
    // Those that leave take their copies with them: whoever stays and lives must have all of them first.
    let newcomers = wanted.difference(&facts.voters).all(|node| alive(*node) && close(node) && whole(*node));
    let others = wanted.intersection(&facts.voters).all(|node| !alive(*node) || whole(*node));
    // Half of the new voters dead, and the step could be neither finished nor taken back.
    let living = wanted.iter().filter(|node| alive(**node)).count();
    if !newcomers || !others || 2 * living <= wanted.len() {
        return Step::Nothing;
    }
    if !wanted.contains(&own) {
        let heir = wanted.iter().find(|node| facts.voters.contains(node) && alive(**node) && close(node));
        if let Some(heir) = heir {
            return Step::HandOver(*heir);
        }
    }
    Step::Vote(wanted)
}

async fn take(group: &Group, step: Step) -> Result<(), String> {
    match step {
        Step::Nothing => Ok(()),
        Step::AddLearners(nodes) => {
            tracing::info!(group = %group.id(), ?nodes, "nodes join the group and learn");
            let nodes: BTreeMap<u64, ()> = nodes.into_iter().map(|node| (node.0, ())).collect();
            group.change_members(ChangeMembers::AddNodes(nodes), true).await
        }
        Step::HandOver(heir) => {
            let deadline = Instant::now() + Duration::from_secs(3);
            group.transfer(heir, deadline).await.map(drop).map_err(|error| error.to_string())
        }
        Step::Vote(nodes) => {
            tracing::info!(group = %group.id(), ?nodes, "the group's voters change");
            let nodes: BTreeSet<u64> = nodes.into_iter().map(|node| node.0).collect();
            group.change_members(ChangeMembers::ReplaceAllVoters(nodes), false).await
        }
        Step::Drop(nodes) => {
            let nodes: BTreeSet<u64> = nodes.into_iter().map(|node| node.0).collect();
            group.change_members(ChangeMembers::RemoveNodes(nodes), false).await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn facts(voters: &[u64], members: &[u64], matched: &[(u64, u64)]) -> MemberFacts {
        MemberFacts {
            voters: set(voters),
            members: set(members),
            target: None,
            last: 1000,
            matched: matched.iter().map(|(id, at)| (NodeId(*id), *at)).collect(),
        }
    }

    fn step(wanted: &[u64], facts: &MemberFacts, whole: bool) -> Step {
        let wanted: Vec<NodeId> = wanted.iter().copied().map(NodeId).collect();
        decide(NodeId(1), &wanted, facts, |_| true, |_| whole)
    }

    #[test]
    fn a_replacement_learns_then_votes_while_the_old_one_leaves() {
        let at = [(2, 1000), (3, 1000), (4, 900)];
        assert_eq!(step(&[1, 2, 3], &facts(&[1, 2, 3], &[1, 2, 3], &at), true), Step::Nothing);
        assert_eq!(step(&[1, 2, 4], &facts(&[1, 2, 3], &[1, 2, 3], &at), true), Step::AddLearners(set(&[4])));
        let learning = facts(&[1, 2, 3], &[1, 2, 3, 4], &at);
        assert_eq!(step(&[1, 2, 4], &learning, true), Step::Vote(set(&[1, 2, 4])));
        assert_eq!(step(&[1, 2, 4], &learning, false), Step::Nothing, "blobs are still missing");
        let behind = facts(&[1, 2, 3], &[1, 2, 3, 4], &[(2, 1000), (3, 1000), (4, 10)]);
        assert_eq!(step(&[1, 2, 4], &behind, true), Step::Nothing);
    }

    #[test]
    fn nobody_leaves_while_those_that_stay_have_no_majority() {
        let at = [(2, 1000), (3, 10)];
        let all = facts(&[1, 2, 3], &[1, 2, 3], &at);
        let wanted = [NodeId(1), NodeId(3)];
        let step = |dead| decide(NodeId(1), &wanted, &all, |node| Some(node) != dead, |_| true);
        assert_eq!(step(Some(NodeId(3))), Step::Nothing, "one of two would be left, for good");
        assert_eq!(step(None), Step::Vote(set(&[1, 3])));
    }

    #[test]
    fn a_leader_that_is_to_leave_hands_over_first() {
        let ready = facts(&[1, 2, 3], &[1, 2, 3, 4], &[(2, 1000), (3, 1000), (4, 1000)]);
        assert_eq!(step(&[2, 3, 4], &ready, true), Step::HandOver(NodeId(2)));
    }

    #[test]
    fn what_stopped_half_way_is_finished_and_leftovers_leave() {
        let at = [(2, 1000), (3, 1000), (4, 1000)];
        let half = MemberFacts { target: Some(set(&[1, 2, 4])), ..facts(&[1, 2, 3, 4], &[1, 2, 3, 4], &at) };
        assert_eq!(step(&[1, 2, 5], &half, false), Step::Vote(set(&[1, 2, 4])));
        let leftover = facts(&[1, 2, 3], &[1, 2, 3, 4], &at);
        assert_eq!(step(&[1, 2, 3], &leftover, true), Step::Drop(set(&[4])));
    }
}
