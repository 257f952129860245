//! The scripts that check progress on slow disks, while all invariants are checked as usual.

mod load;
mod overload;
mod slow_disks;

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_replica::file::DiskSpeed;
use holdfast_wire::id::GroupId;

use self::load::{LoadOutcome, LoadRequest, LoadSample, SDK_TIMEOUT, SimLoad};
use super::{Simulation, WHOLE_WITHIN};
use crate::sim::coding;
use crate::sim::handle::Handle;
use crate::sim::journal::FAULTS;
use crate::sim::plan::Kind;

/// The size of an object that is stored in the log.
const SMALL: usize = 1 << 10;
/// The size of an object that is stored as a blob, and can be coded.
const BLOB: usize = 96 << 10;

impl Simulation {
    pub(super) fn check_progress(&mut self, script: Kind, handle: Handle) -> Result<(), String> {
        let load = self.prepare_load(handle)?;
        match script {
            Kind::Overload => self.overload(&load)?,
            Kind::SlowSync => self.slow_syncs(&load)?,
            Kind::SlowVoter => self.failover_beside_slow_voter(&load)?,
            Kind::SlowNode => self.one_slow_node(&load)?,
            other => unreachable!("{other} has no script"),
        }

        self.cluster.unthrottle(0..self.cluster.machines.len());
        self.cluster.machines.iter_mut().for_each(|machine| machine.down_until_ms = 0);
        self.drain(&load)?;
        self.until("every replica is ready", WHOLE_WITHIN, |run| run.cluster.is_ready())?;
        self.on_clients("everything is read again", load.read_all())?;
        self.agreement()?;
        self.sound()
    }

    /// Its remainders select a script's parameters. The seeds of CI are multiples of 20, and would all select the same.
    fn variant(&self) -> u64 {
        self.cluster.plan.seed + self.cluster.plan.seed / 97
    }

    /// Creates the bucket, and stores a few objects for the readers.
    fn prepare_load(&mut self, handle: Handle) -> Result<SimLoad, String> {
        let load = self.on_clients("the bucket is created", async move {
            let load = SimLoad::create_bucket(handle.clone()).await;
            if handle.plan.has(Kind::Erasure) {
                coding::turn_on(handle.admin.cluster, Duration::ZERO).await;
            }
            Ok(load)
        })?;

        self.start_load(&load, &[LoadRequest::Put(SMALL), LoadRequest::Put(BLOB)]);
        self.observe(&load, 4000)?;
        self.drain(&load)?;
        Ok(load)
    }

    /// Starts one unhurried client for each request.
    fn start_load(&self, load: &SimLoad, requests: &[LoadRequest]) {
        for request in requests {
            self.cluster.clients.spawn(load.clone().closed_loop(*request, Duration::from_millis(250)));
        }
    }

    /// Runs for `ms` milliseconds, and returns the attempts that have ended.
    fn observe(&mut self, load: &SimLoad, ms: u64) -> Result<Vec<LoadSample>, String> {
        self.run_for(ms, |_| false)?;
        Ok(load.take_samples())
    }

    /// Stops the clients, and returns their last attempts.
    fn drain(&mut self, load: &SimLoad) -> Result<Vec<LoadSample>, String> {
        load.stop();
        self.until("the clients have stopped", SDK_TIMEOUT.as_millis() as u64, |_| load.is_idle())?;
        Ok(load.take_samples())
    }

    fn throttle(&mut self, machines: impl IntoIterator<Item = usize>, speed: DiskSpeed) {
        let event = self.cluster.throttle(machines, speed);
        self.journal.count(FAULTS, 1);
        self.journal.note(event);
    }

    fn check_no_election(&self, before: &BTreeMap<GroupId, u64>) -> Result<(), String> {
        let after = self.cluster.terms();
        if after != *before {
            return Err(format!("leaders stay: no node has failed, but the terms went from {before:?} to {after:?}"));
        }
        Ok(())
    }

    /// Checks that the median of `request` is within twice the healthy one plus 100 ms.
    fn check_latency(&self, request: LoadRequest, healthy: &[LoadSample], now: &[LoadSample]) -> Result<(), String> {
        let usual = median(healthy, request)?;
        let found = median(now, request)?;
        let comparison = format!("the median of {request:?} is {found:?}, and was {usual:?}");
        if found > 2 * usual + Duration::from_millis(100) {
            return Err(format!("usual latency: {comparison}"));
        }
        self.journal.note(comparison);
        Ok(())
    }
}

fn median(samples: &[LoadSample], request: LoadRequest) -> Result<Duration, String> {
    let matching = samples.iter().filter(|sample| sample.request == request);
    let mut latencies: Vec<Duration> = matching.map(|sample| sample.latency).collect();
    latencies.sort_unstable();
    latencies.get(latencies.len() / 2).copied().ok_or_else(|| format!("progress: no {request:?} has ended"))
}

fn check_success<'a>(samples: impl IntoIterator<Item = &'a LoadSample>) -> Result<(), String> {
    let failed: Vec<_> = samples.into_iter().filter(|sample| sample.outcome != LoadOutcome::Succeeded).collect();
    match failed.first() {
        Some(first) => Err(format!("slow is not dead: {} requests have failed, first {first:?}", failed.len())),
        None => Ok(()),
    }
}
