//! Injects faults into the system calls of a running process and records them, using strace(1). Requires root or
//! `ptrace_scope` 0.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::tool;

/// The timeout for attaching to every thread.
const ATTACHED_WITHIN: Duration = Duration::from_secs(10);
/// The timeout for stopping the process, and for the tracer's exit.
const DETACHED_WITHIN: Duration = Duration::from_secs(5);

/// A tracer of one process. Dropping it detaches.
pub struct Strace {
    tracer: Child,
    log: PathBuf,
    /// The traced process, if errors are injected into it.
    failing: Option<u32>,
}

impl Strace {
    /// Attaches to the process with further arguments (`-e inject=fdatasync:error=EIO`), writing to `log`.
    ///
    /// # Errors
    /// Where strace is missing or may not attach: the fault cannot be installed on this machine.
    pub fn attach(pid: u32, arguments: &[&str], log: &Path) -> io::Result<Self> {
        let mut command = tool::command("strace");
        command.args(["-f", "-qq", "-s", "2100", "-p", &pid.to_string(), "-o"]).arg(log).args(arguments);
        let tracer = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let failing = arguments.iter().any(|argument| argument.contains(":error=")).then_some(pid);
        let mut own = Self { tracer, log: log.into(), failing };
        let start = Instant::now();
        while !traced(pid) {
            if let Some(status) = own.tracer.try_wait()? {
                // An injected SIGKILL can end the process, and so the tracer, between two polls.
                if own.lines().is_ok_and(|lines| lines.iter().any(|line| line.contains("killed by SIGKILL"))) {
                    break;
                }
                return Err(io::Error::other(format!("strace may not attach: {status}")));
            }
            if start.elapsed() > ATTACHED_WITHIN {
                return Err(io::Error::other("strace does not attach"));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(own)
    }

    /// The trace so far.
    pub fn lines(&self) -> io::Result<Vec<String>> {
        let bytes = std::fs::read(&self.log)?;
        Ok(String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect())
    }

    /// How many calls were failed or delayed by it.
    pub fn injected(&self) -> io::Result<u64> {
        let marks = ["(INJECTED)", "(DELAYED)"];
        Ok(self.lines()?.iter().filter(|line| marks.iter().any(|mark| line.contains(mark))).count() as u64)
    }

    /// Whether the trace shows that every thread of the process has stopped.
    fn has_stopped(&self, pid: u32) -> bool {
        let threads = std::fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
        let lines = self.lines().unwrap_or_default();
        lines.iter().filter(|line| line.contains("stopped by SIGSTOP")).count() >= threads
    }

    /// Waits until `is_done` holds, the tracer has exited or the time is up.
    fn wait(&mut self, is_done: impl Fn(&Self) -> bool) {
        let start = Instant::now();
        while matches!(self.tracer.try_wait(), Ok(None)) && !is_done(self) && start.elapsed() < DETACHED_WITHIN {
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

/// Whether every thread of a process is being traced.
fn traced(pid: u32) -> bool {
    let Ok(threads) = std::fs::read_dir(format!("/proc/{pid}/task")) else { return false };
    let mut threads = threads.flatten();
    threads.all(|thread| {
        let status = std::fs::read_to_string(thread.path().join("status")).unwrap_or_default();
        status.lines().any(|line| line.strip_prefix("TracerPid:").is_some_and(|tracer| tracer.trim() != "0"))
    })
}

fn send(pid: u32, signal: Signal) {
    if let Some(pid) = Pid::from_raw(pid as i32) {
        let _ = kill_process(pid, signal);
    }
}

impl Drop for Strace {
    fn drop(&mut self) {
        // strace replaces a call with an invalid one, and then sets its result. If it detaches in between, the call
        // fails with ENOSYS. A stopped thread is in no such call.
        let is_tracing = matches!(self.tracer.try_wait(), Ok(None));
        let stopped = self.failing.filter(|_| is_tracing);
        if let Some(pid) = stopped {
            send(pid, Signal::STOP);
            self.wait(|own| own.has_stopped(pid));
        }

        // SIGTERM makes strace detach, and so does being killed.
        if matches!(self.tracer.try_wait(), Ok(None)) {
            send(self.tracer.id(), Signal::TERM);
        }
        self.wait(|_| false);
        let _ = self.tracer.kill();
        let _ = self.tracer.wait();

        if let Some(pid) = stopped {
            send(pid, Signal::CONT);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::skip::{Need, skip};

    /// Writes without a pause, and exits at any error other than the injected one.
    const WRITER: &str = "import errno, os
file = os.open(os.devnull, os.O_WRONLY)
print(flush=True)
while True:
    try: os.pwrite(file, b'x', 0)
    except OSError as error: assert error.errno == errno.ENOMEM, error";

    #[test]
    fn the_end_of_an_injection_causes_no_other_error() {
        let dir = tempfile::tempdir().unwrap();
        let mut writer = tool::command("python3").args(["-c", WRITER]).stdout(Stdio::piped()).spawn().unwrap();
        io::Read::read_exact(writer.stdout.as_mut().unwrap(), &mut [0]).unwrap();

        let arguments = ["-e", "trace=pwrite64", "-e", "inject=pwrite64:error=ENOMEM"];
        let attach = || Strace::attach(writer.id(), &arguments, &dir.path().join("trace"));
        let first_error = (0..20).find_map(|_| attach().err());
        let exit = writer.try_wait().unwrap();
        writer.kill().unwrap();
        writer.wait().unwrap();

        assert_eq!(exit, None);
        if let Some(error) = first_error {
            skip(Need::Ptrace, "an injected error", &error);
        }
    }
}
