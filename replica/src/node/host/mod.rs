//! A node that has an identity. [`Host`] assembles its parts, starts its groups and workers, and stops them.

mod groups;
mod hosted;
mod leaving;
mod log_owner;
mod metrics;
mod rollback_check;
mod split_child;
mod workers;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use groups::GroupStarter;
use holdfast_cluster::worker::Workers;
use holdfast_wire::encryption::key_report::KeyReports;
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::NodeInfo;
use holdfast_wire::histogram::Histogram;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::seam::Seams;
use hosted::HostedGroups;
pub use metrics::NodeMetrics;
use parking_lot::Mutex;
use rollback_check::RollbackCheck;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::cluster_mismatch::{MismatchCheck, was_called_from_outside};
use super::host_factory::HostFactory;
use super::{Bootstrap, NodeConfig, NodeIdentity, rollback};
use crate::blob::BlobStore;
use crate::coordinator::Coordinator;
use crate::custody::{Custody, pending};
use crate::erasure::Erasure;
use crate::feed::Feeds;
use crate::file::{Files, Lane};
use crate::format::Format;
use crate::group::RaftGroup;
use crate::log::Log;
use crate::member::{Divergence, Member, MemberParts, NodeHealth};
use crate::report::{LoadMeter, ReportedSettings, Reporter};
use crate::service::{self, Handler};
use crate::task::balancing::Balancing;
use crate::task::blob_disk::BlobDiskMonitor;
use crate::task::gc::GcStats;
use crate::task::hold::BackupHolds;
use crate::task::leader_transfer::transfer_all;
use crate::task::scrub::Scrub;
use crate::task::split::Splitting;

/// How long a shutdown waits for the last save of the repair queues.
const SAVE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long it waits for a separate blob disk.
const LAST_CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(5);

/// The owner of a node's parts. Workers and request handlers get the parts that they need, never the host.
pub(super) struct Host {
    pub identity: NodeIdentity,
    pub handler: Arc<Handler>,
    pub hosted: Arc<HostedGroups>,
    config: NodeConfig,
    seams: Seams,
    files: Arc<dyn Files>,
    format: Arc<Format>,
    /// Runs long reads of the log and the index.
    lane: Lane,
    gc_stats: Arc<GcStats>,
    slow_disk_transfers: Arc<AtomicU64>,
    apply_times: Arc<Histogram>,
}

impl Host {
    /// Assembles a node whose tasks end when `stop` is cancelled. Nothing runs before [`run`](Self::run).
    pub fn new(
        factory: &HostFactory,
        identity: NodeIdentity,
        log: Log,
        blobs: BlobStore,
        stop: CancellationToken,
    ) -> Self {
        let HostFactory { inner, config, seams, files, format, engine, client, router, tasks } = factory.clone();
        let health = Arc::new(NodeHealth::new(inner.failed.clone()));
        let member = Arc::new(Member::new(MemberParts {
            cluster: identity.cluster,
            info: NodeInfo {
                id: identity.node,
                name: identity.name.clone(),
                address: config.address.clone(),
                version: config.version.clone(),
            },
            configured_peers: config.peers.clone(),
            layout: identity.founding.as_ref().map(|founding| founding.layout.clone()).unwrap_or_default(),
            router,
            client,
            watchdog: inner.watchdog.clone(),
            health: health.clone(),
        }));
        let (lane, workers) = (files.lane("scrub"), Workers::new(tasks.clone(), stop.clone()));
        let custody = Arc::new(Custody::new(member.clone(), blobs, lane.clone(), config.repair));
        let erasure = Arc::new(Erasure::new(custody.clone()));
        let coordinator = Arc::new(Coordinator::new(member.clone(), format.clone()));
        let scrub = Arc::new(Scrub::new(seams.clock.clone()));
        let reported_scrub = scrub.clone();
        let measured_scrub = scrub.clone();
        let reporter = Arc::new(Reporter {
            member: member.clone(),
            health: health.clone(),
            watchdog: inner.watchdog.clone(),
            divergence: Arc::new(Divergence::new(files.clone(), &config.data, rollback::heading(&identity))),
            latest: Default::default(),
            repair: custody.repair.clone(),
            verifications: custody.verifications.clone(),
            scrub_found_damage: Box::new(move || reported_scrub.has_found_damage()),
            slow_scrub: Box::new(move || measured_scrub.overrun()),
            unreduced: custody.unreduced.clone(),
            coding: erasure.coding.clone(),
            format: format.clone(),
            log: log.clone(),
            blobs: custody.blobs.clone(),
            engine: engine.clone(),
            files: files.clone(),
            file_system: files.file_system_id(&config.blob_dir()).ok(),
            clock: seams.clock.clone(),
            load: LoadMeter::default(),
            settings: ReportedSettings {
                bootstraps: config.bootstrap == Bootstrap::Auto,
                commit: config.commit.clone(),
                domain: config.domain(),
                weight: config.weight,
                cpu_millis: config.cpu_millis,
                memory_limit: config.memory_limit,
            },
            grid: workers.grid(),
            ended: CancellationToken::new(),
        });
        let holds = Arc::new(BackupHolds::default());
        let splitting = Arc::new(Splitting::new(coordinator.clone(), holds.clone(), lane.clone()));
        let stamp = inner.stamp.clone();
        let hosted =
            Arc::new(HostedGroups::new(erasure.clone(), health.clone(), log.clone(), engine, stamp, tasks, stop));
        let handler = Arc::new(Handler {
            routes: service::routes(),
            divergence: reporter.divergence.clone(),
            marks: Arc::default(),
            records: Default::default(),
            uploads: Default::default(),
            recounts: Default::default(),
            feeds: Arc::new(Feeds::new(member.clone(), config.changes_max, custody.blobs.clone())),
            lifecycle: Arc::default(),
            scrub,
            balancing: Arc::new(Balancing::load(reporter.clone(), splitting.clone(), files.clone(), &config.data)),
            audit: Mutex::default(),
            key_reports: Mutex::new(KeyReports::new(Instant::now())),
            traffic: Mutex::default(),
            sign_ins: Mutex::default(),
            member,
            health,
            log,
            custody,
            erasure,
            coordinator,
            reporter,
            holds,
            splitting,
            workers,
        });
        service::serve_own_calls(&handler);

        let (gc_stats, slow_disk_transfers, apply_times) = Default::default();
        Self {
            identity,
            handler,
            hosted,
            config,
            seams,
            files,
            format,
            lane,
            gc_stats,
            slow_disk_transfers,
            apply_times,
        }
    }

    pub fn id(&self) -> NodeId {
        self.identity.node
    }

    pub fn member(&self) -> &Member {
        &self.handler.member
    }

    pub fn reporter(&self) -> &Arc<Reporter> {
        &self.handler.reporter
    }

    pub fn blobs(&self) -> &BlobStore {
        &self.handler.custody.blobs
    }

    /// See [`Member::group`].
    pub fn group(&self, group: GroupId) -> Result<Arc<RaftGroup>, CallError> {
        self.member().group(group)
    }

    /// See [`Member::groups`].
    pub fn groups(&self) -> Vec<Arc<RaftGroup>> {
        self.member().groups()
    }

    /// Starts the groups and then the workers. Returns when the node is stopped.
    pub async fn run(&self) {
        let (hosted, workers) = (&self.hosted, &self.handler.workers);
        hosted.log.set_owner(Arc::new(log_owner::OwningNode::of(self)));
        if let Err(error) = self.handler.divergence.load() {
            hosted.health.fail(format!("cannot read the file `diverged` in {}: {error}", self.config.data.display()));
            return;
        }

        // A restarted member may have granted a lease that it has forgotten, so it stays silent until that has expired.
        let silence = sleep(self.config.timings.silence());
        let opened = hosted.open_indexes();
        if !hosted.log.groups().is_empty() && self.config.silence_after_restart {
            silence.await;
        }
        let (identity, data) = (self.identity.clone(), self.config.data.clone());
        let mut rollback = RollbackCheck::new(hosted.clone(), identity, self.files.clone(), data);
        if !rollback.check(&opened).await {
            return;
        }
        hosted.health.set_volume_checked();

        let (log_failed, health) = (hosted.log.failed(), hosted.health.clone());
        hosted.spawn(&hosted.stop, async move { health.fail(log_failed.await.to_string()) });
        if self.blobs().separate_dir().is_some() {
            workers.spawn(BlobDiskMonitor::new(hosted.health.clone(), hosted.log.clone(), self.blobs().clone()));
        }
        let (member, stamp, config) = (hosted.member.clone(), hosted.stamp.clone(), self.config.clone());
        workers.spawn(MismatchCheck {
            met: Box::new(move || {
                member.view().peers().any(|heard| !config.shares_port_with(&heard.heartbeat.node.address))
                    || was_called_from_outside(&stamp, &config, member.cluster())
            }),
            health: hosted.health.clone(),
            identity: self.identity.clone(),
            config: self.config.clone(),
            seams: self.seams.clone(),
        });
        let (identity, format, apply_times) = (self.identity.clone(), self.format.clone(), self.apply_times.clone());
        let starter = GroupStarter::new(hosted.clone(), identity, &self.config, &*self.files, format, apply_times);
        starter.start_assigned(opened).await;
        hosted.sweep_left().await;
        hosted.health.set_started();
        // Only after the log's groups have started: a newer map may list shards that those have yet to split off.
        self.spawn_workers(rollback);
        workers.run(starter).await;
    }

    /// Announces a graceful shutdown and transfers every leadership, for at most two seconds.
    pub async fn hand_over(&self) {
        self.handler.health.set_stopping();
        // A call that retries an unresponsive engine blocks its thread, so no timeout of a later step could end it.
        self.hosted.engine.leave();
        // The other nodes of this machine are probably stopping too.
        transfer_all(self.member(), &self.handler.balancing.domains.on_machine(&self.config.domain())).await;
    }

    /// Saves the repair queues, so that the next start opens none of the blobs that have settled since the last save.
    pub async fn save_queues(&self) {
        for (group, error) in timeout(SAVE_TIMEOUT, pending::save(&self.handler.custody)).await.unwrap_or_default() {
            tracing::debug!(%group, %error, "failed to save the repair queue; the next start checks more blobs");
        }
    }

    /// Ends the heartbeats, stops the groups and closes the log.
    pub async fn stop(&self) {
        self.reporter().ended.cancel();
        self.hosted.engine.leave();
        let groups = self.member().running().take_all();
        futures::future::join_all(groups.iter().map(|group| group.stop())).await;
        self.hosted.log.clone().close().await;
        // No copy of either directory from before the last write is accepted after a clean stop.
        if !matches!(timeout(LAST_CHECKPOINT_TIMEOUT, self.blobs().checkpoint()).await, Ok(Ok(()))) {
            tracing::warn!("failed to take a last checkpoint of the blobs directory");
        }
    }
}
