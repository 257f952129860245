//! The settings of a machine that runs one node for each of its `disks`.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::key::{CommandRole, KEYS};
use super::{ConfigError, ConfigReader, MemoryBudget, Secret, layer, peers};
use crate::host::mounts::{Mount, MountTable};

/// More disks than any chassis has.
const DISKS_MAX: usize = 256;
/// The settings of a replica that its machine applies itself, or chooses for each node.
const NOT_INHERITED: [&str; 13] = [
    "config",
    "name",
    "data",
    "disks",
    "disks-metadata",
    "disks-check",
    "memory",
    "tls-cert",
    "tls-key",
    "provision",
    "audit-log",
    "profiles",
    "machine",
];

#[derive(Clone, Debug)]
pub struct DisksConfig {
    /// In the configured order, which has no meaning.
    pub disks: Vec<Disk>,
    /// The directory with the logs and indexes of all nodes, if the disks hold only blobs.
    pub metadata: Option<PathBuf>,
    pub check: DiskCheck,
    /// The share of each node in the machine's memory.
    pub node_memory: MemoryBudget,
    /// What the user has set for the nodes, by key. Secrets have been read from their files, and paths are absolute.
    pub inherited: Vec<(&'static str, Secret)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disk {
    /// Identifies the disk in its machine: by default, the last component of its path.
    pub name: String,
    /// An absolute path.
    pub path: PathBuf,
}

impl Disk {
    /// The name of the disk's node.
    pub fn node(&self, machine: &str) -> String {
        format!("{machine}-{}", self.name)
    }
}

/// What the path of a disk must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskCheck {
    /// The mount point of a file system that no other disk uses.
    Separate,
    /// A mount point.
    Mounted,
    /// Any directory.
    Off,
}

impl DiskCheck {
    /// The mount of the disk at `path`, if the check needs one. The error is a cause for the operator.
    pub fn mount(self, table: &MountTable, path: &Path) -> Result<Option<Mount>, String> {
        if self == Self::Off {
            return Ok(None);
        }
        let Some(mount) = table.holding(path).filter(|mount| mount.point == path) else {
            return Err("no file system is mounted there".to_owned());
        };
        // A sandbox or a container binds a directory to its path whether or not its disk is mounted.
        let parent = path.parent().and_then(|parent| table.holding(parent)).unwrap_or(mount);
        if self == Self::Separate && parent.device == mount.device {
            return Err(format!("it is not mounted, or is on the same file system as {}", parent.point.display()));
        }
        Ok(Some(mount.clone()))
    }
}

/// An invalid list of disks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskListError {
    #[error("expected 1 to {DISKS_MAX} paths")]
    Count,
    #[error("{0:?} is not a valid range; write it like /srv/holdfast/disk{{1...12}}")]
    Range(String),
    #[error("{} is listed twice", .0.display())]
    Twice(PathBuf),
    #[error("{} is nested inside {}", .inner.display(), .outer.display())]
    Nested { inner: PathBuf, outer: PathBuf },
    #[error("two disks would have the node {0}; name one of them with NAME=PATH")]
    SameName(String),
    #[error("{0:?} is not a valid node name (1 to 63 letters, digits, '-', '_' and '.'); name the disk with NAME=PATH")]
    Name(String),
}

/// Fails if one of the paths is or contains another.
pub fn check_apart(paths: &[&Path]) -> Result<(), DiskListError> {
    for (at, inner) in paths.iter().enumerate() {
        match paths.iter().enumerate().find(|(other, outer)| *other != at && inner.starts_with(outer)) {
            Some((_, outer)) if outer == inner => return Err(DiskListError::Twice(inner.into())),
            Some((_, outer)) => return Err(DiskListError::Nested { inner: inner.into(), outer: outer.into() }),
            None => {}
        }
    }
    Ok(())
}

/// The disks of the machine `machine`; `None` if the process has one data directory or none.
pub(super) fn list(
    from: &ConfigReader<'_>,
    role: CommandRole,
    machine: &str,
) -> Result<Option<Vec<Disk>>, ConfigError> {
    if !matches!(role, CommandRole::Server | CommandRole::Replica) {
        return Ok(None);
    }
    let Some((name, _)) = from.set("disks") else {
        return match from.set("disks-metadata") {
            Some((name, _)) => Err(ConfigError::Needs { name, needed: "disks".to_owned() }),
            None => Ok(None),
        };
    };
    if let Some((other, _)) = from.set("blobs") {
        return Err(ConfigError::BlobsWithDisks { name: other });
    }
    let metadata = from.path("disks-metadata").map(absolute);
    let parsed = parse(&from.list("disks"), metadata.as_deref(), machine);
    parsed.map(Some).map_err(|error| ConfigError::Disks { name, error })
}

pub(super) fn config(
    from: &ConfigReader<'_>,
    role: CommandRole,
    disks: Vec<Disk>,
    node_memory: MemoryBudget,
) -> Result<DisksConfig, ConfigError> {
    let check = match from.set("disks-check") {
        None | Some((_, "separate")) => DiskCheck::Separate,
        Some((_, "mounted")) => DiskCheck::Mounted,
        Some((_, "off")) => DiskCheck::Off,
        Some((name, found)) => {
            return Err(ConfigError::Choice { name, expected: "separate, mounted or off", found: found.to_owned() });
        }
    };
    let mut inherited = Vec::new();
    for key in KEYS.iter().filter(|key| key.roles.contains(&CommandRole::Replica)) {
        if NOT_INHERITED.contains(&key.name) || layer::is_default(from.layer, key.name) {
            continue;
        }
        let value = match (key.name, from.text(key.name)) {
            ("cluster-secret" | "other-cluster-secret", _) => from.shared_secret(key.name, role)?,
            _ if key.secret => from.secret_text(key.name)?.map(|(_, text)| Secret::new(text)),
            // The working directory of a node is its disk.
            (_, text) if matches!(key.value, "FILE" | "DIR" | "LOCATION") && !text.contains("://") => {
                Some(Secret::new(absolute(text.into()).to_string_lossy()))
            }
            (_, text) => Some(Secret::new(text)),
        };
        inherited.extend(value.map(|value| (key.name, value)));
    }
    Ok(DisksConfig { disks, metadata: from.path("disks-metadata").map(absolute), check, node_memory, inherited })
}

fn absolute(path: PathBuf) -> PathBuf {
    std::path::absolute(&path).unwrap_or(path).components().collect()
}

fn parse(entries: &[String], metadata: Option<&Path>, machine: &str) -> Result<Vec<Disk>, DiskListError> {
    let mut disks = Vec::new();
    for entry in entries {
        for entry in expand(entry)? {
            let named = entry.split_once('=').filter(|(name, _)| !name.contains('/'));
            let path = absolute(named.map_or(&entry[..], |(_, path)| path.trim()).into());
            let last = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            disks.push(Disk { name: named.map_or(last, |(name, _)| name.trim().to_owned()), path });
        }
    }
    if !(1..=DISKS_MAX).contains(&disks.len()) {
        return Err(DiskListError::Count);
    }
    check_apart(&disks.iter().map(|disk| disk.path.as_path()).chain(metadata).collect::<Vec<_>>())?;
    for (at, disk) in disks.iter().enumerate() {
        // The name is also that of a directory in `disks-metadata`.
        if matches!(&disk.name[..], "" | "." | "..") || !peers::is_name(&disk.node(machine)) {
            return Err(DiskListError::Name(disk.node(machine)));
        }
        if disks[..at].iter().any(|other| other.name == disk.name) {
            return Err(DiskListError::SameName(disk.node(machine)));
        }
    }
    Ok(disks)
}

/// Expands one range in MinIO's notation, such as `disk{1...12}` or `disk{01...12}`.
fn expand(entry: &str) -> Result<Vec<String>, DiskListError> {
    let Some((before, rest)) = entry.split_once('{') else { return Ok(vec![entry.to_owned()]) };
    let expanded = || {
        let (range, after) = rest.split_once('}').filter(|(_, after)| !after.contains('{'))?;
        let (first, last) = range.split_once("...")?;
        let (width, first, last) = (first.len(), first.parse::<usize>().ok()?, last.parse::<usize>().ok()?);
        let numbers = (last.checked_sub(first)? < DISKS_MAX).then_some(first..=last)?;
        Some(numbers.map(|number| format!("{before}{number:0width$}{after}")).collect())
    };
    expanded().ok_or_else(|| DiskListError::Range(entry.to_owned()))
}

#[cfg(test)]
mod tests;
