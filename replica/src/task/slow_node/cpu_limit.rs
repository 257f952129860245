//! The CPU quota of the process's control group, in version 1 or 2: cgroups(7). It can change while the process runs.

use std::path::Path;

use crate::file::Files;

/// The lowest quota of the group and its ancestors, in thousandths of a core.
pub fn quota_millis(files: &dyn Files) -> Option<u32> {
    lowest_quota(&|path| String::from_utf8(files.read_whole(path).ok()?).ok())
}

fn lowest_quota(read: &dyn Fn(&Path) -> Option<String>) -> Option<u32> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let group_of = |controller: &str| {
        let mut entries = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        entries.find(|(names, _)| names.split(',').any(|name| name == controller)).map(|(_, path)| path)
    };
    let (mount, names, group) = match group_of("cpu") {
        Some(group) => ("/sys/fs/cgroup/cpu", &["cpu.cfs_quota_us", "cpu.cfs_period_us"][..], group),
        None => ("/sys/fs/cgroup", &["cpu.max"][..], group_of("")?),
    };

    let quota_of = |level: &Path| {
        let text: String = names.iter().filter_map(|name| read(&Path::new(mount).join(level).join(name))).collect();
        let mut numbers = text.split_whitespace().map(str::parse::<u64>);
        let quota = numbers.next()?.ok()?;
        let period = numbers.next()?.ok()?;
        u32::try_from(quota.saturating_mul(1000).checked_div(period)?).ok()
    };
    Path::new(group.trim_start_matches('/')).ancestors().filter_map(quota_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota(files: &[(&str, &str)]) -> Option<u32> {
        lowest_quota(&|path| files.iter().find(|(name, _)| path.ends_with(name)).map(|(_, text)| format!("{text}\n")))
    }

    #[test]
    fn quotas_are_found_in_both_versions() {
        let pod = [("self/cgroup", "0::/pod/app"), ("app/cpu.max", "max 100000"), ("pod/cpu.max", "25000 100000")];
        assert_eq!([quota(&pod), quota(&pod[..2])], [Some(250), None]);

        let groups = ("self/cgroup", "3:cpu,cpuacct:/docker/id\n0::/");
        let container = |us| quota(&[groups, ("cpu/cpu.cfs_quota_us", us), ("cpu/cpu.cfs_period_us", "50000")]);
        assert_eq!([container("5000"), container("-1")], [Some(100), None]);
    }
}
