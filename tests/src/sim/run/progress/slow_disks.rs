//! One disk or all are slow, under a load that they could carry.

use std::time::Duration;

use holdfast_replica::file::DiskSpeed;
use holdfast_wire::heartbeat::RaftRole;
use holdfast_wire::id::GroupId;

use super::load::{LoadRequest, SimLoad};
use super::{BLOB, SMALL, check_success, median};
use crate::rng::Rng;
use crate::sim::cluster::name;
use crate::sim::journal::FAULTS;
use crate::sim::run::Simulation;

const MIXED_LOAD: [LoadRequest; 4] =
    [LoadRequest::Put(SMALL), LoadRequest::Put(BLOB), LoadRequest::Get(SMALL), LoadRequest::Get(BLOB)];
/// After this many milliseconds, clients must hardly notice a slow node.
const BYPASSED_WITHIN: u64 = 15_000;

impl Simulation {
    pub(super) fn slow_syncs(&mut self, load: &SimLoad) -> Result<(), String> {
        let variant = self.variant();
        let jitter_ms = [200, 0][variant as usize % 2];
        let speed = DiskSpeed { jitter: Duration::from_millis(jitter_ms), ..with_syncs_of(1000 - jitter_ms / 2) };
        let terms = self.cluster.terms();
        self.throttle(0..self.cluster.machines.len(), speed);
        for _ in 0..=variant % 3 {
            self.start_load(load, &MIXED_LOAD);
        }

        let samples = [self.observe(load, 25_000)?, self.drain(load)?].concat();
        self.check_no_election(&terms)?;
        check_success(&samples)?;

        let latency = median(&samples, LoadRequest::Put(SMALL))?;
        if latency > Duration::from_secs(5) {
            return Err(format!("progress: a small PUT takes {latency:?}, which is more than five syncs"));
        }
        self.journal.note(format!("{} requests have succeeded, and a small PUT takes {latency:?}", samples.len()));
        Ok(())
    }

    pub(super) fn failover_beside_slow_voter(&mut self, load: &SimLoad) -> Result<(), String> {
        let variant = self.variant();
        let mut rng = Rng::new(variant ^ 0x766f_7465_7200_0000);
        let sync_ms = [5, 400, 1000, 150, 2000][variant as usize % 5];
        let count = self.cluster.machines.len();
        let follower = (self.shard_leader()? + 1 + rng.below(count as u64 - 1) as usize) % count;
        let slow = if variant.is_multiple_of(3) { 0..count } else { follower..follower + 1 };
        self.throttle(slow, with_syncs_of(sync_ms));
        self.start_load(load, &[LoadRequest::Put(SMALL); 3]);
        // The slow node has been noticed in some seeds, and not in others.
        self.observe(load, 500 + rng.below(10_000))?;

        let leader = self.shard_leader()?;
        if rng.percent(50) {
            self.cluster.cut_power(leader, true, &mut rng);
        }
        self.cluster.take_down(leader, u64::MAX);
        self.journal.count(FAULTS, 1);
        self.journal.note(format!("leader {} dies", name(leader)));

        let groups = self.cluster.terms();
        self.until("every group has a leader again", 2000 + 10 * sync_ms, |run| {
            groups.keys().all(|group| run.cluster.leader_of(*group).is_some())
        })?;

        self.drain(load)?;
        self.start_load(load, &[LoadRequest::Put(SMALL); 6]);
        check_success(&[self.observe(load, 1000)?, self.drain(load)?].concat())
    }

    pub(super) fn one_slow_node(&mut self, load: &SimLoad) -> Result<(), String> {
        self.start_load(load, &MIXED_LOAD);
        let healthy = self.observe(load, 3000)?;

        let slow = self.shard_leader()?;
        let speeds = [
            DiskSpeed { iops: 5, read: Duration::from_millis(1), ..DiskSpeed::INSTANT },
            with_syncs_of(2000),
            with_syncs_of(300),
            DiskSpeed { bytes_per_second: 64 << 10, ..DiskSpeed::INSTANT },
            DiskSpeed { read: Duration::from_millis(300), ..DiskSpeed::INSTANT },
        ];
        self.throttle([slow], speeds[self.variant() as usize % speeds.len()]);
        check_success(&self.observe(load, BYPASSED_WITHIN)?)?;

        let mut bypassed = Vec::new();
        for _ in 0..10 {
            if let Some(led) = self.cluster.statuses(slow).iter().find(|status| status.role == RaftRole::Leader) {
                return Err(format!("usual latency: the slow node {} leads group {}", name(slow), led.group));
            }
            bypassed.extend(self.observe(load, 1000)?);
        }
        bypassed.extend(self.drain(load)?);
        check_success(&bypassed)?;
        MIXED_LOAD.into_iter().try_for_each(|request| self.check_latency(request, &healthy, &bypassed))
    }

    /// The machine that leads the first shard. A transfer may be under way.
    fn shard_leader(&mut self) -> Result<usize, String> {
        let leader = |run: &Self| run.cluster.leader_of(GroupId(1));
        self.until("the first shard has a leader", 10_000, |run| leader(run).is_some())?;
        Ok(leader(self).expect("it was just found"))
    }
}

fn with_syncs_of(ms: u64) -> DiskSpeed {
    DiskSpeed { sync: Duration::from_millis(ms), ..DiskSpeed::INSTANT }
}
