//! The S3 listener: accepts connections, applies the checks that s3s lacks, calls s3s, and drains on shutdown.
//!
//! ```text
//!  accept ─▶ connection ─▶ exchange: health · request id · gate · guard ─▶ s3s ─▶ finish: ids, error document
//!  (limits)  (time-outs)                                                (signature, access, handler)
//! ```
//!
//! [`Gateway::open`] adds listeners whose requests a [`Frontend`] handles, with the same limits and the same shutdown.
//!
//! Every task belongs to the [`Gateway`]: [`Gateway::stop`] lets requests in flight finish, and dropping it aborts
//! them.

mod activity;
mod bare;
mod body;
mod close_delimited;
mod completion;
mod connection;
mod cross_origin;
mod details;
mod document;
mod exchange;
mod failure;
mod frontend;
mod last_chunk;
mod listing_metadata;
mod minio;
mod minio_admin;
mod overload;
mod partner;
mod registry;
mod watch;

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::seam::{Clock, Listener, Scheduler, Seams};
use http::HeaderValue;
use hyper::rt::Executor;
use hyper_util::server::conn::auto;
use s3s::service::S3Service as Protocol;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::completion::ErrorCode;
pub use self::frontend::{Frontend, FrontendBody, S3Channel};
pub use self::minio_admin::MinioAdmin;
use self::registry::{ConnectionRegistry, Shortage};
use crate::access_log::AccessLog;
use crate::audit::Auditor;
use crate::auth::{AccessChecker, BucketSource, Keyring, RootKey};
use crate::feed::watch::WatchService;
use crate::form;
use crate::guard::host::{DomainError, Domains};
use crate::guard::refusal::RefusalCause;
use crate::guard::request_id::RequestIds;
use crate::limits::{AdmissionGate, Limits};
use crate::metrics::GatewayMetrics;
use crate::minio::{MinioDefaults, RESERVED_BUCKET};
use crate::policy::value::IpNetwork;
use crate::replicate::Replicator;
use crate::s3s::protocol;
use crate::sampling::Sampling;
use crate::sts::Sts;
use crate::sts::oidc::{self, OidcConfig, OidcNets};
use crate::xml::stored::ParsedDocuments;

/// The path of the readiness check on the S3 port.
pub const READY_PATH: &str = "/_health/ready";

/// A large body is read in pieces of up to this size. Each piece costs a system call, a wakeup of the hashing task and
/// a frame to each follower, whatever its length.
const BODY_PIECE: usize = 256 << 10;
/// The number of connections that may use such large read buffers. The buffers persist while a connection is idle and
/// are used for heads too, so further connections get smaller ones.
const LARGE_BUFFER_CONNECTIONS: u64 = 256;

/// Reports whether this process is ready, or why it is not.
pub type Readiness = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

/// The configuration of the S3 listener.
#[derive(Clone, Debug)]
pub struct GatewayConfig {
    /// `host:port` to listen on.
    pub listen: String,
    /// Domains under which `bucket.domain` names a bucket. Path style works under any name.
    pub domains: Vec<String>,
    /// The region that signatures must name.
    pub region: String,
    /// The root key, which has every permission.
    pub root: RootKey,
    /// The keys of all identities; with `None` only the root key exists.
    pub keyring: Option<Arc<Keyring>>,
    /// Whether the listener uses TLS.
    pub secure: bool,
    /// Proxies that are trusted to report a client's address and use of TLS.
    pub trusted_proxies: Vec<IpNetwork>,
    /// The OpenID Connect providers for web identities.
    pub oidc: Vec<OidcConfig>,
    /// The networks for reaching those providers; with `None` the default network is used, and only over HTTP.
    pub oidc_nets: Option<OidcNets>,
    /// Receives audit records of changes and denials.
    pub audit: Auditor,
    /// Concurrency limits, size limits and timeouts.
    pub limits: Limits,
    /// Which requests are logged.
    pub access_log: AccessLog,
    /// Which requests are traced.
    pub sampling: Sampling,
    /// While set, every request gets a 503, because the fault API simulates a crash of the process.
    pub closed: Arc<AtomicBool>,
    /// Set only if the program was started under the name `minio`.
    pub minio: Option<MinioDefaults>,
}

impl GatewayConfig {
    /// Listens on `listen`, in `us-east-1`, with path style and the default limits.
    pub fn new(listen: impl Into<String>, root: RootKey) -> Self {
        Self {
            listen: listen.into(),
            domains: Vec::new(),
            region: "us-east-1".to_owned(),
            root,
            keyring: None,
            secure: false,
            trusted_proxies: Vec::new(),
            oidc: Vec::new(),
            oidc_nets: None,
            audit: Auditor::default(),
            limits: Limits::default(),
            access_log: AccessLog::default(),
            sampling: Sampling::default(),
            closed: Arc::default(),
            minio: None,
        }
    }
}

/// The reason why a gateway fails to start.
#[derive(Debug, thiserror::Error)]
pub enum GatewayError {
    /// The address cannot be bound.
    #[error("cannot listen for S3 on {address}: {source}")]
    Listen {
        /// The configured address.
        address: String,
        source: io::Error,
    },
    /// A configured domain cannot be used.
    #[error("cannot use the configured domains: {0}")]
    Domain(#[from] DomainError),
    /// The region name is invalid.
    #[error("{0:?} is not a valid region name")]
    Region(String),
}

/// What all connections share.
struct GatewayShared {
    protocol: Protocol,
    access: AccessChecker,
    roomy: auto::Builder<TrackedExecutor>,
    crowded: auto::Builder<TrackedExecutor>,
    domains: Domains,
    buckets: Option<Arc<dyn BucketSource>>,
    limits: Limits,
    access_log: AccessLog,
    sampling: Sampling,
    gate: Arc<AdmissionGate>,
    /// Limits the requests that pull changes or listen for them.
    watchers: Arc<AdmissionGate>,
    watches: Option<Arc<WatchService>>,
    replicator: Option<Replicator>,
    crowd: ConnectionRegistry,
    /// One permit for each connection that may be open, across all listeners.
    places: Arc<Semaphore>,
    ids: RequestIds,
    forms: form::FormValidator,
    cors: ParsedDocuments<s3s::dto::CORSConfiguration>,
    minio_admin: OnceLock<Box<dyn MinioAdmin>>,
    region: HeaderValue,
    readiness: Readiness,
    closed: Arc<AtomicBool>,
    trusted_proxies: Vec<IpNetwork>,
    audit: Auditor,
    clock: Arc<dyn Clock>,
    metrics: Arc<GatewayMetrics>,
    root: RootKey,
    minio: Option<MinioDefaults>,
    /// Cancelled when the process has been ready for the first time.
    started: CancellationToken,
    /// Cancelled when the gateway keeps serving but directs clients to other gateways.
    leaving: CancellationToken,
    stop: CancellationToken,
    kill: CancellationToken,
}

impl GatewayShared {
    /// The HTTP server for the most recently opened connection.
    fn http(&self) -> &auto::Builder<TrackedExecutor> {
        if self.metrics.connections() <= LARGE_BUFFER_CONNECTIONS { &self.roomy } else { &self.crowded }
    }
}

/// The properties of a listener's connections.
#[derive(Clone)]
struct ListenerKind {
    /// Whether they use TLS.
    secure: bool,
    /// Their handler; `None` means S3.
    front: Option<Arc<dyn Frontend>>,
}

/// Runs hyper's own tasks (HTTP/2 streams) under the gateway's tracker.
#[derive(Clone)]
struct TrackedExecutor {
    tasks: TaskTracker,
    turns: Scheduler,
}

impl<F> Executor<F> for TrackedExecutor
where
    F: Future<Output: Send> + Send + 'static,
{
    fn execute(&self, task: F) {
        self.tasks.spawn(self.turns.light(task));
    }
}

/// A running S3 listener.
pub struct Gateway {
    address: SocketAddr,
    shared: Arc<GatewayShared>,
    tasks: TaskTracker,
    turns: Scheduler,
    leaving: CancellationToken,
    stop: CancellationToken,
    kill: CancellationToken,
}

impl Gateway {
    /// Binds the address and serves `s3` until stopped. When an anonymous request is denied, `buckets` is used to check
    /// whether the bucket exists; without it the error is always `AccessDenied`.
    pub async fn start(
        config: GatewayConfig,
        seams: Seams,
        s3: impl s3s::S3,
        buckets: Option<Arc<dyn BucketSource>>,
        readiness: Readiness,
        metrics: Arc<GatewayMetrics>,
    ) -> Result<Self, GatewayError> {
        let domains = Domains::new(&config.domains)?.reserving(config.minio.as_ref().map(|_| RESERVED_BUCKET));
        let any_region = config.minio.as_ref().is_some_and(|minio| minio.any_region);
        let keyring = config.keyring.clone().unwrap_or_else(|| {
            Arc::new(Keyring::new(config.root.clone(), &ClusterSecret::new(""), seams.clock.clone(), None))
        });
        let nets = config.oidc_nets.clone().unwrap_or_else(|| OidcNets {
            plain: seams.net.clone(),
            https: None,
            key_files: None,
        });
        let providers = config.oidc.iter().map(|oidc| oidc::OidcProvider::new(oidc.clone(), nets.clone())).collect();
        let access = AccessChecker::new(keyring.clone(), buckets.clone(), config.region.clone());
        let parts = protocol::ProtocolConfig {
            region: config.region.clone(),
            domains: domains.clone(),
            sts: Sts::new(keyring.clone(), seams.random.clone(), providers, config.region.clone()),
            keyring: keyring.clone(),
            access: access.clone(),
        };
        let protocol = parts.build(s3).ok_or_else(|| GatewayError::Region(config.region.clone()))?;
        let unbound = |source| GatewayError::Listen { address: config.listen.clone(), source };
        let listener = seams.net.listen(&config.listen).await.map_err(unbound)?;
        let address = listener.local_addr().map_err(unbound)?;

        let (stop, kill, tasks) = (CancellationToken::new(), CancellationToken::new(), TaskTracker::new());
        let leaving = CancellationToken::new();
        let executor = TrackedExecutor { tasks: tasks.clone(), turns: seams.turns.clone() };
        let watches = buckets.as_ref().and_then(|buckets| buckets.feeds()).map(|source| {
            Arc::new(WatchService::new(
                source,
                access.clone(),
                config.region.clone(),
                seams.clock.clone(),
                stop.clone(),
            ))
        });
        let watchers = Limits { max_in_flight: config.limits.max_watchers(), ..config.limits.clone() };
        let shared = Arc::new(GatewayShared {
            protocol,
            access,
            roomy: http(&config.limits, &executor, BODY_PIECE),
            crowded: http(&config.limits, &executor, 0),
            domains,
            replicator: buckets.as_ref().and_then(|buckets| buckets.replication()),
            buckets,
            gate: Arc::new(AdmissionGate::new(&config.limits)),
            watchers: Arc::new(AdmissionGate::new(&watchers)),
            watches,
            crowd: ConnectionRegistry::new(config.limits.shed_after),
            places: Arc::new(Semaphore::new(config.limits.max_connections)),
            ids: RequestIds::new(seams.random.as_ref()),
            minio_admin: OnceLock::new(),
            cors: ParsedDocuments::new(holdfast_wire::configuration::Document::Cors),
            forms: form::FormValidator {
                keyring: keyring.clone(),
                clock: seams.clock.clone(),
                random: seams.random.clone(),
                region: (!any_region).then(|| config.region.clone()),
                version_2: config.minio.is_some(),
            },
            region: HeaderValue::try_from(&config.region).map_err(|_| GatewayError::Region(config.region.clone()))?,
            readiness,
            closed: config.closed.clone(),
            trusted_proxies: config.trusted_proxies.clone(),
            audit: config.audit.clone(),
            clock: seams.clock.clone(),
            metrics,
            root: config.root,
            minio: config.minio,
            started: CancellationToken::new(),
            leaving: leaving.clone(),
            stop: stop.clone(),
            kill: kill.clone(),
            limits: config.limits,
            access_log: config.access_log,
            sampling: config.sampling,
        });
        tasks.spawn(stop.clone().run_until_cancelled_owned(keyring.watch()));
        let gateway = Self { address, shared, tasks, turns: seams.turns, leaving, stop, kill };
        gateway.accept(listener, ListenerKind { secure: config.secure, front: None });
        tracing::info!(%address, "listening for S3");
        Ok(gateway)
    }

    /// The address it listens on (the port is known even when 0 was asked for).
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Serves another listener with `front`, with or without TLS, until the gateway is stopped.
    pub fn open(&self, listener: Box<dyn Listener>, secure: bool, front: Arc<dyn Frontend>) {
        self.accept(listener, ListenerKind { secure, front: Some(front) });
    }

    /// Serves S3 on another listener too.
    pub fn also_listen(&self, listener: Box<dyn Listener>, secure: bool) {
        self.accept(listener, ListenerKind { secure, front: None });
    }

    /// Records that the process has finished starting. MinIO's health endpoints fail until then.
    pub fn started(&self) {
        self.shared.started.cancel();
    }

    /// Answers MinIO's admin API on the S3 port with `handler`. Only the first call has an effect.
    pub fn serve_minio_admin(&self, handler: impl MinioAdmin) {
        self.shared.minio_admin.get_or_init(|| Box::new(handler));
    }

    fn accept(&self, listener: Box<dyn Listener>, entry: ListenerKind) {
        let executor = TrackedExecutor { tasks: self.tasks.clone(), turns: self.turns.clone() };
        self.tasks.spawn(accept(self.shared.clone(), entry, listener, executor));
    }

    /// Reports not ready from now on, but keeps serving. Load balancers stop sending traffic, and every HTTP/1 client
    /// is asked to open a new connection for its next request, which may reach another gateway.
    pub fn leave(&self) {
        self.leaving.cancel();
    }

    /// Stops accepting connections, lets requests in flight finish within the drain timeout, then closes the remaining
    /// connections.
    pub async fn stop(self) {
        self.leave();
        self.stop.cancel();
        self.tasks.close();
        if tokio::time::timeout(self.shared.limits.drain_timeout, self.tasks.wait()).await.is_err() {
            tracing::warn!(
                connections = self.tasks.len(),
                "requests did not finish before the shutdown timeout; closing their connections"
            );
            self.kill.cancel();
            self.tasks.wait().await;
        }
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.stop.cancel();
        self.kill.cancel();
    }
}

/// An HTTP server that reads up to `piece` bytes at a time. Oversized heads hit our own smaller limit first and get an
/// S3 error; those that exceed the buffer are rejected unread.
fn http(limits: &Limits, executor: &TrackedExecutor, piece: usize) -> auto::Builder<TrackedExecutor> {
    let mut builder = auto::Builder::new(executor.clone());
    builder.http1().max_buf_size(piece.max(4 * limits.max_header_bytes).max(64 << 10)).half_close(false);
    builder
        .http2()
        .max_concurrent_streams(128)
        .max_header_list_size(u32::try_from(limits.max_header_bytes).unwrap_or(u32::MAX));
    builder
}

async fn accept(
    shared: Arc<GatewayShared>,
    entry: ListenerKind,
    listener: Box<dyn Listener>,
    executor: TrackedExecutor,
) {
    let surplus = Arc::new(Semaphore::new(overload::CONCURRENCY));
    let take = |stream, from| {
        let (shared, entry) = (shared.clone(), entry.clone());
        if let Ok(place) = shared.places.clone().try_acquire_owned() {
            return executor.execute(connection::serve(shared, entry, (stream, from), place));
        }
        match surplus.clone().try_acquire_owned() {
            Ok(waiting) if shared.crowd.shed_one(Shortage::Connections) => executor.execute(async move {
                if let Ok(place) = shared.places.clone().acquire_owned().await {
                    drop(waiting);
                    connection::serve(shared, entry, (stream, from), place).await;
                }
            }),
            Ok(waiting) => {
                shared.metrics.refused(RefusalCause::Connections);
                executor.tasks.spawn(overload::reject_overloaded(shared, stream, waiting));
            }
            Err(_) => shared.metrics.refused(RefusalCause::Connections),
        }
    };
    loop {
        let accepted = tokio::select! {
            biased;
            () = shared.stop.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, from)) => take(stream, from),
            Err(error) => {
                // Most likely out of file descriptors. Closing connections will free some.
                tracing::warn!(%error, "failed to accept a connection; will retry");
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            }
        }
    }
    // The kernel has already accepted these connections, so their clients consider themselves connected.
    while let Some(Ok((stream, from))) = listener.accepted() {
        take(stream, from);
    }
}

#[cfg(test)]
mod tests;
