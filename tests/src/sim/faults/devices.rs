//! Disks that are full, fail, are slow or hang for a while.

use std::time::Duration;

use holdfast_replica::file::{DiskHang, DiskSpeed, IoFault};

use super::{Fault, Strike};
use crate::sim::cluster::{Cluster, name};
use crate::sim::plan::Kind;

/// A node checks its blob store every two seconds, exits if a sync has failed, and is then restarted.
const NOTICED_MS: u64 = 3000;

/// Lets the process of a machine fail during a fault of `ms` milliseconds, and until it must have noticed that.
pub(super) fn excuse(cluster: &mut Cluster, at: usize, ms: u64) {
    let until_ms = cluster.now_ms() + ms + NOTICED_MS;
    cluster.machines[at].excused_until_ms = until_ms.max(cluster.machines[at].excused_until_ms);
}

impl Strike<'_, '_> {
    pub(super) fn fill_disks(&mut self) -> Option<Fault> {
        let room = self.rng.below(3 << 20);
        let ms = self.outage_ms * 3 / 2;
        let mut machines = if self.rng.percent(40) { self.several() } else { vec![self.at] };
        // A full disk is simulated as a small one, which a node without a blob directory takes for a missing mount.
        machines.retain(|at| self.site.cluster.machines[*at].id.is_some());
        machines.first()?;
        let disks: Vec<_> = machines.iter().map(|at| self.site.cluster.machines[*at].disk.clone()).collect();
        disks.iter().for_each(|disk| disk.set_capacity(disk.used() + room));

        let event = format!("{} disks from {} on have {room} bytes left for {ms} ms", disks.len(), name(self.at));
        Some(Fault::new(event, ms).undone_by(move |_| disks.iter().for_each(|disk| disk.set_capacity(1 << 40))))
    }

    pub(super) fn fail_calls(&mut self, kind: Kind) -> Option<Fault> {
        let mut disks = Vec::new();
        for at in self.several() {
            let disk = self.site.cluster.machines[at].disk.clone();
            if kind == Kind::SyncError {
                disk.fail_after(IoFault::Sync, self.rng.below(20));
                excuse(self.site.cluster, at, self.outage_ms);
            } else {
                disk.fail_after(IoFault::Descriptors, 0);
            }
            disks.push(disk);
        }

        let event = format!("calls fail on {} disks from {} on for {} ms", disks.len(), name(self.at), self.outage_ms);
        Some(Fault::new(event, self.outage_ms).undone_by(move |_| disks.iter().for_each(|disk| disk.heal())))
    }

    /// Other faults then meet votes and entries that are not durable yet.
    pub(super) fn stall_disks(&mut self) -> Option<Fault> {
        let machines = self.several();
        let sync = Duration::from_millis(*self.rng.pick(&[30, 100, 300, 700]));
        let event =
            self.site.cluster.throttle(machines.clone(), DiskSpeed { sync, jitter: sync, ..DiskSpeed::INSTANT });
        Some(Fault::new(event, 3 * self.outage_ms).undone_by(|cluster| cluster.unthrottle(machines)))
    }

    pub(super) fn hang_disk(&mut self) -> Option<Fault> {
        let (at, ms) = (self.at, self.outage_ms * 12 / 5);
        let hang = *self.rng.pick(&[DiskHang::Reads, DiskHang::Writes, DiskHang::All]);
        let now = self.site.cluster.now_ms();
        let machine = Some(&mut self.site.cluster.machines[at]).filter(|machine| !machine.disk.hangs())?;
        machine.disk.hang(hang);
        machine.device.hung_ms = now;

        let event = format!("the disk of {} hangs for {ms} ms: {hang:?}", name(at));
        // The work that has waited reads the clock, so it must run in its process. The next one starts without a hang.
        Some(Fault::new(event, ms).undone_by(move |cluster| {
            let disk = cluster.machines[at].disk.clone();
            cluster.machines[at].host.spawn(async move { disk.thaw() });
        }))
    }

    pub(super) fn hang_a_sync(&mut self) -> Option<Fault> {
        let at = self.at;
        self.site.cluster.machines[at].device.hangs = true;
        let event = format!("the next sync of a blob on {} hangs for up to {} ms", name(at), self.outage_ms);
        Some(Fault::new(event, self.outage_ms).undone_by(move |cluster| cluster.machines[at].device.hangs = false))
    }
}
