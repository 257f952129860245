//! The memory limit of the process's control group, in version 1 or 2: cgroups(7).

use std::path::Path;

use crate::text::ReadFile;

/// Version 1 reports no limit as the largest multiple of the page size below 2^63.
const UNLIMITED: u64 = 1 << 62;

/// Memory limits in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryLimit {
    /// The limit of the process's own container or systemd unit.
    pub own: Option<u64>,
    /// The lowest limit of that group and its ancestors, which it may share with other processes.
    pub lowest: Option<u64>,
}

impl MemoryLimit {
    /// Reads the limits; a file that cannot be read sets none.
    pub fn read(read: ReadFile<'_>) -> Self {
        let text = |path: &Path| String::from_utf8(read(path).ok()??).ok();
        let groups = text(Path::new("/proc/self/cgroup")).unwrap_or_default();
        let path_of = |controller: &str| {
            let mut entries = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
            entries.find(|(names, _)| names.split(',').any(|name| name == controller)).map(|(_, path)| path)
        };
        let (mount, file, group) = match (path_of("memory"), path_of("")) {
            (Some(group), _) => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            (None, Some(group)) => ("/sys/fs/cgroup", "memory.max", group),
            (None, None) => return Self::default(),
        };
        // A container without a cgroup namespace sees its path on the host, but has its own group mounted.
        let levels = Path::new(group.trim_start_matches('/')).ancestors();
        let found = levels.filter_map(|level| text(&Path::new(mount).join(level).join(file)));
        let limits: Vec<Option<u64>> =
            found.map(|limit| limit.trim().parse().ok().filter(|bytes| *bytes < UNLIMITED)).collect();
        Self { own: limits.first().copied().flatten(), lowest: limits.into_iter().flatten().min() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> (Option<u64>, Option<u64>) {
        let read = |path: &Path| {
            let in_tree = files.iter().find(|(name, _)| Path::new("/sys/fs/cgroup").join(name) == path);
            let text = if path.starts_with("/proc") { Some(groups) } else { in_tree.map(|(_, text)| *text) };
            Ok(text.map(|text| text.as_bytes().to_vec()))
        };
        let MemoryLimit { own, lowest } = MemoryLimit::read(&read);
        (own, lowest)
    }

    #[test]
    fn containers_and_units_are_seen_in_both_versions() {
        assert_eq!(limit("0::/\n", &[("memory.max", "512\n")]), (Some(512), Some(512)));
        let unit = [("a.slice/b.service/memory.max", "900\n"), ("a.slice/memory.max", "700\n")];
        assert_eq!(limit("0::/a.slice/b.service\n", &unit), (Some(900), Some(700)));
        assert_eq!(limit("0::/a.slice/b.service\n", &[(unit[0].0, "max\n"), unit[1]]), (None, Some(700)));
        let hybrid = "5:cpu:/x\n4:memory,hugetlb:/docker/id\n0::/\n";
        assert_eq!(limit(hybrid, &[("memory/memory.limit_in_bytes", "300\n")]), (Some(300), Some(300)));
    }

    #[test]
    fn no_limit_is_recognized_with_any_page_size() {
        for unlimited in ["9223372036854771712", "9223372036854710272"] {
            assert_eq!(limit("4:memory:/\n", &[("memory/memory.limit_in_bytes", unlimited)]), (None, None));
        }
        assert_eq!(limit("", &[]), (None, None));
    }
}
