//! A replica process: its data directory, its groups, and the tasks that keep them.

mod audit;
mod bootstrap;
mod clock;
mod cluster_mismatch;
mod config;
pub mod faults;
pub mod format;
mod frozen;
mod host;
mod host_factory;
mod identity;
mod leave;
mod load;
mod log_start;
mod restore;
mod rollback;
mod salvage;
mod stamp;
pub mod usage;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use holdfast_cluster::membership::Membership;
use holdfast_cluster::router::{Router, RouterOptions};
use holdfast_wire::error::CallError;
use holdfast_wire::fault::{FAULT, FaultResponse};
use holdfast_wire::handshake;
use holdfast_wire::heartbeat::{GroupStatus, Heartbeat};
use holdfast_wire::id::{ClusterId, GroupId};
use holdfast_wire::request::Request;
use holdfast_wire::seam::Seams;
use holdfast_wire::service::{Body, Service, ServiceResponse};
use holdfast_wire::split::SplitRequest;
use holdfast_wire::transport::{self, Client, HEARTBEATS, IdentityProvider, PeerHandler, serve_heartbeats};
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::blob::BlobError;
use crate::file::{self, Files};
use crate::index::engine::Engine;
use crate::log::{LogError, LogOptions};
use crate::task::invite::INVITE;
use crate::task::split;

pub use audit::SplitStep;
pub use cluster_mismatch::ClusterMismatch;
pub use config::{Bootstrap, NodeConfig};
pub(crate) use host::witness::MARKS;
pub use host::{Host, NodeMetrics};
pub use identity::{FormerGroup, IdentityError, InitialLayout, NodeIdentity};
pub use restore::{Restore, RestoreError};
pub use salvage::{LostObject, Salvage, SalvageError, SurvivingData, SurvivingGroup};
pub use stamp::Hello;

use bootstrap::{BEGIN, BOOTSTRAP_PATH, HELLO};
use faults::FaultInjector;
use format::{Format, FormatError};
use host_factory::{HostFactory, open};
use stamp::IdentityStamp;

/// How often a node that is crashed by order says so.
const LAST_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);

/// Why a node does not start. Each text says what to do.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The peer port.
    #[error("cannot listen for peers on {address}: {source}")]
    Listen {
        /// Where.
        address: String,
        /// Why.
        source: std::io::Error,
    },
    /// The data directory.
    #[error("data directory {path}: {source}")]
    Data {
        /// Which.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// Its form.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The stamp.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The peers are another cluster's.
    #[error(transparent)]
    Stray(#[from] ClusterMismatch),
    /// A peer has found the data directory to be older than what this node had acknowledged.
    #[error("{0}")]
    RolledBack(String),
    /// The log.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The blobs.
    #[error(transparent)]
    Blobs(#[from] BlobError),
}

/// A running node. [`stop`](Self::stop) ends it in order; dropping it ends its tasks.
pub struct Node {
    inner: Arc<NodeInner>,
    membership: Arc<Membership>,
    tasks: TaskTracker,
    stop: CancellationToken,
    serving: CancellationToken,
    local_address: String,
}

/// What the peer port and the local gateway talk to, from the first moment on.
struct NodeInner {
    stamp: Arc<IdentityStamp>,
    host: RwLock<Option<Arc<Host>>>,
    failed: watch::Sender<Option<String>>,
    faults: Option<Arc<FaultInjector>>,
    /// What a crashed node goes on to tell of itself.
    last_heartbeat: RwLock<Option<Heartbeat>>,
}

impl Node {
    /// Opens the data directory and the peer port, and goes on in the background: founding or joining a cluster,
    /// starting groups. Until then requests are answered with [`CallError::Unavailable`].
    pub fn start(
        config: NodeConfig,
        seams: Seams,
        files: Arc<dyn Files>,
        engine: Arc<dyn Engine>,
    ) -> BoxFuture<'static, Result<Self, NodeError>> {
        // Boxed, or all that a node does is compiled anew in every crate that starts one.
        Self::starting(config, seams, files, engine).boxed()
    }

    async fn starting(
        config: NodeConfig,
        seams: Seams,
        files: Arc<dyn Files>,
        engine: Arc<dyn Engine>,
    ) -> Result<Self, NodeError> {
        let data_error = |source| NodeError::Data { path: config.data.clone(), source };
        let (mut seams, mut files) = (seams, files);
        if let Some(faults) = &config.faults {
            tracing::warn!(
                name = config.name,
                "FAULT INJECTION IS ENABLED: whoever may use the admin API can crash this node"
            );
            (seams.net, files) = (faults.net(seams.net), faults.files(files));
        }
        files.create_dir_all(&config.data).map_err(data_error)?;
        let format = Arc::new(Format::open(files.clone(), config.data.clone(), config.secret.clone())?);
        let stamp = Arc::new(IdentityStamp::load(files.clone(), &config)?);
        if let Some(identity) = stamp.identity()
            && let Some(reason) = rollback::recorded(&*files, &config.data, &identity).map_err(data_error)?
        {
            return Err(NodeError::RolledBack(reason));
        }
        let salt = log_salt(&*files, &config, &seams).map_err(data_error)?;
        let config = NodeConfig { log: LogOptions { salt, ..config.log }, ..config };
        let (log, blobs) = open(&config, &seams, &files).await?;
        let listener = seams
            .net
            .listen(&config.listen)
            .await
            .map_err(|source| NodeError::Listen { address: config.listen.clone(), source })?;
        let local_address = listener.local_addr().map_or_else(|_| config.listen.clone(), |addr| addr.to_string());

        let (failed, _) = watch::channel(None);
        let inner = Arc::new(NodeInner {
            stamp,
            host: RwLock::new(None),
            failed,
            faults: config.faults.clone(),
            last_heartbeat: RwLock::default(),
        });
        let (tasks, stop, serving) = (TaskTracker::new(), CancellationToken::new(), CancellationToken::new());
        tasks.spawn(transport::serve(
            listener,
            seams.clone(),
            config.secret.clone(),
            inner.clone(),
            inner.clone(),
            serving.clone(),
        ));
        // The peer port is open already, so that members which start at the same time find each other.
        let refused = serving.clone().drop_guard();
        cluster_mismatch::check(&inner.stamp, &config, &seams, &engine).await?;
        refused.disarm();
        let client = Client::new(seams.clone(), config.secret.clone());
        let others = config.peers.iter().filter(|(name, _)| *name != config.name);
        let seeds = others.map(|(_, address)| address.clone()).collect();
        // With connections of its own, so that Raft's messages queue behind no client's.
        let dial = Client::new(seams.clone(), config.secret.clone());
        let membership = Membership::start(dial, Some(inner.clone()), seeds, seams.clone());
        let router = Router::new(membership.clone(), seams.clone(), RouterOptions::default());
        let lives = HostFactory {
            inner: inner.clone(),
            router,
            config,
            seams,
            files,
            format,
            engine,
            client,
            tasks: tasks.clone(),
        };
        let (living, stopped) = (lives.run(log, blobs, stop.clone()), stop.clone());
        tasks.spawn(async move { stopped.run_until_cancelled_owned(living).await });
        Ok(Self { inner, membership, tasks, stop, serving, local_address })
    }

    /// The replica as a service, without a socket between.
    pub fn service(&self) -> Arc<dyn Service> {
        self.inner.clone()
    }

    /// The cluster as this node hears it; the other parts of its process need not listen themselves.
    pub fn membership(&self) -> &Arc<Membership> {
        &self.membership
    }

    /// The peer port's address.
    pub fn local_address(&self) -> &str {
        &self.local_address
    }

    /// The node's numbers, once it has an identity.
    pub fn metrics(&self) -> Option<NodeMetrics> {
        self.inner.host().ok().map(|host| host.metrics())
    }

    /// As [`metrics`](Self::metrics), for those who do not hold the node.
    pub fn meter(&self) -> impl Fn() -> Option<NodeMetrics> + Send + Sync + use<> {
        let inner = self.inner.clone();
        move || inner.host().ok().map(|host| host.metrics())
    }

    /// Why it is not ready to serve, if it is not.
    pub fn not_ready(&self) -> Option<String> {
        match self.inner.host() {
            Ok(host) => host.not_ready(),
            Err(_) => self.waiting()().or_else(|| Some("starting".to_owned())),
        }
    }

    /// For whom it waits before it can start, and why; for those who do not hold the node.
    pub fn waiting(&self) -> impl Fn() -> Option<String> + Send + Sync + use<> {
        let inner = self.inner.clone();
        move || inner.stamp.waiting()
    }

    /// Resolves with the reason once the node cannot go on: the process must end at once.
    pub async fn failed(&self) -> String {
        self.failure().await
    }

    /// As [`failed`](Self::failed), for those who do not hold the node.
    pub fn failure(&self) -> impl Future<Output = String> + Send + use<> {
        let mut failed = self.inner.failed.subscribe();
        async move {
            let reason = failed.wait_for(Option::is_some).await.map(|reason| reason.clone());
            match reason {
                Ok(reason) => reason.unwrap_or_default(),
                Err(_) => std::future::pending().await,
            }
        }
    }

    /// Its groups as they are, for those who watch from outside.
    pub fn statuses(&self) -> Vec<GroupStatus> {
        self.inner.host().map(|host| host.statuses()).unwrap_or_default()
    }

    /// Has a shard split, if this node leads root.
    pub fn split(&self, shard: GroupId) -> impl Future<Output = Result<(), String>> + Send + use<> {
        let host = self.inner.host();
        async move {
            let host = host.map_err(|error| error.to_string())?;
            let begun =
                split::order(&host, SplitRequest { shard, dry_run: false }).await.map_err(|error| error.to_string())?;
            begun.map(drop).map_err(|refusal| refusal.to_string())
        }
    }

    /// Says that it is about to stop, and gives its leaderships away; requests are answered all the same. At most two
    /// seconds.
    pub async fn hand_over(&self) {
        if let Ok(host) = self.inner.host() {
            host.hand_over().await;
        }
    }

    /// Hands over what leaderships it has still, stops its groups and the peer port.
    pub async fn stop(self) {
        self.hand_over().await;
        let host = self.inner.host().ok();
        self.stop.cancel();
        if let Some(host) = &host {
            host.stop().await;
        }
        self.membership.stop().await;
        self.serving.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stop.cancel();
        self.serving.cancel();
        self.membership.close();
        // The host reaches itself through its router.
        *self.inner.host.write() = None;
    }
}

/// A random number that the log's checksums depend on, so that no client can make its bytes look like a record. Drawn
/// once for a data directory, before there is a log.
fn log_salt(files: &dyn Files, config: &NodeConfig, seams: &Seams) -> std::io::Result<u64> {
    let path = config.data.join("log.salt");
    match file::read(files, &path)?.as_deref().map(<[u8; 8]>::try_from) {
        Some(Ok(salt)) => Ok(u64::from_le_bytes(salt)),
        Some(Err(_)) => Err(std::io::Error::new(
            std::io::ErrorKind::InvalidData,
            "log.salt is damaged; to replace this node, empty its data directory and start it",
        )),
        None => {
            let salt = seams.random.next_u64();
            file::replace(files, &path, &salt.to_le_bytes())?;
            Ok(salt)
        }
    }
}

impl NodeInner {
    fn host(&self) -> Result<Arc<Host>, CallError> {
        let starting = || CallError::Unavailable { reason: "the node has no cluster yet".to_owned() };
        self.host.read().clone().ok_or_else(starting)
    }

    fn answer(&self, request: Request, body: Body) -> BoxFuture<'static, ServiceResponse> {
        match self.host() {
            Ok(host) => crate::service::call(host, request, body).boxed(),
            Err(error) => futures::future::ready(Err(error)).boxed(),
        }
    }

    fn answer_peer(
        &self,
        path: &str,
        head: Bytes,
        payload: Body,
    ) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
        let early = match path {
            HELLO => Some(Ok(transport::encode(&self.stamp.hello()))),
            BOOTSTRAP_PATH => {
                Some(transport::decode(&head).and_then(|offer| self.stamp.found(offer)).map(|()| Bytes::new()))
            }
            BEGIN => Some(self.stamp.begin().map(|()| Bytes::new())),
            INVITE => Some(transport::decode(&head).map(|address| self.invited_by(address)).map(|()| Bytes::new())),
            _ => None,
        };
        if let Some(answer) = early {
            return futures::future::ready(answer.map(|head| (head, Body::empty()))).boxed();
        }
        match self.host() {
            Ok(host) => crate::service::handle_peer(host, path, head, payload),
            Err(error) => futures::future::ready(Err(error)).boxed(),
        }
    }

    /// A node with an identity needs the address too if none of its `peers` is a running member any more.
    fn invited_by(&self, address: String) {
        match self.host() {
            Ok(host) => host.router().membership().listen_to(&address),
            Err(_) => self.stamp.invited_by(address),
        }
    }

    fn fault(&self, head: Bytes) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
        let faults = self.faults.clone();
        async move {
            let order = transport::decode(&head)?;
            let answer = match faults {
                Some(faults) => faults.obey(order).await?,
                None => {
                    tracing::warn!(?order, "an order of the fault API was refused: this node was not started for it");
                    FaultResponse::Refused
                }
            };
            Ok((transport::encode(&answer), Body::empty()))
        }
        .boxed()
    }
}

impl IdentityProvider for NodeInner {
    fn identity(&self) -> handshake::PeerIdentity {
        self.stamp.identity().map(|identity| identity.handshake()).unwrap_or_default()
    }

    fn called_by(&self, cluster: ClusterId) {
        self.stamp.called_by(cluster);
    }
}

impl Service for NodeInner {
    fn call(&self, request: Request, body: Body) -> BoxFuture<'static, ServiceResponse> {
        let Some(faults) = &self.faults else { return self.answer(request, body) };
        match faults.life() {
            Ok(life) => until(life, self.answer(request, body)).boxed(),
            Err(error) => futures::future::ready(Err(error)).boxed(),
        }
    }

    fn heartbeats(&self) -> BoxStream<'static, Heartbeat> {
        if let Some(faults) = self.faults.as_ref().filter(|faults| faults.life().is_err()) {
            let Some(last_heartbeat) = self.last_heartbeat.read().clone() else {
                return Box::pin(futures::stream::empty());
            };
            let again = futures::stream::unfold(last_heartbeat, |last_heartbeat| async move {
                tokio::time::sleep(LAST_HEARTBEAT_INTERVAL).await;
                Some((last_heartbeat.clone(), last_heartbeat))
            });
            let first = self.last_heartbeat.read().clone();
            return futures::stream::iter(first).chain(again).take_until(Box::pin(faults.risen())).boxed();
        }
        match self.host() {
            Ok(host) => host.heartbeats(),
            Err(_) => Box::pin(futures::stream::empty()),
        }
    }
}

impl PeerHandler for NodeInner {
    fn handle(&self, path: &str, head: Bytes, payload: Body) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
        if path == FAULT {
            return self.fault(head);
        }
        let Some(faults) = &self.faults else { return self.answer_peer(path, head, payload) };
        match faults.life() {
            Ok(life) => until(life, self.answer_peer(path, head, payload)).boxed(),
            // Who it is remains visible.
            Err(_) if path == HEARTBEATS => {
                futures::future::ready(Ok(serve_heartbeats(&head, self.heartbeats()))).boxed()
            }
            Err(error) => futures::future::ready(Err(error)).boxed(),
        }
    }
}

/// Ends an answer, body and all, with the life of the node.
async fn until<T>(
    life: CancellationToken,
    answer: BoxFuture<'static, Result<(T, Body), CallError>>,
) -> Result<(T, Body), CallError> {
    let (head, body) = life.run_until_cancelled(answer).await.ok_or_else(faults::crashed)??;
    let cut_off = Box::pin(life.cancelled_owned());
    Ok((head, Body { len: body.len, stream: body.stream.take_until(cut_off).boxed() }))
}

#[cfg(test)]
mod tests;
