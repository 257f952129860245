//! Piggybacks the commit index on the next entries. openraft notifies each follower of each commit immediately, in a
//! separate request if it has no entries to send. With sequential writes, those are half of a group's requests.
//!
//! A busy group therefore delays such a request briefly, unless a read is waiting for it. A later request on the same
//! stream supersedes it, and openraft accepts the response for both.

use std::time::Duration;

use futures::stream::{self, BoxStream, Fuse};
use futures::{Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::types::Types;

/// The maximum delay of a commit notification.
const HOLD: Duration = Duration::from_millis(5);
/// More entries are expected if the last ones were at most this far apart.
const BUSY: Duration = Duration::from_millis(20);

type AppendRequest = AppendEntriesRequest<Types>;

/// Filters the `requests` for one follower down to those that must be sent. `awaited` is the highest index that a read
/// on a follower may be waiting for.
pub fn piggyback<S>(requests: S, awaited: watch::Receiver<u64>) -> BoxStream<'static, AppendRequest>
where
    S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
{
    let sender = Sender { requests: requests.fuse(), awaited, told: 0, entries_at: None, busy: false };
    stream::unfold(sender, |mut sender| async move { Some((sender.next().await?, sender)) }).boxed()
}

struct Sender<S> {
    requests: Fuse<S>,
    awaited: watch::Receiver<u64>,
    /// The commit index last sent to the follower.
    told: u64,
    /// When entries were last sent to the follower.
    entries_at: Option<Instant>,
    busy: bool,
}

impl<S: Stream<Item = AppendRequest> + Unpin> Sender<S> {
    async fn next(&mut self) -> Option<AppendRequest> {
        let mut request = self.requests.next().await?;
        let (until, told) = (Instant::now() + HOLD, self.told);
        while self.busy && request.entries.is_empty() {
            tokio::select! {
                biased;
                later = self.requests.next() => match later {
                    Some(later) => request = later,
                    None => break,
                },
                _ = self.awaited.wait_for(|awaited| *awaited > told) => break,
                () = sleep_until(until) => break,
            }
        }
        if !request.entries.is_empty() {
            let now = Instant::now();
            self.busy = self.entries_at.replace(now).is_some_and(|before| now - before <= BUSY);
        }
        self.told = request.leader_commit.map_or(0, |committed| committed.index);
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc;
    use holdfast_wire::id::NodeId;
    use openraft::entry::RaftEntry;
    use tokio::time::sleep;

    use super::*;
    use crate::position::Position;
    use crate::raft::types::{LogId, RaftLogEntry, Vote, log_id};

    const MS: Duration = Duration::from_millis(1);

    /// The time in milliseconds, the entry that a request carries, and its commit index.
    type Step = (u64, Option<u64>, u64);

    fn at(index: u64) -> LogId {
        log_id(Position { term: 1, node: NodeId(1), index })
    }

    /// Returns the requests of `made` that are sent. `read` is the time and index of a read, if any. The stream ends
    /// `idle` after the last request.
    async fn sent(made: &'static [Step], read: Option<(u64, u64)>, idle: Duration) -> Vec<Step> {
        let ((requests, stream), (awaited, hears), began) = (mpsc::unbounded(), watch::channel(0), Instant::now());
        tokio::spawn(async move {
            for &(ms, entry, committed) in made {
                sleep_until(began + Duration::from_millis(ms)).await;
                let entries = entry.map(|index| RaftLogEntry::new_blank(at(index))).into_iter().collect();
                let (vote, leader_commit) = (Vote::new_committed(1, 1), Some(at(committed)));
                requests.unbounded_send(AppendRequest { vote, prev_log_id: None, entries, leader_commit }).unwrap();
            }
            sleep(idle).await;
        });
        let reading = async {
            if let Some((ms, index)) = read {
                sleep(Duration::from_millis(ms)).await;
                awaited.send_replace(index);
            }
        };
        let step = |request: AppendRequest| {
            let entry = request.entries.first().map(|entry| entry.log_id.index);
            (began.elapsed().as_millis() as u64, entry, request.leader_commit.unwrap().index)
        };
        tokio::join!(piggyback(stream, hears).map(step).collect(), reading).0
    }

    const BUSY_GROUP: &[Step] = &[(0, Some(1), 0), (1, Some(2), 1), (2, None, 2), (4, Some(3), 2), (5, None, 3)];

    #[tokio::test(start_paused = true)]
    async fn a_commit_travels_with_the_next_entries_or_soon_alone() {
        let expected = [(0, Some(1), 0), (1, Some(2), 1), (4, Some(3), 2), (10, None, 3)];
        assert_eq!(sent(BUSY_GROUP, None, 100 * MS).await, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_waits_for_no_commit_that_is_held_back() {
        assert_eq!(sent(BUSY_GROUP, Some((7, 3)), 100 * MS).await.last(), Some(&(7, None, 3)));
        assert_eq!(sent(BUSY_GROUP, Some((0, 3)), 100 * MS).await, BUSY_GROUP, "it asked before");
        assert_eq!(sent(BUSY_GROUP, Some((7, 2)), 100 * MS).await.last(), Some(&(10, None, 3)), "it was told enough");
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_held_back_where_no_entries_are_expected() {
        const QUIET: &[Step] = &[(0, Some(1), 0), (1, None, 1), (30, Some(2), 1), (31, None, 2)];
        assert_eq!(sent(QUIET, None, 100 * MS).await, QUIET);
        assert_eq!(sent(BUSY_GROUP, None, Duration::ZERO).await.last(), Some(&(5, None, 3)), "the stream has ended");
    }
}
