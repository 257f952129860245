//! Lanes whose work takes simulated time.
//!
//! A simulation has one thread and cannot block in a call. So a job runs at once, and its calls are recorded. The lane
//! then waits for each of them in turn, and only after that delivers the result and starts its next job.

use std::cell::RefCell;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep};

use super::SimulatedFiles;
use super::disk::Disk;
use super::speed::{DeviceQueue, DiskSpeed};
use crate::file::lane::{HeldJobs, LaneJob};

/// What a job has done. Sizes are in bytes.
pub(super) enum JobStep {
    Read(u64),
    Write(u64),
    Sync,
    Effect(LaneJob),
}

thread_local! {
    /// The steps of the job that a timed lane is running.
    static STEPS: RefCell<Option<Vec<JobStep>>> = const { RefCell::new(None) };
}

/// Calls outside of a timed lane are not recorded, and take no time.
pub(super) fn record(step: JobStep) {
    STEPS.with_borrow_mut(|steps| {
        if let Some(steps) = steps {
            steps.push(step);
        }
    });
}

/// Runs `effect` once the file calls that this thread has made are complete. On a real disk they already are. Code on a
/// lane uses this for whatever marks the end of its I/O, so that its measurements also hold in a simulation.
pub fn after_io(effect: impl FnOnce() + Send + 'static) {
    if STEPS.with_borrow(Option::is_some) {
        record(JobStep::Effect(Box::new(effect)));
    } else {
        effect();
    }
}

/// When the syncs of a job take effect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SyncOrder {
    /// A final sync takes effect at its end, so a power cut can tear the data. This is only right for jobs that publish
    /// nothing but their result.
    Deferred,
    /// The job publishes what it has synced, so it runs only after the latency of its first sync.
    WaitFirst,
    Immediate,
}

/// A lane of a simulated disk. It runs its work inline until the disk is given a speed.
pub struct SimulatedLane {
    held: HeldJobs,
    worker: LaneWorker,
    jobs: OnceLock<UnboundedSender<LaneJob>>,
}

impl SimulatedLane {
    pub(super) fn new(files: &SimulatedFiles, name: &str) -> Self {
        let kind = name.trim_end_matches(|letter: char| letter == '-' || letter.is_ascii_digit());
        let order = match kind {
            "log" => SyncOrder::Deferred,
            "blob-sync" | "index-sync" => SyncOrder::WaitFirst,
            _ => SyncOrder::Immediate,
        };
        let worker = LaneWorker { disk: files.disk.clone(), queue: files.queue.clone(), order };
        Self { held: files.lanes.of_kind(kind), worker, jobs: OnceLock::new() }
    }

    pub fn is_inline(&self) -> bool {
        self.held.lock().is_none() && self.timed_jobs().is_none()
    }

    pub fn submit(&self, job: LaneJob) {
        let timed_jobs = self.timed_jobs().cloned();
        let start = move || match timed_jobs {
            // The receiver is gone only if the process has been killed.
            Some(jobs) => drop(jobs.send(job)),
            None => job(),
        };

        if let Some(held) = self.held.lock().as_mut() {
            held.push(Box::new(start));
            return;
        }
        start();
    }

    /// Starts the worker when it is first needed. It ends with the lane or with the process.
    fn timed_jobs(&self) -> Option<&UnboundedSender<LaneJob>> {
        if self.jobs.get().is_some() || self.worker.speed() == DiskSpeed::INSTANT {
            return self.jobs.get();
        }

        let (jobs, receiver) = unbounded_channel();
        Handle::try_current().ok()?.spawn(self.worker.clone().run(receiver));
        Some(self.jobs.get_or_init(|| jobs))
    }
}

#[derive(Clone)]
struct LaneWorker {
    disk: Arc<Mutex<Disk>>,
    queue: Arc<Mutex<DeviceQueue>>,
    order: SyncOrder,
}

impl LaneWorker {
    async fn run(self, mut jobs: UnboundedReceiver<LaneJob>) {
        while let Some(job) = jobs.recv().await {
            let mut has_waited = self.order == SyncOrder::WaitFirst;
            if has_waited {
                wait(self.sync_latency()).await;
            }

            for step in self.execute(job) {
                match step {
                    JobStep::Read(_) if self.speed().read.is_zero() => {}
                    JobStep::Read(bytes) => wait(self.enqueue(bytes) + self.speed().read).await,
                    JobStep::Write(bytes) => wait(self.enqueue(bytes)).await,
                    JobStep::Sync => {
                        let latency = if has_waited { Duration::ZERO } else { self.sync_latency() };
                        has_waited = false;
                        wait(self.enqueue(0) + latency).await;
                    }
                    JobStep::Effect(effect) => effect(),
                }
            }
        }
    }

    /// Runs a job, and returns what remains to be waited for.
    fn execute(&self, job: LaneJob) -> Vec<JobStep> {
        self.disk.lock().defers_syncs = self.order == SyncOrder::Deferred;
        STEPS.set(Some(Vec::new()));
        job();
        let mut steps = STEPS.take().unwrap_or_default();

        let mut disk = self.disk.lock();
        disk.defers_syncs = false;
        if let Some(inode) = disk.deferred_sync.take() {
            let life = disk.life;
            let shared = self.disk.clone();
            let complete = move || {
                let mut disk = shared.lock();
                if disk.life == life {
                    disk.make_durable(inode);
                }
            };
            let sync = steps.iter().rposition(|step| matches!(step, JobStep::Sync)).expect("the sync was recorded");
            steps.insert(sync + 1, JobStep::Effect(Box::new(complete)));
        }
        steps
    }

    fn speed(&self) -> DiskSpeed {
        self.disk.lock().speed
    }

    fn enqueue(&self, bytes: u64) -> Duration {
        let service_time = self.speed().service_time(bytes);
        self.queue.lock().push(Instant::now(), service_time)
    }

    fn sync_latency(&self) -> Duration {
        let mut disk = self.disk.lock();
        let jitter_ms = disk.random() % (disk.speed.jitter.as_millis() as u64 + 1);
        disk.speed.sync + Duration::from_millis(jitter_ms)
    }
}

/// Rounds down to the timer's resolution. The queue keeps the remainder, so rates are exact.
async fn wait(time: Duration) {
    let whole_ms = time.as_millis() as u64;
    if whole_ms > 0 {
        sleep(Duration::from_millis(whole_ms)).await;
    }
}

impl SimulatedFiles {
    /// Makes the work of all lanes take time, from their next request on.
    pub fn set_speed(&self, speed: DiskSpeed) {
        self.disk.lock().speed = speed;
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use futures::future::{join, join3};

    use super::*;
    use crate::file::{Files, OpenMode, PowerCut, read, replace};

    const SECOND: Duration = Duration::from_secs(1);

    fn disk(speed: DiskSpeed) -> SimulatedFiles {
        let files = SimulatedFiles::new(1);
        replace(&files, Path::new("/a"), b"old").unwrap();
        files.set_speed(speed);
        files
    }

    /// Writes and syncs on a new lane, and returns how long that took as measured within the job.
    async fn store(files: &SimulatedFiles, lane: &str, bytes: &'static [u8]) -> Duration {
        let file = files.open(Path::new("/a"), OpenMode::Write).unwrap();
        let began = Instant::now();
        let (sender, receiver) = std::sync::mpsc::channel();
        let work = move || {
            file.write_all_at(bytes, 0).unwrap();
            file.sync_data().unwrap();
            after_io(move || sender.send(began.elapsed()).unwrap());
        };

        files.lane(lane).run(work).await;
        receiver.try_recv().expect("the effect precedes the result")
    }

    #[tokio::test(start_paused = true)]
    async fn the_log_is_durable_only_at_the_end_of_its_sync() {
        for (cut_ms, expected) in [(999, b"old"), (1001, b"new")] {
            let files = disk(DiskSpeed { sync: SECOND, ..DiskSpeed::INSTANT });
            let cut = async {
                sleep(Duration::from_millis(cut_ms)).await;
                assert_eq!(read(&files, Path::new("/a")).unwrap().unwrap(), b"new");
                files.power_cut(PowerCut::Clean);
            };

            join(store(&files, "log", b"new"), cut).await;
            assert_eq!(read(&files, Path::new("/a")).unwrap().unwrap(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lanes_share_the_rates_and_overlap_in_their_latency() {
        let cases = [
            (DiskSpeed { sync: SECOND, ..DiskSpeed::INSTANT }, 1),
            (DiskSpeed { bytes_per_second: 3, ..DiskSpeed::INSTANT }, 3),
            (DiskSpeed { iops: 1, ..DiskSpeed::INSTANT }, 6),
        ];
        for (speed, seconds) in cases {
            let files = disk(speed);
            let on = |lane| store(&files, lane, b"new");
            let times = join3(on("blob-sync-0"), on("blob-sync-1"), on("log")).await;
            assert_eq!(times.0.max(times.1).max(times.2), SECOND * seconds, "{speed:?}");
        }
    }
}
