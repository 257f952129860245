//! The scenarios that check progress on slow disks. Each follows a script, while all invariants are checked as usual.

mod load;
mod overload;
mod slow_disks;

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_replica::file::DiskSpeed;
use holdfast_wire::heartbeat::GroupStatus;
use holdfast_wire::id::GroupId;

use self::load::{LoadOutcome, LoadRequest, LoadSample, SDK_TIMEOUT, SimLoad};
use super::{Simulation, WHOLE_WITHIN};
use crate::sim::cluster::Cluster;
use crate::sim::coding;
use crate::sim::scenario::Scenario;
use crate::sim::stats::RunStats;

/// The size of an object that is stored in the log.
const SMALL: usize = 1 << 10;
/// The size of an object that is stored as a blob, and can be coded.
const BLOB: usize = 96 << 10;

impl Simulation {
    pub(super) fn check_progress(&mut self, figures: &mut RunStats) -> Result<(), String> {
        let load = self.prepare_load()?;
        match self.scenario {
            Scenario::Overload => self.overload(&load)?,
            Scenario::SlowSync => self.slow_syncs(&load)?,
            Scenario::SlowVoter => self.failover_beside_slow_voter(&load)?,
            Scenario::SlowNode => self.one_slow_node(&load)?,
            other => unreachable!("{other} has no script"),
        }

        self.adversary.clear_faults(&mut self.cluster);
        self.drain(&load)?;
        self.until("every replica is ready", WHOLE_WITHIN, Cluster::is_ready)?;
        figures.operations = load.requests();
        figures.acknowledged = self.on_clients("everything is read again", load.read_all())?;
        figures.shards = self.cluster.shards().len() as u64;
        self.watch.complete(&self.cluster)?;
        self.agreement()?;
        self.sound()
    }

    /// Its remainders select a script's parameters. The seeds of CI are multiples of 20, and would all select the same.
    fn variant(&self) -> u64 {
        self.cluster.setup.seed + self.cluster.setup.seed / 97
    }

    /// Creates the bucket, and stores a few objects for the readers.
    fn prepare_load(&mut self) -> Result<SimLoad, String> {
        let load = SimLoad::new(&self.cluster);
        let creation = load.clone().create_bucket();
        let connection = self.cluster.erasure.then(|| self.cluster.connect());
        self.cluster.clients.start(async {});
        self.on_clients("the bucket is created", async move {
            creation.await;
            if let Some(connection) = connection {
                coding::turn_on(connection.await.1, Duration::ZERO).await;
            }
            Ok(())
        })?;

        self.start_clients(&load, &[LoadRequest::Put(SMALL), LoadRequest::Put(BLOB)]);
        self.observe(&load, 4000)?;
        self.drain(&load)?;
        Ok(load)
    }

    /// Starts one unhurried client for each request.
    fn start_clients(&self, load: &SimLoad, requests: &[LoadRequest]) {
        for request in requests {
            self.cluster.clients.spawn(load.clone().closed_loop(*request, Duration::from_millis(250)));
        }
    }

    /// Runs for `ms` milliseconds, and returns the attempts that have ended.
    fn observe(&mut self, load: &SimLoad, ms: u64) -> Result<Vec<LoadSample>, String> {
        let end = self.cluster.now_ms() + ms;
        while self.cluster.now_ms() < end {
            self.tick()?;
        }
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
        self.adversary.installed += 1;
        self.note(event);
    }

    /// The highest term of each group.
    fn terms(&self) -> BTreeMap<GroupId, u64> {
        let mut terms = BTreeMap::new();
        for status in (0..self.cluster.machines.len()).flat_map(|at| statuses(&self.cluster, at)) {
            let term = terms.entry(status.group).or_insert(0);
            *term = status.term.max(*term);
        }
        terms
    }

    fn check_no_election(&self, before: &BTreeMap<GroupId, u64>) -> Result<(), String> {
        let after = self.terms();
        if after != *before {
            return Err(format!("leaders stay: no node has failed, but the terms went from {before:?} to {after:?}"));
        }
        Ok(())
    }

    /// Checks that the median of `request` is within twice the healthy one plus 100 ms.
    fn check_latency(
        &mut self,
        request: LoadRequest,
        healthy: &[LoadSample],
        now: &[LoadSample],
    ) -> Result<(), String> {
        let usual = median(healthy, request)?;
        let found = median(now, request)?;
        let comparison = format!("the median of {request:?} is {found:?}, and was {usual:?}");
        if found > 2 * usual + Duration::from_millis(100) {
            return Err(format!("usual latency: {comparison}"));
        }
        self.note(comparison);
        Ok(())
    }
}

fn statuses(cluster: &Cluster, at: usize) -> Vec<GroupStatus> {
    cluster.machines[at].node.lock().as_ref().map(|node| node.statuses()).unwrap_or_default()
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
