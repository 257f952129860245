//! The highest [`DurableMark`] that this node has seen of each peer. A peer compares them with its data directory to
//! detect that the directory was rolled back (`node/host/rollback_check.rs`).
//!
//! Marks are kept in memory only, so a node knows what it has seen since its own start.

use std::collections::BTreeMap;

use holdfast_wire::heartbeat::DurableMark;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::shared_list::SharedList;
use parking_lot::Mutex;

use super::Member;
use crate::group::RaftGroup;
use crate::raft::types;

/// The marks of each peer.
#[derive(Default)]
pub struct PeerMarks(Mutex<BTreeMap<NodeId, SeenMarks>>);

#[derive(Default)]
struct SeenMarks {
    highest: BTreeMap<GroupId, DurableMark>,
    /// The marks in the last heartbeat that was collected. An idle peer repeats them.
    collected: SharedList<DurableMark>,
}

impl SeenMarks {
    fn raise(&mut self, mark: DurableMark) {
        let known = self.highest.entry(mark.group).or_insert(mark);
        (known.term, known.index) = (known.term.max(mark.term), known.index.max(mark.index));
    }
}

impl PeerMarks {
    /// Handles [`MARKS`](crate::protocol::MARKS).
    pub fn of(&self, member: &Member, node: NodeId) -> Vec<DurableMark> {
        self.collect(member);
        self.0.lock().get(&node).map(|seen| seen.highest.values().copied().collect()).unwrap_or_default()
    }

    /// Takes marks from heartbeats and, in the groups that this node leads, from the followers' acknowledgements, which
    /// are more recent.
    pub fn collect(&self, member: &Member) {
        let mut marks = self.0.lock();
        for heard in member.view().peers() {
            let (seen, reported) = (marks.entry(heard.heartbeat.node.id).or_default(), &heard.heartbeat.durable);
            if !seen.collected.is_same(reported) {
                reported.iter().for_each(|mark| seen.raise(*mark));
                seen.collected = reported.clone();
            }
        }
        for group in member.groups().iter().filter(|group| group.leads()) {
            let committed = committed(group);
            for (node, matched) in group.member_facts().into_iter().flat_map(|facts| facts.matched) {
                let mark = DurableMark { group: group.id(), term: 0, index: matched.min(committed) };
                marks.entry(node).or_default().raise(mark);
            }
        }
    }
}

/// What a replica has synced. Only committed entries count, because a new leader may truncate the others.
pub fn durable_mark(group: &RaftGroup) -> Option<DurableMark> {
    let committed = committed(group);
    let synced = group.raft().watch_log_progress().get()?;
    let last = synced.last_log_id.as_ref().map(types::position);
    // If that entry has been truncated since, the entries that replace it may not be synced yet.
    let index = last.filter(|last| group.log().position(last.index) == Some(*last)).map_or(0, |last| last.index);
    Some(DurableMark { group: group.id(), term: types::ballot(&synced.vote).term, index: index.min(committed) })
}

fn committed(group: &RaftGroup) -> u64 {
    group.log().state().committed.map_or(0, |committed| committed.index)
}
