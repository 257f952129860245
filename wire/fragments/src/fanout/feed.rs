//! The queue of chunks for one follower. The sender of the upload fills it, and the connection drains it.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures::Stream;
use holdfast_wire::error::CallError;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::state::WINDOW;

#[derive(Clone, Copy, PartialEq, Eq)]
enum FeedEnd {
    Open,
    /// All data was queued.
    Sound,
    /// No more data will come, and the blob is incomplete.
    Broken,
}

struct FeedQueue {
    chunks: VecDeque<Bytes>,
    /// The length of the chunks, times `weight`.
    bytes: usize,
    weight: usize,
    taken: Option<Instant>,
    end: FeedEnd,
    waker: Option<Waker>,
}

/// The producer's end. If it is dropped without [`end`](Self::end), the consumer sees an abort.
pub(super) struct FeedSender(Arc<Mutex<FeedQueue>>);

/// The connection's end.
pub(super) struct FeedReceiver {
    queue: Arc<Mutex<FeedQueue>>,
    /// Notified when the follower is on pace again.
    moved: Arc<Notify>,
}

/// Creates a feed. `moved` is notified when the backlog falls to [`WINDOW`] bytes or less. Each queued byte
/// counts `weight` times, for the memory that it keeps in use.
pub(super) fn feed(moved: Arc<Notify>, weight: usize) -> (FeedSender, FeedReceiver) {
    let queue = FeedQueue { chunks: VecDeque::new(), bytes: 0, weight, taken: None, end: FeedEnd::Open, waker: None };
    let queue = Arc::new(Mutex::new(queue));
    (FeedSender(queue.clone()), FeedReceiver { queue, moved })
}

impl FeedSender {
    pub fn put(&self, chunks: &[Bytes]) {
        let mut queue = self.0.lock();
        if queue.end == FeedEnd::Open {
            let added = chunks.iter().map(Bytes::len).sum::<usize>() * queue.weight;
            queue.bytes += added;
            queue.chunks.extend(chunks.iter().cloned());
            queue.wake();
        }
    }

    /// Marks the data as complete.
    pub fn end(&self) {
        self.0.lock().close(FeedEnd::Sound);
    }

    /// Aborts the feed and frees its backlog immediately.
    pub fn abort(&self) {
        let mut queue = self.0.lock();
        queue.end = FeedEnd::Broken;
        queue.chunks = VecDeque::new();
        queue.bytes = 0;
        queue.wake();
    }

    /// Whether the connection has taken all of the blob.
    pub fn is_sent(&self) -> bool {
        let queue = self.0.lock();
        queue.end == FeedEnd::Sound && queue.chunks.is_empty()
    }

    /// Returns a function for the time of the follower's last step. Waiting for more data counts as one.
    pub fn last_step(&self) -> impl Fn() -> Instant + Send + Sync + use<> {
        let queue = self.0.clone();
        let began = Instant::now();
        move || {
            let queue = queue.lock();
            let is_waiting = queue.end == FeedEnd::Open && queue.chunks.is_empty();
            if is_waiting { Instant::now() } else { queue.taken.unwrap_or(began) }
        }
    }

    /// The backlog in bytes, and when data was last consumed.
    pub fn backlog(&self) -> (usize, Option<Instant>) {
        let queue = self.0.lock();
        (queue.bytes, queue.taken)
    }
}

impl Drop for FeedSender {
    fn drop(&mut self) {
        let mut queue = self.0.lock();
        if queue.end == FeedEnd::Open {
            queue.chunks = VecDeque::new();
        }
        queue.close(FeedEnd::Broken);
    }
}

impl FeedQueue {
    fn close(&mut self, how: FeedEnd) {
        if self.end == FeedEnd::Open {
            self.end = how;
            self.wake();
        }
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl Stream for FeedReceiver {
    type Item = Result<Bytes, CallError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut queue = self.queue.lock();
        if let Some(chunk) = queue.chunks.pop_front() {
            let before = queue.bytes;
            queue.bytes = before - chunk.len() * queue.weight;
            queue.taken = Some(Instant::now());
            if before > WINDOW && queue.bytes <= WINDOW {
                self.moved.notify_one();
            }
            return Poll::Ready(Some(Ok(chunk)));
        }
        match queue.end {
            FeedEnd::Open => {
                queue.waker = Some(cx.waker().clone());
                Poll::Pending
            }
            FeedEnd::Sound => Poll::Ready(None),
            FeedEnd::Broken => Poll::Ready(Some(Err(CallError::Aborted))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt, StreamExt};

    #[test]
    fn an_end_is_sound_only_when_it_was_said() {
        for said in [true, false] {
            let (feed, mut fed) = feed(Arc::default(), 1);
            feed.put(&[Bytes::from_static(b"abc")]);
            assert_eq!(fed.next().now_or_never(), Some(Some(Ok(Bytes::from_static(b"abc")))));
            assert_eq!(fed.next().now_or_never(), None);
            if said {
                feed.end();
            }
            drop(feed);
            let end = if said { None } else { Some(Err(CallError::Aborted)) };
            assert_eq!(fed.next().now_or_never(), Some(end));
        }
    }

    #[test]
    fn coming_back_on_pace_is_told_once() {
        let moved = Arc::new(Notify::new());
        let (feed, mut fed) = feed(moved.clone(), 2);
        (0..3).for_each(|_| feed.put(&[vec![0; WINDOW / 2].into()]));
        assert_eq!(feed.backlog(), (3 * WINDOW, None));
        fed.next().now_or_never();
        assert!(moved.notified().now_or_never().is_none());
        fed.next().now_or_never();
        assert!(moved.notified().now_or_never().is_some());
        fed.next().now_or_never();
        assert!(moved.notified().now_or_never().is_none());
    }
}
