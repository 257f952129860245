//! Explains why a data directory is unusable: its owner, the process's user, and the command that fixes it. This is the
//! most common problem when a host directory is mounted into a container.

use std::fmt::Write;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::process::{getegid, geteuid, getgroups};

use crate::host::container;

/// What is known when a file or directory could not be used.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PathDiagnostics {
    /// The path itself if it exists, otherwise its nearest existing ancestor.
    there: PathBuf,
    /// Its user, group and mode.
    owner: (u32, u32, u32),
    /// The process's user and groups, with the primary group first.
    process: (u32, Vec<u32>),
    /// Whether it runs in a container.
    contained: bool,
}

/// Describes an error on `path` in the data directory `data` and how to fix it, in one line.
pub fn explain(data: &Path, path: &Path, error: &io::Error) -> String {
    let mut line = error.to_string();
    if let Some(remedy) = PathDiagnostics::look(path).and_then(|facts| facts.remedy(data, path, error.kind())) {
        write!(line, ": {remedy}").expect("writing to a string");
    }
    line
}

impl PathDiagnostics {
    fn look(path: &Path) -> Option<PathDiagnostics> {
        let above = path.ancestors().map(|path| if path.as_os_str().is_empty() { Path::new(".") } else { path });
        let (there, found) = above.into_iter().find_map(|path| Some((path, path.metadata().ok()?)))?;
        let mut groups = vec![getegid().as_raw()];
        groups.extend(getgroups().unwrap_or_default().into_iter().map(rustix::process::Gid::as_raw));
        Some(PathDiagnostics {
            there: there.to_owned(),
            owner: (found.uid(), found.gid(), found.mode() & 0o7777),
            process: (geteuid().as_raw(), groups),
            contained: container::inside(),
        })
    }

    /// Whether owner and mode let the process write.
    fn allows(&self) -> bool {
        let ((owner, group, mode), (user, groups)) = (self.owner, &self.process);
        let bits = match () {
            () if *user == 0 => return true,
            () if *user == owner => mode >> 6,
            () if groups.contains(&group) => mode >> 3,
            () => mode,
        };
        bits & 0o3 == 0o3 || (self.there.is_file() && bits & 0o2 != 0)
    }

    fn remedy(&self, data: &Path, path: &Path, kind: io::ErrorKind) -> Option<String> {
        let (shown, there) = (data.display(), self.there.display());
        match kind {
            io::ErrorKind::ReadOnlyFilesystem if self.contained => Some(format!(
                "no volume is mounted and the container's file system is read-only; start it with `-v \
                 holdfast:{shown}`"
            )),
            io::ErrorKind::ReadOnlyFilesystem => Some(format!("the file system of {there} is mounted read-only")),
            io::ErrorKind::PermissionDenied if self.allows() => Some(format!(
                "the owner and mode of {there} allow access, so something else denies it, such as SELinux (add `:Z` \
                 to the container's bind mount)"
            )),
            io::ErrorKind::PermissionDenied => {
                let ((owner, group, mode), (user, groups)) = (self.owner, &self.process);
                let own = groups[0];
                let mut text = format!(
                    "{there} belongs to user {owner} and group {group} (mode {mode:03o}), but this process runs as \
                     user {user} of group {own}; "
                );
                let mended = match () {
                    () if self.contained => format!(
                        "on the host, run `sudo chown -R {user}:{own} FOLDER`, where FOLDER is the directory mounted \
                         at {shown}, or use a named volume (`-v holdfast:{shown}`)"
                    ),
                    () if self.there != path && !data.exists() => {
                        format!("create it with `sudo install -d -o {user} -g {own} {shown}`")
                    }
                    () => format!("fix it with `sudo chown -R {user}:{own} {shown}`"),
                };
                text += &mended;
                Some(text)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use io::ErrorKind::{NotFound, PermissionDenied, ReadOnlyFilesystem};

    use super::*;

    fn remedy(owner: (u32, u32, u32), contained: bool, kind: io::ErrorKind) -> Option<String> {
        let data = Path::new("/");
        let facts = PathDiagnostics { there: data.to_owned(), owner, process: (1001, vec![0, 7]), contained };
        facts.remedy(data, data, kind)
    }

    #[test]
    fn whoever_may_not_write_is_told_the_command_that_mends_it() {
        let line = remedy((0, 0, 0o755), false, PermissionDenied).unwrap();
        for told in ["user 0 and group 0 (mode 755)", "user 1001 of group 0", "`sudo chown -R 1001:0 /`"] {
            assert!(line.contains(told), "{told}: {line}");
        }
        let line = remedy((0, 0, 0o755), true, PermissionDenied).unwrap();
        assert!(line.contains("`sudo chown -R 1001:0 FOLDER`") && line.contains("-v holdfast:/"), "{line}");
    }

    #[test]
    fn what_owner_and_mode_allow_is_not_blamed_on_them() {
        for owner in [(1001, 5, 0o700), (5, 0, 0o770), (5, 7, 0o070), (5, 5, 0o777)] {
            assert!(remedy(owner, true, PermissionDenied).unwrap().contains("SELinux"), "{owner:?}");
        }
        for owner in [(1001, 0, 0o577), (5, 0, 0o757), (5, 5, 0o775)] {
            assert!(remedy(owner, true, PermissionDenied).unwrap().contains("chown"), "{owner:?}");
        }
    }

    #[test]
    fn a_container_without_a_volume_is_told_how_to_get_one() {
        assert!(remedy((0, 0, 0o755), true, ReadOnlyFilesystem).unwrap().contains("`-v holdfast:/`"));
        assert!(!remedy((0, 0, 0o755), false, ReadOnlyFilesystem).unwrap().contains("-v"));
        assert_eq!(remedy((0, 0, 0o755), true, NotFound), None);
    }
}
