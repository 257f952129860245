//! A disk whose reads, writes or both hang, for less or for more than the watchdog's limit.

use holdfast_replica::file::DiskHang;

use super::{Adversary, Event};
use crate::sim::cluster::{Cluster, Machine, name};
use crate::sim::scenario::DISK_HUNG_MS;

impl Adversary {
    pub(super) fn hang_disk(&mut self, cluster: &mut Cluster, at: usize, now: u64) -> Event {
        let hang = *self.rng.pick(&[DiskHang::Reads, DiskHang::Writes, DiskHang::All]);
        let ms = 100 + self.rng.below(5 * DISK_HUNG_MS);
        cluster.machines[at].disk.hang(hang);
        cluster.machines[at].device.hung_ms = now;
        self.heal_ms = Some(now + ms);
        format!("the disk of {} hangs for {ms} ms: {hang:?}", name(at))
    }
}

/// The work that has waited reads the clock, so it must run in its process. The next process starts without a hang.
pub(super) fn thaw(machine: &Machine) {
    let disk = machine.disk.clone();
    if disk.hangs() {
        machine.host.spawn(async move { disk.thaw() });
    }
}
