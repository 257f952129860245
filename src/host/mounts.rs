//! The mount table of this process: proc_pid_mountinfo(5). Reading it touches no disk, so a hung one cannot block it.

use std::path::{Path, PathBuf};

use holdfast_replica::file::RealFiles;

use crate::host;

/// How often the table is read until two readings agree.
const READINGS_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// The kernel may reuse it after an unmount.
    id: String,
    /// Identifies the file system, as `major:minor`.
    pub device: String,
    pub point: PathBuf,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MountTable(Vec<Mount>);

impl MountTable {
    /// `None` if the table is unreadable or keeps changing. A reading that overlaps a change can lack other entries.
    pub fn read() -> Option<Self> {
        let read = || host::kernel_file(&RealFiles, "/proc/self/mountinfo");
        let mut text = read()?;
        for _ in 1..READINGS_MAX {
            if std::mem::replace(&mut text, read()?) == text {
                return Some(Self::parse(&text));
            }
        }
        None
    }

    pub fn parse(text: &str) -> Self {
        let mount = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
            [id, _, device, _, point, ..] => {
                let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
                let point = escapes.iter().fold(point.to_owned(), |point, (code, plain)| point.replace(code, plain));
                Some(Mount { id: id.to_owned(), device: device.to_owned(), point: point.into() })
            }
            _ => None,
        };
        Self(text.lines().filter_map(mount).collect())
    }

    /// The mount that holds `path`, which must be absolute and free of links. Of stacked mounts, it is the top one.
    pub fn holding(&self, path: &Path) -> Option<&Mount> {
        let above = self.0.iter().filter(|mount| path.starts_with(&mount.point));
        above.max_by_key(|mount| mount.point.components().count())
    }

    /// Resolves the links in `path`, without touching a file system that is mounted exactly there.
    pub fn resolve(&self, path: &Path) -> PathBuf {
        match self.holding(path) {
            Some(mount) if mount.point == path => path.to_owned(),
            _ => path.canonicalize().unwrap_or_else(|_| path.to_owned()),
        }
    }
}
