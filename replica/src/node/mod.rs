//! A storage node: its data directory, its Raft groups, and the workers that maintain them.

mod audit;
pub mod blob_dir;
mod bootstrap;
mod cluster_mismatch;
mod config;
mod disk_watch;
mod dispatch;
pub mod faults;
mod former_disk;
mod frozen;
mod host;
mod host_factory;
mod identity;
mod log_start;
pub mod protocol;
mod replacement;
mod restore;
mod rollback;
mod room;
mod salvage;
mod stamp;
pub mod usage;

use std::path::PathBuf;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_cluster::membership::Membership;
use holdfast_cluster::router::{Router, RouterOptions};
use holdfast_wire::error::CallError;
use holdfast_wire::feed::ShardFeeds;
use holdfast_wire::heartbeat::{GroupStatus, Heartbeat};
use holdfast_wire::id::GroupId;
use holdfast_wire::seam::Seams;
use holdfast_wire::service::Service;
use holdfast_wire::split::SplitRequest;
use holdfast_wire::transport::{self, AddressBook, Client};
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::file::{self, Files};
use crate::index::engine::Engine;
use crate::log::{LogError, LogOptions};
use crate::member::NodeHealth;
use crate::watchdog::DiskWatchdog;

pub use crate::custody::wanted::RepairLimits;
pub use crate::format;
pub use crate::member::VANISHED_FILE;
pub use audit::SplitStep;
pub use cluster_mismatch::ClusterMismatch;
pub use config::{Bootstrap, NodeConfig};
pub use host::NodeMetrics;
pub use identity::{IdentityError, InitialLayout, NodeIdentity};
pub use restore::{
    BackupGroup, BackupId, BackupSource, BackupSummary, RestoreConfig, RestoreError, RestoreProgress, RestoreReport,
    RestoredNode, SourceError, SourceStream, restore_alone,
};
pub use room::{DiskRoom, NoDiskRoom};
pub use salvage::{LostObject, RebuildPreview, Salvage, SalvageError, SurvivingData, SurvivingGroup};
pub use stamp::Hello;

use blob_dir::{BlobDirError, BlobDirState};
use faults::FaultInjector;
use format::{Format, FormatError};
use former_disk::FormerDisk;
use host::Host;
use host_factory::{HostFactory, Storage, open};
use replacement::Loss;
use stamp::IdentityStamp;

/// Why a node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The peer port cannot be opened.
    #[error("cannot listen for peers on {address}: {source}")]
    Listen { address: String, source: std::io::Error },
    /// The data directory cannot be read or written.
    #[error("data directory {path}: {source}")]
    Data { path: PathBuf, source: std::io::Error },
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The peers belong to another cluster.
    #[error(transparent)]
    Stray(#[from] ClusterMismatch),
    /// A peer has found the data directory to be older than what this node had acknowledged.
    #[error("{0}")]
    RolledBack(String),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Blobs(#[from] BlobDirError),
    /// The old blob disk was mounted again while the node was waiting to be replaced.
    #[error("blobs directory {0}: the node's own disk is mounted again; restart the node")]
    BlobsReturned(PathBuf),
    /// The log or the index is incomplete, and the node knows of no peer.
    #[error("this node has lost files ({0}), and has no peer to recover from. {advice}", advice = replacement::ADVICE)]
    FilesLost(String),
}

/// A running node. [`stop`](Self::stop) shuts it down gracefully, and dropping it cancels its tasks.
pub struct Node {
    inner: Arc<NodeInner>,
    membership: Arc<Membership>,
    tasks: TaskTracker,
    stop: CancellationToken,
    serving: CancellationToken,
    local_address: String,
    _watchdog_task: Option<AbortOnDropHandle<()>>,
}

/// Serves the peer port and the local gateway, also before the node has an identity.
struct NodeInner {
    stamp: Arc<IdentityStamp>,
    addresses: Arc<AddressBook>,
    host: RwLock<Option<Arc<Host>>>,
    failed: watch::Sender<Option<String>>,
    watchdog: Arc<DiskWatchdog>,
    faults: Option<Arc<FaultInjector>>,
    /// The heartbeat that the node repeats after an injected crash.
    last_heartbeat: RwLock<Option<Heartbeat>>,
    former_disk: Option<Arc<FormerDisk>>,
}

impl Node {
    /// Opens the data directory and the peer port. Bootstrapping or joining a cluster and starting the groups continue
    /// in the background. Until then, requests fail with [`CallError::Unavailable`].
    pub fn start(
        config: NodeConfig,
        seams: Seams,
        files: Arc<dyn Files>,
        engine: Arc<dyn Engine>,
    ) -> BoxFuture<'static, Result<Self, NodeError>> {
        // Without boxing, the node's whole future would be compiled again in every crate that starts one.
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
                "FAULT INJECTION IS ENABLED: anyone with access to the admin API can crash this node"
            );
            (seams.net, files) = (faults.net(seams.net), faults.files(files));
        }
        let blob_dir = blob_dir::inspect(&*files, &config.data, config.blobs.as_deref());
        let is_emptied = matches!(blob_dir, Ok(BlobDirState::Emptied));
        let former_disk = blob_dir.err().map(|refusal| FormerDisk::open(refusal, &config, &seams, &files));
        let former_disk = former_disk.transpose()?.map(Arc::new);
        files.create_dir_all(&config.data).map_err(data_error)?;
        let (failed, _) = watch::channel(None);
        let (watchdog, _watchdog_task) =
            disk_watch::start(&config, &files, NodeHealth::new(failed.clone())).map_err(data_error)?;
        let files = watchdog.watch_files(files);
        let engine = watchdog.watch_engine(engine);
        let format = Arc::new(Format::open(files.clone(), config.data.clone(), config.secret.clone())?);
        let stamp = Arc::new(IdentityStamp::load(files.clone(), format.clone(), &config)?);
        let replaced = stamp.identity().filter(|_| is_emptied);
        if replaced.is_some() {
            blob_dir::check_writable(&*files, &config.blob_dir())?;
            stamp.forget();
        }
        if let Some(identity) = stamp.identity()
            && let Some(reason) = rollback::recorded(&*files, &config.data, &identity).map_err(data_error)?
        {
            return Err(NodeError::RolledBack(reason));
        }
        let salt = log_salt(&*files, &config, &seams).map_err(data_error)?;
        let config = NodeConfig { log: LogOptions { salt, ..config.log }, ..config };
        let storage = match replaced {
            Some(old) => Storage::Replaced(old, Loss::Blobs),
            None if former_disk.is_some() => Storage::Former,
            None => {
                let opened = open(&config, &seams, &files, &format).await;
                match stamp.identity() {
                    Some(identity) => Storage::of_member(identity, opened, &*engine).await?,
                    None => Storage::Open(opened?),
                }
            }
        };
        if matches!(storage, Storage::Replaced(..)) {
            stamp.forget();
        }
        let listener = seams
            .net
            .listen(&config.listen)
            .await
            .map_err(|source| NodeError::Listen { address: config.listen.clone(), source })?;
        let local_address = listener.local_addr().map_or_else(|_| config.listen.clone(), |addr| addr.to_string());

        let inner = Arc::new(NodeInner {
            stamp,
            addresses: seams.addresses.clone(),
            host: RwLock::new(None),
            failed,
            watchdog,
            faults: config.faults.clone(),
            last_heartbeat: RwLock::default(),
            former_disk,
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
        // Membership has its own connections, so that Raft messages never queue behind client requests.
        let dial = Client::new(seams.clone(), config.secret.clone());
        let membership = Membership::start(dial, Some(inner.clone()), seeds, seams.clone());
        let router = Router::new(membership.clone(), seams.clone(), RouterOptions::default());
        let factory = HostFactory {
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
        let (running, stopped) = (factory.run(storage, stop.clone()), stop.clone());
        tasks.spawn(async move { stopped.run_until_cancelled_owned(running).await });
        Ok(Self { inner, membership, tasks, stop, serving, local_address, _watchdog_task })
    }

    /// The node as an in-process service.
    pub fn service(&self) -> Arc<dyn Service> {
        self.inner.clone()
    }

    /// This node's view of the cluster, which the other parts of the process can share.
    pub fn membership(&self) -> &Arc<Membership> {
        &self.membership
    }

    /// The peer port's address.
    pub fn local_address(&self) -> &str {
        &self.local_address
    }

    /// The node's metrics, once it has an identity.
    pub fn metrics(&self) -> Option<NodeMetrics> {
        self.inner.host().ok().map(|host| host.metrics())
    }

    /// Like [`metrics`](Self::metrics), as a function that does not borrow the node.
    pub fn meter(&self) -> impl Fn() -> Option<NodeMetrics> + Send + Sync + use<> {
        let inner = self.inner.clone();
        move || inner.host().ok().map(|host| host.metrics())
    }

    /// A function that returns the feeds of the shards that this node leads. It does not borrow the node.
    pub fn feed_meter(&self) -> impl Fn() -> Vec<ShardFeeds> + Send + Sync + use<> {
        let inner = self.inner.clone();
        move || {
            let Ok(host) = inner.host() else { return Vec::new() };
            host.handler.feeds.measured()
        }
    }

    /// Why the node is not ready to serve requests; `None` if it is ready.
    pub fn not_ready(&self) -> Option<String> {
        match self.inner.host() {
            Ok(host) => host.reporter().not_ready(),
            Err(_) => self.inner.watchdog.hang().or_else(self.waiting()).or_else(|| Some("starting".to_owned())),
        }
    }

    /// Returns a function that describes what the node is waiting for before it can start.
    pub fn waiting(&self) -> impl Fn() -> Option<String> + Send + Sync + use<> {
        let inner = self.inner.clone();
        move || inner.former_disk.as_ref().map(|disk| disk.explanation.clone()).or_else(|| inner.stamp.waiting())
    }

    /// Returns a function that lists the groups that the node leads, or whose current leader has reached this process.
    pub fn reached(&self) -> impl Fn() -> Vec<GroupId> + Send + Sync + use<> {
        let inner = self.inner.clone();
        move || {
            let groups = inner.host().map(|host| host.groups()).unwrap_or_default();
            groups.iter().filter(|group| group.is_reached()).map(|group| group.id()).collect()
        }
    }

    /// Resolves with the reason after a fatal error. The process must then exit at once.
    pub async fn failed(&self) -> String {
        self.failure().await
    }

    /// Like [`failed`](Self::failed), as a future that does not borrow the node.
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

    /// The status of every group on this node.
    pub fn statuses(&self) -> Vec<GroupStatus> {
        self.inner.host().map(|host| host.reporter().statuses()).unwrap_or_default()
    }

    /// Starts the split of a shard. This node must lead the root group.
    pub fn split(&self, shard: GroupId) -> impl Future<Output = Result<(), String>> + Send + use<> {
        let host = self.inner.host();
        async move {
            let host = host.map_err(|error| error.to_string())?;
            let begun = host
                .handler
                .splitting
                .start(SplitRequest { shard, dry_run: false })
                .await
                .map_err(|error| error.to_string())?;
            begun.map(drop).map_err(|refusal| refusal.to_string())
        }
    }

    /// Announces a shutdown and transfers the node's leaderships, for at most two seconds. Requests are still served.
    pub async fn hand_over(&self) {
        if let Ok(host) = self.inner.host() {
            host.hand_over().await;
        }
    }

    /// Transfers the remaining leaderships, and stops the groups and the peer port.
    pub async fn stop(self) {
        tokio::select! {
            biased;
            () = self.inner.watchdog.hung() => tracing::warn!("the disk is hung; stopping without a final sync"),
            () = self.stop_gracefully() => {}
        }
    }

    async fn stop_gracefully(&self) {
        self.hand_over().await;
        let host = self.inner.host().ok();
        self.stop.cancel();
        if let Some(host) = &host {
            host.save_queues().await;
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
        // Break the reference cycle from the host through its router back to `inner`.
        *self.inner.host.write() = None;
    }
}

/// Loads the random salt of the log's checksums, which keeps a client from making its data look like a log record. It
/// is generated once per data directory, before the log is created.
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
}

#[cfg(test)]
mod tests;
