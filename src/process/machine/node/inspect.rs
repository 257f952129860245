//! Finds out what a disk holds, and whether a node can run on it. Writes nothing.

use std::io;
use std::path::Path;

use holdfast_replica::file::{Files, RealFiles};
use holdfast_replica::node::{NodeIdentity, blob_dir};
use holdfast_wire::id::ClusterId;
use rustix::fs::{Access, access};

use crate::config::DiskCheck;
use crate::data_dir::lock::{self, LockError};
use crate::data_dir::unusable;
use crate::host::mounts::MountTable;
use crate::process::machine::message::{Assignment, Inspection};

/// The directory of a disk's blobs, wherever its log and index are.
pub const BLOBS: &str = "blobs";

pub fn inspect(assignment: &Assignment) -> Inspection {
    let data = assignment.metadata.as_ref().unwrap_or(&assignment.disk);
    let is_used = data.join("lock").exists() || assignment.disk.join(BLOBS).exists();
    match cluster(assignment, data) {
        Ok(cluster) => Inspection { is_used, cluster, problem: None },
        Err(problem) => Inspection { is_used, cluster: None, problem: Some(problem) },
    }
}

fn cluster(assignment: &Assignment, data: &Path) -> Result<Option<ClusterId>, String> {
    let Assignment { node, disk, check, metadata, .. } = assignment;
    let table = MountTable::read().unwrap_or_default();
    check.mount(&table, disk)?;
    let entries = RealFiles.read_dir(disk).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => "the directory does not exist".to_owned(),
        _ => unusable::explain(disk, disk, &error),
    })?;
    writable(disk)?;
    if lock::has_minio_data(disk) {
        return Err(LockError::Minio { path: disk.clone() }.to_string());
    }
    let has_blobs = disk.join(BLOBS).exists();
    let is_content = |name: &&str| *name != "lost+found" && !name.starts_with('.') && !name.starts_with("doctor-");
    let content = entries.iter().map(|entry| &entry.name[..]).find(is_content);
    if let Some(name) = content.filter(|_| !has_blobs && !disk.join("lock").exists()) {
        return Err(format!("a new disk must be empty, but it contains {name:?}"));
    }
    if let Some(all) = metadata.as_ref().and_then(|own| own.parent()) {
        writable(all)
            .and_then(|()| metadata_mount(&table, *check, all))
            .map_err(|why| format!("disks-metadata {}: {why}", all.display()))?;
        if disk.join("identity").exists() {
            return Err("it holds its node's log and index, but disks-metadata is set".to_owned());
        }
        // The node checks a pair that is in use when it has locked it.
        if !has_blobs {
            blob_dir::inspect(&RealFiles, data, Some(&disk.join(BLOBS))).map_err(|error| error.to_string())?;
        }
    }
    let identity = NodeIdentity::load(&RealFiles, data, node).map_err(|error| error.to_string())?;
    // With an empty disk, the node of this log and index will join as a new one.
    Ok(identity.filter(|_| metadata.is_none() || has_blobs).map(|identity| identity.cluster))
}

/// Refuses a directory that is merely on the root file system, where it is while its SSD is not mounted.
fn metadata_mount(table: &MountTable, check: DiskCheck, path: &Path) -> Result<(), String> {
    let path = table.resolve(path);
    let device = |path: &Path| table.holding(path).map(|mount| &mount.device);
    if check != DiskCheck::Off
        && DiskCheck::Mounted.mount(table, &path).is_err()
        && device(&path) == device(Path::new("/"))
    {
        return Err(
            "it is on the root file system; mount its SSD, or bind-mount the directory if that is intended".to_owned()
        );
    }
    Ok(())
}

/// Checks a directory and its lock file here, where the advice can name an absolute path.
fn writable(directory: &Path) -> Result<(), String> {
    let lock = directory.join("lock");
    for path in [directory].into_iter().chain(lock.exists().then_some(lock.as_path())) {
        access(path, Access::WRITE_OK).map_err(|error| unusable::explain(directory, path, &error.into()))?;
    }
    Ok(())
}
