//! The blobs that a shard's leader has yet to code: new ones from the log, and older ones from one walk over the index.
//!
//! Rows do not tell a blob's age. So the walk begins one delay after the backlog, and skips the blobs that are queued.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_wire::id::BlobId;
use tokio::time::Instant;

/// Beyond this many queued blobs, those that are due are left to another walk.
const QUEUED_MAX: usize = if cfg!(test) { 100 } else { 50_000 };
/// The least time before a blob that a voter did not confirm is asked for again.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);

/// The backlog of one shard under one leadership.
pub struct CodingBacklog {
    delay: Duration,
    due_at: BTreeMap<BlobId, Instant>,
    by_time: BTreeSet<(Instant, BlobId)>,
    walk_from: Instant,
    /// The last blob that the current walk has seen.
    walked_to: Option<BlobId>,
    /// The number of walks that are left, including the current one.
    walks: u8,
}

impl CodingBacklog {
    pub fn new(delay: Duration, now: Instant) -> Self {
        let (due_at, by_time) = Default::default();
        Self { delay, due_at, by_time, walk_from: now + delay, walked_to: None, walks: 1 }
    }

    /// Queues a new blob.
    pub fn referenced(&mut self, blob: BlobId, now: Instant) {
        self.queue(blob, now + self.delay);
        while self.due_at.len() > QUEUED_MAX
            && let Some(&(_, oldest)) = self.by_time.first().filter(|(due, _)| *due <= now)
        {
            self.remove(oldest);
            // A walk that is under way may have passed it.
            self.walks = if self.walked_to.is_some() { 2 } else { 1 };
        }
    }

    /// Queues a blob for a later attempt.
    pub fn postpone(&mut self, blob: BlobId, now: Instant) {
        self.queue(blob, now + self.delay.max(RETRY_DELAY_MIN));
    }

    pub fn remove(&mut self, blob: BlobId) {
        if let Some(due) = self.due_at.remove(&blob) {
            self.by_time.remove(&(due, blob));
        }
    }

    /// The blobs that have been due the longest. They stay queued.
    pub fn due(&self, now: Instant, limit: usize) -> Vec<BlobId> {
        self.by_time.iter().take_while(|(due, _)| *due <= now).take(limit).map(|(_, blob)| *blob).collect()
    }

    /// Whether the walk has a page to read, which begins after [`walked_to`](Self::walked_to).
    pub fn is_walking(&self, now: Instant) -> bool {
        self.walks > 0 && self.walk_from <= now
    }

    /// Whether every walk has ended and no blob is queued.
    pub fn is_done(&self) -> bool {
        self.walks == 0 && self.due_at.is_empty()
    }

    pub fn walked_to(&self) -> Option<BlobId> {
        self.walked_to
    }

    /// Records a page of the walk that has `found` to code and ends with `last`. An empty page ends the walk.
    pub fn walked(&mut self, found: impl IntoIterator<Item = BlobId>, last: Option<BlobId>, now: Instant) {
        for blob in found {
            if !self.due_at.contains_key(&blob) {
                self.queue(blob, now);
            }
        }
        self.walked_to = last;
        self.walks = self.walks.saturating_sub(last.is_none().into());
    }

    fn queue(&mut self, blob: BlobId, due: Instant) {
        self.remove(blob);
        self.due_at.insert(blob, due);
        self.by_time.insert((due, blob));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_secs(60);

    #[test]
    fn no_blob_is_due_before_the_delay_and_one_walk_is_enough() {
        let (start, old, new) = (Instant::now(), BlobId(1), BlobId(2));
        let mut backlog = CodingBacklog::new(DELAY, start);
        backlog.referenced(new, start + DELAY / 2);
        assert!(!backlog.is_walking(start + DELAY / 2));
        assert!(backlog.is_walking(start + DELAY));
        backlog.walked([old, new], Some(new), start + DELAY);
        backlog.walked([], None, start + DELAY);
        assert_eq!(backlog.due(start + DELAY, 10), [old]);
        backlog.postpone(old, start + DELAY);
        assert_eq!(backlog.due(start + DELAY * 3 / 2, 10), [new], "a postponed blob holds up no other");
        assert_eq!(backlog.due(start + 2 * DELAY, 10), [new, old]);
        assert!(!backlog.is_walking(start + 100 * DELAY));
    }

    #[test]
    fn what_does_not_fit_is_found_by_a_whole_new_walk() {
        let start = Instant::now();
        let mut backlog = CodingBacklog::new(DELAY, start);
        (0..=QUEUED_MAX as u128).for_each(|blob| backlog.referenced(BlobId(blob), start));
        let later = start + DELAY;
        assert_eq!(backlog.due(later, usize::MAX).len(), QUEUED_MAX + 1, "a walk would take young blobs for old ones");
        backlog.walked([], Some(BlobId(7)), later);
        backlog.referenced(BlobId(u128::MAX), later);
        assert_eq!(backlog.due(later, usize::MAX).len(), QUEUED_MAX - 1);
        backlog.walked([], None, later);
        assert_eq!((backlog.is_walking(later), backlog.walked_to()), (true, None));
        backlog.walked([], None, later);
        assert!(!backlog.is_walking(later));
    }
}
