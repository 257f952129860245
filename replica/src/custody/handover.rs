//! The handover test, which a group's leader runs. It passes if the node is not a member, and a majority of the voters
//! has every blob that was referenced while the node was one.
//!
//! In a shard with seats it takes all voters, since any majority of them must be able to rebuild a coded blob.
//!
//! An unreadable blob does not count against a node that a [survey](super::survey) has found dispensable.
//!
//! The test does not rely on the barrier. A leader of an older release may have promoted voters that lacked blobs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::handover::{Handover, HandoverRequest, Pending};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::report::{self, CustodyReports};
use super::{Custody, missing};
use crate::group::RaftGroup;
use crate::group::quorum::is_quorum;
use crate::index::IndexError;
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
    let HandoverRequest { group: id, node, while_member } = request;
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
    let reports = report::gather(custody, id, &others, until, whole).await;

    // A voter that has applied a split reports only on the half that the shard has kept. So the range is read
    // afterwards.
    group.confirm(deadline).await?;
    let handover =
        if PlantedBug::RangeFirst.is_planted() { before } else { describe(&group).map_err(CallError::unavailable)? };
    let changed = group.leadership()? != leadership || group.membership().id != membership.id;
    if !blocked && !changed && whole(&reports) {
        return Ok(handover);
    }
    let lacking = reports.0.iter().filter(|(_, report)| report.missing > 0 && report.whole_without(node) < index);
    // An object that does not hold up the handover is not named as if it did.
    let waiting = reports.0.values().filter(|report| report.relies_on(node) || report.whole_without(node) < index);
    let failing = waiting.flat_map(|report| report.failing.iter().copied()).collect();
    let pending = Pending {
        member: blocked || changed,
        lacking: lacking.map(|(node, report)| (*node, report.missing)).collect(),
        silent: others.into_iter().filter(|other| !reports.0.contains_key(other)).collect(),
        objects: missing::objects(custody, &group, failing).await,
    };
    Ok(Handover { pending: Some(pending), ..handover })
}

/// The group's range and lineage as of one moment.
pub(super) fn describe(group: &RaftGroup) -> Result<Handover, IndexError> {
    let reader = group.index().reader();
    let lineage = reader.lineage()?;
    let range = reader.range();
    let last_split = lineage.last_split(group.id(), range);
    Ok(Handover { range, parent: lineage.parent.map(|(parent, _)| parent), last_split, pending: None })
}
