//! Changes a group's membership without losing a blob.
//!
//! The leader commits an empty entry, the *barrier*. Blobs referenced before it are safe once the new voters report
//! that they have every blob up to that index. Blobs referenced after it are safe because every write passes
//! [`RaftGroup::admit`], which resets the barrier unless the blob is already on the new voters.
//!
//! ```text
//! raise_barrier ──▶ raised ── the new voters report ──▶ change_voters ──▶ sealed ──▶ joint membership
//!                     │ a blob misses a new voter                           │ blobs also need a new-voter majority
//!                     ▼
//!                   none
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_wire::error::CallError;
use holdfast_wire::id::{Epoch, NodeId};
use holdfast_wire::planted::PlantedBug;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::Precondition;
use openraft::{ChangeMembers, EntryPayload, Membership};
use parking_lot::Mutex;
use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::time::{Instant, timeout_at};

use super::RaftGroup;
use super::quorum::is_quorum;
use crate::index::command::Command;
use crate::raft::types::{LeaderId, LogId, Types};

/// How long a count of a blob's holders stays valid after it has begun. Holders pin the blob for longer than this.
const COUNT_VALIDITY: Duration = Duration::from_secs(14);
/// Every release applies this command, and it changes nothing.
const EMPTY_COMMAND: Command = Command::Collect { before_ms: 0 };

/// A group's newest membership, committed or not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMembership {
    /// The entry that set it.
    pub id: Option<LogId>,
    /// The voters: one set, or the old and the new one during a change.
    pub sets: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    pub nodes: BTreeSet<NodeId>,
}

/// Nodes that were found to have a blob on disk.
#[derive(Clone, Debug)]
pub struct Holders {
    pub nodes: Vec<NodeId>,
    pub start: CountStart,
}

/// The state of a group before any holder was asked, from [`RaftGroup::begin_count`].
#[derive(Clone, Copy, Debug)]
pub struct CountStart {
    /// A node may have left and deleted its copies since.
    membership: Option<LogId>,
    /// While a machine is suspended, its monotonic clock may stand still, but it loses the leadership.
    leadership: Option<LeaderId>,
    time: Instant,
}

impl CountStart {
    /// Whether the holders still pin the blob.
    pub fn is_recent(&self) -> bool {
        self.time.elapsed() < COUNT_VALIDITY
    }

    fn is_valid_in(&self, leadership: LeaderId, membership: Option<LogId>) -> bool {
        self.leadership == Some(leadership) && self.membership == membership && self.is_recent()
    }
}

/// A barrier. It is valid for one leadership, one membership and one set of new voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Barrier {
    /// Its log index; 0 until it is committed.
    pub index: u64,
    leadership: LeaderId,
    membership: Option<LogId>,
    /// The epoch of the shard map entry that requested the change.
    epoch: Epoch,
    target: BTreeSet<u64>,
    newcomers: Vec<NodeId>,
    /// The voter change has been submitted, and may not show in the membership yet.
    sealed: bool,
}

impl Barrier {
    /// Whether `nodes` include every newcomer and a majority of the new voters.
    ///
    /// A majority alone would do for most writes. Requiring every newcomer also keeps the promise of `ack=all`,
    /// including for a copy or a completed upload whose blobs were stored with a majority.
    pub fn is_met_by(&self, nodes: &[NodeId]) -> bool {
        self.newcomers.iter().all(|newcomer| nodes.contains(newcomer))
            && (is_quorum(std::slice::from_ref(&self.target), nodes) || PlantedBug::NewcomersOnly.is_planted())
    }
}

/// Orders blob writes relative to barriers.
#[derive(Default)]
pub(super) struct BarrierGate {
    /// Shared from admitting a write until it is submitted; exclusive for raising a barrier or a fence. So a write
    /// that did not see the barrier comes before it in the log.
    order: RwLock<()>,
    barrier: Mutex<Option<Barrier>>,
}

/// Permission to propose an entry that references a blob. No barrier is raised while a permit exists.
pub struct ProposalPermit<'a> {
    pub(super) leadership: LeaderId,
    _order: RwLockReadGuard<'a, ()>,
}

impl RaftGroup {
    /// The newest membership, committed or not.
    pub(crate) fn membership(&self) -> GroupMembership {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let stored = &metrics.membership_config;
        let nodes = stored.nodes().map(|(id, ())| NodeId(*id)).collect();
        GroupMembership { id: *stored.log_id(), sets: stored.get_joint_config().clone(), nodes }
    }

    /// Whether the members are exactly `voters`, with no learner and no joint configuration. Does not allocate.
    pub(crate) fn has_only(&self, voters: &[NodeId]) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let stored = &metrics.membership_config;
        matches!(&stored.get_joint_config()[..], [set] if voters.iter().all(|voter| set.contains(&voter.0)))
            && stored.nodes().all(|(id, ())| voters.contains(&NodeId(*id)))
    }

    /// The voter sets in each of which a new blob needs a majority, including the set of a change just submitted.
    pub(crate) fn voter_sets(&self) -> Vec<BTreeSet<u64>> {
        // Read the barrier first: it becomes invalid as soon as the membership reflects the change.
        let sealed = self.sealed_barrier().map(|barrier| barrier.target);
        self.membership().sets.into_iter().chain(sealed).collect()
    }

    pub(crate) fn begin_count(&self) -> CountStart {
        CountStart { membership: self.membership().id, leadership: self.leadership().ok(), time: Instant::now() }
    }

    /// Admits a write whose blob is on `holders`. Returns `None` if they have to be counted again.
    ///
    /// # Errors
    /// Fails if this member is not the leader.
    pub(crate) async fn admit(&self, holders: &Holders) -> Result<Option<ProposalPermit<'_>>, CallError> {
        let order = self.gate.order.read().await;
        let leadership = self.leadership()?;
        let mut barrier = self.gate.barrier.lock();
        let GroupMembership { id, mut sets, .. } = self.membership();
        barrier.take_if(|barrier| (barrier.leadership, barrier.membership) != (leadership, id));
        sets.extend(barrier.iter().filter(|barrier| barrier.sealed).map(|barrier| barrier.target.clone()));
        let current = holders.start.is_valid_in(leadership, id);
        if !(current && is_quorum(&sets, &holders.nodes) || PlantedBug::HoldersStale.is_planted()) {
            return Ok(None);
        }
        barrier.take_if(|barrier| {
            !barrier.sealed && !barrier.is_met_by(&holders.nodes) && !PlantedBug::BarrierStays.is_planted()
        });
        Ok(Some(ProposalPermit { leadership, _order: order }))
    }

    /// Admits a coded write whose fragments were made for `voters`, in ascending order. Returns `None` unless they are
    /// the only members and all among `holders`. A later change of voters then raises its barrier behind the write.
    ///
    /// # Errors
    /// Fails if this member is not the leader.
    pub(crate) async fn admit_coded(
        &self,
        holders: &Holders,
        voters: &[NodeId],
    ) -> Result<Option<ProposalPermit<'_>>, CallError> {
        let order = self.gate.order.read().await;
        let leadership = self.leadership()?;
        let mut barrier = self.gate.barrier.lock();
        let GroupMembership { id, sets, nodes } = self.membership();
        barrier.take_if(|barrier| (barrier.leadership, barrier.membership) != (leadership, id));
        let complete = voters.iter().all(|voter| holders.nodes.contains(voter))
            || PlantedBug::PutOnMajority.is_planted() && is_quorum(&sets, &holders.nodes);
        if !complete {
            return Ok(None);
        }
        if !PlantedBug::SeatsUnchecked.is_planted() {
            let current = holders.start.is_valid_in(leadership, id);
            let alone = nodes.iter().eq(voters) && matches!(&sets[..], [set] if set.len() == nodes.len());
            if !alone || !current || barrier.as_ref().is_some_and(|barrier| barrier.sealed) {
                return Ok(None);
            }
            // A change that was taken back may have left a barrier, which nothing else would remove.
            *barrier = None;
        }
        Ok(Some(ProposalPermit { leadership, _order: order }))
    }

    /// Admits a split, and resets the barrier. The new shard inherits the voters, so it must not begin during a change:
    /// the old voters may leave the parent before they apply the split, and it would never have a quorum.
    ///
    /// # Errors
    /// Fails if this member is not the leader, or if the voters are changing.
    pub(crate) async fn admit_split(&self) -> Result<ProposalPermit<'_>, CallError> {
        let order = self.gate.order.read().await;
        let leadership = self.leadership()?;
        let mut barrier = self.gate.barrier.lock();
        let GroupMembership { id, sets, .. } = self.membership();
        barrier.take_if(|barrier| !barrier.sealed || (barrier.leadership, barrier.membership) != (leadership, id));
        if barrier.is_some() || sets.len() > 1 {
            return Err(CallError::unavailable("the shard's voters are changing"));
        }
        Ok(ProposalPermit { leadership, _order: order })
    }

    /// Commits an entry behind every write that has been admitted, and returns its index.
    ///
    /// # Errors
    /// Fails if this member is not the leader, or if the entry is not committed in time.
    pub(crate) async fn fence(&self, deadline: Instant) -> Result<u64, CallError> {
        let order = timeout_at(deadline, self.gate.order.write()).await;
        drop(order.map_err(|_| CallError::unavailable("an admitted write has not been proposed yet"))?);

        let committed = self.propose_in(self.leadership()?, None, EMPTY_COMMAND, deadline).await?;
        Ok(committed.index)
    }

    fn valid_barrier(&self) -> Option<Barrier> {
        let barrier = self.gate.barrier.lock().clone()?;
        (self.leadership().ok()? == barrier.leadership && self.membership().id == barrier.membership).then_some(barrier)
    }

    /// The barrier of a voter change that was submitted and has neither taken effect nor failed yet.
    pub(crate) fn sealed_barrier(&self) -> Option<Barrier> {
        self.valid_barrier().filter(|barrier| barrier.sealed)
    }

    /// Returns the committed barrier for a change to `target`, raising one if necessary. Returns `None` if a write
    /// reset it immediately.
    ///
    /// # Errors
    /// Fails if this member is not the leader, or if the entry is not committed in time.
    pub(crate) async fn raise_barrier(
        &self,
        target: &BTreeSet<NodeId>,
        epoch: Epoch,
        deadline: Instant,
    ) -> Result<Option<Barrier>, CallError> {
        let target: BTreeSet<u64> = target.iter().map(|node| node.0).collect();
        let fits = |barrier: &Barrier| barrier.index > 0 && barrier.epoch == epoch && barrier.target == target;
        if let Some(barrier) = self.valid_barrier().filter(|barrier| barrier.sealed || fits(barrier)) {
            return Ok(Some(barrier));
        }
        let order = self.gate.order.write().await;
        let (leadership, membership) = (self.leadership()?, self.membership());
        let [voters] = &membership.sets[..] else { return Ok(None) };
        let newcomers = target.difference(voters).copied().map(NodeId).collect();
        let raised =
            Barrier { index: 0, leadership, membership: membership.id, epoch, target, newcomers, sealed: false };
        *self.gate.barrier.lock() = Some(raised);
        drop(order);
        let committed = self.propose_in(leadership, None, EMPTY_COMMAND, deadline).await?;
        Ok(self.gate.barrier.lock().as_mut().map(|barrier| {
            barrier.index = committed.index;
            barrier.clone()
        }))
    }

    /// Changes the voters to those of `barrier`, which the new voters have reached, unless it was reset meanwhile.
    pub(crate) async fn change_voters(&self, barrier: Barrier) -> Result<(), String> {
        match self.gate.barrier.lock().as_mut().filter(|current| **current == barrier) {
            Some(current) => current.sealed = true,
            None => return Err("a concurrent write reset the barrier".to_owned()),
        }
        let Barrier { leadership, membership, target, .. } = barrier;
        tracing::info!(group = %self.id, voters = ?target, "changing the group's voters");
        let changed = async {
            let joint = self.enter_joint(leadership, membership, target).await?;
            self.finish_voter_change(leadership, joint).await
        };
        changed.await.inspect_err(|_| *self.gate.barrier.lock() = None)
    }

    /// Commits the joint membership of the current voters and `target`.
    ///
    /// openraft would skip this step if all majorities of the two sets overlap. That suffices for the log, but the
    /// custody of blobs is specified and checked for a change in two steps.
    async fn enter_joint(
        &self,
        leadership: LeaderId,
        membership: Option<LogId>,
        target: BTreeSet<u64>,
    ) -> Result<GroupMembership, String> {
        let GroupMembership { mut sets, nodes, .. } = self.membership();
        let conditions = self.prepare_change(leadership, membership).await?;

        sets.push(target);
        let members: BTreeMap<u64, ()> = nodes.iter().map(|node| (node.0, ())).collect();
        let joint = Membership::new(sets.clone(), members).map_err(|error| error.to_string())?;

        let appended = self.raft.append_membership(joint, EntryPayload::Blank, conditions).await;
        let committed = appended.map_err(|error| error.to_string())?;
        Ok(GroupMembership { id: Some(committed.log_id), sets, nodes })
    }

    /// Completes the voter change that `joint` is in the middle of. Its barrier was passed before it began.
    pub(crate) async fn finish_voter_change(
        &self,
        leadership: LeaderId,
        mut joint: GroupMembership,
    ) -> Result<(), String> {
        let voters = joint.sets.pop().unwrap_or_default();
        self.change_members(leadership, joint.id, ChangeMembers::ReplaceAllVoters(voters)).await
    }

    pub(crate) async fn add_learners(
        &self,
        leadership: LeaderId,
        membership: Option<LogId>,
        nodes: &BTreeSet<NodeId>,
    ) -> Result<(), String> {
        let nodes: BTreeMap<u64, ()> = nodes.iter().map(|node| (node.0, ())).collect();
        self.change_members(leadership, membership, ChangeMembers::AddNodes(nodes)).await
    }

    pub(crate) async fn remove_learners(
        &self,
        leadership: LeaderId,
        membership: Option<LogId>,
        nodes: &BTreeSet<NodeId>,
    ) -> Result<(), String> {
        let nodes: BTreeSet<u64> = nodes.iter().map(|node| node.0).collect();
        self.change_members(leadership, membership, ChangeMembers::RemoveNodes(nodes)).await
    }

    /// Commits `change`, unless the leadership or the membership from which it was decided has ended.
    async fn change_members(
        &self,
        leadership: LeaderId,
        membership: Option<LogId>,
        change: ChangeMembers<u64, ()>,
    ) -> Result<(), String> {
        let conditions = self.prepare_change(leadership, membership).await?;
        let changed = self.raft.change_membership_if(change, false, conditions).await;
        changed.map(drop).map_err(|error| error.to_string())
    }

    /// Wakes the group, and returns the conditions under which openraft may append the successor of `membership`.
    ///
    /// openraft lets a leader go on for a moment after it has committed its own removal, and does not refuse its
    /// changes. So this member must be a voter of `membership`. openraft itself checks that `membership` is committed.
    async fn prepare_change(
        &self,
        leadership: LeaderId,
        membership: Option<LogId>,
    ) -> Result<[Precondition<Types>; 2], String> {
        let newest = self.membership();
        if newest.id != membership {
            return Err("the group's members have changed meanwhile".to_owned());
        }
        if !newest.sets.iter().any(|voters| voters.contains(self.raft.node_id())) {
            return Err("this member is no longer a voter".to_owned());
        }

        self.timers.wake().await.map_err(|error| error.to_string())?;

        Ok([
            Precondition::CommittedLeaderId { committed_leader_id: leadership },
            Precondition::LastMembershipLogId { last_membership_log_id: membership },
        ])
    }
}
