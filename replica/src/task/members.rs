//! Moves each group that this node leads towards the voters that the map lists. New members first receive entries and
//! blobs as learners. Once they have passed a barrier (`group/barrier.rs`), they become voters in the same step that
//! removes the old ones.
//!
//! The same task gives the members their [`seats`] and [`recode`]s the shard's blobs, so that each of these steps knows
//! all earlier ones ([`GroupLead`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::Activity;
use holdfast_wire::heartbeat::GroupStatus;
use holdfast_wire::id::{Epoch, GroupId, NodeId};
use holdfast_wire::placement::GroupPlacement;
use holdfast_wire::planted::PlantedBug;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::custody::Custody;
use crate::custody::report::{self, CustodyReports};
use crate::erasure::recode::lead::GroupLead;
use crate::erasure::{Erasure, recode, seats};
use crate::group::{MemberFacts, RaftGroup};
use crate::index::command::Command;
use crate::protocol::CustodyReport;
use crate::worker::GroupWorker;

/// The timeout of one step. The next round resumes it.
const STEP_TIMEOUT: Duration = Duration::from_secs(8);
/// How long one round waits for the new voters to reach the barrier.
const REPORT_WAIT: Duration = Duration::from_millis(100);
/// A member within this many entries and blobs of the leader has nearly caught up. This only decides when to try a
/// change. It never excuses a missing blob.
const CAUGHT_UP_LAG: u64 = 200;

/// Changes the members, seats and codes of the groups that this node leads.
pub struct MembershipWorker {
    erasure: Arc<Erasure>,
    /// The age at which a blob is coded.
    erasure_delay: Duration,
    /// A group's entry is taken out while it is worked on.
    leads: Mutex<BTreeMap<GroupId, GroupLead>>,
}

impl GroupWorker for MembershipWorker {
    const NAME: &'static str = "membership";
    const INTERVAL: Duration = Duration::from_millis(200);

    fn is_due(&self, group: &RaftGroup) -> bool {
        if self.differs(group) && group.member_facts().is_some() {
            return true;
        }
        // A group with an entry is visited until the entry is dropped, together with the shard's backlog.
        match self.leads.lock().get(&group.id()) {
            Some(lead) => lead.next_step <= Instant::now(),
            None => self.uses_coding(group) && group.leads(),
        }
    }

    async fn work(&self, group: &Arc<RaftGroup>, activity: &Activity) {
        let (id, leadership) = (group.id(), group.leadership().ok());
        let known = self.leads.lock().remove(&id).filter(|lead| Some(lead.leadership) == leadership);
        if known.is_none() {
            self.forget(id);
        }
        let Some(mut lead) = known.or(leadership.map(GroupLead::new)) else { return };
        if self.differs(group) || !group.index().coding().seats.is_empty() {
            self.change_members(group, &mut lead, activity).await;
        }
        if id != GroupId::ROOT && lead.next_step <= Instant::now() {
            Box::pin(recode::step(&self.erasure, group, &mut lead, self.erasure_delay, activity)).await;
        }
        match self.uses_coding(group) || self.differs(group) || lead.is_in_doubt() || self.has_backlog(id) {
            true => drop(self.leads.lock().insert(id, lead)),
            false => self.forget(id),
        }
    }
}

impl MembershipWorker {
    pub fn new(erasure: Arc<Erasure>, erasure_delay: Duration) -> Self {
        Self { erasure, erasure_delay, leads: Mutex::default() }
    }

    /// Whether the group's members are not those of the map yet.
    fn differs(&self, group: &RaftGroup) -> bool {
        let differs = |place: &GroupPlacement| !group.has_only(&place.voters) || group.sealed_barrier().is_some();
        self.erasure.custody.member.layout().map.group(group.id()).is_some_and(differs)
    }

    fn uses_coding(&self, group: &RaftGroup) -> bool {
        let enabled = self.erasure.coding.switch() == Some(true);
        group.id() != GroupId::ROOT && (enabled || !group.index().coding().seats.is_empty())
    }

    fn has_backlog(&self, group: GroupId) -> bool {
        self.erasure.coding.with_backlog(group, |_| ()).is_some()
    }

    fn forget(&self, group: GroupId) {
        self.erasure.coding.stop_backlog(group);
        self.erasure.coding.set_wait(group, None);
    }

    async fn change_members(&self, group: &RaftGroup, lead: &mut GroupLead, activity: &Activity) {
        if self.differs(group) {
            activity.progress(format!("group {}: changing voters", group.id()));
        }
        match timeout(STEP_TIMEOUT, step(&self.erasure.custody, group, lead)).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => {
                tracing::debug!(group = %group.id(), error, "failed to change the group's members; will retry");
                activity.failed_in(group.id(), error);
            }
            Err(_) => {
                tracing::warn!(group = %group.id(), "a membership change was not committed in time; will retry");
                activity.failed_in(group.id(), "a membership change was not committed in time");
            }
        }
        lead.doubt();
    }
}

/// Whether a member has all but the newest entries and blobs of a log that ends at `last`. Only for planning.
pub fn is_whole(status: &GroupStatus, last: u64) -> bool {
    let old_blobs = status.whole_to > 0;
    status.applied + CAUGHT_UP_LAG >= last && old_blobs && status.missing_blobs <= CAUGHT_UP_LAG
}

/// Whether a learner has the log and is done, or nearly done, with the blobs of its snapshot. From then on uploads wait
/// for it, so that its backlog can only shrink.
pub fn keeps_up(status: &GroupStatus, last: u64) -> bool {
    status.applied > 0
        && status.applied + CAUGHT_UP_LAG >= last
        && (status.whole_to > 0 || status.missing_blobs <= CAUGHT_UP_LAG)
}

async fn step(custody: &Custody, group: &RaftGroup, lead: &mut GroupLead) -> Result<(), String> {
    let Some(place) = custody.member.layout().map.group(group.id()).cloned() else { return Ok(()) };
    // Finish a change that was interrupted, possibly by a change of leader. Nothing else would.
    if let Some(sealed) = group.sealed_barrier() {
        return group.change_voters(sealed).await;
    }
    let membership = group.membership();
    if membership.sets.len() > 1 {
        return group.finish_voter_change(lead.leadership, membership).await;
    }
    if group.id() != GroupId::ROOT {
        lead.settle(group, false).await.map_err(|error| error.to_string())?;
    }

    let Some(facts) = group.member_facts() else { return Ok(()) };
    // A change is conditional on `membership`, so it must be decided from the same members.
    let voters = membership.sets.iter().flatten().copied().map(NodeId);
    if facts.members != membership.nodes || !voters.eq(facts.voters.iter().copied()) {
        return Ok(());
    }

    let (coding, mut wanted) = (group.index().coding(), place.voters.into_iter().collect());
    if seats::refusal(&coding, &facts.voters, &wanted).is_some() {
        wanted = facts.voters.clone();
    }
    let next = decide(custody.member.id(), &wanted, &facts, |node| {
        node == custody.member.id() || custody.member.peer(node).is_some()
    });
    // A learner that is not wanted leaves before it loses its seat. Any other change waits for the seats.
    if !coding.seats.is_empty() && !matches!(next, MembershipStep::RemoveLearners(_)) {
        let seats = seats::assign(&coding.seats, &facts.voters, &wanted);
        if seats != coding.seats {
            tracing::info!(group = %group.id(), ?seats, "changing the shard's seats");
            return lead.propose(group, Command::Seat(seats)).await.map_err(|error| error.to_string());
        }
    }
    match next {
        MembershipStep::Nothing => Ok(()),
        MembershipStep::AddLearners(nodes) => {
            tracing::info!(group = %group.id(), ?nodes, "adding learners to the group");
            group.add_learners(lead.leadership, membership.id, &nodes).await
        }
        MembershipStep::RemoveLearners(nodes) => group.remove_learners(lead.leadership, membership.id, &nodes).await,
        MembershipStep::ChangeVoters { successor } => {
            change_voters(custody, group, lead, &wanted, place.epoch, successor).await
        }
    }
}

async fn change_voters(
    custody: &Custody,
    group: &RaftGroup,
    lead: &GroupLead,
    wanted: &BTreeSet<NodeId>,
    epoch: Epoch,
    successor: Option<NodeId>,
) -> Result<(), String> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    let raised = group.raise_barrier(wanted, epoch, deadline).await;
    let Some(barrier) = raised.map_err(|error| error.to_string())? else { return Ok(()) };
    // Another leader may have changed the seats in between.
    if group.leadership().ok() != Some(lead.leadership) {
        return Ok(());
    }
    // A new shard needs a majority of these voters, and they learn of it only from this log until the map lists it.
    if group.index().lineage().child.is_some_and(|child| custody.member.layout().map.group(child).is_none()) {
        return Ok(());
    }
    let coding = group.index().coding();
    let planted = |report: &CustodyReport| {
        PlantedBug::VoteEarly.is_planted() || PlantedBug::OldHeartbeat.is_planted() && report.whole_to > 0
    };
    let passed = |reports: &CustodyReports| {
        barrier.is_met_by(
            &reports.nodes_with(|report| seats::allows_change(&coding, barrier.index, report) || planted(report)),
        )
    };
    if !passed(&report::gather(custody, group.id(), wanted, Instant::now() + REPORT_WAIT, passed).await) {
        return Ok(());
    }
    // A split that is being prepared may have linked a file that the newcomer has replaced since, and the reports say
    // nothing about those links.
    if !coding.seats.is_empty() && !PlantedBug::VoteEarly.is_planted() {
        group.confirm(deadline).await.map_err(|error| error.to_string())?;
        if group.index().planned().is_some() {
            return Ok(());
        }
    }
    match successor {
        // Only now, so that a slow successor does not lead during the whole copy. It raises its own barrier.
        Some(successor) => {
            let transferred = group.transfer(successor, Instant::now() + Duration::from_secs(3)).await;
            transferred.map(drop).map_err(|error| error.to_string())
        }
        None => group.change_voters(barrier).await,
    }
}

/// The next step towards the voters in the map.
#[derive(Debug, PartialEq, Eq)]
enum MembershipStep {
    Nothing,
    AddLearners(BTreeSet<NodeId>),
    /// Remove learners that the map no longer lists.
    RemoveLearners(BTreeSet<NodeId>),
    /// Try to pass a barrier. A leader that is to leave then transfers its leadership to `successor`, if there is one.
    ChangeVoters {
        successor: Option<NodeId>,
    },
}

fn decide(
    own: NodeId,
    wanted: &BTreeSet<NodeId>,
    facts: &MemberFacts,
    alive: impl Fn(NodeId) -> bool,
) -> MembershipStep {
    // A leader that has removed itself goes on leading for a moment. Further changes are for its successor.
    if wanted.is_empty() || !facts.voters.contains(&own) {
        return MembershipStep::Nothing;
    }
    let surplus = &(&facts.members - &facts.voters) - wanted;
    if !surplus.is_empty() {
        return MembershipStep::RemoveLearners(surplus);
    }
    if facts.voters == *wanted {
        return MembershipStep::Nothing;
    }
    let missing = wanted - &facts.members;
    if !missing.is_empty() {
        return MembershipStep::AddLearners(missing);
    }
    let ready = |node: &NodeId| {
        let matched = if *node == own { facts.last } else { facts.matched.get(node).copied().unwrap_or(0) };
        alive(*node) && facts.last.saturating_sub(matched) <= CAUGHT_UP_LAG
    };
    // If half of the new voters were down, the change could be neither completed nor reverted.
    let live = wanted.iter().filter(|node| alive(**node)).count();
    if !wanted.difference(&facts.voters).all(ready) || 2 * live <= wanted.len() {
        return MembershipStep::Nothing;
    }
    let successor = wanted.intersection(&facts.voters).copied().find(ready);
    MembershipStep::ChangeVoters { successor: successor.filter(|_| !wanted.contains(&own)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHANGE: MembershipStep = MembershipStep::ChangeVoters { successor: None };

    fn set(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn facts(voters: &[u64], members: &[u64], matched: &[(u64, u64)]) -> MemberFacts {
        MemberFacts {
            voters: set(voters),
            members: set(members),
            last: 1000,
            matched: matched.iter().map(|(id, at)| (NodeId(*id), *at)).collect(),
        }
    }

    fn step(wanted: &[u64], facts: &MemberFacts) -> MembershipStep {
        decide(NodeId(1), &set(wanted), facts, |_| true)
    }

    #[test]
    fn a_replacement_learns_then_votes_while_the_old_one_leaves() {
        let at = [(2, 1000), (3, 1000), (4, 900)];
        assert_eq!(step(&[1, 2, 3], &facts(&[1, 2, 3], &[1, 2, 3], &at)), MembershipStep::Nothing);
        assert_eq!(step(&[1, 2, 4], &facts(&[1, 2, 3], &[1, 2, 3], &at)), MembershipStep::AddLearners(set(&[4])));
        assert_eq!(step(&[1, 2, 4], &facts(&[1, 2, 3], &[1, 2, 3, 4], &at)), CHANGE);
        let behind = facts(&[1, 2, 3], &[1, 2, 3, 4], &[(2, 1000), (3, 1000), (4, 10)]);
        assert_eq!(step(&[1, 2, 4], &behind), MembershipStep::Nothing);
    }

    #[test]
    fn no_voter_is_removed_while_the_remaining_ones_have_no_quorum() {
        let all = facts(&[1, 2, 3], &[1, 2, 3], &[(2, 1000), (3, 10)]);
        let step = |dead| decide(NodeId(1), &set(&[1, 3]), &all, |node| Some(node) != dead);
        assert_eq!(step(Some(NodeId(3))), MembershipStep::Nothing, "the group would lose its quorum permanently");
        assert_eq!(step(None), CHANGE);
    }

    #[test]
    fn a_leader_that_is_being_removed_transfers_its_leadership_first_if_it_can() {
        let at = [(2, 1000), (3, 1000), (4, 1000)];
        let successor = Some(NodeId(2));
        assert_eq!(
            step(&[2, 3, 4], &facts(&[1, 2, 3], &[1, 2, 3, 4], &at)),
            MembershipStep::ChangeVoters { successor }
        );
        assert_eq!(step(&[4], &facts(&[1], &[1, 4], &at)), CHANGE);
    }

    #[test]
    fn a_leader_that_has_removed_itself_changes_nothing() {
        let removed = facts(&[2], &[2, 3], &[(2, 1000), (3, 1000)]);
        for wanted in [&[2][..], &[2, 3], &[1, 2, 3]] {
            assert_eq!(step(wanted, &removed), MembershipStep::Nothing, "{wanted:?}");
        }
    }

    #[test]
    fn learners_that_are_not_wanted_leave() {
        let leftover = facts(&[1, 2, 3], &[1, 2, 3, 4], &[(2, 1000), (3, 1000), (4, 1000)]);
        assert_eq!(step(&[1, 2, 3], &leftover), MembershipStep::RemoveLearners(set(&[4])));
        assert_eq!(step(&[1, 2, 5], &leftover), MembershipStep::RemoveLearners(set(&[4])));
    }
}
