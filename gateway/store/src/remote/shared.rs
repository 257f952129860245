//! The networks, limits and timeouts that all remotes of a process share.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway_protocol::limits::{AdmissionGate, Limits};
use holdfast_wire::seam::{Clock, Connection, Net, Scheduler};

/// How long a remote may be silent before the head of its response, or within a document.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout of requests for which the remote may have to copy gigabytes.
pub const LONG_RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);

/// How long a live remote may take to store a buffered body. Holdfast lets a write wait for its disks for up to 50 s,
/// and then fails it after at most 100 s without progress.
pub(super) const BUFFERED_WRITE_TIMEOUT: Duration = Duration::from_secs(160);

/// Provides the networks for connecting to remotes.
pub trait RemoteNets: Send + Sync + 'static {
    fn plain(&self) -> Arc<dyn Net>;

    /// Returns a network with TLS. `ca` is a CA bundle (PEM) that replaces the system's trust store.
    ///
    /// # Errors
    /// Returns a message if there is no usable CA.
    fn secure(&self, ca: Option<&str>) -> Result<Arc<dyn Net>, String>;

    /// Like [`secure`](Self::secure), for clients that cannot leave the handshake to the network.
    fn tls(&self, _ca: Option<&str>) -> Result<Arc<dyn TlsClient>, String> {
        Err("this network has no TLS".to_owned())
    }
}

/// One network, without TLS.
pub struct PlainNets(pub Arc<dyn Net>);

impl RemoteNets for PlainNets {
    fn plain(&self) -> Arc<dyn Net> {
        self.0.clone()
    }

    fn secure(&self, _: Option<&str>) -> Result<Arc<dyn Net>, String> {
        Err("this network has no TLS".to_owned())
    }
}

/// The parts of a network with TLS.
#[async_trait::async_trait]
pub trait TlsClient: Send + Sync + 'static {
    /// The network beneath TLS, which includes the proxy.
    fn transport(&self) -> Arc<dyn Net>;

    /// Starts TLS on a connection to `address`, for a protocol that begins in plain text.
    async fn upgrade(&self, address: &str, stream: Box<dyn Connection>) -> io::Result<Box<dyn Connection>>;
}

pub struct RemoteShared {
    nets: Arc<dyn RemoteNets>,
    clock: Arc<dyn Clock>,
    pub(super) scheduler: Scheduler,
    pub(super) limits: Limits,
    /// Limits the requests in flight to all remotes together.
    pub(super) requests: Arc<AdmissionGate>,
    /// Limits the memory that their responses pin.
    pub(super) memory: Arc<AdmissionGate>,
    pub(super) read_timeout: Duration,
}

impl RemoteShared {
    /// All remotes together may use half of `limits`.
    pub fn new(nets: Arc<dyn RemoteNets>, clock: Arc<dyn Clock>, scheduler: Scheduler, limits: Limits) -> Self {
        let requests = Limits { max_in_flight: (limits.max_in_flight / 2).max(1), ..limits.clone() };
        let memory = Limits {
            max_in_flight: u64::MAX,
            max_in_flight_bytes: (limits.max_in_flight_bytes / 2).max(limits.body_window * 4),
            ..limits.clone()
        };
        let (requests, memory) = (Arc::new(AdmissionGate::new(&requests)), Arc::new(AdmissionGate::new(&memory)));
        Self { nets, clock, scheduler, requests, memory, limits, read_timeout: RESPONSE_TIMEOUT }
    }

    /// Sets the time that a read may take until the head of its response, including retries.
    pub fn with_read_timeout(self, read_timeout: Duration) -> Self {
        Self { read_timeout, ..self }
    }

    /// The number of requests that may be in flight to one remote.
    pub fn requests_per_remote(&self) -> u64 {
        (self.limits.max_in_flight / 4).max(1)
    }

    pub fn nets(&self) -> &dyn RemoteNets {
        &*self.nets
    }

    /// The time in Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.clock.unix_millis()
    }
}
