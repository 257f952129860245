//! This node's measurements of the last few rounds. Pure.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_cluster::shortage::slow_disk_limit_ms;
use holdfast_wire::pressure::{CallLoad, DiskBacklog, DiskCalls, Resource, Waits};

use super::compare::OwnDisk;
use crate::protocol::DiskTest;
use crate::watchdog::{CallSample, DiskSample};

/// These rounds include a probe of the watchdog, so even an idle node reports a wait.
const ROUNDS: usize = 6;
/// The rounds that show a disk's present speed.
const RECENT_ROUNDS: usize = 3;
/// What a sync or a read adds to [`CallLoad::work`].
const OPERATION_BYTES: u64 = 32 << 10;
/// A disk that completes no write for this long is stalled.
const STALLED_AFTER: Duration = Duration::from_secs(3);

pub struct Round {
    pub duration: Duration,
    /// The disk of the log, and then that of the blobs if it is another.
    pub disks: Vec<DiskSample>,
    pub cpu_wait: Duration,
    /// The wait behind this process's own tasks. It shows an overload, but never makes a node slow.
    pub task_wait: Duration,
}

impl Round {
    /// Adds the waits that no call shows, because the queues in front of the blobs' disk keep its calls short.
    pub fn add_queues(&mut self, backlog: DiskBacklog, read_latency: Duration) {
        if let Some(disk) = self.disks.last_mut() {
            disk.writes.wait = disk.writes.wait.max(Duration::from_millis(backlog.delay_ms.into()));
            if disk.reads.busy >= self.duration * 9 / 10 {
                disk.reads.wait = disk.reads.wait.max(read_latency);
            }
            disk.stall = disk.stall.max(Duration::from_millis(backlog.stalled_ms.into()));
        }

        for disk in &mut self.disks {
            // A stall counts against the writes unless a read explains it.
            if disk.reads.wait > disk.stall / 2 && disk.writes.wait < disk.stall / 2 {
                disk.stall = Duration::ZERO;
            }
            disk.writes.wait = disk.writes.wait.max(disk.stall);
            disk.writes.busy = disk.writes.busy.max(disk.stall.min(self.duration));
        }
    }

    fn calls(&self, disk: usize, resource: Resource) -> CallSample {
        if resource == Resource::DiskReads { self.disks[disk].reads } else { self.disks[disk].writes }
    }
}

/// The newest round is the first.
#[derive(Default)]
pub struct Window(VecDeque<Round>);

impl Window {
    pub fn push(&mut self, round: Round) {
        self.0.push_front(round);
        self.0.truncate(ROUNDS);
    }

    /// Sets the waits for the disks and the CPU.
    pub fn report(&self, waits: &mut Waits) {
        let Some(latest) = self.0.front() else { return };
        let calls = |disk| DiskCalls {
            writes: self.load(disk, Resource::DiskWrites, ROUNDS),
            reads: self.load(disk, Resource::DiskReads, ROUNDS),
        };
        waits.data_disk = calls(0);
        waits.blob_disk = (latest.disks.len() > 1).then(|| calls(1));

        let standing_wait = self.0.iter().take(RECENT_ROUNDS).map(|round| round.task_wait).min();
        waits.cpu_ms = self.cpu_ms().max(standing_wait.map_or(0, millis));
    }

    pub fn latest_cpu_ms(&self) -> u32 {
        self.0.front().map_or(0, |round| millis(round.cpu_wait))
    }

    /// The disk with the longest wait in the latest round.
    pub fn slowest_disk(&self, resource: Resource) -> Option<OwnDisk> {
        let latest = self.0.front()?;
        let disk = (0..latest.disks.len()).max_by_key(|disk| latest.calls(*disk, resource).wait)?;
        let has_blobs = disk + 1 == latest.disks.len();
        let calls = latest.calls(disk, resource);

        Some(OwnDisk {
            resource,
            has_blobs,
            wait_ms: (calls != CallSample::default()).then(|| millis(calls.wait)),
            limit_ms: slow_disk_limit_ms(self.cpu_ms().max(self.latest_cpu_ms())),
            is_stalled: resource == Resource::DiskWrites && latest.disks[disk].stall >= STALLED_AFTER,
            recent: self.load(disk, resource, RECENT_ROUNDS),
            work: self.load(disk, resource, ROUNDS).work,
            test: DiskTest::of_one_second(resource, has_blobs, self.total(disk, resource, RECENT_ROUNDS + 1)),
        })
    }

    fn cpu_ms(&self) -> u32 {
        millis(self.0.iter().map(|round| round.cpu_wait).sum::<Duration>() / self.0.len().max(1) as u32)
    }

    /// A wait that has just risen shows at once, so that the first node to notice an overload is not taken for slow.
    fn load(&self, disk: usize, resource: Resource, rounds: usize) -> CallLoad {
        let total = self.total(disk, resource, rounds);
        let period_ms = u64::from(millis(self.0.iter().take(rounds).map(|round| round.duration).sum())).max(1);
        let work_kib = (total.bytes + total.operations * OPERATION_BYTES) >> 10;

        CallLoad {
            wait_ms: millis(total.wait.max(self.total(disk, resource, 1).wait)),
            busy_ms: (total.busy.as_micros() as u64 / period_ms).min(1000) as u32,
            work: u32::try_from(work_kib * 1000 / period_ms).unwrap_or(u32::MAX),
        }
    }

    fn total(&self, disk: usize, resource: Resource, rounds: usize) -> CallSample {
        let samples = || self.0.iter().take(rounds).map(|round| round.calls(disk, resource));
        let busy: Duration = samples().map(|sample| sample.busy).sum();
        let weighted_waits: u128 = samples().map(|sample| sample.wait.as_micros() * sample.busy.as_micros()).sum();

        CallSample {
            wait: Duration::from_micros((weighted_waits / busy.as_micros().max(1)) as u64),
            busy,
            operations: samples().map(|sample| sample.operations).sum(),
            bytes: samples().map(|sample| sample.bytes).sum(),
        }
    }
}

pub fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
