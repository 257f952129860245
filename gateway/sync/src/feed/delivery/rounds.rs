//! Schedules the retries of parked keys. Pure.
//!
//! A *round* reads the parked changes page by page and gives each key one attempt, so nothing is remembered per key.

use std::time::Duration;

use holdfast_wire::backoff::Backoff;
use holdfast_wire::feed::ParkedPage;
use holdfast_wire::id::ObjectKey;

/// The delay after a round that delivered something. Each round that delivers nothing doubles it.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(600));
/// The longest wait of a newly parked key for its first round.
const NEWCOMER_DELAY: Duration = Duration::from_secs(30);
/// A round leaves a key after this many pages, so that a busy key cannot keep the others waiting.
const PAGES_PER_KEY: u32 = 16;

#[derive(Debug, Default)]
pub struct Rounds {
    /// Whether the reader had parked changes at the last page of the backlog.
    any: bool,
    /// The number of retries that operators had requested by then.
    requested: u64,
    /// When the next round starts.
    due: Duration,
    /// The number of rounds since one delivered something.
    fruitless: u32,
    current: Option<Round>,
    just_read: bool,
}

#[derive(Debug, Default)]
struct Round {
    /// The key after which the next page starts.
    after: Option<ObjectKey>,
    /// The key within which the last page may have ended.
    cut: Option<ObjectKey>,
    /// The number of pages in a row that held only that key.
    pages: u32,
    ended: bool,
}

impl Rounds {
    pub fn has_parked(&self) -> bool {
        self.any
    }

    /// Whether a page of parked changes has been read since the last page of the backlog.
    pub fn has_just_read(&self) -> bool {
        self.just_read
    }

    /// How long no page of parked changes is needed.
    pub fn idle_for(&self, now: Duration) -> Duration {
        if self.current.is_some() { Duration::ZERO } else { self.due.saturating_sub(now) }
    }

    /// Takes note of the counters in a page of the backlog.
    pub fn observe(&mut self, parked: u64, requested: u64, now: Duration) {
        if parked == 0 {
            *self = Self { requested, due: now + BACKOFF.delay(), ..Self::default() };
            return;
        }
        if requested != self.requested {
            self.hurry(now);
        }
        (self.any, self.requested, self.just_read) = (true, requested, false);
    }

    /// Starts the next round as soon as possible.
    pub fn hurry(&mut self, now: Duration) {
        (self.due, self.fruitless) = (now, 0);
    }

    /// Makes sure that a key which the last round has missed does not wait long.
    pub fn expect_newcomer(&mut self, now: Duration) {
        self.due = self.due.min(now + NEWCOMER_DELAY);
    }

    /// Returns where the next page starts, if one is due. Call it only when the last page is dealt with.
    pub fn next_page(&mut self, now: Duration) -> Option<Option<ObjectKey>> {
        if self.current.take_if(|round| round.ended).is_some() {
            self.due = self.due.min(now + BACKOFF.after(self.fruitless).delay());
            self.fruitless = self.fruitless.saturating_add(1);
        }
        if self.current.is_none() && self.any && now >= self.due {
            (self.current, self.due) = (Some(Round::default()), Duration::MAX);
        }
        self.current.as_ref().map(|round| round.after.clone())
    }

    /// Takes note of a page. Returns the key that may have more changes than the page shows.
    pub fn read(&mut self, page: &ParkedPage) -> Option<ObjectKey> {
        self.just_read = true;
        let mut keys = page.changes.iter().rev().map(|parked| &parked.change.key);
        let cut = keys.next().filter(|_| page.more).cloned();
        if let Some(round) = &mut self.current {
            match keys.find(|key| Some(*key) != cut.as_ref()) {
                Some(before) => (round.after, round.pages) = (Some(before.clone()), 0),
                None if round.pages + 1 >= PAGES_PER_KEY => (round.after, round.pages) = (cut.clone(), 0),
                None => round.pages += 1,
            }
            (round.ended, round.cut) = (cut.is_none(), cut.clone());
        }
        cut
    }

    pub fn delivered(&mut self) {
        self.fruitless = 0;
    }

    /// Leaves the rest of a key's changes to the next round.
    pub fn skip(&mut self, key: &ObjectKey) {
        if let Some(round) = self.current.as_mut().filter(|round| round.cut.as_ref() == Some(key)) {
            (round.after, round.pages) = (round.cut.take(), 0);
        }
    }
}
