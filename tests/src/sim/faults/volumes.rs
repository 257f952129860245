//! Nodes that lose their disk, one of their two disks, or a part of their log.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::ValueEnum;
use holdfast_replica::file::{self, Files, SimulatedFiles};

use super::{Fault, Strike, devices, running};
use crate::rng::Rng;
use crate::sim::cluster::{BLOBS, Cluster, ClusterAccess, Volume, name};

const LOG: &str = "/data/log";
/// The batches of a log begin at multiples of this.
const LOG_PAGE: usize = 4096;
const RECORD_HEADER: usize = 24;
/// The time within which a node must have noticed the removal of its segments, saved its log and exited.
const SAVED_MS: u64 = 2500;
/// The time for which a node writes after a snapshot. It must notice the rollback of a write that is a second old.
const WRITING_MS: u64 = 400;
const ROLLBACK_MS: u64 = 1000;
/// The time for which a node has wrong disks. It asks its peers about a rollback after a silence.
const WRONG_MS: u64 = 1000;
/// The time within which a node with a corrupt log must have tried to start, whatever other faults do.
const REPORTED_MS: u64 = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum DiskMishap {
    BlobsRolledBack,
    BlobsLost,
    DataRolledBack,
    BlobsSwapped,
    DataLost,
    BlobsUnmounted,
    BothRolledBack,
}

/// The log segments on a disk, oldest first.
pub(in crate::sim) fn segments(disk: &SimulatedFiles) -> Vec<PathBuf> {
    let entries = disk.read_dir(LOG.as_ref()).unwrap_or_default();
    entries.iter().filter(|entry| entry.name.ends_with(".log")).map(|entry| Path::new(LOG).join(&entry.name)).collect()
}

/// The generation and the path of each segment that has entries, oldest first. The later ones are preallocated.
fn started_segments(disk: &SimulatedFiles) -> Option<Vec<(u64, PathBuf)>> {
    let parse = |hex: &str| u64::from_str_radix(hex, 16).ok();
    let newest = disk.names(LOG.as_ref()).ok()?.iter().find_map(|name| parse(name.strip_prefix("newest-")?))?;
    let numbered = segments(disk).into_iter().filter_map(|path| Some((parse(path.file_stem()?.to_str()?)?, path)));
    Some(numbered.filter(|(generation, _)| *generation <= newest).collect())
}

/// The first record of each batch of a segment that another batch follows. Rot in the last one looks like a torn write.
fn followed_records(segment: &[u8]) -> Vec<Range<usize>> {
    let mut records = Vec::new();
    let mut previous = None;
    for (at, page) in segment.chunks(LOG_PAGE).enumerate() {
        let len = u32::from_le_bytes(*page[4..].first_chunk().expect("a page has a header"));
        let batch = u64::from_le_bytes(*page[8..].first_chunk().expect("a page has a header"));
        // A restart skips a number. Other pages continue a batch, or are left from the file's earlier use.
        if previous.is_none_or(|previous| batch == previous + 1 || batch == previous + 2) {
            records.push(at * LOG_PAGE..at * LOG_PAGE + RECORD_HEADER + len as usize);
            previous = Some(batch);
        }
    }
    records.pop();
    records
}

/// Kills a node whose log is about to be damaged. It must not run under its ID again.
fn condemn_log(cluster: &mut Cluster, at: usize, outage_ms: u64) -> SimulatedFiles {
    cluster.take_down(at, outage_ms);
    let machine = &mut cluster.machines[at];
    let id = machine.id.take().expect("a member has an ID");
    cluster.lost.insert(id, machine.disk.fork());
    cluster.unpaired.insert(at, id);
    cluster.swapped.push(at);
    machine.disk.clone()
}

impl ClusterAccess<'_> {
    /// The running machines that may lose their disk. The only node in `peers` would rightly bootstrap a cluster.
    pub(super) fn expendable(&self) -> impl Iterator<Item = usize> {
        let may_lose = |at: &usize| self.is_expendable(*at) && !self.cluster.is_only_peer(*at);
        running(self.cluster).into_iter().filter(may_lose).filter(|at| !self.cluster.statuses(*at).is_empty())
    }

    /// Whether all nodes are ready, and neither a job nor an earlier fault is about to stop one.
    pub(super) fn is_quiet(&self) -> bool {
        let cluster = &*self.cluster;
        cluster.roster.claimed.is_empty()
            && cluster.machines.iter().all(|machine| machine.excused_until_ms < cluster.now_ms())
            && cluster.is_ready()
    }
}

impl Strike<'_, '_> {
    /// A machine that may lose its disk, preferably the target.
    fn expendable(&self) -> Option<usize> {
        self.site.expendable().min_by_key(|at| *at != self.at)
    }

    /// Holds off all other faults, and the jobs that stop nodes.
    fn exclude_others(&mut self, ms: u64) -> Option<()> {
        self.site.is_quiet().then(|| self.site.cluster.roster.exclusive_until_ms = self.site.cluster.now_ms() + ms)
    }

    pub(super) fn wipe(&mut self) -> Option<Fault> {
        let at = self.expendable()?;
        self.site.cluster.take_down(at, self.outage_ms);
        self.site.cluster.wipe(at);
        Some(Fault::new(format!("{} loses its disk and is down for {} ms", name(at), self.outage_ms), self.outage_ms))
    }

    /// Flips a bit of the log that has certainly been synced. When the node reports that, the operator gives it an
    /// empty disk.
    pub(super) fn rot_log(&mut self) -> Option<Fault> {
        let at = self.expendable()?;
        let cluster = &mut *self.site.cluster;
        let disk = &cluster.machines[at].disk;
        let started = started_segments(disk)?;
        let newest = started.last()?.0;
        // A segment whose successor has been released may be obsolete itself.
        let is_needed =
            |generation: u64| generation == newest || started.iter().any(|(other, _)| *other == generation + 1);
        let needed: Vec<_> = started.iter().filter(|(generation, _)| is_needed(*generation)).collect();
        let (_, segment) = *self.rng.pick(&needed);
        let records = followed_records(&disk.bytes_of(segment)?);
        let record = records.get(self.rng.below(records.len().max(1) as u64) as usize)?;
        let offset = record.start + self.rng.below(record.len() as u64) as usize;

        let disk = condemn_log(cluster, at, self.outage_ms);
        disk.corrupt(segment, |bytes| bytes[offset] ^= 1 << (offset % 8)).expect("it was just read");
        cluster.roster.reserve(at, true);

        let has_tried =
            move |cluster: &Cluster| cluster.machines[at].died.lock().is_some() || cluster.node_id(at).is_some();
        let event = format!("byte {offset} of {} rots while {} is stopped", segment.display(), name(at));
        Some(Fault::new(event, REPORTED_MS).or_until(has_tried).then(move |cluster, _| {
            cluster.roster.reserve(at, false);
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
            devices::excuse(self.site.cluster, at, SAVED_MS);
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
        let disk = &condemn_log(self.site.cluster, at, 0);

        let started = started_segments(disk).expect("the log has been opened");
        let lost = &started[self.rng.below(started.len() as u64) as usize..];
        for (_, path) in lost {
            let changed = if self.rng.percent(50) { disk.remove_file(path) } else { file::replace(disk, path, b"") };
            changed.and_then(|()| disk.sync_dir(LOG.as_ref())).expect("no other fault is active");
        }
        Some(Fault::new(format!("{} restarts without {} of {} log segments", name(at), lost.len(), started.len()), 0))
    }

    /// Takes a snapshot, and a second later gives the machine a wrong disk. A rollback is one only if the node has
    /// written since, so no other fault begins meanwhile.
    pub(super) fn exchange_disks(&mut self) -> Option<Fault> {
        let at = self.expendable()?;
        let mishap = *self.rng.pick(DiskMishap::value_variants());
        let exclusive_ms = WRITING_MS + ROLLBACK_MS + if mishap == DiskMishap::BothRolledBack { WRONG_MS } else { 100 };
        self.exclude_others(exclusive_ms)?;
        self.site.cluster.machines[at].excused_until_ms = self.site.cluster.now_ms() + exclusive_ms + WRONG_MS;
        self.site.cluster.roster.reserve(at, true);

        let snapshot = self.site.cluster.machines[at].copy_volume();
        let logged: u64 = self.site.cluster.statuses(at).iter().map(|status| status.last_log).sum();
        let has_written =
            move |cluster: &Cluster| cluster.statuses(at).iter().map(|status| status.applied).sum::<u64>() > logged;
        let taken = Fault::new(format!("a snapshot is taken of {}", name(at)), WRITING_MS).or_until(has_written);
        Some(taken.then(move |cluster, _| {
            let mishap = if has_written(cluster) { mishap } else { DiskMishap::BlobsUnmounted };
            let aging = Fault::new("the snapshot ages".to_owned(), ROLLBACK_MS);
            Some(aging.then(move |cluster, _| {
                let right = mount_wrong_disks(cluster, at, mishap, snapshot);
                let wrong = Fault::new(format!("{} restarts after {mishap:?}", name(at)), WRONG_MS);
                Some(wrong.then(move |cluster, rng| mend_disks(cluster, at, mishap, right, rng)))
            }))
        }))
    }
}

/// The operator puts the `right` disks back, or gives up and mounts an empty one.
fn mend_disks(cluster: &mut Cluster, at: usize, mishap: DiskMishap, right: Volume, rng: &mut Rng) -> Option<Fault> {
    cluster.roster.reserve(at, false);
    if mishap == DiskMishap::BlobsLost || mishap != DiskMishap::BothRolledBack && rng.percent(40) {
        // The node then discards what its data directory has.
        devices::excuse(cluster, at, 0);
        if mishap != DiskMishap::BlobsLost {
            cluster.take_down(at, 0);
            cluster.machines[at].disk.mount_empty(Path::new(BLOBS));
        }
        return Some(Fault::new(format!("{} goes on with an empty blob disk", name(at)), 0));
    }

    cluster.take_down(at, 0);
    cluster.unpaired.remove(&at);
    cluster.mount(at, right);
    Some(Fault::new(format!("{} gets its own disks back", name(at)), 0))
}

/// Returns the disks that the machine had.
fn mount_wrong_disks(cluster: &mut Cluster, at: usize, mishap: DiskMishap, snapshot: Volume) -> Volume {
    cluster.take_down(at, 0);
    let (blobs, machine) = (Path::new(BLOBS), &cluster.machines[at]);
    let wrong = match mishap {
        DiskMishap::DataRolledBack | DiskMishap::BothRolledBack => Volume::of(snapshot.disk.fork(), snapshot.engine),
        DiskMishap::DataLost => Volume::new(cluster.plan.seed, Arc::new(machine.clock.clone())),
        _ => Volume::of(machine.disk.fork(), machine.copy_volume().engine),
    };
    match mishap {
        DiskMishap::DataRolledBack | DiskMishap::DataLost => wrong.disk.mount_from(blobs, &machine.disk),
        DiskMishap::BlobsRolledBack | DiskMishap::BothRolledBack => wrong.disk.mount_from(blobs, &snapshot.disk),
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
