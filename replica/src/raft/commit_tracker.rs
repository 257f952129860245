//! Tracks the commit indexes that a member knows and has announced, as far as linearizable reads depend on them. The
//! openraft adapters update the tracker as entries pass through, so it never lags behind what other nodes can see.

use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_wire::id::NodeId;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::position::Position;

/// Tracks commits for a member of one group. The state is not persisted: a restarted member provides no read index
/// until it is elected again, and does not report its log as complete until a leader has contacted it.
#[derive(Debug, Default)]
pub struct CommitTracker {
    /// The highest log index that this member has announced as committed, or has begun to apply.
    announced: AtomicU64,
    /// The newest leadership whose entries were appended since startup, and its lowest read index: that of its first
    /// entry, or of the last one that it acknowledged before commit. openraft orders leaders by term and node, so one
    /// term may have two leaders.
    leadership: Mutex<Option<((u64, NodeId), u64)>>,
    /// The newest membership that was appended since startup.
    membership: Mutex<Option<Position>>,
    /// One more than the highest commit index received from a leader; 0 until one is received.
    leader_commit: AtomicU64,
    /// The highest read index that this member has returned to another member.
    awaited: watch::Sender<u64>,
}

impl CommitTracker {
    /// Must be called before anyone can observe that everything up to `index` is committed.
    pub fn announce(&self, index: u64) {
        self.announced.fetch_max(index, Ordering::SeqCst);
    }

    /// Records a read index returned to another member, which now waits to learn that the index is committed.
    pub fn note_awaited(&self, index: u64) {
        self.awaited.send_if_modified(|awaited| {
            let higher = index > *awaited;
            *awaited = index.max(*awaited);
            higher
        });
    }

    /// Subscribes to the highest index passed to [`note_awaited`](Self::note_awaited).
    pub fn awaited(&self) -> watch::Receiver<u64> {
        self.awaited.subscribe()
    }

    /// Called for entries that are appended, in order.
    pub fn appended(&self, at: Position) {
        let mut newest = self.leadership.lock();
        if newest.is_none_or(|(known, _)| known < (at.term, at.node)) {
            *newest = Some(((at.term, at.node), at.index));
        }
    }

    /// Must be called before the entry `at` is acknowledged without being committed, so that later reads wait for it.
    pub fn acknowledge_early(&self, at: Position) {
        if let Some((newest, lowest)) = &mut *self.leadership.lock()
            && *newest == (at.term, at.node)
        {
            *lowest = at.index.max(*lowest);
        }
    }

    /// Records a leader's commit index, before the entries of the same request are appended.
    pub fn leader_committed(&self, committed: u64) {
        self.leader_commit.fetch_max(committed + 1, Ordering::SeqCst);
    }

    /// Whether a log that ends at `last` reaches every commit index received from a leader. False until one is
    /// received. Also false for a rejoined member until it has caught up, because its log lacks the entries that it
    /// acknowledged before it left.
    pub fn is_complete(&self, last: u64) -> bool {
        (1..=last + 1).contains(&self.leader_commit.load(Ordering::SeqCst))
    }

    /// Records an appended membership. Must be called before the entry can be counted as replicated on this member.
    pub fn membership_appended(&self, at: Position) {
        *self.membership.lock() = Some(at);
    }

    /// Whether the membership at log position `known` is the newest one appended. A truncated membership still counts
    /// until a newer one is appended.
    pub fn is_newest_membership(&self, known: Position) -> bool {
        self.membership.lock().is_none_or(|newest| newest <= known)
    }

    /// The read index of this member, `leader`, in `term`: no entry that anyone has observed is above it. `None` if the
    /// member has appended nothing under that leadership since startup, in which case it is not the leader or does not
    /// know enough yet.
    ///
    /// The index is valid only together with proof that no other leader had been elected when the read arrived.
    pub fn read_index(&self, term: u64, leader: NodeId) -> Option<u64> {
        match *self.leadership.lock() {
            Some((newest, lowest)) if newest == (term, leader) => {
                Some(self.announced.load(Ordering::SeqCst).max(lowest))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, node: u64, index: u64) -> Position {
        Position { term, node: NodeId(node), index }
    }

    #[test]
    fn a_new_leader_reads_behind_nothing_of_its_predecessors() {
        let commits = CommitTracker::default();
        assert_eq!(commits.read_index(0, NodeId(2)), None, "after a restart nothing is known");
        commits.appended(at(3, 2, 10));
        commits.appended(at(3, 2, 11));
        commits.announce(7);
        assert_eq!(commits.read_index(3, NodeId(2)), Some(10), "its first entry proves what came before it");
        commits.announce(11);
        commits.announce(9);
        assert_eq!(commits.read_index(3, NodeId(2)), Some(11));
        assert_eq!(commits.read_index(4, NodeId(2)), None, "elected, but nothing appended yet");
        commits.appended(at(4, 2, 12));
        assert_eq!((commits.read_index(3, NodeId(2)), commits.read_index(4, NodeId(2))), (None, Some(12)));
    }

    #[test]
    fn an_early_acknowledgement_raises_the_read_index_of_its_leadership_only() {
        let commits = CommitTracker::default();
        commits.appended(at(3, 2, 10));
        commits.acknowledge_early(at(3, 2, 14));
        commits.acknowledge_early(at(3, 2, 13));
        assert_eq!(commits.read_index(3, NodeId(2)), Some(14));

        commits.appended(at(5, 2, 12));
        commits.acknowledge_early(at(3, 2, 15));
        assert_eq!(commits.read_index(5, NodeId(2)), Some(12), "the later entries of term 3 were truncated");
    }

    #[test]
    fn a_membership_that_is_known_late_is_not_the_newest() {
        let commits = CommitTracker::default();
        assert!(commits.is_newest_membership(at(1, 1, 1)), "what a restarted member knows is from its disk");
        commits.membership_appended(at(3, 2, 10));
        assert!(!commits.is_newest_membership(at(1, 1, 1)));
        assert!(commits.is_newest_membership(at(3, 2, 10)));
        assert!(commits.is_newest_membership(at(4, 1, 12)), "one that came with a snapshot");
    }

    #[test]
    fn a_log_that_was_begun_anew_is_complete_when_it_has_caught_up() {
        let commits = CommitTracker::default();
        assert!(!commits.is_complete(7), "nobody has said anything");
        commits.leader_committed(9);
        commits.leader_committed(4);
        assert!(!commits.is_complete(8));
        assert!(commits.is_complete(9));
    }

    #[test]
    fn another_leader_of_the_same_term_does_not_count_as_this_one() {
        let commits = CommitTracker::default();
        commits.appended(at(3, 1, 10));
        commits.appended(at(3, 1, 20));
        assert_eq!(commits.read_index(3, NodeId(2)), None, "entries of node 1, of which some may be committed");
        commits.appended(at(3, 2, 21));
        assert_eq!(commits.read_index(3, NodeId(2)), Some(21));
    }
}
