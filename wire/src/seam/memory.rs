//! A network inside one process, for tests: hosts that listen, connect, and can be cut off from one another.

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::{mpsc, watch};
use tokio_util::task::AbortOnDropHandle;

use super::net::{Connection, Listener, Net};

/// Buffer size for each direction of a connection, in bytes.
const IN_FLIGHT: usize = 256 << 10;

/// The network. Cheap to clone; all clones are one network.
#[derive(Clone, Default)]
pub struct MemoryNet {
    shared: Arc<MemoryNetShared>,
}

#[derive(Default)]
struct MemoryNetShared {
    listeners: Mutex<HashMap<String, mpsc::UnboundedSender<AcceptedStream>>>,
    /// Directed pairs of hosts whose bytes are held back.
    cut: watch::Sender<HashSet<(String, String)>>,
    pumps: Mutex<Vec<Pump>>,
    routes: Mutex<HashMap<(String, String), SharedRoute>>,
}

/// One direction between two hosts.
#[derive(Default)]
struct Route {
    bytes: u64,
    connections: u64,
    delay: Duration,
}

struct Pump {
    hosts: (String, String),
    _task: AbortOnDropHandle<()>,
}

type SharedRoute = Arc<Mutex<Route>>;
type AcceptedStream = (DuplexStream, SocketAddr);

impl MemoryNet {
    /// The network as `host` sees it. Addresses are `HOST:PORT`.
    pub fn host(&self, host: &str) -> Arc<dyn Net> {
        Arc::new(HostNet { net: self.clone(), host: host.to_owned() })
    }

    /// Holds back everything between two hosts, both ways, as a cut cable does; nothing is lost or reset.
    pub fn cut(&self, a: &str, b: &str) {
        self.shared.cut.send_modify(|cut| {
            cut.insert((a.to_owned(), b.to_owned()));
            cut.insert((b.to_owned(), a.to_owned()));
        });
    }

    /// Undoes [`cut`](Self::cut).
    pub fn heal(&self, a: &str, b: &str) {
        self.shared.cut.send_modify(|cut| {
            cut.remove(&(a.to_owned(), b.to_owned()));
            cut.remove(&(b.to_owned(), a.to_owned()));
        });
    }

    /// Breaks every connection of `host` and removes its listeners, as if its process had died.
    pub fn kill(&self, host: &str) {
        self.shared.listeners.lock().retain(|address, _| host_of(address) != host);
        self.shared.pumps.lock().retain(|pump| pump.hosts.0 != host && pump.hosts.1 != host);
    }

    /// Makes every piece of up to 64 KiB on each connection from one host to another take `delay`.
    pub fn slow_down(&self, from: &str, to: &str, delay: Duration) {
        self.route(from, to).lock().delay = delay;
    }

    /// The number of bytes that all hosts have sent so far.
    pub fn bytes_sent(&self) -> u64 {
        self.shared.routes.lock().values().map(|route| route.lock().bytes).sum()
    }

    /// The number of connections that a host has opened so far.
    pub fn connections_from(&self, host: &str) -> u64 {
        let routes = self.shared.routes.lock();
        routes.iter().filter(|((from, _), _)| from == host).map(|(_, route)| route.lock().connections).sum()
    }

    fn route(&self, from: &str, to: &str) -> SharedRoute {
        self.shared.routes.lock().entry((from.to_owned(), to.to_owned())).or_default().clone()
    }
}

fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

struct HostNet {
    net: MemoryNet,
    host: String,
}

impl Net for HostNet {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async move {
            let (from, to) = (self.host.clone(), host_of(address).to_owned());
            let mut cut = self.net.shared.cut.subscribe();
            // A connection attempt over a cut cable hangs until the caller's deadline.
            let _ = cut.wait_for(|cut| !cut.contains(&(from.clone(), to.clone()))).await;
            let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
            let listener = self.net.shared.listeners.lock().get(address).cloned().ok_or_else(refused)?;
            let ((near, near_inner), (far, far_inner)) = (duplex(IN_FLIGHT), duplex(IN_FLIGHT));
            listener.send((far, SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))).map_err(|_| refused())?;
            let (near_read, near_write) = split(near_inner);
            let (far_read, far_write) = split(far_inner);
            self.net.route(&from, &to).lock().connections += 1;
            let mut pumps = self.net.shared.pumps.lock();
            for (hosts, read, write) in
                [((from.clone(), to.clone()), near_read, far_write), ((to.clone(), from.clone()), far_read, near_write)]
            {
                let pumping = pump(hosts.clone(), self.net.route(&hosts.0, &hosts.1), cut.clone(), read, write);
                pumps.push(Pump { hosts, _task: AbortOnDropHandle::new(tokio::spawn(pumping)) });
            }
            Ok(Box::new(near) as Box<dyn Connection>)
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let (sender, accepted) = mpsc::unbounded_channel();
            let mut listeners = self.net.shared.listeners.lock();
            if listeners.get(address).is_some_and(|listener| !listener.is_closed()) {
                return Err(io::ErrorKind::AddrInUse.into());
            }
            listeners.insert(address.to_owned(), sender);
            Ok(Box::new(MemoryListener(tokio::sync::Mutex::new(accepted))) as Box<dyn Listener>)
        })
    }
}

async fn pump(
    hosts: (String, String),
    route: SharedRoute,
    mut cut: watch::Receiver<HashSet<(String, String)>>,
    mut read: ReadHalf<DuplexStream>,
    mut write: WriteHalf<DuplexStream>,
) {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let count = match read.read(&mut buffer).await {
            Ok(0) | Err(_) => break,
            Ok(count) => count,
        };
        route.lock().bytes += count as u64;
        let delay = route.lock().delay;
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }

        if cut.wait_for(|cut| !cut.contains(&hosts)).await.is_err() || write.write_all(&buffer[..count]).await.is_err()
        {
            break;
        }
    }
    // The other side may be gone already.
    let _ = write.shutdown().await;
}

struct MemoryListener(tokio::sync::Mutex<mpsc::UnboundedReceiver<AcceptedStream>>);

impl Listener for MemoryListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Connection>, SocketAddr)>> {
        Box::pin(async move {
            match self.0.lock().await.recv().await {
                Some((stream, from)) => Ok((Box::new(stream) as Box<dyn Connection>, from)),
                // The host was killed, so no more connections arrive.
                None => std::future::pending().await,
            }
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
