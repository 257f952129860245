//! Checks the resource limits of the kernel and the container.

use holdfast_replica::file::Files;
use rustix::process::{Resource, getrlimit};

use super::{Check, CheckStatus, check};
use crate::config::Config;
use crate::config::cgroup::MemoryLimit;
use crate::host;

/// The file descriptors that a busy node needs.
const DESCRIPTORS: u64 = 16_384;
/// The threads and processes that the user needs.
const PROCESSES: u64 = 512;
/// A log segment and a large object must fit into a file.
const FILE_BYTES: u64 = 64 << 30;
/// The minimum listen backlog.
const BACKLOG: u64 = 1024;

const WHAT: &str = "limits";

pub fn examine(config: &Config, files: &dyn Files) -> Vec<Check> {
    let mut found = vec![
        at_least(getrlimit(Resource::Nofile).maximum, DESCRIPTORS, CheckStatus::Warn, "file descriptors (ulimit -Hn)"),
        at_least(getrlimit(Resource::Nproc).current, PROCESSES, CheckStatus::Warn, "threads and processes (ulimit -u)"),
    ];
    if config.role.has_replica() {
        let bytes = getrlimit(Resource::Fsize).current;
        found.push(at_least(bytes, FILE_BYTES, CheckStatus::Fail, "bytes per file (ulimit -f)"));
    }
    if let Some(backlog) = number(files, "/proc/sys/net/core/somaxconn") {
        let what = "connections in the listen backlog (net.core.somaxconn)";
        found.push(at_least(Some(backlog), BACKLOG, CheckStatus::Warn, what));
    }
    if let Some(memory) = MemoryLimit::read(&host::read).lowest {
        let nodes = config.disks.as_ref().map_or(0, |it| it.disks.len() as u64 * it.node_memory.budget);
        found.push(memory_check(memory, config.memory.budget + nodes));
    }
    found
}

fn memory_check(limit: u64, budget: u64) -> Check {
    let (limit_mib, budget_mib) = (limit >> 20, budget >> 20);
    match limit < budget {
        true => {
            let text = format!(
                "{limit_mib} MiB of memory for the container, but under load the process may use \
                 {budget_mib} MiB (the `memory` setting)"
            );
            check(WHAT, CheckStatus::Warn, text)
        }
        false => check(WHAT, CheckStatus::Ok, format!("{limit_mib} MiB of memory for the container")),
    }
}

fn at_least(limit: Option<u64>, needed: u64, otherwise: CheckStatus, what: &str) -> Check {
    match limit {
        Some(limit) if limit < needed => check(WHAT, otherwise, format!("{limit} {what}; a busy node needs {needed}")),
        Some(limit) => check(WHAT, CheckStatus::Ok, format!("{limit} {what}")),
        None => check(WHAT, CheckStatus::Ok, format!("no limit: {what}")),
    }
}

fn number(files: &dyn Files, path: &str) -> Option<u64> {
    host::kernel_file(files, path)?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_low_limit_is_reported_with_the_required_value() {
        let low = at_least(Some(1024), DESCRIPTORS, CheckStatus::Warn, "file descriptors");
        assert_eq!(low.status, CheckStatus::Warn);
        assert_eq!(low.found, "1024 file descriptors; a busy node needs 16384");
        assert_eq!(at_least(Some(1), 2, CheckStatus::Fail, "x").status, CheckStatus::Fail);
        for enough in [Some(16_384), None] {
            assert_eq!(at_least(enough, DESCRIPTORS, CheckStatus::Warn, "x").status, CheckStatus::Ok);
        }
        assert_eq!(memory_check(256 << 20, 1 << 30).status, CheckStatus::Warn);
        assert_eq!(memory_check(2 << 30, 1 << 30).status, CheckStatus::Ok);
    }
}
