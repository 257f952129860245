//! Resource usage of processes, from proc(5).

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Counters of one process.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// User and system time, ms (in steps of 10).
    pub cpu_ms: u64,
    /// CPU time of the threads that are alive, in microseconds. It is precise enough for an idle process.
    pub cpu_us: u64,
    /// Resident memory, bytes.
    pub rss: u64,
    /// Highest resident memory since [`reset_peak`], bytes.
    pub peak_rss: u64,
}

/// Reads the counters of a process of this user.
pub fn read(pid: u32) -> io::Result<Usage> {
    let text = |name: &str| std::fs::read_to_string(format!("/proc/{pid}/{name}"));
    let stat = text("stat")?;
    let fields: Vec<&str> = stat.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace().collect();
    let ticks = |at: usize| fields.get(at).and_then(|field| field.parse::<u64>().ok()).unwrap_or(0);
    let status = text("status")?;
    let named = |text: &str, name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().next()?.parse::<u64>().ok()
    };
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten();
    let run_ns =
        threads.filter_map(|thread| named(&std::fs::read_to_string(thread.path().join("schedstat")).ok()?, ""));
    Ok(Usage {
        cpu_us: run_ns.sum::<u64>() / 1000,
        cpu_ms: (ticks(11) + ticks(12)) * 10,
        rss: named(&status, "VmRSS:").unwrap_or(0) * 1024,
        peak_rss: named(&status, "VmHWM:").unwrap_or(0) * 1024,
    })
}

/// Bytes that any process has written to the block device under `dir`, or `None` if there is no device (tmpfs). The
/// per-process `write_bytes` is unusable: with large folios, the kernel counts a whole folio of up to megabytes each
/// time a byte of it changes.
pub fn device_written(dir: &Path) -> Option<u64> {
    let device = std::fs::metadata(dir).ok()?.dev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let stat = std::fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?;
    Some(stat.split_whitespace().nth(6)?.parse::<u64>().ok()? * 512)
}

/// Bytes that a process has passed to `write` and its variants, which it also uses for some sockets.
pub fn written(pid: u32) -> io::Result<u64> {
    let counters = std::fs::read_to_string(format!("/proc/{pid}/io"))?;
    let written = counters.lines().find_map(|line| line.strip_prefix("wchar:")?.trim().parse().ok());
    written.ok_or_else(|| io::Error::other("the kernel does not count the bytes that a process writes"))
}

/// Bytes that all processes of this network namespace have sent over loopback.
pub fn loopback_sent() -> io::Result<u64> {
    let interfaces = std::fs::read_to_string("/proc/net/dev")?;
    let counters = interfaces.lines().find_map(|line| line.trim_start().strip_prefix("lo:"));
    let sent = counters.and_then(|counters| counters.split_whitespace().nth(8)?.parse().ok());
    sent.ok_or_else(|| io::Error::other("there is no loopback interface"))
}

/// TCP connections that have been accepted in this network namespace.
pub fn connections_accepted() -> io::Result<u64> {
    let counters = std::fs::read_to_string("/proc/net/snmp")?;
    let mut lines = counters.lines().filter(|line| line.starts_with("Tcp:")).map(str::split_whitespace);
    let column = lines.next().and_then(|mut names| names.position(|name| name == "PassiveOpens"));
    let accepted = column.and_then(|column| lines.next()?.nth(column)?.parse().ok());
    accepted.ok_or_else(|| io::Error::other("the kernel does not count TCP connections"))
}

/// Resets [`Usage::peak_rss`].
pub fn reset_peak(pid: u32) -> io::Result<()> {
    std::fs::write(format!("/proc/{pid}/clear_refs"), "5")
}

/// Total steal time of this virtual machine, in milliseconds.
pub fn stolen_ms() -> io::Result<u64> {
    let stat = std::fs::read_to_string("/proc/stat")?;
    Ok(stat.split_whitespace().nth(8).and_then(|ticks| ticks.parse::<u64>().ok()).unwrap_or(0) * 10)
}
