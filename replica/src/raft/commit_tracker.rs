//! What a member knows to be committed and has told others is, as far as linearizable reads depend on it. The adapters of
//! openraft keep it while entries pass through them, so that it never lags behind what others can see.

use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_wire::id::NodeId;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::position::Position;

/// Tracks commits for a member of one group. Volatile: a restarted member gives no read index until it is elected again, and does not
/// vouch for its log until a leader has spoken.
#[derive(Debug, Default)]
pub struct CommitTracker {
    /// The highest log index that this member has told anybody is committed, or has begun to apply.
    announced: AtomicU64,
    /// The newest leadership of which entries were appended here since the start, and the index of the first of them.
    /// openraft orders leaders by term and node: one term may see two of them.
    leadership: Mutex<Option<((u64, NodeId), u64)>>,
    /// The newest membership that was appended here since the start.
    membership: Mutex<Option<Position>>,
    /// One more than the highest log index that a leader has said here is committed; 0 before one has spoken.
    leader_commit: AtomicU64,
    /// The highest read index that this member has given to another.
    awaited: watch::Sender<u64>,
}

impl CommitTracker {
    /// Called before anybody can see that everything up to `index` is committed.
    pub fn announce(&self, index: u64) {
        self.announced.fetch_max(index, Ordering::SeqCst);
    }

    /// Called for a read index that another member is given: it waits until it has heard that so much is committed.
    pub fn note_awaited(&self, index: u64) {
        self.awaited.send_if_modified(|awaited| {
            let higher = index > *awaited;
            *awaited = index.max(*awaited);
            higher
        });
    }

    /// Follows the highest of those.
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

    /// Called for what a leader says is committed, before its entries are appended.
    pub fn leader_committed(&self, committed: u64) {
        self.leader_commit.fetch_max(committed + 1, Ordering::SeqCst);
    }

    /// Whether a log that ends at `last` has everything that leaders have said here is committed; not before one has
    /// spoken. A member that came back to a group that it had left does not, until it has caught up: what its first
    /// life had acknowledged is missing from its log.
    pub fn is_complete(&self, last: u64) -> bool {
        (1..=last + 1).contains(&self.leader_commit.load(Ordering::SeqCst))
    }

    /// Called for memberships that are appended, before anybody can count them as held here.
    pub fn membership_appended(&self, at: Position) {
        *self.membership.lock() = Some(at);
    }

    /// Whether a membership that stands at `known` in the log is the newest that was appended here. One that was cut off
    /// again counts until there is a newer one.
    pub fn is_newest_membership(&self, known: Position) -> bool {
        self.membership.lock().is_none_or(|newest| newest <= known)
    }

    /// The read index of `leader`, this member, in `term`: nothing that anybody has been shown lies behind it. `None`
    /// if it has appended nothing as that leader since its start: then it does not lead, or does not know enough yet.
    ///
    /// Of use only together with a proof that, after the question came, nobody else had been elected.
    pub fn read_index(&self, term: u64, leader: NodeId) -> Option<u64> {
        match *self.leadership.lock() {
            Some((newest, first)) if newest == (term, leader) => Some(self.announced.load(Ordering::SeqCst).max(first)),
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
