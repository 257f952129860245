//! The task that delivers one reader's changes from one shard. It only carries out what its [`Window`] decides.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use holdfast_wire::feed::{Assignment, Change, SenderId};
use holdfast_wire::id::ObjectKey;
use tokio::time::{Instant, sleep};

use super::Delivery;
use super::counters::ReaderCounters;
use super::leader::{BucketRules, Leader, Reply};
use super::slots::{Slot, Slots};
use super::window::{Class, Job, Load, Window};
use crate::feed::event::{Event, EventSource};
use crate::feed::target::{TargetError, TargetLimits};

/// The interval at which a sender checks whether the target's limits have changed.
const LIMITS_INTERVAL: Duration = Duration::from_secs(2);
/// The limits of a target that cannot be opened. Its sends fail, which reports the reason.
const FALLBACK_LIMITS: TargetLimits = TargetLimits { in_flight: 1, batch: 1 };

/// Delivers until the reader is idle, gone, or has another sender.
pub async fn run(delivery: Arc<Delivery>, id: SenderId, assignment: Assignment) {
    let leader = Leader { router: &delivery.router, sender: id, assignment: &assignment };
    let outlet = Outlet { delivery: &delivery, assignment: &assignment };
    let limits = outlet.limits(Duration::ZERO).await.unwrap_or(FALLBACK_LIMITS);
    let slots = outlet.slots(limits);
    let sender = Sender {
        outlet,
        counters: delivery.metrics.deliveries().of(assignment.bucket_name.as_str(), &assignment.reader.name),
        window: Window::default(),
        began: Instant::now(),
        rules: None,
        limits,
        successes: slots.successes(),
        slots,
        logged_down: false,
    };
    sender.run(&leader).await;
}

struct Sender<'a> {
    outlet: Outlet<'a>,
    counters: Arc<ReaderCounters>,
    window: Window,
    began: Instant,
    /// `None` before the first page.
    rules: Option<Arc<BucketRules>>,
    limits: TargetLimits,
    slots: Slots,
    /// The number of the target's successes that the window knows of.
    successes: u64,
    logged_down: bool,
}

/// The reason why a sender wakes up.
enum Wakeup {
    Replied(Reply),
    Sent(Job, Result<(), TargetError>),
    Admitted(Class, Slot),
    Limits(Option<TargetLimits>),
    Timer,
}

impl Sender<'_> {
    async fn run(mut self, leader: &Leader<'_>) {
        let outlet = self.outlet;
        let (mut request, mut regular, mut retry, mut limits) = (None, None, None, None);
        let mut sends = FuturesUnordered::new();
        let mut timer = pin!(sleep(Duration::ZERO));
        loop {
            let now = self.began.elapsed();
            if request.is_none()
                && let Some(next) = self.window.request(now)
            {
                request = Some(boxed(leader.complete(next, self.rules.clone())));
            }
            for (class, waiting) in [(Class::Regular, &mut regular), (Class::Retry, &mut retry)] {
                if waiting.is_none() && self.window.is_ready(class, now) {
                    *waiting = Some(boxed(self.slots.clone().acquire(class)));
                }
            }
            if limits.is_none() {
                limits = Some(boxed(outlet.limits(LIMITS_INTERVAL)));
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
            match wakeup {
                Wakeup::Replied(Reply::Ended) => return,
                Wakeup::Replied(Reply::Backlog { after, page, rules }) => {
                    self.adopt(&rules, now);
                    self.window.accept_backlog(after, page, |change| outlet.wants(&rules, change), now);
                }
                Wakeup::Replied(Reply::Parked { page, rules }) => {
                    self.adopt(&rules, now);
                    self.window.accept_parked(page, |change| outlet.wants(&rules, change), now);
                }
                Wakeup::Sent(job, result) => self.settle(job, &result, now),
                Wakeup::Admitted(class, slot) => {
                    if let Some(rules) = self.rules.clone()
                        && let Some(job) = self.window.take(class, self.limits.batch.max(1), now)
                    {
                        sends.push(outlet.send(job, rules, slot));
                    }
                }
                Wakeup::Limits(Some(limits)) if limits != self.limits => {
                    (self.limits, self.slots) = (limits, outlet.slots(limits));
                    (self.successes, regular, retry) = (self.slots.successes(), None, None);
                }
                Wakeup::Replied(Reply::Advanced) | Wakeup::Limits(_) | Wakeup::Timer => {}
            }
        }
    }

    /// A success in another shard or bucket shows just as well that the target is up.
    fn note_other_senders(&mut self, now: Duration) {
        let successes = self.slots.successes();
        if successes != self.successes {
            self.successes = successes;
            self.window.target_succeeded(now);
        }
    }

    fn adopt(&mut self, rules: &Arc<BucketRules>, now: Duration) {
        let before = self.rules.replace(rules.clone());
        if before.is_some_and(|before| !Arc::ptr_eq(&before, rules) && before.rules != rules.rules) {
            self.window.rewind(now);
        }
    }

    fn settle(&mut self, job: Job, result: &Result<(), TargetError>, now: Duration) {
        let mut random = 0;
        if result.is_ok() {
            self.counters.sent.fetch_add(job.load.events() as u64, Ordering::Relaxed);
            self.slots.count_success();
            self.successes += 1;
        } else {
            self.counters.failures.fetch_add(1, Ordering::Relaxed);
            random = self.outlet.delivery.seams.random.next_u64();
        }
        let parked = self.window.settle(job, result, now, random);
        self.log(result, parked);
    }

    fn log(&mut self, result: &Result<(), TargetError>, parked: Option<ObjectKey>) {
        let Assignment { reader, bucket_name: bucket } = self.outlet.assignment;
        let remote = reader.name.as_str();
        let is_news = |what| self.outlet.delivery.throttle.is_news(&format!("{bucket} {remote} {what}"), what);
        match (result, parked) {
            (Err(error), Some(key)) if is_news("parked") => {
                let key = key.as_str();
                tracing::warn!(%bucket, remote, key, %error, "parked a key whose event keeps failing; will retry");
            }
            (Err(error), _) if !self.logged_down && self.window.is_down() && is_news("down") => {
                self.logged_down = true;
                tracing::warn!(%bucket, remote, %error, "a notification target is failing; its events wait");
            }
            (Ok(()), _) if self.logged_down => {
                self.logged_down = false;
                tracing::info!(%bucket, remote, "a notification target accepts events again");
            }
            _ => {}
        }
    }
}

/// The connection between a sender and its target.
#[derive(Clone, Copy)]
struct Outlet<'a> {
    delivery: &'a Delivery,
    assignment: &'a Assignment,
}

impl Outlet<'_> {
    fn wants(self, rules: &BucketRules, change: &Change) -> bool {
        rules.rules.matching(&self.assignment.reader.name, change).is_some()
    }

    async fn limits(self, delay: Duration) -> Option<TargetLimits> {
        sleep(delay).await;
        Some(self.delivery.targets.get(&self.assignment.reader.name).await.ok()?.limits())
    }

    fn slots(self, limits: TargetLimits) -> Slots {
        let reader = &self.assignment.reader;
        self.delivery.slots.slots(&reader.name, limits.in_flight, reader.bucket)
    }

    async fn send(self, job: Job, rules: Arc<BucketRules>, slot: Slot) -> (Job, Result<(), TargetError>) {
        let result = self.call(&job.load, &rules).await;
        drop(slot);
        (job, result)
    }

    async fn call(self, load: &Load, rules: &BucketRules) -> Result<(), TargetError> {
        let reader = &self.assignment.reader;
        let target = self.delivery.targets.get(&reader.name).await?;
        let source = EventSource { bucket: &rules.bucket, region: &self.delivery.region, cluster: rules.cluster };
        let event_of = |change: &Change| {
            let rule = rules.rules.matching(&reader.name, change)?;
            Some(Event::of_change(&source, change, rule, target.format()))
        };
        let events: Vec<Event> = match load {
            Load::Changes(changes) => changes.iter().filter_map(event_of).collect(),
            Load::Scouted(change) => event_of(change).into_iter().collect(),
            Load::Gap(gap) => vec![Event::of_gap(&source, reader.group, gap, target.format())],
        };
        // An operator may have lowered the limit since the job was taken.
        for batch in events.chunks(target.limits().batch.max(1)) {
            target.send(batch).await?;
        }
        Ok(())
    }
}

fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> BoxFuture<'a, T> {
    Box::pin(future)
}

/// Waits for the future, if there is one, and removes it once it has finished. Cancelling the wait keeps the future.
async fn finish<T>(running: &mut Option<BoxFuture<'_, T>>) -> T {
    let Some(future) = running else { return pending().await };
    let output = future.await;
    *running = None;
    output
}
