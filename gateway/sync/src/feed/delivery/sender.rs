//! The task that delivers one reader's changes from one shard. It only carries out what its [`Window`] decides.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use holdfast_wire::feed::{Assignment, Change, SenderId};
use holdfast_wire::id::ObjectKey;
use holdfast_wire::replication::READER;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::Delivery;
use super::counters::ReaderCounters;
use super::leader::{Leader, Reply};
use super::outcome::{SendError, SendFault, SendReceipt, SendResult};
use super::outlet::{BucketRules, EventOutlet, Outlet, OutletLimits, ReplicationOutlet};
use super::policy::{SMALL_MAX, SendPolicy};
use super::slots::{Slot, Slots};
use super::window::{Class, Job, Window};
use crate::feed::targets::TargetLimits;

/// The interval at which a sender checks whether the target's limits have changed.
const LIMITS_INTERVAL: Duration = Duration::from_secs(2);
/// The limits of a target that cannot be opened. Its sends fail, which reports the reason.
const FALLBACK_LIMITS: TargetLimits = TargetLimits { in_flight: 1, batch: 1 };

/// Delivers until the reader is idle, gone, or has another sender.
pub async fn run(delivery: Arc<Delivery>, id: SenderId, assignment: Assignment) {
    let Delivery { router, targets, replicator, region, .. } = &*delivery;
    if assignment.reader.name == READER {
        let outlet = ReplicationOutlet { router, replicator, requests_max: targets.requests_per_remote() };
        serve(&delivery, &Leader { router, sender: id, assignment: &assignment, outlet: &outlet }).await;
    } else {
        let outlet = EventOutlet { targets, region, reader: &assignment.reader };
        serve(&delivery, &Leader { router, sender: id, assignment: &assignment, outlet: &outlet }).await;
    }
}

async fn serve<O: Outlet>(delivery: &Delivery, leader: &Leader<'_, O>) {
    let Assignment { reader, bucket_name } = leader.assignment;
    let fallback = OutletLimits { remote: reader.name.clone(), limits: FALLBACK_LIMITS };
    let limits = leader.outlet.limits(None).await.unwrap_or(fallback);
    let slots = delivery.slots.slots(&limits.remote, limits.limits.in_flight, reader.bucket, O::POLICY);
    let sender = Sender {
        delivery,
        leader,
        counters: delivery.counters.of(bucket_name.as_str(), &reader.name),
        window: Window::new(O::POLICY),
        began: Instant::now(),
        rules: None,
        outdated: CancellationToken::new(),
        limits,
        successes: slots.successes(),
        slots,
        logged_down: false,
    };
    sender.run().await;
}

struct Sender<'a, O: Outlet> {
    delivery: &'a Delivery,
    leader: &'a Leader<'a, O>,
    counters: Arc<ReaderCounters>,
    window: Window,
    began: Instant,
    /// `None` before the first page.
    rules: Option<Arc<BucketRules<O>>>,
    /// Cancelled when the rules change, which withdraws the transfers that still wait for their turn.
    outdated: CancellationToken,
    limits: OutletLimits,
    slots: Slots,
    /// The number of the target's successes that the window knows of.
    successes: u64,
    logged_down: bool,
}

/// The reason why a sender wakes up.
enum Wakeup<O: Outlet> {
    Replied(Reply<O>),
    Sent(Job, SendResult),
    Admitted(Class, Slot),
    Limits(Option<OutletLimits>),
    Timer,
}

impl<'a, O: Outlet> Sender<'a, O> {
    async fn run(mut self) {
        let leader = self.leader;
        let (mut request, mut regular, mut retry, mut limits) = (None, None, None, None);
        let mut sends = FuturesUnordered::new();
        let mut timer = pin!(sleep(Duration::ZERO));
        loop {
            let now = self.began.elapsed();
            if request.is_none()
                && let Some(next) = self.window.request(now)
            {
                request = Some(leader.complete(next, self.rules.clone()).boxed());
            }
            for (class, waiting) in [(Class::Regular, &mut regular), (Class::Retry, &mut retry)] {
                if waiting.is_none() && self.window.is_ready(class, now) {
                    *waiting = Some(self.slots.clone().acquire(class).boxed());
                }
            }
            if limits.is_none() {
                limits = Some(self.read_limits(LIMITS_INTERVAL));
            }
            timer.as_mut().reset(self.began + self.window.wake_at(now));
            let wakeup = tokio::select! {
                biased;
                reply = finish(&mut request) => Wakeup::Replied(reply),
                limits = finish(&mut limits) => Wakeup::Limits(limits),
                Some((job, result)) = sends.next() => Wakeup::Sent(job, result),
                slot = finish(&mut retry) => Wakeup::Admitted(Class::Retry, slot),
                slot = finish(&mut regular) => Wakeup::Admitted(Class::Regular, slot),
                () = &mut timer => Wakeup::Timer,
            };
            let now = self.began.elapsed();
            self.note_other_senders(now);
            if let Wakeup::Replied(Reply::Backlog { rules, .. } | Reply::Parked { rules, .. }) = &wakeup
                && self.adopt(rules, now)
            {
                limits = Some(self.read_limits(Duration::ZERO));
            }
            let wants = |rules: &BucketRules<O>, change: &Change| {
                rules.rules.as_ref().is_ok_and(|rules| leader.outlet.wants(rules, change))
            };
            match wakeup {
                Wakeup::Replied(Reply::Ended) => return,
                Wakeup::Replied(Reply::Backlog { after, page, rules }) => {
                    self.window.accept_backlog(after, page, |change| wants(&rules, change), now);
                }
                Wakeup::Replied(Reply::Parked { page, rules }) => {
                    self.window.accept_parked(page, |change| wants(&rules, change), now);
                }
                Wakeup::Sent(mut job, result) => {
                    let confirmed = result.as_ref().err().and_then(|error| job.split_off(&error.confirmed));
                    self.settle(job, &result, now);
                    if let Some(confirmed) = confirmed {
                        self.settle(confirmed, &Ok(SendReceipt::Confirmed), now);
                    }
                }
                Wakeup::Admitted(class, slot) => sends.extend(self.start(class, slot, now)),
                Wakeup::Limits(Some(limits)) if limits != self.limits => {
                    let bucket = leader.assignment.reader.bucket;
                    self.slots = self.delivery.slots.slots(&limits.remote, limits.limits.in_flight, bucket, O::POLICY);
                    (self.limits, self.successes, regular, retry) = (limits, self.slots.successes(), None, None);
                }
                Wakeup::Replied(Reply::Advanced) | Wakeup::Limits(_) | Wakeup::Timer => {}
            }
        }
    }

    fn read_limits(&self, delay: Duration) -> BoxFuture<'a, Option<OutletLimits>> {
        let (outlet, known) = (self.leader.outlet, self.rules.clone());
        Box::pin(async move {
            if !delay.is_zero() {
                sleep(delay).await;
            }
            let rules = known.as_ref().and_then(|known| known.rules.as_ref().ok());
            outlet.limits(rules).await
        })
    }

    /// A success in another shard shows just as well that the target is up.
    fn note_other_senders(&mut self, now: Duration) {
        let successes = self.slots.successes();
        if successes != self.successes {
            self.successes = successes;
            self.window.target_succeeded(now);
        }
    }

    /// Takes the rules that came with a page, and returns whether they differ from the last ones.
    fn adopt(&mut self, rules: &Arc<BucketRules<O>>, now: Duration) -> bool {
        let before = self.rules.replace(rules.clone());
        let differ = before.is_none_or(|before| !Arc::ptr_eq(&before, rules) && before.rules != rules.rules);
        if differ {
            std::mem::take(&mut self.outdated).cancel();
            self.window.change_rules(rules.rules.as_ref().err().cloned(), now);
        }
        differ
    }

    /// Takes the window's next job, and returns its send.
    fn start(&mut self, class: Class, slot: Slot, now: Duration) -> Option<BoxFuture<'a, (Job, SendResult)>> {
        let (outlet, known) = (self.leader.outlet, self.rules.clone()?);
        let job = self.window.take(class, self.limits.limits.batch.max(1), now)?;
        let size: u64 = job.load.changes().iter().map(|change| O::POLICY.data_size(change)).sum();
        let (slots, outdated) = (self.slots.clone(), self.outdated.clone());
        let small = (size <= SMALL_MAX).then_some(slot);
        Some(Box::pin(async move {
            let slot = match small {
                Some(slot) => Some(slot),
                None => outdated.run_until_cancelled(slots.acquire_transfer(size)).await,
            };
            let result = match (slot, &known.rules) {
                (Some(_slot), Ok(rules)) => outlet.send(&job.load, &known.bucket, known.cluster, rules).await,
                // The window has abandoned the change, and reads it again.
                _ => Err(SendError::new(SendFault::Change, "the rules have changed".to_owned())),
            };
            (job, result)
        }))
    }

    fn settle(&mut self, job: Job, result: &SendResult, now: Duration) {
        let mut random = 0;
        if result.is_ok() {
            self.counters.sent.fetch_add(job.load.events() as u64, Ordering::Relaxed);
        } else {
            self.counters.failures.fetch_add(1, Ordering::Relaxed);
            random = self.delivery.seams.random.next_u64();
        }
        if *result == Ok(SendReceipt::Confirmed) {
            self.slots.count_success();
            self.successes += 1;
        }
        let parked = self.window.settle(job, result, now, random);
        self.log(result, parked);
    }

    fn log(&mut self, result: &SendResult, parked: Option<ObjectKey>) {
        let [on_parked, on_down, on_up] = match O::POLICY {
            SendPolicy::Events => [
                "parked a key whose event keeps failing; will retry",
                "a notification target is failing; its events wait",
                "a notification target accepts events again",
            ],
            SendPolicy::Replication => [
                "parked a key that cannot be replicated; will retry",
                "a replication destination is failing; the changes wait",
                "a replication destination accepts changes again",
            ],
        };
        let (bucket, remote) = (&self.leader.assignment.bucket_name, self.limits.remote.as_str());
        let is_news = |what| self.delivery.throttle.is_news(&format!("{bucket} {remote} {what}"), what);
        match (result, parked) {
            (Err(error), Some(key)) if is_news("parked") => {
                tracing::warn!(%bucket, remote, key = key.as_str(), %error, "{on_parked}");
            }
            (Err(error), _) if !self.logged_down && self.window.is_down() && is_news("down") => {
                self.logged_down = true;
                tracing::warn!(%bucket, remote, %error, "{on_down}");
            }
            (Ok(SendReceipt::Confirmed), _) if self.logged_down => {
                self.logged_down = false;
                tracing::info!(%bucket, remote, "{on_up}");
            }
            _ => {}
        }
    }
}

/// Waits for the future, if there is one, and removes it once it has finished. Cancelling the wait keeps the future.
async fn finish<T>(running: &mut Option<BoxFuture<'_, T>>) -> T {
    let Some(future) = running else { return pending().await };
    let output = future.await;
    *running = None;
    output
}
