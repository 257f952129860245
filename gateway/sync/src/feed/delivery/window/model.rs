//! A model of a shard, a target and their senders, in simulated time. It asserts two invariants at every step:
//!
//! * *told*: a change leaves the backlog or the parked ones only if it is confirmed, lost in a gap, or not wanted;
//! * *told in order*: a change arrives only after all earlier ones of its key that are wanted and not lost.
//!
//! With replication, a send confirms all changes that its key had when it began, and only once it has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_gateway_protocol::fixtures;
use holdfast_wire::feed::{
    BacklogPage, Change, ChangeId, ChangeKind, Gap, GapCause, PAGE_MAX, ParkedChange, ParkedPage, Progress,
};
use holdfast_wire::id::ObjectKey;

use super::{CAPACITY, Class, Job, Load, Request, Window};
use crate::feed::delivery::outcome::{SendError, SendFault, SendReceipt, SendResult};
use crate::feed::delivery::policy::SendPolicy;
use crate::feed::targets::{SEND_TIMEOUT, TargetError};

const TICK: Duration = Duration::from_millis(10);
const IN_FLIGHT: usize = 32;
/// How long the replication of an object takes, and of one whose key contains `huge`.
const ROUND_TRIP: Duration = Duration::from_millis(50);
const LONG_TRANSFER: Duration = Duration::from_secs(45);

/// The rule takes all keys but those that start with `skip`.
fn wanted(change: &Change) -> bool {
    !change.key.as_str().starts_with("skip")
}

fn is_huge(change: &Change) -> bool {
    change.key.as_str().contains("huge")
}

#[derive(Default)]
pub struct Shard {
    changes: Vec<Change>,
    pub cursor: u64,
    pub parked: BTreeMap<(ObjectKey, ChangeId), ParkedChange>,
    pub retries: u64,
    pub gap: Option<Gap>,
    /// The number of log entries that reports have cost.
    pub entries: usize,
    pub error: Option<String>,
}

impl Shard {
    pub fn last(&self) -> u64 {
        self.changes.last().map_or(0, |change| change.id.index)
    }

    fn after(&self, index: u64) -> &[Change] {
        &self.changes[self.changes.partition_point(|change| change.id.index <= index)..]
    }

    fn backlog(&self, after: u64, limit: u32) -> BacklogPage {
        let rest = self.after(after.max(self.cursor));
        let upto = rest.get(limit as usize - 1).map_or(self.last(), |change| change.id.index);
        let is_parked = |key: &ObjectKey| {
            self.parked.range((key.clone(), ChangeId::default())..).next().is_some_and(|((next, _), _)| next == key)
        };
        let changes = rest.iter().take_while(|change| change.id.index <= upto);
        BacklogPage {
            revision: 1,
            cursor: self.cursor,
            changes: changes.map(|change| (change.clone(), is_parked(&change.key))).collect(),
            upto,
            parked: self.parked.len() as u64,
            retries: self.retries,
            gap: self.gap,
        }
    }

    fn parked_page(&self, after: Option<&ObjectKey>, limit: u32) -> ParkedPage {
        let mut rest = self.parked.values().filter(|parked| Some(&parked.change.key) > after).cloned();
        ParkedPage { revision: 1, changes: rest.by_ref().take(limit as usize).collect(), more: rest.next().is_some() }
    }

    fn advance(&mut self, progress: &Progress, settled: &BTreeSet<ChangeId>) {
        assert!(progress.park.len() <= PAGE_MAX as usize + 2 && progress.unpark.len() <= PAGE_MAX as usize);
        let unchanged = Progress { to: progress.to.min(self.cursor), ..Progress::default() };
        self.entries += usize::from(*progress != unchanged);
        for parking in &progress.park {
            let row = (parking.key.clone(), parking.id);
            if self.parked.contains_key(&row) || (self.cursor + 1..=progress.to).contains(&parking.id.index) {
                let change = self.changes[self.changes.partition_point(|change| change.id < parking.id)].clone();
                self.parked.insert(row, ParkedChange { change, error: parking.error.clone() });
            }
        }
        for row in &progress.unpark {
            assert!(settled.contains(&row.1), "told: {row:?} was unparked without being confirmed");
            self.parked.remove(row);
        }
        for change in self.after(self.cursor).iter().take_while(|change| change.id.index <= progress.to) {
            let kept = settled.contains(&change.id) || self.parked.contains_key(&(change.key.clone(), change.id));
            assert!(kept, "told: the cursor passed {change:?}");
        }
        self.cursor = self.cursor.max(progress.to);
        self.gap = self.gap.filter(|gap| Some(gap.index) != progress.announced);
    }
}

/// The receiver rejects keys that start with `bad` and hangs on those that start with `slow`, until it is mended.
/// Until then, keys that start with `sealed` cannot be sent. Those that start with `gone` need no call, and
/// those that start with `busy` meet overload.
#[derive(Default)]
pub struct Receiver {
    /// The result of every call during an outage.
    pub outage: Option<TargetError>,
    pub mended: bool,
    /// The time and the keys of every call.
    pub calls: Vec<(Duration, Vec<String>)>,
    pub gaps: usize,
    /// The changes that are confirmed, lost or not wanted.
    settled: BTreeSet<ChangeId>,
    /// The other changes, by key.
    owed: BTreeMap<ObjectKey, BTreeSet<ChangeId>>,
}

impl Receiver {
    /// The number of changes that are still to arrive, of the keys that start with `prefix`.
    pub fn owed(&self, prefix: &str) -> usize {
        self.owed.iter().filter(|(key, _)| key.as_str().starts_with(prefix)).map(|(_, ids)| ids.len()).sum()
    }

    fn settle(&mut self, key: &ObjectKey, id: ChangeId) {
        self.settled.insert(id);
        self.owed.entry(key.clone()).or_default().remove(&id);
    }

    fn call(&mut self, load: &Load, now: Duration) -> SendResult {
        let changes = load.changes();
        let keys: Vec<_> = changes.iter().map(|change| change.key.as_str().to_owned()).collect();
        assert!(load.events() > 0 && keys.len() == BTreeSet::from_iter(&keys).len() && changes.iter().all(wanted));
        for change in changes {
            let overtaken = self.owed[&change.key].first().filter(|first| **first < change.id);
            assert_eq!(overtaken, None, "told in order: {change:?} was sent too early");
        }
        let has = |prefix: &str| !self.mended && keys.iter().any(|key| key.starts_with(prefix));
        let result = match self.outage.clone() {
            _ if has("sealed") => Err(SendError::new(SendFault::Change, "unsendable".to_owned())),
            _ if has("gone") => Ok(SendReceipt::Unneeded),
            Some(error) => Err(error.into()),
            None if has("slow") => Err(TargetError::TimedOut.into()),
            None if has("busy") => Err(SendError::new(SendFault::Overload, "slow down".to_owned())),
            None if has("bad") => Err(TargetError::Rejected("status 400".to_owned()).into()),
            None => Ok(SendReceipt::Confirmed),
        };
        self.gaps += usize::from(result.is_ok() && changes.is_empty());
        self.calls.push((now, keys));
        result
    }
}

enum Response {
    Backlog(u64, BacklogPage),
    Parked(ParkedPage),
    Done,
}

#[derive(Default)]
pub struct Sender {
    pub window: Window,
    /// A paused sender does nothing, so what it knows gets old.
    pub paused: bool,
    /// Whether it has released the reader, and if so, whether as failing.
    pub released: Option<bool>,
    /// The longest time between two requests that renew the lease.
    pub longest_silence: Duration,
    renewed_at: Duration,
    /// Its own clock.
    now: Duration,
    request: Option<(Request, Duration)>,
    response: Option<Response>,
    sends: Vec<ModelCall>,
}

impl Sender {
    pub fn new(policy: SendPolicy) -> Self {
        Self { window: Window::new(policy), ..Self::default() }
    }

    /// Changes the rules, with a reason to halt or without.
    pub fn change_rules(&mut self, halted: Option<&str>) {
        self.window.change_rules(halted.map(str::to_owned), self.now);
    }
}

/// A send in flight.
struct ModelCall {
    ends: Duration,
    class: Class,
    job: Job,
    result: SendResult,
    /// The changes that have arrived when it ends.
    covered: Vec<(ObjectKey, ChangeId)>,
}

#[derive(Default)]
pub struct World {
    pub shard: Shard,
    pub receiver: Receiver,
    pub senders: Vec<Sender>,
    pub batch: usize,
    pub policy: SendPolicy,
    pub now: Duration,
    reports: Vec<Progress>,
}

impl World {
    pub fn new(senders: usize, batch: usize) -> Self {
        Self { senders: std::iter::repeat_with(Sender::default).take(senders).collect(), batch, ..Self::default() }
    }

    pub fn replicating(senders: usize) -> Self {
        let policy = SendPolicy::Replication;
        Self { senders: (0..senders).map(|_| Sender::new(policy)).collect(), batch: 1, policy, ..Self::default() }
    }

    /// Appends one log entry that changes these keys.
    pub fn write(&mut self, keys: &[&str]) {
        let index = self.shard.last() + 2;
        for (number, key) in (0..).zip(keys) {
            let mut change = Change { id: ChangeId { index, number }, ..fixtures::change(ChangeKind::Put, key) };
            if is_huge(&change) {
                change.size = 100 << 30;
            }
            self.receiver.owed.entry(change.key.clone()).or_default().insert(change.id);
            if !wanted(&change) {
                self.receiver.settle(&change.key, change.id);
            }
            self.shard.changes.push(change);
        }
    }

    /// Writes `count` different keys.
    pub fn write_many(&mut self, prefix: &str, count: usize) {
        (0..count).for_each(|number| self.write(&[&format!("{prefix}-{number}")]));
    }

    /// Drops the oldest changes of the backlog, as a shard does at its limit.
    pub fn overflow(&mut self, changes: usize) {
        let rest = self.shard.after(self.shard.cursor);
        let Some(to) = rest.iter().take(changes).next_back().map(|change| change.id.index) else { return };
        rest.iter().take_while(|change| change.id.index <= to).for_each(|it| self.receiver.settle(&it.key, it.id));
        self.shard.cursor = to;
        self.shard.gap = Some(Gap { index: to, time_ms: 1, lost: 1, cause: GapCause::Overflow, announced: false });
    }

    /// Applies an earlier report again, like a request that was delayed in the network.
    pub fn replay(&mut self, choice: usize) {
        if let Some(progress) = self.reports.get(choice % self.reports.len().max(1)) {
            self.shard.advance(progress, &self.receiver.settled);
        }
    }

    pub fn run_ms(&mut self, ms: u64) {
        let until = self.now + Duration::from_millis(ms);
        while self.now < until {
            self.now += TICK;
            let mut senders = std::mem::take(&mut self.senders);
            for sender in senders.iter_mut().filter(|sender| !sender.paused && sender.released.is_none()) {
                sender.now += TICK;
                self.talk_to_shard(sender);
                self.talk_to_receiver(sender);
                assert!(sender.window.ledger.held() <= CAPACITY + PAGE_MAX as usize + 2, "the read-ahead is bounded");
            }
            self.senders = senders;
        }
    }

    /// A request takes one tick to arrive, and its response another.
    fn talk_to_shard(&mut self, sender: &mut Sender) {
        let now = sender.now;
        match sender.response.take() {
            Some(Response::Backlog(after, page)) => sender.window.accept_backlog(after, page, wanted, now),
            Some(Response::Parked(page)) => sender.window.accept_parked(page, wanted, now),
            Some(Response::Done) | None => {}
        }
        let Some((request, sent_at)) = &sender.request else {
            sender.request = sender.window.request(now).map(|request| (request, now));
            if matches!(sender.request, Some((Request::Backlog { .. } | Request::Advance { .. }, _))) {
                sender.longest_silence = sender.longest_silence.max(now - sender.renewed_at);
                sender.renewed_at = now;
            }
            return;
        };
        sender.response = Some(match request {
            Request::Backlog { after, wait, .. } if self.shard.last() <= *after && now < *sent_at + *wait => return,
            Request::Backlog { after, limit, .. } => Response::Backlog(*after, self.shard.backlog(*after, *limit)),
            Request::Parked { after, limit } => Response::Parked(self.shard.parked_page(after.as_ref(), *limit)),
            Request::Advance { progress, error } => {
                self.shard.advance(progress, &self.receiver.settled);
                self.shard.error.clone_from(error);
                self.reports.push(progress.clone());
                Response::Done
            }
            Request::Release { failing } => {
                sender.released = Some(*failing);
                Response::Done
            }
        });
        sender.request = None;
    }

    fn talk_to_receiver(&mut self, sender: &mut Sender) {
        let now = sender.now;
        for call in sender.sends.extract_if(.., |call| call.ends <= now) {
            call.covered.iter().for_each(|(key, id)| self.receiver.settle(key, *id));
            sender.window.settle(call.job, &call.result, now, now.as_millis() as u64 * 7919);
        }
        for (class, limit) in [(Class::Retry, IN_FLIGHT / 2), (Class::Regular, IN_FLIGHT)] {
            while sender.sends.len() < IN_FLIGHT && sender.sends.iter().filter(|it| it.class == class).count() < limit {
                let Some(job) = sender.window.take(class, self.batch, now) else { break };
                assert!(sender.window.halted.is_none(), "a halted sender sends nothing");
                if let Load::Changes(changes) = &job.load {
                    let running = sender.sends.iter().filter(|call| matches!(call.job.load, Load::Changes(_)));
                    let mut running = running.flat_map(|call| call.job.load.changes());
                    assert!(!running.any(|it| changes.iter().any(|new| new.key == it.key)), "{changes:?} runs twice");
                }
                sender.sends.push(self.call(class, job, now));
            }
        }
    }

    fn call(&mut self, class: Class, job: Job, now: Duration) -> ModelCall {
        let (result, changes) = (self.receiver.call(&job.load, self.now), job.load.changes());
        let mut covered = Vec::new();
        for Change { key, id, .. } in changes.iter().filter(|_| result.is_ok()) {
            match self.policy {
                SendPolicy::Events => self.receiver.settle(key, *id),
                SendPolicy::Replication => covered.extend(self.receiver.owed[key].iter().map(|id| (key.clone(), *id))),
            }
        }
        let takes = match (&result, self.policy) {
            (Err(SendError { fault: SendFault::Unanswered, .. }), _) => SEND_TIMEOUT,
            (_, SendPolicy::Events) => TICK,
            _ if self.receiver.outage.is_none() && changes.iter().any(is_huge) => LONG_TRANSFER,
            _ => ROUND_TRIP,
        };
        ModelCall { ends: now + takes, class, job, result, covered }
    }
}
