//! Decides what one sender reads, sends, parks and reports. Pure: time is a parameter, measured from the sender's start.
//!
//! **Requests to the leader do not overlap.** The caller must complete each [`Request`], repeating it if its outcome is
//! unknown, before it asks for the next. Every page therefore reflects all earlier reports, and a key is blocked exactly
//! if the page says so or the [`Ledger`] is about to park it. Sends overlap freely with requests and with each other.

mod intake;
#[cfg(test)]
mod model;
mod output;
#[cfg(test)]
mod tests;
mod transfers;

use std::time::Duration;

use holdfast_wire::feed::{Change, Gap, PAGE_MAX, Progress};
use holdfast_wire::id::ObjectKey;

use super::health::{Attempt, Health};
use super::lanes::Lanes;
use super::ledger::Ledger;
use super::policy::SendPolicy;
use super::rounds::Rounds;
use super::scout::Scout;

/// No further page is taken in while this many changes of the backlog are in memory.
const CAPACITY: usize = 3000;
/// The number of parked changes that are read at a time.
const PARKED_PAGE: u32 = 500;
/// The longest time between two requests, which renew the lease.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a read of the backlog may delay the next page of parked changes.
const WAIT_IN_ROUND: Duration = Duration::from_millis(100);
/// An unchanged error is reported again after this long, because a new leader does not know it. That adds no log entry.
const ERROR_INTERVAL: Duration = Duration::from_secs(4);
/// A sender that has had nothing to do for this long releases its reader.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// A request to the shard's leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// The response goes to [`Window::accept_backlog`].
    Backlog {
        after: u64,
        limit: u32,
        wait: Duration,
    },
    /// The response goes to [`Window::accept_parked`].
    Parked {
        after: Option<ObjectKey>,
        limit: u32,
    },
    Advance {
        progress: Progress,
        error: Option<String>,
    },
    /// The sender's last request.
    Release {
        failing: bool,
    },
}

/// The two classes of sends. Retries get only a part of a target's capacity, because they are likely to hang.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    Regular,
    Retry,
}

/// One call to the target. Its result goes to [`Window::settle`].
#[derive(Debug)]
pub struct Job {
    pub load: Load,
    probe: bool,
}

impl Job {
    /// Moves the changes of these keys to a job of their own, which can then have another result.
    pub fn split_off(&mut self, keys: &[ObjectKey]) -> Option<Self> {
        let Load::Changes(changes) = &mut self.load else { return None };
        let taken: Vec<_> = changes.extract_if(.., |change| keys.contains(&change.key)).collect();
        (!taken.is_empty()).then_some(Self { load: Load::Changes(taken), probe: false })
    }
}

/// The content of a call to the target.
#[derive(Debug)]
pub enum Load {
    /// The first changes of one or more lanes.
    Changes(Vec<Change>),
    /// A change from beyond the window.
    Scouted(Change),
    Gap(Gap),
}

impl Load {
    pub fn changes(&self) -> &[Change] {
        match self {
            Self::Changes(changes) => changes,
            Self::Scouted(change) => std::slice::from_ref(change),
            Self::Gap(_) => &[],
        }
    }

    /// The number of events.
    pub fn events(&self) -> usize {
        match self {
            Self::Changes(changes) => changes.len(),
            Self::Scouted(_) | Self::Gap(_) => 1,
        }
    }
}

/// The state of one sender.
#[derive(Debug, Default)]
pub struct Window {
    policy: SendPolicy,
    /// Why nothing may be sent at present.
    halted: Option<String>,
    ledger: Ledger,
    lanes: Lanes,
    health: Health,
    rounds: Rounds,
    scout: Option<Scout>,
    gap: GapNotice,
    /// Whether the last first attempts were taken from the newest lanes.
    took_newest: bool,
    /// The log index up to which the backlog had been read at the target's last success.
    read_at_success: u64,
    /// The same at the last probe from the window.
    read_at_probe: u64,
    /// The time of the target's last success.
    succeeded_at: Duration,
    /// When to look for long transfers next.
    detach_at: Duration,
    /// Whether the shard has shown a cursor behind the reported one, so that its pages cannot be trusted.
    diverged: bool,
    reported_error: Option<String>,
    /// The earliest time of the next regular report.
    report_at: Duration,
    /// The earliest time of the next read of the backlog.
    read_at: Duration,
    /// When a full window next asks for the reader's state.
    poll_at: Duration,
    /// When there was last something to do.
    busy_at: Duration,
}

/// The announcement of a gap to the target.
#[derive(Debug, Default)]
struct GapNotice {
    pending: Option<Gap>,
    /// The index of the last gap that the target has confirmed.
    reported: Option<u64>,
    /// The earliest time of the next attempt; `Duration::MAX` during one.
    due: Duration,
    failures: u32,
}

impl Window {
    pub fn new(policy: SendPolicy) -> Self {
        Self { policy, ..Self::default() }
    }

    pub fn is_down(&self) -> bool {
        self.health.is_down()
    }

    /// Returns the next request to the leader, if one is due.
    pub fn request(&mut self, now: Duration) -> Option<Request> {
        if self.diverged {
            return Some(Request::Release { failing: false });
        }
        self.detach_long_transfers(now);
        let has_work = self.has_work();
        let error = self.halted.as_deref().or(self.health.error()).filter(|_| has_work);
        let remind = error.is_some() && now >= self.report_at + ERROR_INTERVAL;
        let has_news = self.ledger.has_progress() || error != self.reported_error.as_deref() || remind;
        if has_work || has_news {
            self.busy_at = now;
        }
        // The next page of a round would show these changes again.
        let page_done = self.ledger.has_unparked() && !self.lanes.has_parked();
        let hand_back = has_work && self.health.should_hand_back(now);
        if has_news && (now >= self.report_at || page_done || hand_back || self.ledger.is_urgent(self.is_full())) {
            let error = error.map(str::to_owned);
            return Some(self.report(error, now));
        }
        if hand_back || now >= self.busy_at + IDLE_MAX {
            return Some(Request::Release { failing: hand_back });
        }
        // The two kinds of pages take turns, so that a long round neither delays the backlog nor loses the lease.
        if self.halted.is_none()
            && !self.lanes.has_parked()
            && !self.rounds.has_just_read()
            && let Some(after) = self.rounds.next_page(now)
        {
            return Some(Request::Parked { after, limit: PARKED_PAGE });
        }
        self.read_backlog(now)
    }

    fn report(&mut self, error: Option<String>, now: Duration) -> Request {
        // The pages after this report no longer show the drained keys as parked.
        self.lanes.sweep();
        (self.report_at, self.reported_error) = (now + self.policy.report_interval(), error.clone());
        Request::Advance { progress: self.ledger.report(), error }
    }

    fn read_backlog(&mut self, now: Duration) -> Option<Request> {
        let (mut after, mut limit) = (self.ledger.read(), PAGE_MAX);
        // The results of the sends in flight cannot be reported while this request waits.
        let longest = if self.lanes.is_empty() { INTERVAL } else { self.policy.report_interval() };
        let mut wait = if self.report_at > now { self.report_at - now } else { longest };
        if self.lanes.has_parked() {
            wait = wait.min(WAIT_IN_ROUND);
        } else if self.rounds.has_parked() {
            wait = wait.min(self.rounds.idle_for(now));
        }
        if now < self.read_at {
            return None;
        }
        if self.halted.is_some() {
            (limit, wait) = (1, Duration::ZERO);
        } else if self.is_full() && self.health.is_down() && !self.health.is_cut_off() {
            after = self.scout.get_or_insert_with(|| Scout::new(after)).read;
        } else if self.is_full() {
            if now < self.poll_at && !self.rounds.has_just_read() {
                return None;
            }
            // Only the state of the reader is of interest: its cursor, its gap and the bucket's revision.
            (limit, wait) = (1, Duration::ZERO);
        }
        self.poll_at = now + INTERVAL;
        Some(Request::Backlog { after, limit, wait })
    }

    /// The next time after `now` at which a request or a send can become due without any other event.
    pub fn wake_at(&self, now: Duration) -> Duration {
        let retries = [Attempt::Repeat, Attempt::Suspect].map(|attempt| self.lanes.retry_at(attempt));
        let timers = [self.report_at, self.read_at, self.poll_at, self.gap.due, self.health.probe_at()];
        timers.into_iter().chain(retries.into_iter().flatten()).filter(|at| *at > now).fold(now + INTERVAL, Ord::min)
    }

    fn is_full(&self) -> bool {
        self.ledger.held() >= CAPACITY
    }

    fn has_work(&self) -> bool {
        let has_changes = !self.lanes.is_empty() || self.ledger.held() > 0 || self.rounds.has_parked();
        has_changes || self.gap.pending.is_some() || self.halted.is_some()
    }
}
