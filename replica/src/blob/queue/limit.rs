//! Finds how many jobs may be on the device at once. Pure.
//!
//! A sync of the log waits for those jobs, so it takes about as long as they do. Slow jobs therefore lower the limit.
//! If they are just as slow at the least limit, that time is the disk's *latency*, and the limit rises again.

use std::time::Duration;

use super::job::{DiskJob, JobKind};

/// Jobs that take no longer than this never lower the limit.
pub(super) const TARGET: Duration = Duration::from_millis(200);
/// One job can pass another that hangs, and the device does not idle between two.
const LEAST: usize = 2;
/// With this limit or less, jobs get smaller.
pub(super) const FEW: usize = 4;
/// A slow job above this cost may have waited for a throttle.
const LARGE_COST: u64 = 640 << 10;
/// Keeps the usual lanes busy.
const USUAL: usize = 16;
/// The limit for a disk with a long latency.
pub const MOST_JOBS: usize = 32;

/// A job that has ended. The numbers of running jobs include it.
#[derive(Clone, Copy)]
pub(super) struct JobSample {
    pub took: Duration,
    pub running_at_start: usize,
    pub running_at_end: usize,
}

/// The durations of one kind of job.
#[derive(Default)]
struct JobTimes {
    /// The duration without queueing in the device.
    latency: Duration,
    mean: Duration,
    /// The most concurrent of the jobs that have lowered the limit since `latency` was measured.
    suspect: Option<JobSample>,
}

impl JobTimes {
    fn allowed(&self) -> Duration {
        TARGET.max(self.latency * 5 / 4)
    }

    /// How many jobs would end in the allowed time, if `running` jobs took `took` by waiting for each other.
    fn fitting(&self, running: usize, took: Duration) -> f64 {
        running as f64 * self.allowed().div_duration_f64(took).min(2.0)
    }
}

pub(super) struct InFlightLimit {
    jobs: usize,
    writes: JobTimes,
    finishes: JobTimes,
}

impl Default for InFlightLimit {
    fn default() -> Self {
        Self { jobs: USUAL, writes: JobTimes::default(), finishes: JobTimes::default() }
    }
}

impl InFlightLimit {
    pub fn jobs(&self) -> usize {
        self.jobs
    }

    /// A job that takes longer is waiting for other work.
    pub fn allowed(&self) -> Duration {
        self.writes.allowed().max(self.finishes.allowed())
    }

    pub fn has_long_latency(&self) -> bool {
        self.allowed() > TARGET
    }

    pub fn observe(&mut self, job: DiskJob, sample: JobSample) {
        let times = match job.kind {
            JobKind::Write => &mut self.writes,
            JobKind::Finish => &mut self.finishes,
            JobKind::Create | JobKind::Other => return,
        };
        let running = sample.running_at_start.max(sample.running_at_end);

        times.mean = (3 * times.mean + sample.took) / 4;
        if running <= LEAST {
            times.mean = sample.took;
            let may_be_throttled = job.cost > LARGE_COST && sample.took > TARGET;
            if may_be_throttled {
                self.jobs = self.jobs.min(FEW);
            }
            // Such writes shrink until they show the latency. Slow syncs need not make any job smaller.
            if !may_be_throttled || job.kind == JobKind::Finish {
                times.latency = sample.took;
            }
            if let Some(suspect) = times.suspect.take() {
                self.jobs = self.jobs.max(times.fitting(suspect.running_at_start, suspect.took) as usize);
            }
        } else if times.mean < times.latency / 2 {
            times.latency = times.mean;
        }

        if sample.took.min(times.mean) > times.allowed() {
            let fitting = times.fitting(running, sample.took) as usize;
            self.jobs = self.jobs.min((self.jobs.min(running) + fitting) / 2);
            times.suspect = times.suspect.into_iter().chain([sample]).max_by_key(|job| job.running_at_start);
            // The latency may be outdated. While the device has a queue, it shrinks until it is measured again.
            times.latency -= times.latency / 16;
        } else if times.fitting(sample.running_at_start, sample.took.max(times.mean)) > self.jobs as f64 {
            self.jobs += 1;
        }

        // Small blobs have no separate writes, which would correct that latency after a stall.
        if job.kind == JobKind::Finish {
            self.writes.latency = self.writes.latency.min(self.finishes.mean);
        }
        self.jobs = self.jobs.clamp(LEAST, if self.has_long_latency() { MOST_JOBS } else { USUAL });
    }
}
