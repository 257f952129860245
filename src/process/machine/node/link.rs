//! A child's connection to its supervisor. The child ends when that does, however that happens.

use std::io::{self, BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_replica::watchdog::DiskWatchdog;
use holdfast_wire::seam::{Accepted, Listener, adopt};
use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::command::FAILED;
use crate::process::compose::Process;
use crate::process::machine::descriptor;
use crate::process::machine::message::{self, Assignment, Order, Report};

/// How often a starting node checks what it is waiting for.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub struct SupervisorLink {
    reporter: Reporter,
    orders: tokio::sync::Mutex<mpsc::UnboundedReceiver<Order>>,
    connections: OwnedFd,
    /// The watchdog that reports over this link, once it runs.
    pub watchdog: Option<Arc<DiskWatchdog>>,
}

impl SupervisorLink {
    /// Reads the assignment from standard input.
    pub fn connect() -> io::Result<(Self, Assignment)> {
        set_process_name();
        let control = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        let connections = descriptor::receive(control.as_fd())?;
        let mut lines = BufReader::new(control.try_clone()?).lines();
        let assignment = serde_json::from_str(&lines.next().ok_or(io::ErrorKind::UnexpectedEof)??)?;
        let (received, orders) = mpsc::unbounded_channel();
        let read = move || {
            for order in lines.map_while(|line| serde_json::from_str(&line.ok()?).ok()) {
                // Nobody takes orders any more while the node stops.
                let _ = received.send(order);
            }
            std::process::exit(FAILED.into());
        };
        std::thread::Builder::new().name("supervisor-link".to_owned()).spawn(read)?;
        let reporter = Reporter(Arc::new(Mutex::new(control)));
        Ok((Self { reporter, orders: orders.into(), connections, watchdog: None }, assignment))
    }

    pub(super) fn reporter(&self) -> Reporter {
        self.reporter.clone()
    }

    /// The node's share of the machine's peer port, which is bound to `address`.
    pub fn listener(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let socket = tokio::net::UnixStream::from_std(self.connections.try_clone()?.into())?;
        Ok(Box::new(PassedConnections { socket, address: address.parse().map_err(io::Error::other)? }))
    }

    /// Reports the node's startup, and carries out orders. Never returns.
    pub async fn serve(&self, process: &Process) {
        let starting = async {
            let mut reported = None;
            while reported.as_ref().is_none_or(|(waiting, _): &(Option<String>, bool)| waiting.is_some()) {
                let (waiting, is_member) = (process.waiting(), process.is_member());
                if reported.replace((waiting.clone(), is_member)) != reported {
                    self.reporter.send(&Report::Running { waiting, is_member });
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        let obeying = async {
            let mut orders = self.orders.lock().await;
            while let Some(order) = orders.recv().await {
                self.reporter.send(&match order {
                    Order::Metrics => Report::Metrics(process.metrics()),
                    Order::HandOver => process.hand_over().map(|()| Report::HandedOver).await,
                });
            }
        };
        tokio::join!(starting, obeying, std::future::pending::<()>());
    }
}

/// Sends reports from any thread.
#[derive(Clone)]
pub(super) struct Reporter(Arc<Mutex<UnixStream>>);

impl Reporter {
    pub fn send(&self, report: &Report) {
        // If the supervisor is gone, the thread that reads its orders ends the process.
        let _ = message::line(report).and_then(|line| self.0.lock().write_all(&line));
    }
}

struct PassedConnections {
    socket: tokio::net::UnixStream,
    address: SocketAddr,
}

impl Listener for PassedConnections {
    fn accept(&self) -> BoxFuture<'_, io::Result<Accepted>> {
        async {
            loop {
                let receive = || descriptor::receive(self.socket.as_fd());
                match adopt(self.socket.async_io(Interest::READABLE, receive).await?) {
                    // The client has given up in the meantime.
                    Err(error) if error.kind() == io::ErrorKind::NotConnected => {}
                    adopted => return adopted,
                }
            }
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

/// Names the process, which `ps` would show as `exe`.
fn set_process_name() {
    #[cfg(target_os = "linux")]
    // SAFETY: the name is NUL-terminated, and the kernel only reads it.
    unsafe {
        libc::prctl(libc::PR_SET_NAME, c"holdfast".as_ptr());
    }
}
