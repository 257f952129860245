//! Starts a [`Host`] from an opened data directory, and restarts it after each injected crash.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt};
use holdfast_cluster::membership::HeartbeatSource;
use holdfast_cluster::router::Router;
use holdfast_wire::heartbeat::{CLOCK_UNKNOWN, Heartbeat};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::seam::Seams;
use holdfast_wire::transport::Client;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::frozen::FrozenGroups;
use super::replacement::Loss;
use super::{Host, NodeConfig, NodeError, NodeIdentity, NodeInner, blob_dir, bootstrap, faults, log_salt, restore};
use crate::blob::{BlobOptions, BlobStore};
use crate::file::{Files, NodeSpace};
use crate::format::Format;
use crate::index::applied_position;
use crate::index::engine::Engine;
use crate::log::{Log, LogOptions};

/// The interval between the heartbeats of a node that runs no groups.
const REPEAT_INTERVAL: Duration = Duration::from_millis(200);

/// What a node starts with.
pub(super) enum Storage {
    Open((Log, BlobStore)),
    /// The node has lost data that it has acknowledged, so it must not run under this identity.
    Replaced(NodeIdentity, Loss),
    /// Its log is not opened while its [former blob disk](super::former_disk) is mounted.
    Former,
}

impl Storage {
    /// Checks that what was `opened` for a node with an identity is complete.
    pub async fn of_member(
        identity: NodeIdentity,
        opened: Result<(Log, BlobStore), NodeError>,
        engine: &dyn Engine,
    ) -> Result<Self, NodeError> {
        let (log, blobs) = match opened {
            Err(NodeError::Log(error)) => return Ok(Self::Replaced(identity, Loss::Files(error.loss().ok_or(error)?))),
            opened => opened?,
        };

        // A log is purged only as far as the index is durable. An unreadable index is reported when its group starts.
        let gap = log.groups().into_iter().find_map(|group| {
            let purged = log.group(group).state().purged?.index;
            let applied = applied_position(engine, group).ok()?.map_or(0, |applied| applied.index);
            (applied < purged)
                .then(|| format!("the index of group {group} ends at entry {applied}, but had reached {purged}"))
        });
        let Some(gap) = gap else { return Ok(Self::Open((log, blobs))) };
        log.close().await;
        Ok(Self::Replaced(identity, Loss::Files(gap)))
    }
}

/// Opens the log and the blob store for one run of the node. A node that has an identity must have a log.
pub(super) async fn open(
    config: &NodeConfig,
    seams: &Seams,
    files: &Arc<dyn Files>,
    format: &Format,
) -> Result<(Log, BlobStore), NodeError> {
    let options = BlobOptions { silence: config.upload_silence, ..BlobOptions::default() };
    let blobs = blob_dir::open(config, seams, files, format, options).await?;
    // Without blobs on its disk, the log has no reserve but its own.
    let index_disk = blobs.space().ok().and_then(|space| space.index);
    let reserve_bytes = config.log.reserve_bytes.max(index_disk.map_or(0, |disk| NodeSpace::index_reserve(disk.total)));

    let data_error = |source| NodeError::Data { path: config.data.clone(), source };
    let salt = log_salt(&**files, config, seams).map_err(data_error)?;
    let options = LogOptions { reserve_bytes, salt, ..config.log };
    let dir = config.data.join("log");
    let is_member = NodeIdentity::exists(&**files, &config.data).map_err(data_error)?;
    let log = if is_member && !PlantedBug::LogLossUnnoticed.is_planted() {
        Log::open_existing(files.clone(), dir, options).await?
    } else {
        Log::open(files.clone(), dir, options).await?
    };
    Ok((log, blobs))
}

/// The dependencies that all runs of the node share. There is only one run unless a crash is injected.
#[derive(Clone)]
pub(super) struct HostFactory {
    pub inner: Arc<NodeInner>,
    pub config: NodeConfig,
    pub seams: Seams,
    pub files: Arc<dyn Files>,
    pub format: Arc<Format>,
    pub engine: Arc<dyn Engine>,
    pub client: Client,
    pub router: Router,
    pub tasks: TaskTracker,
}

impl HostFactory {
    pub async fn run(self, storage: Storage, stop: CancellationToken) {
        if let Err(error) = self.run_lives(storage, stop).await {
            self.inner.failed.send_replace(Some(error.to_string()));
        }
    }

    async fn run_lives(&self, storage: Storage, stop: CancellationToken) -> Result<(), NodeError> {
        let reopen = || open(&self.config, &self.seams, &self.files, &self.format);
        let (mut log, mut blobs) = match storage {
            Storage::Open(opened) => opened,
            Storage::Former => return Ok(()),
            Storage::Replaced(old, loss) => {
                Box::pin(self.replace(&old, &loss)).await?;
                reopen().await?
            }
        };
        loop {
            let life = stop.child_token();
            let Some(faults) = self.config.faults.clone() else { return self.live(log, blobs, life).await };
            tokio::select! {
                ended = self.live(log.clone(), blobs, life.clone()) => return ended,
                () = faults.crash_ordered() => {}
            }
            life.cancel();
            let host = self.inner.host.write().take();
            let mut frozen = FrozenGroups::default();
            if let Some(host) = host {
                *self.inner.last_heartbeat.write() = Some(last_heartbeat(host.reporter().heartbeat()));
                let groups = host.groups();
                host.stop().await;
                frozen = FrozenGroups::of(&groups);
            } else {
                log.close().await;
            }
            faults.stay_down(frozen).await;
            (log, blobs) = reopen().await?;
            faults.up();
        }
    }

    async fn live(&self, log: Log, blobs: BlobStore, life: CancellationToken) -> Result<(), NodeError> {
        let Self { inner, config, seams, client, router, files, .. } = self;
        if let Err(error) = Box::pin(restore::run(self, &log, &blobs)).await {
            inner.failed.send_replace(Some(error.to_string()));
            return Ok(());
        }
        let holds_nothing = log.groups().is_empty();
        let identity =
            bootstrap::settle(&inner.stamp, config, client, router, &*seams.random, &**files, holds_nothing).await?;
        if let Err(error) = blobs.set_owner(identity.cluster, identity.node).await {
            tracing::warn!(%error, "failed to record this node in its blobs directory; will retry at the next start");
        }
        let host = Arc::new(Host::new(self, identity, log, blobs, life));
        *inner.host.write() = Some(host.clone());
        match router.membership().hear(host.reporter().heartbeat(), HeartbeatSource::Local, Instant::now()) {
            Ok(()) => host.run().await,
            Err(error) => host.handler.health.fail(error.to_string()),
        }
        Ok(())
    }
}

/// The heartbeat of a node with an injected crash: its identity, but no state that other nodes could rely on.
fn last_heartbeat(last: Heartbeat) -> Heartbeat {
    let not_ready = Some(faults::CRASHED.to_owned());
    Heartbeat { not_ready, groups: Default::default(), hashes: Default::default(), clock_ms: CLOCK_UNKNOWN, ..last }
}

/// The heartbeats of a node whose state does not change.
pub(super) fn repeated(heartbeat: Heartbeat) -> BoxStream<'static, Heartbeat> {
    let later = stream::repeat(heartbeat.clone()).then(|heartbeat| async {
        tokio::time::sleep(REPEAT_INTERVAL).await;
        heartbeat
    });
    stream::iter([heartbeat]).chain(later).boxed()
}
