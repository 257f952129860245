//! The handover test, which a group's leader runs. It passes if the node is not a member, and a majority of the voters
//! has every blob that was referenced while the node was one.
//!
//! In a shard with seats it takes all voters, since any majority of them must be able to rebuild a coded blob.
//!
//! A repair queue knows nothing of files that have vanished or rotted. So once the queues are empty, the voters have to
//! read all their data in a [`verification`], and only the reports that follow it count.
//!
//! An unreadable blob does not count against a node that a [survey](super::survey) has found dispensable.
//!
//! The test does not rely on the barrier. A leader of an older release may have promoted voters that lacked blobs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::error::CallError;
use holdfast_wire::handover::{Evidence, Handover, HandoverRequest, Pending, Requester, Unverified};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::request::TrailingField;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::report::{self, CustodyReports};
use super::verification;
use super::{Custody, missing};
use crate::group::RaftGroup;
use crate::group::quorum::is_quorum;
use crate::index::IndexError;
use crate::protocol::Demand;
use crate::raft::types::{LeaderId, LogId};

/// How long one request waits for the voters to catch up.
const WAIT: Duration = Duration::from_secs(1);

/// For each group, the log index that its voters have to reach. It stays the same for one leadership and membership, so
/// that steady uploads cannot outrun the test: later blobs were counted without the node.
#[derive(Default)]
pub(super) struct HandoverMarks(Mutex<BTreeMap<GroupId, (LeadershipEra, u64)>>);

type LeadershipEra = (LeaderId, Option<LogId>);

impl HandoverMarks {
    fn get_or_set(&self, group: GroupId, era: LeadershipEra, committed: u64) -> u64 {
        let mut marks = self.0.lock();
        let mark = marks.entry(group).or_insert((era, committed));
        if mark.0 != era {
            *mark = (era, committed);
        }
        mark.1
    }
}

/// Runs the test.
///
/// # Errors
/// Fails if this node is not the group's leader, or cannot confirm that in time.
pub async fn test(custody: &Custody, request: HandoverRequest, deadline: Instant) -> Result<Handover, CallError> {
    let HandoverRequest { group: id, node, while_member, evidence } = request;
    let group = custody.member.group(id)?;
    let leadership = group.leadership()?;
    let committed = group.confirm(deadline).await?;
    let before = describe(&group).map_err(CallError::unavailable)?;
    let membership = group.membership();
    let member = membership.nodes.contains(&node) || membership.id.is_some_and(|id| id.index > committed);
    let index = match member {
        true => committed,
        false => custody.handovers.get_or_set(id, (leadership, membership.id), committed),
    };
    let coding = group.index().coding();
    let index = index.max(coding.changed);
    let mut sets = membership.sets.clone();
    sets.iter_mut().for_each(|voters| voters.retain(|voter| *voter != node.0));
    let others: BTreeSet<NodeId> = membership.nodes.iter().copied().filter(|other| *other != node).collect();
    let whole = |reports: &CustodyReports| {
        if reports.0.values().any(|report| report.relies_on(node)) {
            return false;
        }
        let whole = reports.nodes_with(|report| report.whole_without(node) >= index);
        match (coding.seats.is_empty(), while_member) {
            (true, _) => is_quorum(&sets, &whole),
            // Nothing is deleted yet, and these are enough fragments to rebuild the node's share on its successor.
            (false, true) => is_quorum(&membership.sets, &whole),
            (false, false) => sets.iter().flatten().all(|voter| whole.contains(&NodeId(*voter))),
        }
    };
    let blocked = member && !while_member;
    let until = Instant::now() + if blocked { Duration::ZERO } else { WAIT };
    let mut reports = report::gather(custody, id, &others, until, whole).await;

    let mut unverified = Vec::new();
    if let Evidence::Verified(requester) = evidence.0.unwrap_or(Evidence::Verified(Requester::Command))
        && !blocked
        && whole(&reports)
        && !PlantedBug::HandoverUnread.is_planted()
    {
        let demand = Demand { group: id, membership: membership.id.map_or(0, |id| id.index), leaving: node, requester };
        let mut voters = reports.nodes_with(|report| report.whole_without(node) >= index);
        voters.retain(|voter| sets.iter().any(|set| set.contains(&voter.0)));
        unverified = verify(custody, demand, voters, &mut reports).await;
    }
    // A voter that is still reading is waited for even if a majority has finished: it may yet need the node's files.
    let is_reading = unverified.iter().any(|(_, reason)| matches!(reason, Unverified::Reading(_)));

    // A voter that has applied a split reports only on the half that the shard has kept. So the range is read
    // afterwards.
    group.confirm(deadline).await?;
    let handover =
        if PlantedBug::RangeFirst.is_planted() { before } else { describe(&group).map_err(CallError::unavailable)? };
    let changed = group.leadership()? != leadership || group.membership().id != membership.id;
    if !blocked && !changed && !is_reading && whole(&reports) {
        return Ok(handover);
    }
    let lacking = reports.0.iter().filter(|(_, report)| report.missing > 0 && report.whole_without(node) < index);
    // An object that does not hold up the handover is not named as if it did.
    let waiting = reports.0.values().filter(|report| report.relies_on(node) || report.whole_without(node) < index);
    let failing = waiting.flat_map(|report| report.failing.iter().copied()).collect();
    let has_responded =
        |other: &NodeId| reports.0.contains_key(other) || unverified.iter().any(|(voter, _)| voter == other);
    let pending = Pending {
        member: blocked || changed,
        lacking: lacking.map(|(node, report)| (*node, report.missing)).collect(),
        silent: others.into_iter().filter(|other| !has_responded(other)).collect(),
        objects: missing::objects(custody, &group, failing).await,
    };
    Ok(Handover { pending: Some(pending), unverified: TrailingField(Some(unverified)), ..handover })
}

/// Replaces the reports of `voters` by verified ones, and returns those voters that have said why they have none.
async fn verify(
    custody: &Custody,
    demand: Demand,
    voters: Vec<NodeId>,
    reports: &mut CustodyReports,
) -> Vec<(NodeId, Unverified)> {
    let responses = join_all(voters.iter().map(|voter| verification::ask(custody, *voter, demand))).await;

    let mut unverified = Vec::new();
    for (voter, response) in voters.into_iter().zip(responses) {
        reports.0.remove(&voter);
        match response {
            Some(Ok(report)) => drop(reports.0.insert(voter, report)),
            Some(Err(reason)) => unverified.push((voter, reason)),
            None => {}
        }
    }
    unverified
}

/// The group's range and lineage as of one moment.
pub(super) fn describe(group: &RaftGroup) -> Result<Handover, IndexError> {
    let reader = group.index().reader();
    let lineage = reader.lineage()?;
    let range = reader.range();
    let last_split = lineage.last_split(group.id(), range);
    let parent = lineage.parent.map(|(parent, _)| parent);
    Ok(Handover { range, parent, last_split, pending: None, unverified: TrailingField(Some(Vec::new())) })
}
