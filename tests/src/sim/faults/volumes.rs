//! Nodes that lose their disk, one of their two disks, or a part of their log.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_replica::file::{self, Files, SimulatedFiles};

use super::{Fault, Strike};
use crate::rng::Rng;
use crate::sim::cluster::{BLOBS, Cluster, Volume, name};
use crate::sim::plan::Kind;

const LOG: &str = "/data/log";
/// The time within which a node must have noticed the removal of its segments, saved its log and exited.
const SAVED_MS: u64 = 2500;
/// The age of the snapshot to which a disk is rolled back. The node must notice any that is a second old.
const ROLLBACK_MS: u64 = 1000;
/// The time within which a node with a corrupt log must have tried to start, whatever other faults do.
const REPORTED_MS: u64 = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DiskMishap {
    BlobsRolledBack,
    BlobsLost,
    DataRolledBack,
    BlobsSwapped,
    DataLost,
    BlobsUnmounted,
}

/// The log segments on a disk, oldest first.
pub(in crate::sim) fn segments(disk: &SimulatedFiles) -> Vec<PathBuf> {
    let entries = disk.read_dir(LOG.as_ref()).unwrap_or_default();
    entries.iter().filter(|entry| entry.name.ends_with(".log")).map(|entry| Path::new(LOG).join(&entry.name)).collect()
}

/// Keeps jobs and other losses away from a machine, or lets them go on.
fn reserve(cluster: &mut Cluster, at: usize, is_reserved: bool) {
    cluster.roster.swapping = is_reserved;
    if is_reserved {
        cluster.roster.claimed.insert(at)
    } else {
        cluster.roster.claimed.remove(&at)
    };
}

impl Strike<'_, '_> {
    /// The target, if it may lose its disk. The only node in `peers` would rightly bootstrap a cluster.
    fn expendable(&self) -> Option<usize> {
        let cluster = &self.site.cluster;
        let is_member = !cluster.statuses(self.at).is_empty();
        (is_member && self.site.is_expendable(self.at) && !cluster.is_only_peer(self.at)).then_some(self.at)
    }

    /// Holds off all other faults, and the jobs that stop nodes.
    fn exclude_others(&mut self, ms: u64) -> Option<()> {
        let cluster = &mut *self.site.cluster;
        let now = cluster.now_ms();
        let is_quiet = cluster.roster.claimed.is_empty() && cluster.machines.iter().all(|it| it.excused_until_ms < now);
        (is_quiet && cluster.is_ready()).then(|| cluster.roster.exclusive_until_ms = now + ms)
    }

    pub(super) fn wipe(&mut self) -> Option<Fault> {
        let at = self.expendable()?;
        self.site.cluster.take_down(at, self.outage_ms);
        self.site.cluster.wipe(at);
        Some(Fault::new(format!("{} loses its disk and is down for {} ms", name(at), self.outage_ms), self.outage_ms))
    }

    /// Flips a bit in a log segment that is followed by others, and has therefore certainly been synced. When the node
    /// reports that, the operator gives it an empty disk.
    pub(super) fn rot_log(&mut self) -> Option<Fault> {
        let at = self.expendable()?;
        let cluster = &mut *self.site.cluster;
        // The newest segments are active or preallocated.
        let segment = segments(&cluster.machines[at].disk).into_iter().nth_back(3)?;

        cluster.take_down(at, self.outage_ms);
        let machine = &cluster.machines[at];
        cluster.lost.extend(machine.id.map(|id| (id, machine.disk.fork())));
        let position = self.rng.next_u64() as usize;
        let flip = |bytes: &mut Vec<u8>| {
            let offset = position % (bytes.len() / 2).max(1);
            bytes.get_mut(offset).into_iter().for_each(|byte| *byte ^= 1 << (offset % 8));
        };
        machine.disk.corrupt(&segment, flip).expect("it was just listed");
        cluster.rotten_log = Some(at);
        reserve(cluster, at, true);

        let has_tried =
            move |cluster: &Cluster| cluster.machines[at].died.lock().is_some() || cluster.node_id(at).is_some();
        let event = format!("a bit of the log of {} flips while it is stopped", name(at));
        Some(Fault::new(event, REPORTED_MS).or_until(has_tried).then(move |cluster, _| {
            reserve(cluster, at, false);
            cluster.rotten_log = None;
            let why = cluster.machines[at].died.lock().take()?;
            cluster.wipe(at);
            Some(Fault::new(format!("{} is replaced: {why}", name(at)), 0))
        }))
    }

    /// A cleanup job takes log segments for text logs. Running nodes have them open, so all may lose them at once.
    pub(super) fn clean_up(&mut self) -> Option<Fault> {
        if self.rng.percent(50) {
            return self.clean_stopped_node();
        }

        self.exclude_others(SAVED_MS + 100)?;
        let machines = self.several();
        for &at in &machines {
            let disk = &self.site.cluster.machines[at].disk;
            segments(disk).iter().for_each(|path| disk.remove_file(path).expect("it was just listed"));
            self.excuse(at, SAVED_MS);
        }

        let event = format!("the open log segments of {} nodes from {} on are removed", machines.len(), name(self.at));
        Some(Fault::new(event, SAVED_MS).undone_by(move |cluster| {
            // A node that has never joined may have no log.
            machines.into_iter().for_each(|at| drop(cluster.machines[at].disk.sync_dir(LOG.as_ref())));
        }))
    }

    /// Removes or empties the newest segment that has entries, and any number of those before it.
    fn clean_stopped_node(&mut self) -> Option<Fault> {
        let at = self.expendable()?;
        self.exclude_others(0)?;
        let cluster = &mut *self.site.cluster;
        let id = cluster.machines[at].id?;
        cluster.take_down(at, 0);
        let volume = cluster.machines[at].copy_volume();

        let disk = &volume.disk;
        let names = disk.names(LOG.as_ref()).expect("the node has a log");
        let newest = names.iter().find_map(|name| name.strip_prefix("newest-")).expect("the log has been opened");
        let mut started = segments(disk);
        started.retain(|path| path.file_stem().is_some_and(|generation| generation <= newest));
        let lost = &started[self.rng.below(started.len() as u64) as usize..];
        for path in lost {
            let changed = if self.rng.percent(50) { disk.remove_file(path) } else { file::replace(disk, path, b"") };
            changed.and_then(|()| disk.sync_dir(LOG.as_ref())).expect("no other fault is active");
        }

        let intact = cluster.mount(at, volume);
        cluster.lost.insert(id, intact.disk);
        cluster.unpaired.insert(at, id);
        cluster.machines[at].id = None;
        Some(Fault::new(format!("{} restarts without {} of {} log segments", name(at), lost.len(), started.len()), 0))
    }

    /// Takes a snapshot, and a second later gives the machine a wrong disk. A rollback is one only if the node has
    /// written since, so no other fault begins meanwhile.
    pub(super) fn exchange_disks(&mut self) -> Option<Fault> {
        use DiskMishap::{BlobsLost, BlobsRolledBack, BlobsSwapped, BlobsUnmounted, DataLost, DataRolledBack};

        let at = self.expendable().filter(|_| self.site.cluster.plan.has(Kind::BlobDisk))?;
        self.exclude_others(ROLLBACK_MS + 100)?;
        self.excuse(at, 2 * ROLLBACK_MS);
        reserve(self.site.cluster, at, true);

        let mishap =
            *self.rng.pick(&[BlobsRolledBack, BlobsLost, DataRolledBack, BlobsSwapped, DataLost, BlobsUnmounted]);
        let snapshot = self.site.cluster.machines[at].copy_volume();
        Some(Fault::new(format!("a snapshot is taken of {}", name(at)), ROLLBACK_MS).then(move |cluster, rng| {
            cluster.take_down(at, 0);
            let right = mount_wrong_disks(cluster, at, mishap, snapshot);
            let fault = Fault::new(format!("{} restarts after the fault {mishap:?}", name(at)), 300 + rng.below(700));
            Some(fault.then(move |cluster, rng| mend_disks(cluster, at, (mishap != BlobsLost).then_some(right), rng)))
        }))
    }
}

/// The operator puts the `right` disks back, or gives up and mounts an empty one.
fn mend_disks(cluster: &mut Cluster, at: usize, right: Option<Volume>, rng: &mut Rng) -> Option<Fault> {
    reserve(cluster, at, false);
    let right = right?;
    cluster.take_down(at, 0);

    if rng.percent(40) {
        // That is enough in every case: the node then discards what its data directory has.
        cluster.machines[at].disk.mount_empty(Path::new(BLOBS));
        return Some(Fault::new(format!("{} gets an empty blob disk", name(at)), 0));
    }
    cluster.unpaired.remove(&at);
    cluster.mount(at, right);
    Some(Fault::new(format!("{} gets its own disks back", name(at)), 0))
}

/// Returns the disks that the machine had.
fn mount_wrong_disks(cluster: &mut Cluster, at: usize, mishap: DiskMishap, snapshot: Volume) -> Volume {
    let (blobs, machine) = (Path::new(BLOBS), &cluster.machines[at]);
    let wrong = match mishap {
        DiskMishap::DataRolledBack => Volume::of(snapshot.disk.fork(), snapshot.engine),
        DiskMishap::DataLost => Volume::new(cluster.plan.seed, Arc::new(machine.clock.clone())),
        _ => Volume::of(machine.disk.fork(), machine.copy_volume().engine),
    };
    match mishap {
        DiskMishap::DataRolledBack | DiskMishap::DataLost => wrong.disk.mount_from(blobs, &machine.disk),
        DiskMishap::BlobsRolledBack => wrong.disk.mount_from(blobs, &snapshot.disk),
        DiskMishap::BlobsSwapped => {
            let other = cluster.machines.iter().find(|other| other.id.is_some() && other.id != machine.id);
            wrong.disk.mount_from(blobs, &other.expect("three nodes stay").disk);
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
