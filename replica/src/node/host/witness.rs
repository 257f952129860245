//! Detects a data directory that was rolled back, for example by restoring a volume snapshot.
//!
//! Such a directory keeps its node id but has forgotten votes and entries that it acknowledged, so its vote can elect a leader that
//! lacks committed writes. The node cannot notice that alone. Every node therefore remembers the highest [`DurableMark`] that it
//! has seen of each peer, and a starting node asks each peer once and stops if its directory is below a mark. Peers that are
//! reachable are asked before any group starts, the others as soon as they are heard.
//!
//! Marks are kept in memory only, so a peer knows what it has seen since its own start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::DurableMark;
use holdfast_wire::id::{GroupId, NodeId};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::Host;
use crate::group::RaftGroup;
use crate::index::Index;
use crate::node::rollback;
use crate::raft::types;

/// The path of a node's request for the marks that a peer has seen of it. The head is its [`NodeId`].
pub const MARKS: &str = "/marks";
/// Timeout of that request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// Between looks for peers that have not answered yet.
const ASK_INTERVAL: Duration = Duration::from_millis(200);
/// Marks are collected whenever a peer is lost, and at least this often.
const COLLECT_INTERVAL: Duration = Duration::from_secs(1);

/// What this node has seen of its peers.
#[derive(Default)]
pub(super) struct Witness {
    marks: Mutex<BTreeMap<NodeId, BTreeMap<GroupId, DurableMark>>>,
    /// Peers whose marks this node's own directory has been checked against.
    checked: Mutex<BTreeSet<NodeId>>,
}

/// What a replica has synced. Only committed entries count, because a new leader may truncate the others.
pub(super) fn durable_mark(group: &RaftGroup) -> Option<DurableMark> {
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

impl Host {
    /// Answers [`MARKS`].
    pub(crate) fn marks_of(&self, node: NodeId) -> Vec<DurableMark> {
        self.collect_marks();
        self.witness.marks.lock().get(&node).map(|marks| marks.values().copied().collect()).unwrap_or_default()
    }

    /// Takes marks from heartbeats and, where this node leads, from the followers' acknowledgements, which are more recent.
    fn collect_marks(&self) {
        let mut marks = self.witness.marks.lock();
        let mut raise = |node: NodeId, mark: DurableMark| {
            let known = marks.entry(node).or_default().entry(mark.group).or_insert(mark);
            (known.term, known.index) = (known.term.max(mark.term), known.index.max(mark.index));
        };
        for heard in self.heard().peers() {
            heard.heartbeat.durable.iter().for_each(|mark| raise(heard.heartbeat.node.id, *mark));
        }
        for group in self.groups().iter().filter(|group| group.leads()) {
            let committed = committed(group);
            for (node, matched) in group.member_facts().into_iter().flat_map(|facts| facts.matched) {
                raise(node, DurableMark { group: group.id(), term: 0, index: matched.min(committed) });
            }
        }
    }

    /// Collects marks and checks the data directory against peers that appear later. Returns when it is found rolled back.
    pub(super) async fn watch_marks(self: Arc<Self>) {
        let mut changes = self.router.membership().changes();
        let collecting = async {
            while !matches!(timeout(COLLECT_INTERVAL, changes.changed()).await, Ok(Err(_))) {
                self.collect_marks();
            }
        };
        let checking = async {
            while self.check_marks(&BTreeMap::new()).await {
                sleep(ASK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = collecting => {}
            () = checking => {}
        }
    }

    /// Checks the data directory against the live peers that have not answered yet, and fails the node if it is rolled back.
    /// `opened` has the indexes of groups that are not running yet. Returns whether the node may go on.
    pub(super) async fn check_marks(&self, opened: &BTreeMap<GroupId, Index>) -> bool {
        let view = self.heard();
        let live = view.nodes().filter(|node| node.link.node != self.id() && node.alive(Instant::now()));
        let unchecked = live.filter(|node| !self.witness.checked.lock().contains(&node.link.node));
        let targets: Vec<_> = unchecked
            .filter_map(|node| Some((node.heard.as_ref()?.heartbeat.node.clone(), view.target(node.link.node)?)))
            .collect();
        let own = self.id();
        let asked =
            targets.iter().map(|(_, to)| self.client.question::<_, Vec<DurableMark>>(to, MARKS, &own, REQUEST_TIMEOUT));
        for ((peer, _), answer) in targets.iter().zip(join_all(asked).await) {
            let marks = match answer {
                Ok(marks) => marks,
                // An older release keeps no marks.
                Err(CallError::Malformed { .. }) => Vec::new(),
                Err(_) => continue,
            };
            // No group is started or left while its state is read.
            let _unchanged = self.changing.lock().await;
            for seen in marks {
                let stored = self.stored(seen.group, opened);
                if stored.term < seen.term || stored.index < seen.index {
                    self.refuse_directory(&peer.name, seen, stored);
                    return false;
                }
            }
            self.witness.checked.lock().insert(peer.id);
        }
        true
    }

    /// How far the data directory reaches in a group: by its log, by a snapshot that it has installed, or by what it remembers
    /// of a group that it has left.
    fn stored(&self, group: GroupId, opened: &BTreeMap<GroupId, Index>) -> DurableMark {
        let log = self.log.group(group);
        let past = self.stamp.identity().and_then(|identity| identity.left.get(&group).copied());
        let index = self.group(group).ok().map(|group| group.index().clone()).or_else(|| opened.get(&group).cloned());
        let ends = [log.state().last, index.and_then(|index| index.applied().position), past.map(|past| past.reached)];
        let ballots = [log.ballot(), past.map(|past| past.ballot)];
        DurableMark {
            group,
            term: ballots.iter().flatten().map(|ballot| ballot.term).max().unwrap_or(0),
            index: ends.iter().flatten().map(|end| end.index).max().unwrap_or(0),
        }
    }

    fn refuse_directory(&self, peer: &str, seen: DurableMark, stored: DurableMark) {
        let (what, seen_at, stored_at) = match stored.index < seen.index {
            true => ("log index", seen.index, stored.index),
            false => ("term", seen.term, stored.term),
        };
        let reason = format!(
            "the data directory is older than what this node has acknowledged: {peer} has seen it at {what} {seen_at} of group {}, \
             but it ends at {what} {stored_at}. It was restored from a snapshot or copy, or its disk has lost synced writes, and its \
             vote could discard acknowledged objects. Mount the current volume, or set this one aside and start the node on a new, \
             empty one (docs/runbooks.md, \"A volume was restored from a snapshot\")",
            seen.group
        );
        if let Err(error) = rollback::record(&*self.files, &self.config.data, &self.identity, &reason) {
            tracing::warn!(%error, "failed to mark the data directory as rolled back");
        }
        self.fail(reason);
    }
}
