//! Process statistics from the kernel: proc(5).

use std::fmt;

use holdfast_replica::file::Files;
use holdfast_wire::metrics::{MetricsPage, unlabeled};
use rustix::process::{Resource, getrlimit};

use crate::host;

/// Clock ticks per second in `/proc/self/stat`: 100 on every supported Linux platform.
const TICKS: f64 = 100.0;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ProcessStats {
    /// CPU time used so far, seconds.
    pub cpu_seconds: f64,
    /// Resident memory, bytes.
    pub resident_bytes: u64,
    pub threads: u64,
    /// Start time, in Unix seconds.
    pub started: f64,
    pub open_fds: u64,
    /// Limit on open file descriptors.
    pub max_fds: u64,
}

impl ProcessStats {
    /// Reads `/proc`; `None` if it is not available.
    pub fn read(files: &dyn Files) -> Option<ProcessStats> {
        let text = |path| host::kernel_file(files, path);
        let process = ProcessStats::parse(&text("/proc/self/stat")?, &text("/proc/self/statm")?, &text("/proc/stat")?)?;
        let open_fds = files.read_dir("/proc/self/fd".as_ref()).map_or(0, |fds| fds.len() as u64);
        let max_fds = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        Some(ProcessStats { open_fds, max_fds, ..process })
    }

    pub fn collect(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        page.counter("process_cpu_seconds_total", "CPU time used.", unlabeled(self.cpu_seconds))?;
        page.gauge("process_resident_memory_bytes", "Resident memory.", unlabeled(self.resident_bytes))?;
        page.gauge("process_threads", "Number of threads.", unlabeled(self.threads))?;
        page.gauge("process_start_time_seconds", "Start time of the process, Unix time.", unlabeled(self.started))?;
        page.gauge("process_open_fds", "Open file descriptors.", unlabeled(self.open_fds))?;
        page.gauge("process_max_fds", "Limit on open file descriptors.", unlabeled(self.max_fds))
    }

    fn parse(stat: &str, statm: &str, machine: &str) -> Option<ProcessStats> {
        // The command name is in parentheses and may contain any character.
        let fields: Vec<_> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let number = |at: usize| fields.get(at)?.parse::<u64>().ok();
        let pages: u64 = statm.split_whitespace().nth(1)?.parse().ok()?;
        let booted = machine.lines().find_map(|line| line.strip_prefix("btime "))?.parse::<u64>().ok()?;
        Some(ProcessStats {
            cpu_seconds: (number(11)? + number(12)?) as f64 / TICKS,
            resident_bytes: pages * rustix::param::page_size() as u64,
            threads: number(17)?,
            started: booted as f64 + number(19)? as f64 / TICKS,
            ..ProcessStats::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use holdfast_replica::file::RealFiles;

    use super::*;

    #[test]
    fn the_kernel_tells_of_this_process() {
        let process = ProcessStats::read(&RealFiles).expect("Linux has /proc");
        assert!(process.resident_bytes > 1 << 20 && process.threads > 0 && process.started > 1e9, "{process:?}");
        assert!((3..process.max_fds).contains(&process.open_fds), "{process:?}");
        let stat = "7 (a) b) S 1 2 3 4 5 6 7 8 9 10 250 50 0 0 20 0 3 0 1000 5 6";
        let process = ProcessStats::parse(stat, "10 3 1", "cpu 1\nbtime 1700000000\nprocesses 3\n").unwrap();
        assert_eq!((process.cpu_seconds, process.threads, process.started), (3.0, 3, 1_700_000_010.0));
        assert_eq!(process.resident_bytes, 3 * rustix::param::page_size() as u64);
    }
}
