//! The changes that wait to be sent, in one queue (a *lane*) for each key. Only a lane's first change is sent. Pure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use holdfast_wire::backoff::Backoff;
use holdfast_wire::feed::{Change, ChangeId};
use holdfast_wire::id::ObjectKey;

use super::health::{Attempt, Health};
use super::outcome::SendFault;
use super::policy::SendPolicy;

/// A change is parked when it has failed this often while others succeed.
const STRIKES_MAX: u32 = 5;
/// A change is also parked when it has failed for this long while others succeed.
const FAILING_MAX: Duration = Duration::from_secs(30);
/// The same for a change that only meets overload. A target responds likewise for the keys of a shard that is down,
/// which must not hold up the backlog for ever.
const OVERLOADED_MAX: Duration = Duration::from_secs(300);
/// The delay before a change is offered to an overloaded target again.
const OVERLOAD_DELAY: Duration = Duration::from_secs(1);
/// A lane of this length is parked as soon as it is suspect, because it crowds out other keys.
const CROWDING: usize = 1000;
/// The delay before the first retry. Each further strike doubles it.
const BACKOFF: Backoff = Backoff::unlimited(Duration::from_millis(250));
/// No further send is detached while this many are running. The backlog then waits, which bounds the memory.
const DETACHED_MAX: usize = 256;

/// A change in a lane.
#[derive(Debug)]
pub struct Queued {
    pub change: Change,
    /// The stored error, if the change was read from the parked ones.
    pub parked: Option<String>,
}

/// The consequence of a failure for a lane.
pub enum Verdict {
    /// The lane stays.
    Retry(Attempt),
    /// The lane is removed, and its changes must be parked or stay parked.
    Park(VecDeque<Queued>),
}

#[derive(Debug, Default)]
struct Lane {
    queue: VecDeque<Queued>,
    /// Whether the lane was given all parked changes of its key, so that later changes may follow them directly.
    resumed: bool,
    /// When the send in flight began.
    sent_at: Option<Duration>,
    /// The length of the queue at that time.
    queued_at_send: usize,
    /// Whether the change in flight has been removed from the queue.
    abandoned: bool,
    /// The change in flight, if it was removed in order to be parked. The send's result then still counts.
    detached: Option<Change>,
    failures: Failures,
}

/// The failures of a lane's first change.
#[derive(Debug, Default)]
struct Failures {
    /// Whether it was in a batch that failed.
    in_batch: bool,
    /// 1 after any number of failures that an outage would explain; more only if others succeeded in between.
    strikes: u32,
    /// When the attempt that counts as the first strike began.
    since: Duration,
    /// The target's number of successes at the last failure.
    successes: u64,
    /// Whether it has met overload, which is no strike.
    met_overload: bool,
    /// When it first met overload again although others had succeeded in between.
    passed_over_at: Option<Duration>,
}

impl Failures {
    /// Records a failure that is not due to overload. Returns what was known about the change, the delay before its
    /// retry, and whether it has failed too often or for too long.
    fn strike(
        &mut self,
        fault: SendFault,
        health: &Health,
        sent_at: Duration,
        now: Duration,
    ) -> (Attempt, Duration, bool) {
        let before = self.strikes;
        let suspect = before > 0 && health.successes() > self.successes || before > 1 && !fault.is_outage();
        (self.strikes, self.since) = if suspect { (before + 1, self.since) } else { (1, sent_at) };
        let attempt = match (suspect, before) {
            (true, _) => Attempt::Suspect,
            (false, 0) => Attempt::First,
            (false, _) => Attempt::Repeat,
        };
        let overdue = now >= self.since.max(health.changed_at()) + FAILING_MAX;
        (attempt, BACKOFF.after(self.strikes - 1).delay(), suspect && (self.strikes >= STRIKES_MAX || overdue))
    }

    /// Like [`strike`](Self::strike), for overload.
    fn overload(&mut self, health: &Health, now: Duration) -> (Attempt, Duration, bool) {
        let is_repeat = std::mem::replace(&mut self.met_overload, true) || self.strikes > 0;
        let is_passed_over = is_repeat && health.successes() > self.successes;
        let overdue = is_passed_over && now >= *self.passed_over_at.get_or_insert(now) + OVERLOADED_MAX;
        (if is_repeat { Attempt::Repeat } else { Attempt::First }, OVERLOAD_DELAY, overdue)
    }
}

#[derive(Debug, Default)]
pub struct Lanes {
    lanes: BTreeMap<ObjectKey, Lane>,
    /// The lanes that are ready for an [`Attempt::First`], by the ID of their first change.
    untried: BTreeMap<ChangeId, ObjectKey>,
    /// The lanes that wait for an [`Attempt::Repeat`], by the time at which it is due.
    repeats: BTreeSet<(Duration, ObjectKey)>,
    /// The same for [`Attempt::Suspect`].
    suspects: BTreeSet<(Duration, ObjectKey)>,
    /// The number of queued changes that are parked.
    parked: usize,
}

impl Lanes {
    pub fn is_empty(&self) -> bool {
        self.lanes.is_empty()
    }

    pub fn contains(&self, key: &ObjectKey) -> bool {
        self.lanes.contains_key(key)
    }

    pub fn is_resumed(&self, key: &ObjectKey) -> bool {
        self.lanes.get(key).is_some_and(|lane| lane.resumed)
    }

    pub fn has_parked(&self) -> bool {
        self.parked > 0
    }

    pub fn has_untried(&self) -> bool {
        !self.untried.is_empty()
    }

    /// When the next retry of this kind is due.
    pub fn retry_at(&self, attempt: Attempt) -> Option<Duration> {
        let waiting = if attempt == Attempt::Suspect { &self.suspects } else { &self.repeats };
        waiting.first().map(|(due, _)| *due)
    }

    pub fn has_retries(&self) -> bool {
        !(self.repeats.is_empty() && self.suspects.is_empty())
    }

    /// Appends a change of the backlog.
    pub fn push(&mut self, change: Change) {
        let lane = self.lanes.entry(change.key.clone()).or_default();
        if lane.queue.is_empty() && lane.sent_at.is_none() {
            self.untried.insert(change.id, change.key.clone());
        }
        lane.queue.push_back(Queued { change, parked: None });
    }

    /// Creates the lane of a parked key. `resumed` says whether `queue` has all of its unconfirmed changes.
    pub fn load(&mut self, key: ObjectKey, queue: VecDeque<Queued>, resumed: bool, now: Duration) {
        self.parked += count_parked(&queue);
        if !queue.is_empty() {
            self.suspects.insert((now, key.clone()));
        }
        self.lanes.insert(key, Lane { queue, resumed, ..Lane::default() });
    }

    /// Starts up to `batch` first attempts, from the oldest or from the newest lane.
    pub fn take_untried(&mut self, batch: usize, newest: bool, now: Duration) -> Vec<Change> {
        let mut changes = Vec::new();
        while changes.len() < batch {
            let Some(next) = (if newest { self.untried.last_entry() } else { self.untried.first_entry() }) else {
                break;
            };
            let alone = self.lanes.get(next.get()).is_some_and(|lane| lane.failures.in_batch);
            if alone && !changes.is_empty() {
                break;
            }
            let key = next.remove();
            changes.extend(self.begin(&key, now));
            if alone {
                break;
            }
        }
        changes
    }

    /// Starts a first attempt from somewhere among the lanes. Successive values of `turn` are spread evenly.
    pub fn take_sample(&mut self, turn: u32, now: Duration) -> Option<Change> {
        let position = f64::from(turn) * std::f64::consts::FRAC_1_SQRT_2 % 1.0 * self.untried.len() as f64;
        let id = *self.untried.keys().nth(position as usize)?;
        let key = self.untried.remove(&id)?;
        self.begin(&key, now)
    }

    /// Starts the retry of this kind that has waited longest.
    pub fn take_retry(&mut self, attempt: Attempt, now: Duration) -> Option<Change> {
        let waiting = if attempt == Attempt::Suspect { &mut self.suspects } else { &mut self.repeats };
        let (_, key) = waiting.pop_first()?;
        self.begin(&key, now)
    }

    fn begin(&mut self, key: &ObjectKey, now: Duration) -> Option<Change> {
        let lane = self.lanes.get_mut(key)?;
        let change = lane.queue.front()?.change.clone();
        (lane.sent_at, lane.queued_at_send) = (Some(now), lane.queue.len());
        Some(change)
    }

    /// Ends a send that succeeded. Returns its change and those that it covers, unless it was abandoned.
    pub fn confirmed(&mut self, key: &ObjectKey, policy: SendPolicy) -> Vec<Queued> {
        let mut done = Vec::new();
        if let Some(lane) = self.lanes.get_mut(key).filter(|lane| !lane.abandoned)
            && let Some(sent) = lane.queue.pop_front()
        {
            let earlier = lane.queued_at_send - 1;
            if lane.queue.iter().take(earlier).any(|queued| policy.covers(&sent.change, &queued.change)) {
                let mut queue = Vec::from(std::mem::take(&mut lane.queue));
                done.extend(queue.extract_if(..earlier, |queued| policy.covers(&sent.change, &queued.change)));
                lane.queue = queue.into();
            }
            done.push(sent);
        }
        self.parked -= count_parked(&done);
        self.restart(key, false);
        done
    }

    /// Ends a send of several keys that failed. Nobody knows which change was at fault, so each is sent alone.
    pub fn batch_failed(&mut self, key: &ObjectKey) {
        self.restart(key, true);
    }

    /// Makes a lane ready for a first attempt.
    fn restart(&mut self, key: &ObjectKey, in_batch: bool) {
        let Some(lane) = self.lanes.get_mut(key) else { return };
        (lane.sent_at, lane.abandoned, lane.failures) = (None, false, Failures { in_batch, ..Failures::default() });
        match lane.queue.front() {
            Some(first) => drop(self.untried.insert(first.change.id, key.clone())),
            // Pages show the key as parked until its unparked changes are reported.
            None if lane.resumed => {}
            None => drop(self.lanes.remove(key)),
        }
    }

    /// Empties the lanes whose send is overdue, judged by its start and their first change, and returns their changes,
    /// which must be parked. The keys stay busy until their sends have ended.
    pub fn detach(&mut self, is_overdue: impl Fn(Duration, &Change) -> bool) -> Vec<VecDeque<Queued>> {
        let room = DETACHED_MAX.saturating_sub(self.lanes.values().filter(|lane| lane.abandoned).count());
        let stalls = |lane: &Lane| Some(is_overdue(lane.sent_at?, &lane.queue.front()?.change));
        let mut overdue: Vec<_> = self.lanes.values_mut().filter(|lane| stalls(lane) == Some(true)).collect();
        overdue.sort_by_key(|lane| lane.queue.front().map(|first| first.change.id));
        let mut queues = Vec::new();
        for lane in overdue.into_iter().take(room) {
            if !lane.abandoned {
                lane.detached = lane.queue.front().map(|first| first.change.clone());
            }
            (lane.abandoned, lane.resumed) = (true, false);
            self.parked -= count_parked(&lane.queue);
            queues.push(std::mem::take(&mut lane.queue));
        }
        queues
    }

    /// Ends the key's send if that was detached, and returns its change.
    pub fn end_detached(&mut self, key: &ObjectKey) -> Option<Change> {
        let change = self.lanes.get_mut(key)?.detached.take()?;
        self.restart(key, false);
        Some(change)
    }

    /// Ends a send of one key that failed.
    pub fn failed(&mut self, key: &ObjectKey, fault: SendFault, health: &Health, now: Duration) -> Verdict {
        let Some(lane) = self.lanes.get_mut(key).filter(|lane| !lane.abandoned) else {
            self.restart(key, false);
            return Verdict::Retry(Attempt::Repeat);
        };
        let (sent_at, failures) = (lane.sent_at.take().unwrap_or(now), &mut lane.failures);
        let (attempt, delay, exhausted) = match fault {
            SendFault::Overload => failures.overload(health, now),
            _ => failures.strike(fault, health, sent_at, now),
        };
        failures.successes = health.successes();
        let suspect = attempt == Attempt::Suspect;
        let hopeless = exhausted || suspect && lane.queue.len() >= CROWDING;
        if hopeless || fault == SendFault::Change || lane.queue.front().is_some_and(|first| first.parked.is_some()) {
            let queue = self.lanes.remove(key).unwrap_or_default().queue;
            self.parked -= count_parked(&queue);
            return Verdict::Park(queue);
        }
        let waiting = if suspect { &mut self.suspects } else { &mut self.repeats };
        waiting.insert((now + delay, key.clone()));
        Verdict::Retry(attempt)
    }

    /// Removes the resumed lanes that are empty.
    pub fn sweep(&mut self) {
        self.lanes.retain(|_, lane| !lane.queue.is_empty() || lane.sent_at.is_some());
    }

    /// Removes all changes. A key that is in flight stays busy until its send has ended.
    pub fn clear(&mut self) {
        let busy = std::mem::take(self).lanes.into_iter().filter(|(_, lane)| lane.sent_at.is_some());
        let abandon = |lane: Lane| Lane { sent_at: lane.sent_at, abandoned: true, ..Lane::default() };
        self.lanes = busy.map(|(key, lane)| (key, abandon(lane))).collect();
    }
}

fn count_parked<'a>(queue: impl IntoIterator<Item = &'a Queued>) -> usize {
    queue.into_iter().filter(|queued| queued.parked.is_some()).count()
}
