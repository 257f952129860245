//! Decides which job goes to the device next, and how long a client's new job would wait. Pure.
//!
//! The classes share the disk by start-time fair queueing: each has a virtual clock that its jobs advance by their cost
//! divided by its weight, and the class whose clock is earliest goes next.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::pressure::DiskBacklog;
use tokio::time::Instant;

use super::class::WorkClass;
use super::job::{DiskJob, JobKind};
use super::limit::{FEW, InFlightLimit, JobSample, TARGET};
use super::meter::WorkMeter;

/// The jobs of begun files overtake a new file for this long. Without a bound, long uploads would starve short ones.
const HEAD_START: Duration = Duration::from_millis(500);
/// Clients count as using the node for this long after a request.
const CLIENT_PRESENCE: Duration = Duration::from_secs(1);

/// A job's place in the queue of its class.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    due: Instant,
    serial: u64,
}

/// A job's place on the device.
pub(super) struct Slot {
    class: WorkClass,
    job: DiskJob,
    started: Instant,
    running_at_start: usize,
    /// Whether the disk's latency calls for more lanes than usual.
    pub may_add_lane: bool,
    /// Whether the job may commit its file together with others.
    pub may_group: bool,
}

struct WaitingJob<T> {
    job: DiskJob,
    arrived: Instant,
    payload: T,
}

struct ClassQueue<T> {
    waiting: BTreeMap<Ticket, WaitingJob<T>>,
    waiting_cost: u64,
    running: usize,
    running_cost: u64,
    clock: u64,
}

pub(super) struct Schedule<T> {
    classes: [ClassQueue<T>; WorkClass::ALL.len()],
    limit: InFlightLimit,
    /// The virtual time of the last start. A class saves no credit while it is idle.
    clock: u64,
    serial: u64,
    client_writes: WorkMeter,
    all_writes: WorkMeter,
    last_completion: Option<Instant>,
    /// When a client last made a request that does not pass this queue.
    last_request: Option<Instant>,
}

impl<T> Schedule<T> {
    pub fn new() -> Self {
        let empty = |_| ClassQueue { waiting: BTreeMap::new(), waiting_cost: 0, running: 0, running_cost: 0, clock: 0 };
        Self {
            classes: WorkClass::ALL.map(empty),
            limit: InFlightLimit::default(),
            clock: 0,
            serial: 0,
            client_writes: WorkMeter::default(),
            all_writes: WorkMeter::default(),
            last_completion: None,
            last_request: None,
        }
    }

    /// Starts a new job, unless it has to [wait](Self::push).
    pub fn try_start(&mut self, class: WorkClass, job: DiskJob, now: Instant) -> Option<Slot> {
        if self.next_class().is_some() || !self.has_room_for(class) {
            return None;
        }
        self.arrive(class, job, now);
        Some(self.start(class, job, now))
    }

    pub fn push(&mut self, class: WorkClass, job: DiskJob, payload: T, now: Instant) -> Ticket {
        self.arrive(class, job, now);
        self.serial += 1;
        let ticket = Ticket { due: if job.is_first { now + HEAD_START } else { now }, serial: self.serial };

        let queue = &mut self.classes[class as usize];
        queue.waiting_cost += job.cost + job.later_cost;
        queue.waiting.insert(ticket, WaitingJob { job, arrived: now, payload });
        ticket
    }

    /// Removes a job, unless it has started.
    pub fn cancel(&mut self, class: WorkClass, ticket: Ticket, now: Instant) -> Option<T> {
        let queue = &mut self.classes[class as usize];
        let WaitingJob { job, payload, .. } = queue.waiting.remove(&ticket)?;
        queue.waiting_cost -= job.cost + job.later_cost;
        self.meters(class, job).for_each(|meter| meter.leave(0, now));
        Some(payload)
    }

    /// Starts the next waiting job, if there is room for it.
    pub fn pop(&mut self, now: Instant) -> Option<(Slot, T)> {
        let class = self.next_class()?;
        let queue = &mut self.classes[class as usize];
        let (_, WaitingJob { job, payload, .. }) = queue.waiting.pop_first()?;
        queue.waiting_cost -= job.cost + job.later_cost;
        Some((self.start(class, job, now), payload))
    }

    /// Frees a slot. The caller must then [`pop`](Self::pop) until nothing more starts.
    pub fn complete(&mut self, slot: Slot, now: Instant) {
        let Slot { class, job, started, running_at_start, .. } = slot;
        // Coding runs at a low CPU priority, so its times say little about the disk.
        if class != WorkClass::Maintenance {
            let sample = JobSample { took: now - started, running_at_start, running_at_end: self.running() };
            self.limit.observe(job, sample);
        }

        let queue = &mut self.classes[class as usize];
        queue.running -= 1;
        queue.running_cost -= job.cost;
        self.meters(class, job).for_each(|meter| meter.leave(job.cost, now));
        if job.kind != JobKind::Other {
            self.last_completion = Some(now);
        }
    }

    /// Only the work of clients counts. Other work shows in the rate that it leaves to them.
    pub fn backlog(&self, now: Instant) -> DiskBacklog {
        let clients = &self.classes[WorkClass::Client as usize];
        let rate = self.client_writes.rate(now);
        let last_progress =
            self.client_writes.busy_since().map(|since| self.last_completion.unwrap_or(since).max(since));
        let stalled = last_progress.map_or(Duration::ZERO, |at| now - at);

        // Jobs that started before the limit fell are waiting too, but in the device.
        let excess_jobs = clients.running.saturating_sub(self.limit.jobs()) as u64;
        let excess_cost = clients.running_cost * excess_jobs / clients.running.max(1) as u64;
        let expected_ms = ((clients.waiting_cost + excess_cost) * 1000).checked_div(rate).unwrap_or(0);

        // These two show a new throttle before the rate does.
        let waited = clients.waiting.values().next().map_or(Duration::ZERO, |next| now - next.arrived);
        let overdue = stalled.saturating_sub(self.limit.allowed());

        let delay = Duration::from_millis(expected_ms).max(waited).max(overdue);
        let millis = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        DiskBacklog { delay_ms: millis(delay), cost_per_second: rate, stalled_ms: millis(stalled) }
    }

    /// The most bytes that one job should write. Jobs shrink only once their number can hardly fall further.
    pub fn job_bytes(&self, now: Instant) -> usize {
        if self.limit.jobs() > FEW {
            return usize::MAX;
        }
        match self.all_writes.rate(now) {
            0 => usize::MAX,
            rate => (rate as f64 * TARGET.as_secs_f64()) as usize / FEW,
        }
    }

    pub fn write_time(&self, now: Instant) -> Duration {
        self.all_writes.busy_time(now)
    }

    pub fn note_request(&mut self, now: Instant) {
        self.last_request = Some(now);
    }

    pub fn has_clients(&self, now: Instant) -> bool {
        self.client_writes.was_busy_within(CLIENT_PRESENCE, now)
            || self.last_request.is_some_and(|at| now - at < CLIENT_PRESENCE)
    }

    fn running(&self) -> usize {
        self.classes.iter().map(|queue| queue.running).sum()
    }

    /// Other classes cannot keep clients off the device.
    fn has_room_for(&self, class: WorkClass) -> bool {
        self.running() < self.limit.jobs() || class == WorkClass::Client && self.classes[class as usize].running == 0
    }

    fn next_class(&self) -> Option<WorkClass> {
        let is_ready =
            |class: &WorkClass| !self.classes[*class as usize].waiting.is_empty() && self.has_room_for(*class);
        WorkClass::ALL.into_iter().filter(is_ready).min_by_key(|class| self.classes[*class as usize].clock)
    }

    fn arrive(&mut self, class: WorkClass, job: DiskJob, now: Instant) {
        let queue = &mut self.classes[class as usize];
        if queue.waiting.is_empty() {
            queue.clock = queue.clock.max(self.clock);
        }
        self.meters(class, job).for_each(|meter| meter.enter(now));
    }

    fn start(&mut self, class: WorkClass, job: DiskJob, now: Instant) -> Slot {
        let queue = &mut self.classes[class as usize];
        self.clock = self.clock.max(queue.clock);
        queue.clock += job.cost / class.weight();
        queue.running += 1;
        queue.running_cost += job.cost;

        let may_add_lane = self.limit.has_long_latency();
        let may_group = !may_add_lane && self.limit.jobs() > FEW;
        Slot { class, job, started: now, running_at_start: self.running(), may_add_lane, may_group }
    }

    fn meters(&mut self, class: WorkClass, job: DiskJob) -> impl Iterator<Item = &mut WorkMeter> {
        let clients = (class == WorkClass::Client).then_some(&mut self.client_writes);
        let all = (job.kind != JobKind::Other).then_some(&mut self.all_writes);
        clients.into_iter().chain(all)
    }
}
