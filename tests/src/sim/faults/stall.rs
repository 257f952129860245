//! Disks whose syncs take longer than an election timeout, so that other faults meet votes and entries that are not
//! durable yet.

use std::time::Duration;

use holdfast_replica::file::DiskSpeed;

use super::{Adversary, Event};
use crate::sim::cluster::Cluster;

impl Adversary {
    /// The disks stay slow until the next such fault, or until all faults end.
    pub(super) fn stall_disks(&mut self, cluster: &mut Cluster, first: usize) -> Event {
        let count = cluster.machines.len();
        let stalled = (first..count).chain(0..first).take(1 + self.rng.below(count as u64) as usize);
        let sync = Duration::from_millis(*self.rng.pick(&[30, 100, 300, 700]));

        cluster.unthrottle();
        cluster.throttle(stalled, DiskSpeed { sync, jitter: sync, ..DiskSpeed::INSTANT })
    }
}
