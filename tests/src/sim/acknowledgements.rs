//! Checks the invariant *honest acknowledgement*: a member confirms a leader's entry only if that entry and the leader's
//! term are on its disk, and confirms nothing to the leader of an earlier term.
//!
//! A false confirmation loses data only after several further faults. So this checker delivers empty appends that the
//! present and former leaders could have sent, and compares each response with the disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_replica::position::{Ballot, Position};
use holdfast_wire::heartbeat::{GroupStatus, RaftRole};
use holdfast_wire::id::GroupId;
use parking_lot::Mutex;

use super::cluster::{Cluster, name};
use super::durable::log_of;
use super::journal::Stage;
use crate::rng::Rng;

/// The interval between two random appends, in milliseconds. They keep dead leaders in office, so they end with the faults.
const INTERVAL_MS: u64 = 150;

struct ConfirmedAppend {
    at: usize,
    /// The member before the append.
    member: GroupStatus,
    leader: Ballot,
    previous: Position,
}

pub struct AcknowledgementChecker {
    rng: Rng,
    due_ms: u64,
    /// The leaders that each group has had, oldest first.
    leaders: BTreeMap<GroupId, Vec<Ballot>>,
    confirmed: Arc<Mutex<Vec<ConfirmedAppend>>>,
}

impl AcknowledgementChecker {
    pub fn new(seed: u64) -> Self {
        Self { rng: Rng::new(seed ^ 0x6163_6b73), due_ms: 0, leaders: BTreeMap::new(), confirmed: Arc::default() }
    }

    /// Call it after every tick.
    pub fn check(&mut self, cluster: &Cluster) -> Result<(), String> {
        self.confirmed.lock().drain(..).try_for_each(|append| append.check(cluster))?;

        let members: Vec<_> = cluster.members().collect();

        // A new leader reaches members that have not synced its term yet.
        for (_, status) in &members {
            let (RaftRole::Leader, Some(node)) = (status.role, status.leader) else { continue };
            let leader = Ballot { term: status.term, node, committed: true };
            let known = self.leaders.entry(status.group).or_default();
            if known.contains(&leader) {
                continue;
            }
            known.push(leader);
            for (at, member) in members.iter().filter(|(_, member)| member.group == status.group) {
                self.deliver(cluster, *at, member, leader);
            }
        }

        if cluster.now_ms() >= self.due_ms && !members.is_empty() && cluster.journal.stage() <= Stage::Faults {
            self.due_ms = cluster.now_ms() + INTERVAL_MS;
            let (at, member) = self.rng.pick(&members);
            for leader in self.leaders.get(&member.group).into_iter().flatten().rev().take(2) {
                self.deliver(cluster, *at, member, *leader);
            }
        }
        Ok(())
    }

    fn deliver(&self, cluster: &Cluster, at: usize, member: &GroupStatus, leader: Ballot) {
        let machine = &cluster.machines[at];
        let node = machine.node.lock();
        let Some(node) = node.as_ref().filter(|node| node.id() != Some(leader.node)) else { return };

        let response = node.confirm_log_to(member.group, leader);
        let member = member.clone();
        let confirmed = self.confirmed.clone();
        machine.host.spawn(async move {
            if let Some(previous) = response.await {
                confirmed.lock().push(ConfirmedAppend { at, member, leader, previous });
            }
        });
    }
}

impl ConfirmedAppend {
    fn check(&self, cluster: &Cluster) -> Result<(), String> {
        let Self { at, member, leader, previous } = self;
        let logs = log_of(&cluster.machines[*at].disk).transpose()?.unwrap_or_default();
        let log = logs.iter().find(|log| log.group == member.group);
        let (synced_term, synced_last) = log.map_or((0, 0), |log| (log.term, log.last));
        // The entry may be part of a snapshot, and a later leader may have removed it.
        let needs_entry = previous.index > member.applied && synced_term == leader.term;

        let fault = if member.term > leader.term {
            format!("it was in term {} before", member.term)
        } else if synced_term < leader.term {
            format!("its disk has term {synced_term}")
        } else if needs_entry && synced_last < previous.index {
            format!("the log on its disk ends at {synced_last}")
        } else {
            return Ok(());
        };
        Err(format!(
            "honest acknowledgement: {} has confirmed entry {} of group {} to the leader of term {}, but {fault}",
            name(*at),
            previous.index,
            member.group,
            leader.term
        ))
    }
}
