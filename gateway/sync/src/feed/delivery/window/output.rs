//! Chooses what to send to the target, and draws the consequences of the results.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_wire::feed::{Change, ERROR_MAX};
use holdfast_wire::id::ObjectKey;

use super::{Class, GapNotice, Job, Load, Window};
use crate::feed::delivery::health::{Attempt, probe_delay};
use crate::feed::delivery::lanes::{Queued, Verdict};
use crate::feed::delivery::outcome::{SendError, SendFault, SendReceipt, SendResult};
use crate::feed::delivery::scout::Scout;

/// Where the next job comes from.
enum Source {
    Gap,
    Untried,
    Retry(Attempt),
    Probe,
}

impl Window {
    /// Whether [`take`](Self::take) would return a job.
    pub fn is_ready(&self, class: Class, now: Duration) -> bool {
        self.source(class, now).is_some()
    }

    /// Starts a call to the target with at most `batch` events.
    pub fn take(&mut self, class: Class, batch: usize, now: Duration) -> Option<Job> {
        let load = match self.source(class, now)? {
            Source::Gap => {
                self.gap.due = Duration::MAX;
                Load::Gap(self.gap.pending?)
            }
            Source::Untried => {
                // Bad events tend to come in runs. Working from both ends reaches the good ones behind them.
                self.took_newest = !self.took_newest && self.lanes.has_retries();
                Load::Changes(self.lanes.take_untried(batch, self.took_newest, now))
            }
            Source::Retry(attempt) => Load::Changes(vec![self.lanes.take_retry(attempt, now)?]),
            Source::Probe => return Some(Job { load: self.take_probe(now), probe: true }),
        };
        Some(Job { load, probe: false })
    }

    fn source(&self, class: Class, now: Duration) -> Option<Source> {
        if self.halted.is_some() {
            return None;
        }
        if class == Class::Retry {
            let due = |attempt: &Attempt| {
                self.health.admits(*attempt) && self.lanes.retry_at(*attempt).is_some_and(|due| due <= now)
            };
            return [Attempt::Repeat, Attempt::Suspect].into_iter().find(due).map(Source::Retry);
        }
        let (open, untried) = (self.health.admits(Attempt::First), self.has_untried());
        if self.gap.pending.is_some() && now >= self.gap.due && (open || self.lanes.is_empty()) {
            Some(Source::Gap)
        } else if open && self.lanes.has_untried() {
            Some(Source::Untried)
        } else {
            let any = self.lanes.has_untried() || self.lanes.has_retries();
            (any && self.health.may_probe(untried, now)).then_some(Source::Probe)
        }
    }

    fn has_untried(&self) -> bool {
        self.lanes.has_untried() || self.scout.as_ref().is_some_and(Scout::has_untried)
    }

    /// Rotates through all kinds of keys, because any run of them may consist of bad events.
    fn take_probe(&mut self, now: Duration) -> Load {
        let turn = self.health.begin_probe(self.has_untried());
        if let Some(interval) = self.policy.probe_interval() {
            self.health.probe_by(now + interval);
        }
        let scout = self.scout.as_mut().filter(|scout| turn % 4 == 3 || turn.is_multiple_of(2) && scout.has_untried());
        if let Some(change) = scout.and_then(Scout::probe) {
            return Load::Scouted(change);
        }
        let has_news = self.ledger.read() > std::mem::replace(&mut self.read_at_probe, self.ledger.read());
        let lanes = &mut self.lanes;
        let change = match turn % 4 {
            0 => lanes.take_untried(1, true, now).pop(),
            1 | 2 if has_news => lanes.take_untried(1, true, now).pop(),
            2 => lanes.take_sample(turn, now),
            _ => None,
        };
        let change = change
            .or_else(|| lanes.take_retry(Attempt::Repeat, now))
            .or_else(|| lanes.take_retry(Attempt::Suspect, now))
            .or_else(|| lanes.take_untried(1, true, now).pop());
        Load::Changes(change.into_iter().collect())
    }

    /// Records that the target has confirmed an event, of this sender or of another.
    pub fn target_succeeded(&mut self, now: Duration) {
        if self.health.is_down() {
            self.rounds.hurry(now);
            if self.gap.due != Duration::MAX {
                self.gap.due = now;
            }
        }
        if let Some(scout) = &mut self.scout {
            scout.target_succeeded();
        }
        (self.read_at_success, self.succeeded_at) = (self.ledger.read(), now);
        self.health.succeeded(now);
    }

    /// Records the result of a job. Returns the key that is parked because of it, if any. `random` must be uniform.
    pub fn settle(&mut self, job: Job, result: &SendResult, now: Duration, random: u64) -> Option<ObjectKey> {
        let (mut attempt, mut parked) = (Attempt::Suspect, None);
        if !self.settle_detached(&job.load, result, now) {
            match result {
                Ok(_) => self.confirm(job.load),
                Err(error) => (attempt, parked) = self.fail(job.load, error, now, random),
            }
        }
        match result {
            Ok(SendReceipt::Confirmed) => self.target_succeeded(now),
            Ok(SendReceipt::Unneeded) | Err(SendError { fault: SendFault::Change, .. }) => {
                // The probe has shown nothing, so the next one need not wait.
                if job.probe {
                    self.health.probe_by(now);
                }
            }
            Err(error) => {
                let planned = self.health.is_down().then(|| self.health.probe_at());
                self.health.failed(error, attempt, job.probe, now, random);
                if let Some(interval) = self.policy.probe_interval() {
                    self.health.probe_by(planned.unwrap_or(now + interval));
                }
            }
        }
        parked
    }

    /// Schedules a retry or parks. Returns what was known about the changes, and the key that is newly parked.
    fn fail(&mut self, load: Load, error: &SendError, now: Duration, random: u64) -> (Attempt, Option<ObjectKey>) {
        // A success earns every change that was then in the window one attempt, however many of them fail. Otherwise a
        // long run of bad events would be tried at the pace of probes.
        let earned = !error.fault.is_outage()
            && matches!(&load, Load::Changes(sent) if sent.iter().all(|it| it.id.index <= self.read_at_success));
        let mut parked = None;
        let attempt = match load {
            Load::Scouted(_) => Attempt::First,
            Load::Gap(_) => {
                self.gap.due = now + probe_delay(self.gap.failures, random);
                self.gap.failures = self.gap.failures.saturating_add(1);
                Attempt::Suspect
            }
            Load::Changes(changes) => match &changes[..] {
                [Change { key, .. }] => match self.lanes.failed(key, error.fault, &self.health, now) {
                    Verdict::Retry(attempt) => attempt,
                    Verdict::Park(queue) => {
                        parked = self.park(queue, &error.message, now);
                        Attempt::Suspect
                    }
                },
                batch => {
                    batch.iter().for_each(|change| self.lanes.batch_failed(&change.key));
                    Attempt::First
                }
            },
        };
        (if earned && attempt == Attempt::First { Attempt::Repeat } else { attempt }, parked)
    }

    fn confirm(&mut self, load: Load) {
        match load {
            Load::Scouted(_) => {}
            Load::Gap(gap) => {
                let pending = self.gap.pending.filter(|pending| pending.index != gap.index);
                self.gap = GapNotice { pending, reported: Some(gap.index), ..GapNotice::default() };
                self.ledger.announce(gap.index);
            }
            Load::Changes(changes) => {
                let done = changes.iter().flat_map(|sent| self.lanes.confirmed(&sent.key, self.policy));
                for Queued { change, parked } in done {
                    if parked.is_some() {
                        self.ledger.unpark(change);
                        self.rounds.delivered();
                    } else {
                        self.ledger.confirm(change.id);
                    }
                }
            }
        }
    }

    /// Sets a lane aside. Returns its key unless that was parked already.
    pub(super) fn park(&mut self, mut queue: VecDeque<Queued>, error: &str, now: Duration) -> Option<ObjectKey> {
        let Queued { change, parked } = queue.pop_front()?;
        let (key, error) = (change.key.clone(), stored_error(error));
        for behind in queue.into_iter().filter(|queued| queued.parked.is_none()) {
            self.ledger.park(behind.change, String::new());
        }
        let Some(stored) = parked else {
            self.ledger.park(change, error);
            self.rounds.expect_newcomer(now);
            return Some(key);
        };
        if stored != error {
            self.ledger.update_error(change, error);
        }
        self.rounds.skip(&key);
        None
    }
}

/// The error as a shard stores it.
pub(super) fn stored_error(error: &str) -> String {
    error[..error.floor_char_boundary(ERROR_MAX)].to_owned()
}
