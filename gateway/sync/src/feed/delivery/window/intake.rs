//! Takes pages from the leader into the window.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_wire::feed::{BacklogPage, Change, PAGE_MAX, ParkedChange, ParkedPage};
use holdfast_wire::planted::PlantedBug;

use super::Window;
use crate::feed::delivery::lanes::Queued;
use crate::feed::delivery::policy::{SMALL_MAX, SendPolicy};

/// The pause after a small page, which lets the next one collect several changes.
const LINGER: Duration = Duration::from_millis(15);
/// The interval at which a halted sender asks whether the bucket has changed.
const HALTED_POLL: Duration = Duration::from_secs(1);

impl Window {
    /// Takes the page that was requested with `after`. `wanted` says whether a rule takes a change.
    pub fn accept_backlog(&mut self, after: u64, page: BacklogPage, wanted: impl Fn(&Change) -> bool, now: Duration) {
        if self.halted.is_some() {
            self.read_at = now + HALTED_POLL;
            return;
        }
        self.read_at = now + LINGER;
        if page.cursor < self.ledger.cursor() {
            self.diverged = true;
            return;
        }
        if page.cursor > self.ledger.frontier() {
            // Another sender or a gap has passed changes that are open here. If they were parked, their successors must
            // not be sent, and only a new read tells.
            self.rewind(now);
        }
        if page.cursor > self.ledger.cursor() {
            self.ledger.follow(page.cursor);
        }
        self.rounds.observe(page.parked, page.retries, now);
        self.gap.pending = page.gap.filter(|gap| Some(gap.index) != self.gap.reported);

        let (start, is_large) = (after.max(page.cursor), page.changes.len() >= PAGE_MAX as usize / 2);
        let changes = page.changes.into_iter().filter(|(change, _)| wanted(change));
        if start == self.ledger.read() && !self.is_full() {
            changes.for_each(|(change, parked)| self.admit(change, parked));
            self.ledger.read_upto(page.upto);
            self.scout = None;
            if is_large {
                self.read_at = now;
            }
        } else if let Some(scout) = self.scout.as_mut().filter(|scout| scout.read == start) {
            for (change, parked) in changes {
                let blocked = parked || self.lanes.contains(&change.key) || self.ledger.is_parking(&change.key);
                // A scouted change is sent twice, which is too expensive for a large one.
                let is_large = self.policy.data_size(&change) > SMALL_MAX;
                scout.pass(change, blocked || is_large);
            }
            scout.read = page.upto.max(start);
        }
    }

    fn admit(&mut self, change: Change, parked: bool) {
        let blocked = parked && !self.lanes.is_resumed(&change.key) || self.ledger.is_parking(&change.key);
        if blocked && !PlantedBug::ParkedOvertaken.is_planted() {
            self.ledger.park(change, String::new());
        } else {
            self.ledger.open(change.id);
            self.lanes.push(change);
        }
    }

    /// Takes a page of parked changes, and queues one attempt for each key.
    pub fn accept_parked(&mut self, page: ParkedPage, wanted: impl Fn(&Change) -> bool, now: Duration) {
        if self.halted.is_some() {
            return;
        }
        let cut = self.rounds.read(&page);
        // A detached transfer may have ended while the page was being read.
        let mut changes = page.changes;
        changes.retain(|parked| !self.ledger.is_unparking(parked.change.id));
        let mut changes = changes.into_iter().peekable();
        while let Some(key) = changes.peek().map(|parked| parked.change.key.clone()) {
            let of_key: Vec<_> = std::iter::from_fn(|| changes.next_if(|parked| parked.change.key == key)).collect();
            // Only another sender can have parked a change beyond the cursor, and it may also be in this window.
            let foreign = of_key.iter().any(|parked| parked.change.id.index > self.ledger.cursor());
            if foreign || self.lanes.contains(&key) {
                self.rounds.skip(&key);
                self.rounds.expect_newcomer(now);
                continue;
            }
            let mut queue = VecDeque::new();
            for ParkedChange { change, error } in of_key {
                if wanted(&change) {
                    queue.push_back(Queued { change, parked: Some(error) });
                } else {
                    self.ledger.unpark(change);
                    self.rounds.delivered();
                }
            }
            // Once all parked changes of a key are in its lane, later ones queue behind them instead of being parked.
            // Otherwise a key that is written continuously would never leave the parked ones.
            let resumed = cut.as_ref() != Some(&key);
            if resumed {
                queue.extend(self.ledger.reopen(&key).into_iter().map(|change| Queued { change, parked: None }));
            }
            self.lanes.load(key, queue, resumed, now);
        }
    }

    /// Starts over after a change of rules. While there is a reason to be `halted`, the backlog is left untouched and
    /// the reason is reported as the error.
    pub fn change_rules(&mut self, halted: Option<String>, now: Duration) {
        self.rewind(now);
        self.halted = halted;
        // The destination may be another one now, or a demotion may be waiting.
        if self.policy == SendPolicy::Replication {
            self.health.probe_by(now);
            self.rounds.hurry(now);
        }
    }

    /// Forgets all changes that wait to be sent, so that they are read and judged again.
    fn rewind(&mut self, now: Duration) {
        if self.lanes.has_parked() {
            self.rounds.expect_newcomer(now);
        }
        self.ledger.rewind();
        self.lanes.clear();
        self.scout = None;
    }
}
