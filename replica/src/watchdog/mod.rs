//! Notices a disk that has stopped responding, in every layout of disks.
//!
//! `files` and `engine` count the [`calls`] that wait for each disk, and a [`probe`] adds some while the node is idle.
//! The watchdog looks at the counts once per tick, and never touches a disk itself. It counts ticks instead of reading
//! a clock, so that a process that was paused does not blame its disk. A call cannot be cancelled, so `workers` and
//! `space` keep the runtime going while some never return.
//!
//! It also measures the waits for the disks ([`meter`]) and for a processor, by which a slow node is recognized.

mod calls;
mod engine;
mod files;
mod meter;
mod probe;
mod space;
#[cfg(test)]
mod tests;
mod workers;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use holdfast_wire::heartbeat::DISK_HUNG;
use holdfast_wire::planted::PlantedBug;
use tokio::time::Instant;

use self::calls::{HUNG_TICKS, PendingCalls};
use self::engine::WatchedEngine;
use self::files::WatchedFiles;
use self::meter::CallMeter;
use self::probe::DiskProbe;
use self::workers::WorkerReserve;
use crate::file::Files;
use crate::index::engine::Engine;

pub use self::meter::CallSample;
pub(crate) use self::probe::unnamed_file;

/// A disk that leaves a call unanswered for this long is hung. The kernel gives up on a SCSI command after as long.
pub const HUNG_AFTER: Duration = Duration::from_secs(30);

/// The thread sleeps this often in a tick. The sleeps are no multiple of the 100 ms in which a CPU quota is renewed.
const SLEEPS_PER_TICK: u32 = 8;

/// The calls to a disk since the last sample.
#[derive(Clone, Copy, Debug)]
pub struct DiskSample {
    pub writes: CallSample,
    pub reads: CallSample,
    /// The age of a call of any kind that has been pending for some seconds, or zero.
    pub stall: Duration,
}

/// A directory on one of a node's disks.
pub struct WatchedDisk {
    /// What messages call it.
    name: String,
    dir: PathBuf,
    calls: PendingCalls,
    writes: CallMeter,
    reads: CallMeter,
    probe: Option<DiskProbe>,
}

impl WatchedDisk {
    /// A disk that the node writes to regularly, even while it is idle.
    pub fn new(name: String, dir: &Path) -> Self {
        Self {
            name,
            dir: dir.to_owned(),
            calls: PendingCalls::default(),
            writes: CallMeter::default(),
            reads: CallMeter::default(),
            probe: None,
        }
    }

    /// A disk that gets test writes. They are named after `node`, because nodes may share the directory.
    pub fn probed(name: String, dir: &Path, files: Arc<dyn Files>, node: &str) -> Self {
        Self { probe: Some(DiskProbe::new(files, dir.join(format!(".probe-{node}")))), ..Self::new(name, dir) }
    }
}

/// Watches the disks of one node.
pub struct DiskWatchdog {
    /// The disk of the log and the index, and then that of the blobs if it is another.
    disks: Vec<Arc<WatchedDisk>>,
    index_reads: PendingCalls,
    workers: WorkerReserve,
    hung_after: Duration,
    /// The ticks that have found a pending call.
    busy_ticks: AtomicU32,
    cpu_wait_us: AtomicU32,
}

impl DiskWatchdog {
    /// Nothing is noticed without [`run`](Self::run) or [`run_on_thread`](Self::run_on_thread).
    pub fn new(data: WatchedDisk, blobs: Option<WatchedDisk>, hung_after: Duration) -> Arc<Self> {
        let disks = [data].into_iter().chain(blobs).map(Arc::new).collect();
        Arc::new(Self {
            disks,
            index_reads: PendingCalls::default(),
            workers: WorkerReserve::default(),
            hung_after,
            busy_ticks: AtomicU32::new(0),
            cpu_wait_us: AtomicU32::new(0),
        })
    }

    /// Watches the calls that go through the result.
    pub fn watch_files(self: &Arc<Self>, files: Arc<dyn Files>) -> Arc<dyn Files> {
        Arc::new(WatchedFiles::new(files, self.clone()))
    }

    /// The same for an engine that opens its files itself.
    pub fn watch_engine(self: &Arc<Self>, engine: Arc<dyn Engine>) -> Arc<dyn Engine> {
        if engine.opens_files() { Arc::new(WatchedEngine { inner: engine, watchdog: self.clone() }) } else { engine }
    }

    /// Ticks on a thread of its own until the watchdog is dropped, and calls `report` before each tick.
    pub fn run_on_thread(self: &Arc<Self>, mut report: impl FnMut(&Self) + Send + 'static) -> io::Result<()> {
        let watchdog = Arc::downgrade(self);
        let interval = self.tick_interval();
        let run = move || {
            loop {
                let cpu_wait = sleep_in_steps(interval);
                let Some(watchdog) = watchdog.upgrade() else { return };
                watchdog.cpu_wait_us.store(cpu_wait.as_micros() as u32, Ordering::Relaxed);
                report(&watchdog);
                watchdog.tick();
            }
        };
        std::thread::Builder::new().name("disk-watchdog".to_owned()).spawn(run).map(drop)
    }

    /// Ticks in a simulation, which has no threads. Returns the first [`failure`](Self::failure).
    pub async fn run(&self) -> String {
        loop {
            tokio::time::sleep(self.tick_interval()).await;
            self.tick();
            if let Some(reason) = self.failure() {
                return reason;
            }
        }
    }

    /// Makes the test writes on this thread.
    pub fn probe_now(&self) -> Result<(), String> {
        self.disks.iter().for_each(|disk| probe::run(disk));
        self.failure().map_or(Ok(()), Err)
    }

    /// The error of a test write. It is fatal, like that of the log.
    pub fn failure(&self) -> Option<String> {
        self.disks.iter().find_map(|disk| {
            let error = disk.probe.as_ref()?.failure()?;
            Some(format!("a test write to {} failed: {error}", disk.name))
        })
    }

    pub fn is_hung(&self) -> bool {
        self.all_calls().any(|(_, calls)| calls.is_hung())
    }

    /// Resolves once a disk is hung.
    pub async fn hung(&self) {
        while !self.is_hung() {
            tokio::time::sleep(self.tick_interval()).await;
        }
    }

    /// Names the disks that are hung, if any is. The text starts with [`DISK_HUNG`].
    pub fn hang(&self) -> Option<String> {
        let mut names: Vec<&str> =
            self.all_calls().filter(|(_, calls)| calls.is_hung()).map(|(name, _)| name).collect();
        names.dedup();

        let verb = if names.len() == 1 { "has" } else { "have" };
        let seconds = self.hung_after.as_secs();
        (!names.is_empty())
            .then(|| format!("{DISK_HUNG}: {} {verb} not responded for {seconds} s", names.join(" and ")))
    }

    /// The disk that has kept a call waiting for some seconds now, and that time.
    pub fn stall(&self) -> Option<(&str, Duration)> {
        self.all_calls().find_map(|(name, calls)| Some((name, self.tick_interval() * calls.stalled_ticks()?)))
    }

    /// For how long any call has been pending since the start, estimated from one sample in each tick.
    pub fn busy_time(&self) -> Duration {
        self.tick_interval() * self.busy_ticks.load(Ordering::Relaxed)
    }

    /// Samples the disk of the log, and then that of the blobs if it is another. Only one task may call this.
    pub fn take_samples(&self) -> Vec<DiskSample> {
        let sample = |disk: &Arc<WatchedDisk>| DiskSample {
            writes: disk.writes.take(),
            reads: disk.reads.take(),
            stall: self.tick_interval() * disk.calls.stalled_ticks().unwrap_or(0),
        };
        self.disks.iter().map(sample).collect()
    }

    /// How late the watchdog's thread woke up during the last tick, on average. No disk or busy task delays it.
    pub fn cpu_wait(&self) -> Duration {
        Duration::from_micros(self.cpu_wait_us.load(Ordering::Relaxed).into())
    }

    /// A directory on the disk of the blobs, or on that of the log.
    pub fn dir(&self, of_blobs: bool) -> &Path {
        &self.disks[if of_blobs { self.disks.len() - 1 } else { 0 }].dir
    }

    fn all_calls(&self) -> impl Iterator<Item = (&str, &PendingCalls)> {
        let files = self.disks.iter().map(|disk| (&disk.name[..], &disk.calls));
        let ignored = if PlantedBug::HungDiskUnnoticed.is_planted() { 2 } else { 0 };
        [(&self.disks[0].name[..], &self.index_reads)].into_iter().chain(files).skip(ignored)
    }

    /// The disk with the longest directory that contains `path`.
    fn disk_of(&self, path: &Path) -> Option<&Arc<WatchedDisk>> {
        self.disks.iter().filter(|disk| path.starts_with(&disk.dir)).max_by_key(|disk| disk.dir.as_os_str().len())
    }

    fn tick_interval(&self) -> Duration {
        self.hung_after / HUNG_TICKS
    }

    fn tick(&self) {
        let was_hung = self.is_hung();
        // The sample precedes the test writes, which it would otherwise always find.
        let is_busy = self.all_calls().any(|(_, calls)| calls.is_busy());
        self.busy_ticks.fetch_add(is_busy.into(), Ordering::Relaxed);

        self.workers.wake_one();
        self.disks.iter().for_each(probe::start_if_due);
        self.all_calls().for_each(|(_, calls)| calls.tick());

        match self.hang() {
            Some(reason) if !was_hung => tracing::error!(reason, "this node counts as down until its disk responds"),
            None if was_hung => tracing::info!("the disk responds again; this node returns to service"),
            Some(_) | None => {}
        }
    }
}

/// Sleeps for about `interval`, and returns the mean delay of its wake-ups. A pause of the process counts as one step.
fn sleep_in_steps(interval: Duration) -> Duration {
    let step = interval / SLEEPS_PER_TICK;
    let mut steps = 0;
    let mut delays = Duration::ZERO;
    while steps == 0 || step * steps + delays + step / 2 < interval {
        let began = Instant::now();
        std::thread::sleep(step);
        delays += began.elapsed().saturating_sub(step).min(step);
        steps += 1;
    }
    delays / steps
}
