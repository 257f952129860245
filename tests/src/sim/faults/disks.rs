//! Faults of a machine with two disks: either is lost or rolled back, or the blob disk is unmounted or is another
//! machine's. After a while the operator puts the right disks back, or gives up and mounts empty ones.

use std::path::Path;

use super::{Adversary, Event};
use crate::sim::cluster::{BLOBS, Cluster, Volume, name};

/// The age of the snapshot to which a disk is rolled back. The node must notice any that is a second old.
const ROLLBACK_MS: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DiskMishap {
    BlobsRolledBack,
    BlobsLost,
    DataRolledBack,
    BlobsSwapped,
    DataLost,
    BlobsUnmounted,
}

const MISHAPS: [DiskMishap; 6] = [
    DiskMishap::BlobsRolledBack,
    DiskMishap::BlobsLost,
    DiskMishap::DataRolledBack,
    DiskMishap::BlobsSwapped,
    DiskMishap::DataLost,
    DiskMishap::BlobsUnmounted,
];

/// A fault in progress.
pub(super) struct DiskFault {
    at: usize,
    mishap: DiskMishap,
    /// When the next step is due.
    due_ms: u64,
    step: DiskStep,
}

enum DiskStep {
    /// The node still runs, and this is its snapshot.
    Before(Volume),
    /// The machine has the wrong disks, and these are the right ones.
    During(Volume),
}

impl Adversary {
    /// Takes a snapshot of a machine, and schedules its fault. Seeds begin with different ones.
    pub(super) fn begin_disk_fault(&mut self, cluster: &Cluster, at: usize, now: u64) -> Option<Event> {
        let mishap = MISHAPS[((cluster.setup.seed + self.installed) % MISHAPS.len() as u64) as usize];
        // A rollback is one only if the node has written since, and only one node may lose its data.
        let is_member = cluster.machines[at].node.lock().as_ref().is_some_and(|node| !node.statuses().is_empty());
        if !cluster.is_ready() || !is_member || mishap == DiskMishap::BlobsLost && !self.wiped.is_empty() {
            return None;
        }
        let step = DiskStep::Before(cluster.machines[at].copy_volume());
        self.disk_fault = Some(DiskFault { at, mishap, due_ms: now + ROLLBACK_MS, step });
        Some(format!("a snapshot is taken of {}", name(at)))
    }

    /// Takes the next step of the fault, if it is due.
    pub(super) fn continue_disk_fault(&mut self, cluster: &mut Cluster, now: u64) -> Option<Event> {
        let DiskFault { at, mishap, step, .. } = self.disk_fault.take_if(|fault| fault.due_ms <= now)?;
        self.down.retain(|(down, _)| *down != at);
        cluster.kill(at);
        let event = match step {
            DiskStep::Before(snapshot) => {
                let right = mount_wrong_disks(cluster, at, mishap, snapshot);
                match mishap {
                    DiskMishap::BlobsLost => self.wiped.push(at),
                    _ => {
                        let due_ms = now + 300 + self.rng.below(700);
                        self.disk_fault = Some(DiskFault { at, mishap, due_ms, step: DiskStep::During(right) });
                    }
                }
                format!("{} restarts after the fault {mishap:?}", name(at))
            }
            DiskStep::During(right) if !self.wiped.is_empty() || self.rng.percent(60) => {
                cluster.unpaired.remove(&at);
                cluster.mount(at, right);
                format!("{} gets its own disks back", name(at))
            }
            DiskStep::During(_) => {
                // That is enough in every case: the node then discards what its data directory has.
                cluster.machines[at].disk.mount_empty(Path::new(BLOBS));
                self.wiped.push(at);
                format!("{} gets an empty blob disk", name(at))
            }
        };
        cluster.start(at);
        Some(event)
    }
}

/// Returns the disks that the machine had.
fn mount_wrong_disks(cluster: &mut Cluster, at: usize, mishap: DiskMishap, snapshot: Volume) -> Volume {
    let (blobs, machine) = (Path::new(BLOBS), &cluster.machines[at]);
    let wrong = match mishap {
        DiskMishap::DataRolledBack => Volume::of(snapshot.disk.fork(), snapshot.engine),
        DiskMishap::DataLost => Volume::new(cluster.setup.seed, std::sync::Arc::new(machine.clock.clone())),
        _ => Volume::of(machine.disk.fork(), machine.copy_volume().engine),
    };
    match mishap {
        DiskMishap::DataRolledBack | DiskMishap::DataLost => wrong.disk.mount_from(blobs, &machine.disk),
        DiskMishap::BlobsRolledBack => wrong.disk.mount_from(blobs, &snapshot.disk),
        DiskMishap::BlobsSwapped => {
            wrong.disk.mount_from(blobs, &cluster.machines[(at + 1) % cluster.machines.len()].disk)
        }
        DiskMishap::BlobsLost => wrong.disk.mount_empty(blobs),
        DiskMishap::BlobsUnmounted => wrong.disk.unmount(blobs),
    }
    if let Some(id) = machine.id {
        cluster.lost.insert(id, machine.disk.clone());
        cluster.unpaired.insert(at, id);
    }
    cluster.mount(at, wrong)
}
