//! Clients offer many times what the disks can store, time out and retry.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_replica::file::DiskSpeed;

use super::load::{LoadOutcome, LoadRequest, LoadSample, SDK_TIMEOUT, SimLoad};
use super::{BLOB, SMALL, check_success};
use crate::sim::run::Simulation;

/// The share of its best rate that an overloaded cluster must keep.
const RATE_KEPT: f64 = 0.8;
/// The load before and after the overload, as a share of the best rate.
const USUAL_LOAD: f64 = 0.4;
/// The rate is measured only after queues have had this long to fill, in milliseconds.
const RAMP_MS: u64 = 10_000;
const RECOVERY_MS: u64 = 30_000;

/// Any twenty consecutive variants have every kind of upload at every load.
#[derive(Clone, Copy, Debug)]
struct OverloadPlan {
    len: usize,
    speed: DiskSpeed,
    /// The offered load, as a multiple of the best rate.
    factor: f64,
    client_timeout: Duration,
    /// How long the rate is measured. That includes the first timeouts, which waste the uploads in flight once.
    window_ms: u64,
}

impl OverloadPlan {
    /// The disks are far slower than real ones, because every request costs CPU time.
    fn of(variant: u64) -> Self {
        let unlimited = DiskSpeed { sync: Duration::from_millis(2), ..DiskSpeed::INSTANT };
        let at_rate = |kib: u64| DiskSpeed { bytes_per_second: kib << 10, ..unlimited };
        let (factor, timeout_s) = [(5.0, 10), (2.0, 60), (20.0, 10), (10.0, 60), (3.0, 15)][variant as usize / 4 % 5];
        let client_timeout = Duration::from_secs(timeout_s);
        let plan = Self { len: BLOB, speed: at_rate(256), factor, client_timeout, window_ms: 40_000 };
        match variant % 4 {
            1 => plan,
            2 => Self { speed: DiskSpeed { iops: 15, ..unlimited }, ..plan },
            3 => Self { len: 60 << 10, ..plan },
            _ => Self { len: 1100 << 10, speed: at_rate(512), client_timeout: SDK_TIMEOUT, window_ms: 60_000, ..plan },
        }
    }
}

impl Simulation {
    pub(super) fn overload(&mut self, load: &SimLoad) -> Result<(), String> {
        let plan = OverloadPlan::of(self.variant());
        let upload = LoadRequest::Put(plan.len);
        self.journal.note(format!("{plan:?}"));
        self.throttle(0..self.cluster.machines.len(), plan.speed);

        let best_rate = self.closed_rate(load, upload, 2)?.max(self.closed_rate(load, upload, 8)?);
        let usual_load = || load.clone().open_loop(plan.len, USUAL_LOAD * best_rate, SDK_TIMEOUT);
        self.cluster.clients.spawn(usual_load());
        let healthy = [self.observe(load, plan.window_ms / 4)?, self.drain(load)?].concat();
        check_success(&healthy)?;

        let terms = self.cluster.terms();
        self.start_load(load, &[LoadRequest::Get(SMALL)]);
        self.cluster.clients.spawn(load.clone().open_loop(plan.len, plan.factor * best_rate, plan.client_timeout));
        let ramp = self.observe(load, RAMP_MS)?;
        let overloaded = self.observe(load, plan.window_ms)?;
        self.check_rate(&plan, &overloaded, best_rate)?;

        load.stop();
        self.cluster.clients.spawn(usual_load());
        let recovering = self.observe(load, RECOVERY_MS)?;
        let recovered = [self.observe(load, plan.window_ms / 4)?, self.drain(load)?].concat();

        let is_shed = |sample: &LoadSample| {
            sample.request == upload && matches!(sample.outcome, LoadOutcome::SlowDown | LoadOutcome::TimedOut)
        };
        self.check_no_election(&terms)?;
        check_success(ramp.iter().chain(&overloaded).chain(&recovering).filter(|sample| !is_shed(sample)))?;
        check_success(&recovered)?;
        self.check_latency(upload, &healthy, &recovered)?;
        self.check_abandoned_files()
    }

    /// The uploads per second of clients that each send one at a time.
    fn closed_rate(&mut self, load: &SimLoad, upload: LoadRequest, clients: usize) -> Result<f64, String> {
        let began_ms = self.cluster.now_ms();
        for _ in 0..clients {
            self.cluster.clients.spawn(load.clone().closed_loop(upload, Duration::ZERO));
        }
        let samples = [self.observe(load, 8000)?, self.drain(load)?].concat();

        let stored = samples.iter().filter(|sample| sample.outcome == LoadOutcome::Succeeded).count();
        if stored == 0 {
            return Err(format!("progress: {clients} clients have stored nothing"));
        }
        let rate = stored as f64 * 1000.0 / (self.cluster.now_ms() - began_ms) as f64;
        self.journal.note(format!("{clients} clients store {rate:.2} objects a second"));
        Ok(rate)
    }

    fn check_rate(&self, plan: &OverloadPlan, samples: &[LoadSample], best_rate: f64) -> Result<(), String> {
        let uploads = samples.iter().filter(|sample| sample.request == LoadRequest::Put(plan.len));
        let count = |outcome: LoadOutcome| uploads.clone().filter(|sample| sample.outcome == outcome).count();
        let rate = count(LoadOutcome::Succeeded) as f64 * 1000.0 / plan.window_ms as f64;
        let summary = format!(
            "at {} times its best rate of {best_rate:.2} a second, the cluster keeps {:.0} %; {} uploads were refused, \
             and {} timed out",
            plan.factor,
            100.0 * rate / best_rate,
            count(LoadOutcome::SlowDown),
            count(LoadOutcome::TimedOut),
        );

        if rate < RATE_KEPT * best_rate {
            return Err(format!("progress: {summary}"));
        }
        self.journal.note(summary);
        Ok(())
    }

    fn check_abandoned_files(&self) -> Result<(), String> {
        let referenced: BTreeSet<_> = self.custody.blobs().map(|(_, blob, _)| blob).collect();
        let files: Vec<_> = (0..self.cluster.machines.len()).flat_map(|at| self.cluster.blob_files(at)).collect();
        let abandoned = files.iter().filter(|(_, blob)| !referenced.contains(blob)).count();

        if abandoned * 10 > files.len() {
            return Err(format!("progress: {abandoned} of {} blob files are unreferenced", files.len()));
        }
        Ok(())
    }
}
