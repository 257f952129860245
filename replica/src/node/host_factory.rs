//! Starts a [`Host`] from an opened data directory, and restarts it after each injected crash.

use std::sync::Arc;

use holdfast_cluster::membership::HeartbeatSource;
use holdfast_cluster::router::Router;
use holdfast_wire::heartbeat::{CLOCK_UNKNOWN, Heartbeat};
use holdfast_wire::seam::Seams;
use holdfast_wire::transport::Client;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::frozen::FrozenGroups;
use super::{Host, NodeConfig, NodeError, NodeInner, bootstrap, faults};
use crate::blob::{BlobOptions, BlobStore};
use crate::file::Files;
use crate::format::Format;
use crate::index::engine::Engine;
use crate::log::Log;

/// Opens the log and the blob store for one run of the node.
pub(super) async fn open(
    config: &NodeConfig,
    seams: &Seams,
    files: &Arc<dyn Files>,
) -> Result<(Log, BlobStore), NodeError> {
    let log = Log::open(files.clone(), config.data.join("log"), config.log).await?;
    let options = BlobOptions { silence: config.upload_silence, ..BlobOptions::default() };
    let blobs = BlobStore::open_with(files.clone(), config.blob_dir(), seams.clock.clone(), options).await?;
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
    pub async fn run(self, mut log: Log, mut blobs: BlobStore, stop: CancellationToken) {
        loop {
            let life = stop.child_token();
            let Some(faults) = self.config.faults.clone() else { return self.live(log, blobs, life).await };
            tokio::select! {
                () = self.live(log.clone(), blobs, life.clone()) => return,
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
            (log, blobs) = match open(&self.config, &self.seams, &self.files).await {
                Ok(opened) => opened,
                Err(error) => {
                    self.inner.failed.send_replace(Some(error.to_string()));
                    return;
                }
            };
            faults.up();
        }
    }

    async fn live(&self, log: Log, blobs: BlobStore, life: CancellationToken) {
        let Self { inner, config, seams, client, router, .. } = self;
        let identity = match bootstrap::settle(
            &inner.stamp,
            config,
            client,
            router,
            &*seams.random,
            &*self.files,
            log.groups().is_empty(),
        )
        .await
        {
            Ok(identity) => identity,
            Err(error) => {
                inner.failed.send_replace(Some(error.to_string()));
                return;
            }
        };
        let host = Arc::new(Host::new(self, identity, log, blobs, life));
        *inner.host.write() = Some(host.clone());
        if let Err(error) =
            router.membership().hear(host.reporter().heartbeat(), HeartbeatSource::Local, Instant::now())
        {
            return host.handler.health.fail(error.to_string());
        }
        host.run().await;
    }
}

/// The heartbeat of a node with an injected crash: its identity, but no state that other nodes could rely on.
fn last_heartbeat(last: Heartbeat) -> Heartbeat {
    let not_ready = Some(faults::CRASHED.to_owned());
    Heartbeat { not_ready, groups: Vec::new(), hashes: Vec::new(), clock_ms: CLOCK_UNKNOWN, ..last }
}
