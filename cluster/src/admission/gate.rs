//! Waits in the [queue](super::queue), and issues the permits. A write for which there is room sets no timer.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::id::NodeId;
use holdfast_wire::pressure::DELAY_LIMIT;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::demand::{Demand, DiskSet};
use super::disks::DiskReport;
use super::queue::{Arrival, PART_WAIT_MAX, Room, Ticket, WAIT_MAX, WriteQueue};
use super::writer::{Writer, current_writer};

/// How often the heartbeats are read while writes wait.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// How often a long wait is compared with what explains it.
const LATENESS_INTERVAL: Duration = Duration::from_millis(250);
/// How long an upload that has waited unread may keep its room while the beginning of its body arrives.
const RECEIVING_MAX: Duration = Duration::from_secs(1);
/// The tenant of migrations and other work without a client.
const CLUSTER_TENANT: &str = "system/cluster";

/// The inputs of a gate.
pub trait DiskReports: Sync {
    fn report(&self, node: NodeId, now: Instant) -> DiskReport;

    fn random(&self) -> u64;
}

pub struct DiskGate {
    queue: Mutex<WriteQueue>,
    /// The waiting write that holds this reads the heartbeats for all.
    polling: tokio::sync::Mutex<()>,
    cluster_tenant: Arc<str>,
}

/// The room of a write. If it is dropped before it is [finished](Self::finish), the client has given up.
pub struct DiskPermit<'a> {
    gate: &'a DiskGate,
    tenant: Arc<str>,
    held: Option<(Demand, Room)>,
    suspended: Option<(Demand, Room)>,
    began: Instant,
    outcome: Outcome,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Abandoned,
    Failed,
    Written,
}

/// A place in the queue. Room that is granted but not claimed is given back.
struct Waiting<'a> {
    gate: &'a DiskGate,
    tenant: &'a str,
    demand: &'a Demand,
    ticket: Ticket,
    granted: oneshot::Receiver<Room>,
}

impl Default for DiskGate {
    fn default() -> Self {
        Self { queue: Mutex::default(), polling: tokio::sync::Mutex::default(), cluster_tenant: CLUSTER_TENANT.into() }
    }
}

impl DiskGate {
    /// A permit without room, for the current task's tenant. It suffices for a write that never waits.
    pub fn permit(&self) -> DiskPermit<'_> {
        let tenant = current_writer().map_or_else(|| self.cluster_tenant.clone(), |writer| writer.tenant());
        DiskPermit {
            gate: self,
            tenant,
            held: None,
            suspended: None,
            began: Instant::now(),
            outcome: Outcome::Abandoned,
        }
    }

    pub fn is_any_congested(&self, disks: &DiskSet) -> bool {
        self.queue.lock().disks.is_any_congested(disks, Instant::now())
    }

    /// Whether writes have to wait for something other than these disks, such as the CPU or a link.
    pub fn is_full_without_delay(&self, disks: &DiskSet) -> bool {
        self.queue.lock().disks.are_full_without_delay(disks, Instant::now())
    }

    /// Never returns.
    async fn poll_reports(&self, reports: &dyn DiskReports, queue_limit: usize) {
        let _polling = self.polling.lock().await;
        loop {
            self.read_reports(reports, queue_limit);
            sleep(POLL_INTERVAL).await;
        }
    }

    fn read_reports(&self, reports: &dyn DiskReports, queue_limit: usize) {
        let now = Instant::now();
        let mut queue = self.queue.lock();
        for node in queue.disks.nodes() {
            queue.disks.observe(node, reports.report(node, now), || reports.random(), now);
        }

        queue.grant(now);
        queue.shorten(queue_limit, now);
    }
}

impl DiskPermit<'_> {
    /// Takes room if there is some now.
    pub fn try_take(&mut self, demand: &Demand, reports: &dyn DiskReports) -> bool {
        let now = Instant::now();
        let voters = demand.disks.voters.iter();
        let latest: SmallVec<_, 8> = voters.map(|node| (*node, reports.report(*node, now))).collect();

        let mut queue = self.gate.queue.lock();
        let mut is_adjusted = false;
        for (node, report) in latest {
            is_adjusted |= queue.disks.observe(node, report, || reports.random(), now);
        }
        if is_adjusted {
            queue.grant(now);
        }
        let room = queue.try_take(&self.tenant, demand, now);
        drop(queue);

        self.held = room.map(|room| (demand.clone(), room));
        room.is_some()
    }

    /// Waits for room. Fails after [`WAIT_MAX`] or [`PART_WAIT_MAX`], or if the queue is full.
    pub async fn take(&mut self, demand: &Demand, reports: &dyn DiskReports, writer: Option<&dyn Writer>) -> bool {
        let gate = self.gate;
        let is_retry = writer.is_some_and(|writer| writer.is_retry());
        let part = writer.and_then(|writer| writer.part());
        let is_part = part.is_some();
        let queue_limit = writer.map_or(usize::MAX, |writer| writer.queue_limit());

        let mut waiting = {
            let now = Instant::now();
            let mut queue = gate.queue.lock();
            let (ticket, granted) = queue.enqueue(&self.tenant, demand.clone(), Arrival { time: now, is_retry, part });
            queue.grant(now);
            queue.shorten(queue_limit, now);
            Waiting { gate, tenant: &self.tenant, demand, ticket, granted }
        };
        let room = tokio::select! {
            biased;
            room = &mut waiting.granted => room.ok(),
            () = sleep(if is_part { PART_WAIT_MAX } else { WAIT_MAX }) => None,
            () = gate.poll_reports(reports, queue_limit) => None,
        };
        drop(waiting);
        // Serving the newest parts would begin further uploads.
        if room.is_none() && !is_part {
            gate.queue.lock().note_refused(&self.tenant);
        }

        self.held = room.map(|room| (demand.clone(), room));
        self.began = Instant::now();
        room.is_some()
    }

    /// Leaves the room to other writes.
    pub fn suspend(&mut self) {
        let Some((demand, room)) = self.held.take() else { return };
        self.gate.queue.lock().release(&self.tenant, &demand, room, Instant::now());
        self.suspended = Some((demand, room));
    }

    /// Takes the room back without waiting, because the write has begun.
    pub fn resume(&mut self) {
        let Some((demand, room)) = self.suspended.take() else { return };
        self.gate.queue.lock().take(&self.tenant, &demand, room);
        self.held = Some((demand, room));
    }

    /// Awaits data from the client, and keeps the room meanwhile for at most [`RECEIVING_MAX`]. The wait does not count
    /// towards the duration of the write.
    pub async fn receiving<T>(&mut self, data: impl Future<Output = T>) -> T {
        let mut data = pin!(data);
        let received = match timeout(RECEIVING_MAX, &mut data).await {
            Ok(received) => received,
            Err(_) => {
                self.suspend();
                data.await
            }
        };

        self.resume();
        self.began = Instant::now();
        received
    }

    /// Shrinks the windows once the write has lasted for longer than [`DELAY_LIMIT`], and for a time that `is_explained`
    /// rejects. Its end would come too late: writes that share the CPU all slow down together, and none may succeed.
    pub async fn watch_lateness(&self, is_explained: impl Fn(Duration) -> bool) -> Infallible {
        sleep_until(self.began + DELAY_LIMIT).await;
        while is_explained(self.began.elapsed()) {
            sleep(LATENESS_INTERVAL).await;
        }

        if let Some((demand, _)) = &self.held {
            self.gate.queue.lock().disks.note_late(&demand.disks, self.began, Instant::now());
        }
        std::future::pending().await
    }

    /// Ends a write for whose result its client has waited.
    pub fn finish(mut self, is_written: bool) {
        self.outcome = if is_written { Outcome::Written } else { Outcome::Failed };
    }
}

impl Drop for DiskPermit<'_> {
    fn drop(&mut self) {
        if self.outcome == Outcome::Abandoned {
            self.gate.queue.lock().note_abandoned(&self.tenant);
        }
        let Some((demand, room)) = &self.held else { return };

        let now = Instant::now();
        let mut queue = self.gate.queue.lock();
        match (*room, self.outcome) {
            (Room::Windows, Outcome::Written) => queue.disks.note_written(demand, self.began, now),
            (Room::Windows, Outcome::Abandoned) => queue.disks.note_abandoned(&demand.disks, self.began, now),
            (Room::Windows, Outcome::Failed) | (Room::Reserve, _) => {}
        }
        queue.release(&self.tenant, demand, *room, now);
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut queue = self.gate.queue.lock();
        queue.withdraw(&self.ticket);
        if let Ok(room) = self.granted.try_recv() {
            queue.release(self.tenant, self.demand, room, Instant::now());
        }
    }
}
