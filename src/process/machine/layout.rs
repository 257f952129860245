//! Which file system is mounted at each path of `disks`, and the checks before a machine writes anything.
//!
//! On a machine that has never run a node, any unusable path is a configuration error. Afterwards it is a failed disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::id::ClusterId;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::Machine;
use super::child::ChildProcess;
use super::message::{Inspection, Report};
use super::slot::DiskSlot;
use crate::config::{Config, Disk, DiskCheck, DiskListError, DisksConfig, check_apart};
use crate::host::mounts::{Mount, MountTable};

const WATCH_INTERVAL: Duration = Duration::from_millis(500);
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the other disks may delay the start once one has shown that the machine is in service.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
pub enum LayoutError {
    #[error("disks: {0}")]
    List(#[from] DiskListError),
    #[error("disks: cannot read /proc/self/mountinfo; this setting needs Linux")]
    NoMountTable,
    #[error("disks: {problems}. Nothing was written{hint}")]
    Unusable { problems: String, hint: &'static str },
    #[error(
        "disks: the data directory {} holds a node, whose objects would be hidden because `disks` replaces `data`; \
         remove `disks`, or drain that node and move its directory away",
        .0.display()
    )]
    HidesNode(PathBuf),
    #[error(
        "disks: as many disks belong to one cluster as to another ({0}), so this machine does not know which to serve; \
         unmount those of the wrong cluster"
    )]
    TwoClusters(String),
}

pub struct DiskLayout {
    check: DiskCheck,
    mounts: watch::Sender<MountTable>,
    /// The path through which each file system was last used, by device.
    claims: Mutex<BTreeMap<String, PathBuf>>,
    /// The cluster to which most disks belonged at startup.
    pub cluster: Option<ClusterId>,
}

impl DiskLayout {
    /// What is mounted at `path`, if that is checked.
    pub fn mount(&self, path: &Path) -> Option<Mount> {
        self.check.mount(&self.mounts.borrow(), path).ok().flatten()
    }

    /// Resolves when something other than `mount` is at `path`.
    pub async fn changed(&self, path: &Path, mount: &Option<Mount>) {
        let differs = |table: &MountTable| self.check.mount(table, path).ok().flatten() != *mount;
        // This cannot fail, because `self` holds the sender.
        let _ = self.mounts.subscribe().wait_for(differs).await;
    }

    /// Checks the mount at `path`, and reserves its file system against the other disks.
    pub fn claim(&self, path: &Path) -> Result<(), String> {
        let table = self.mounts.borrow();
        let Some(mount) = self.check.mount(&table, path)?.filter(|_| self.check == DiskCheck::Separate) else {
            return Ok(());
        };
        let mut claims = self.claims.lock();
        let still_has_it = |other: &&PathBuf| table.holding(other).is_some_and(|it| it.device == mount.device);
        if let Some(other) = claims.get(&mount.device).filter(|other| *other != path).filter(still_has_it) {
            return Err(format!("it is on the same file system as {}", other.display()));
        }
        claims.insert(mount.device, path.to_owned());
        Ok(())
    }
}

/// Inspects all disks, and marks those as failed that cannot be used.
pub async fn check(config: &Config, disks: &DisksConfig) -> Result<(DiskLayout, Vec<DiskSlot>), LayoutError> {
    let table = MountTable::read().ok_or(LayoutError::NoMountTable)?;
    let slot = |disk: &Disk| DiskSlot::new(&config.name, disk, table.resolve(&disk.path), disks);
    let slots: Vec<DiskSlot> = disks.disks.iter().map(slot).collect();
    let metadata = disks.metadata.as_ref().map(|path| table.resolve(path));
    check_apart(&slots.iter().map(|slot| slot.path.as_path()).chain(metadata.as_deref()).collect::<Vec<_>>())?;

    let mut found = inspect_all(&slots).await;
    let members: Vec<_> = found.iter().filter_map(|(at, disk)| Some((&*slots[*at].path, disk.cluster?))).collect();
    let cluster = cluster_of_most(&members)?;
    let layout =
        DiskLayout { check: disks.check, mounts: watch::Sender::new(table), claims: Mutex::default(), cluster };
    // Of two paths on one file system, the one with data keeps it.
    found.sort_by_key(|(at, disk)| (disk.cluster.is_none(), *at));
    let (mut problems, mut hint) = (Vec::new(), "");
    for (at, disk) in &found {
        let (slot, misplaced) = (&slots[*at], layout.claim(&slots[*at].path).err());
        if misplaced.is_some() {
            hint = ". Mount a separate file system at each path, or relax the setting disks-check";
        }
        problems.extend(misplaced.or(disk.problem.clone()).map(|problem| (slot, problem)));
        // A new disk may take days to fill, or be unable to join.
        if cluster.is_some() && disk.cluster.is_none() {
            slot.stop_awaiting();
        }
    }
    if found.iter().all(|(_, disk)| !disk.is_used) {
        if !problems.is_empty() {
            let problems = problems.iter().map(|(slot, problem)| format!("{}: {problem}", slot.path.display()));
            return Err(LayoutError::Unusable { problems: problems.collect::<Vec<_>>().join("; "), hint });
        }
        if config.data.join("identity").exists() {
            return Err(LayoutError::HidesNode(config.data.clone()));
        }
    }
    for (slot, problem) in problems {
        slot.stop_awaiting();
        slot.fail(problem);
    }
    Ok((layout, slots))
}

/// The cluster to which most of these disks belong.
fn cluster_of_most(disks: &[(&Path, ClusterId)]) -> Result<Option<ClusterId>, LayoutError> {
    let count = |cluster: ClusterId| disks.iter().filter(|(_, other)| *other == cluster).count();
    let Some(most) = disks.iter().map(|(_, cluster)| *cluster).max_by_key(|cluster| count(*cluster)) else {
        return Ok(None);
    };
    if disks.iter().any(|(_, other)| *other != most && count(*other) == count(most)) {
        let named = disks.iter().map(|(path, cluster)| format!("{}: {cluster}", path.display()));
        return Err(LayoutError::TwoClusters(named.collect::<Vec<_>>().join(", ")));
    }
    Ok(Some(most))
}

/// The findings for each slot, by its index. Child processes make them, because a read of a hung disk cannot be
/// cancelled, and would keep this process from exiting.
async fn inspect_all(slots: &[DiskSlot]) -> Vec<(usize, Inspection)> {
    let unusable = |problem: String| Inspection { problem: Some(problem), ..Inspection::default() };
    let mut found: Vec<_> = (0..slots.len()).map(|at| (at, unusable("the disk does not respond".to_owned()))).collect();
    let inspections = slots.iter().enumerate().map(|(at, slot)| async move { (at, inspect(slot).await) });
    let mut inspections: FuturesUnordered<_> = inspections.collect();
    let mut deadline = Instant::now() + INSPECTION_TIMEOUT;
    while let Ok(Some((at, inspected))) = timeout_at(deadline, inspections.next()).await {
        found[at].1 = inspected.unwrap_or_else(unusable);
        if found[at].1.is_used {
            deadline = deadline.min(Instant::now() + STRAGGLER_TIMEOUT);
        }
    }
    found
}

async fn inspect(slot: &DiskSlot) -> Result<Inspection, String> {
    let spawned = ChildProcess::spawn(&slot.assignment(), false).await;
    let mut child = spawned.map_err(|error| format!("cannot start a process to inspect it: {error}"))?;
    let (report, exit) = (child.report().await, child.finish().await);
    match report {
        Some(Report::Inspected(found)) => Ok(found),
        _ => Err(exit.unwrap_or_default()),
    }
}

/// Notices mounts and unmounts.
pub struct MountWatcher(pub Arc<Machine>);

impl Worker for MountWatcher {
    const NAME: &'static str = "machine-mounts";

    fn interval(&self) -> Option<Duration> {
        Some(WATCH_INTERVAL)
    }

    async fn work(&mut self, _: &Activity) -> Next {
        let mounts = &self.0.layout.mounts;
        if let Some(table) = MountTable::read().filter(|table| *table != *mounts.borrow()) {
            mounts.send_replace(table);
        }
        Next::Interval
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_does_not_guess_its_cluster() {
        let of =
            |ids: &[u128]| cluster_of_most(&Vec::from_iter(ids.iter().map(|id| (Path::new("/d"), ClusterId(*id)))));
        assert!(matches!(of(&[]), Ok(None)));
        assert!(matches!(of(&[1, 1, 2]), Ok(Some(ClusterId(1)))));
        assert!(matches!(of(&[1, 2]), Err(LayoutError::TwoClusters(_))));
    }
}
