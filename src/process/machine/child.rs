//! A child process, as its supervisor sees it.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, ChildStderr, Command};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::descriptor;
use super::message::{self, Assignment, COMMAND, Report};
use crate::command::ERROR_PREFIX;
use crate::command::print::Stream::Stderr;

/// The running binary, even if a package upgrade has replaced its file.
const PROGRAM: &str = "/proc/self/exe";
/// A process that outlasts SIGKILL for this long is blocked in the kernel.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Dropping it kills the process.
pub struct ChildProcess {
    process: Child,
    reports: Lines<BufReader<OwnedReadHalf>>,
    orders: OwnedWriteHalf,
    /// Takes the sockets that the peer port has accepted for the node.
    pub connections: Arc<UnixStream>,
    relay: AbortOnDropHandle<()>,
    /// The error with which the process has ended itself.
    last_error: Arc<Mutex<Option<String>>>,
}

impl ChildProcess {
    /// Secrets travel in the assignment, so they appear neither in the child's arguments nor in its environment.
    pub async fn spawn(assignment: &Assignment, logs_text: bool) -> io::Result<Self> {
        let (control, theirs) = std::os::unix::net::UnixStream::pair()?;
        let (connections, receiver) = UnixStream::pair()?;
        descriptor::send(control.as_fd(), receiver.as_fd())?;
        let mut command = Command::new(PROGRAM);
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"HOLDFAST_")) {
            command.env_remove(name);
        }
        // In a process group of its own, the child does not get Ctrl-C before the gateway has finished its requests.
        command.arg0("holdfast").args([COMMAND, &assignment.node]).process_group(0).kill_on_drop(true);
        let mut process = command.stdin(OwnedFd::from(theirs)).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let (log, last_error) = (process.stderr.take().expect("it is piped"), Arc::default());
        let relay = tokio::spawn(relay(log, assignment.node.clone(), logs_text, Arc::clone(&last_error)));
        control.set_nonblocking(true)?;
        let (reports, orders) = UnixStream::from_std(control)?.into_split();
        let mut child = Self {
            process,
            reports: BufReader::new(reports).lines(),
            orders,
            connections: Arc::new(connections),
            relay: AbortOnDropHandle::new(relay),
            last_error,
        };
        child.send(assignment).await?;
        Ok(child)
    }

    pub async fn send(&mut self, message: &(impl Serialize + Sync)) -> io::Result<()> {
        self.orders.write_all(&message::line(message)?).await
    }

    /// The next report; `None` when the process has ended. Cancel safe.
    pub async fn report(&mut self) -> Option<Report> {
        serde_json::from_str(&self.reports.next_line().await.ok()??).ok()
    }

    /// Asks for a graceful shutdown, and waits for it for at most `within`.
    pub async fn terminate(&mut self, within: Duration) {
        let pid = self.process.id().and_then(|pid| Pid::from_raw(pid as i32));
        if pid.is_some_and(|pid| kill_process(pid, Signal::TERM).is_ok()) {
            // The child would block on a full socket.
            let _ = timeout(within, async { while self.report().await.is_some() {} }).await;
        }
    }

    /// Kills the process unless it has ended, and returns why it has ended, if that is known.
    pub async fn finish(&mut self) -> Option<String> {
        // This fails only if the process has ended.
        let _ = self.process.start_kill();
        let status = timeout(EXIT_TIMEOUT, self.process.wait()).await.ok().and_then(Result::ok);
        if status.is_some() {
            let _ = timeout(EXIT_TIMEOUT, &mut self.relay).await;
        }
        let last_error = self.last_error.lock().take();
        last_error.or(status.map(|status| match (status.signal(), status.code()) {
            (Some(signal), _) => format!("the node's process was killed by signal {signal}"),
            (None, code) => format!("the node's process exited with status {}", code.unwrap_or_default()),
        }))
    }

    /// The error with which the process has tried to end itself.
    pub fn last_error(&self) -> Option<String> {
        self.last_error.lock().clone()
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.process.try_wait(), Ok(None))
    }
}

/// Copies the child's log to this process's, with the name of the node in each line.
async fn relay(log: ChildStderr, node: String, is_text: bool, last_error: Arc<Mutex<Option<String>>>) {
    let mut lines = BufReader::new(log).split(b'\n');
    while let Ok(Some(line)) = lines.next_segment().await {
        let line = String::from_utf8_lossy(&line);
        // A closed log must not stop the nodes.
        if let Some(error) = line.strip_prefix(ERROR_PREFIX) {
            last_error.lock().get_or_insert_with(|| error.to_owned());
        } else if is_text {
            let _ = Stderr.try_lines(&format!("{node}: {line}\n"));
        } else if let Some(fields) = line.strip_prefix('{') {
            let _ = Stderr.try_json(format_args!("{{\"process\":\"{node}\",{fields}"));
        } else {
            tracing::error!(process = node, "{line}");
        }
    }
}
