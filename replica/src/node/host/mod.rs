//! A node that knows who it is: its groups, what it shares among them, and its tasks.

mod divergence;
mod groups;
mod leaving;
mod metrics;
mod peers;
mod report;
mod split_child;
pub(crate) mod witness;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_cluster::router::Router;
use holdfast_wire::audit::RecentAuditEntries;
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::{Layout, NodeInfo};
use holdfast_wire::histogram::Histogram;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::seam::{Clock, Seams};
use holdfast_wire::transport::Client;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::clock::ClusterClock;
use super::format::Format;
use super::host_factory::HostFactory;
use super::load::LoadMeter;
use super::stamp::IdentityStamp;
use super::{NodeConfig, NodeIdentity, cluster_mismatch};
use crate::blob::BlobStore;
use crate::custody::Custody;
use crate::file::{Files, Lane};
use crate::group::{RaftGroup, ReadRounds};
use crate::index::engine::Engine;
use crate::index::{Effects, Index};
use crate::log::Log;
use crate::peers::Peers;
use crate::service::root::RootLocks;
use crate::task::repair::Repair;
use crate::task::{self, Tasks};

use divergence::Divergence;
use leaving::LeavingGroups;
pub use metrics::NodeMetrics;
use witness::Witness;

/// A node with an identity.
pub struct Host {
    identity: NodeIdentity,
    stamp: Arc<IdentityStamp>,
    config: NodeConfig,
    seams: Seams,
    files: Arc<dyn Files>,
    format: Arc<Format>,
    engine: Arc<dyn Engine>,
    log: Log,
    /// Reads of the log for followers far behind.
    log_reads: Lane,
    /// Waits for the index to be on disk, before a log is purged.
    index_syncs: Lane,
    apply_times: Arc<Histogram>,
    blobs: BlobStore,
    client: Client,
    peers: Peers,
    rounds: ReadRounds,
    groups: RwLock<BTreeMap<GroupId, Arc<RaftGroup>>>,
    /// Shards that were split off others here and are about to start.
    newborn: Mutex<BTreeMap<GroupId, Index>>,
    born: Notify,
    /// Groups are started and left one after the other.
    pub(super) changing: tokio::sync::Mutex<LeavingGroups>,
    layout: watch::Sender<Arc<Layout>>,
    router: Router,
    clock: Arc<ClusterClock>,
    custody: Custody,
    root_locks: RootLocks,
    tasks: Tasks,
    /// The audit records that gateways have told.
    activity: Mutex<RecentAuditEntries>,
    load: LoadMeter,
    witness: Witness,
    divergence: Divergence,
    /// Something that heartbeats tell has changed.
    news: watch::Sender<u64>,
    started: watch::Sender<bool>,
    /// Its disk takes no new objects.
    full: AtomicBool,
    /// It is about to stop.
    pub(super) leaving: AtomicBool,
    failed: watch::Sender<Option<String>>,
    group_tasks: Mutex<BTreeMap<GroupId, CancellationToken>>,
    /// It serves nobody any more.
    ended: CancellationToken,
}

impl Host {
    pub(super) fn new(lives: &HostFactory, identity: NodeIdentity, log: Log, blobs: BlobStore) -> Arc<Self> {
        let HostFactory { inner, config, seams, files, format, engine, client, router, .. } = lives.clone();
        let first = identity.founding.as_ref().map(|founding| founding.layout.clone()).unwrap_or_default();
        let peers = Peers::new(identity.cluster, first.nodes.iter().cloned());
        peers.configure(&config.peers);
        let (layout, _) = watch::channel(Arc::new(first));
        let rounds = ReadRounds::new(identity.node, client.clone(), peers.clone(), 2 * config.timings.silence());
        let clock = ClusterClock { own: seams.clock.clone(), membership: router.membership().clone() };
        let tasks = Tasks::new(&*files, &config.data);
        Arc::new(Self {
            identity,
            stamp: inner.stamp.clone(),
            config,
            seams,
            log_reads: files.lane("log-read"),
            index_syncs: files.lane("index-sync"),
            apply_times: Arc::default(),
            files,
            format,
            engine,
            log,
            blobs,
            client,
            peers,
            rounds,
            groups: RwLock::default(),
            newborn: Mutex::default(),
            born: Notify::new(),
            changing: tokio::sync::Mutex::default(),
            layout,
            router,
            clock: Arc::new(clock),
            custody: Custody::default(),
            root_locks: RootLocks::default(),
            tasks,
            activity: Mutex::default(),
            load: LoadMeter::default(),
            witness: Witness::default(),
            divergence: Divergence::default(),
            news: watch::channel(0).0,
            started: watch::channel(false).0,
            full: AtomicBool::new(false),
            leaving: AtomicBool::new(false),
            failed: inner.failed.clone(),
            group_tasks: Mutex::default(),
            ended: CancellationToken::new(),
        })
    }

    /// This node's id.
    pub fn id(&self) -> NodeId {
        self.identity.node
    }

    pub(crate) fn identity(&self) -> &NodeIdentity {
        &self.identity
    }

    pub(crate) fn config(&self) -> &NodeConfig {
        &self.config
    }

    pub(crate) fn seams(&self) -> &Seams {
        &self.seams
    }

    /// Of the data directory.
    pub(crate) fn format(&self) -> &Format {
        &self.format
    }

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }

    pub(crate) fn blobs(&self) -> &BlobStore {
        &self.blobs
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Milliseconds since 1970 as more than half of the clocks have it of all nodes that were heard.
    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.unix_millis()
    }

    /// Whether more than half of the cluster's clocks are known. Until then nothing is done because it is time to.
    pub(crate) fn knows_the_time(&self) -> bool {
        2 * self.clock.all().len() > self.layout.borrow().nodes.len()
    }

    /// The way to leaders of groups, here or elsewhere.
    pub(crate) fn router(&self) -> &Router {
        &self.router
    }

    pub(crate) fn custody(&self) -> &Custody {
        &self.custody
    }

    pub(crate) fn root_locks(&self) -> &RootLocks {
        &self.root_locks
    }

    pub(crate) fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    /// What is wanted of blobs.
    pub(crate) fn repair(&self) -> &Repair {
        &self.tasks.repair
    }

    pub(crate) fn activity(&self) -> &Mutex<RecentAuditEntries> {
        &self.activity
    }

    pub(crate) fn engine(&self) -> &dyn Engine {
        &*self.engine
    }

    pub(crate) fn files(&self) -> &dyn Files {
        &*self.files
    }

    pub(crate) fn divergence(&self) -> &Divergence {
        &self.divergence
    }

    pub(crate) fn load_meter(&self) -> &LoadMeter {
        &self.load
    }

    /// Follows the newest layout.
    pub fn layout(&self) -> watch::Receiver<Arc<Layout>> {
        self.layout.subscribe()
    }

    /// A group of this node.
    pub fn group(&self, group: GroupId) -> Result<Arc<RaftGroup>, CallError> {
        self.groups.read().get(&group).cloned().ok_or(CallError::NotHosted)
    }

    /// All groups of this node.
    pub fn groups(&self) -> Vec<Arc<RaftGroup>> {
        self.groups.read().values().cloned().collect()
    }

    /// This node as it presents itself.
    pub fn info(&self) -> NodeInfo {
        NodeInfo {
            id: self.id(),
            name: self.identity.name.clone(),
            address: self.config.address.clone(),
            version: self.config.version.clone(),
        }
    }

    /// Ends the process's hope: the reason goes to whoever waits for [`Node::failed`](super::Node::failed).
    pub(crate) fn fail(&self, reason: String) {
        tracing::error!(reason, "the node cannot go on");
        self.failed.send_if_modified(|failed| {
            let first = failed.is_none();
            if first {
                *failed = Some(reason);
            }
            first
        });
    }

    /// Takes over a layout if it is newer than the one known.
    pub(crate) fn hear_layout(&self, heard: &Layout) {
        let newer = self.layout.send_if_modified(|layout| {
            let newer = heard.version > layout.version;
            if newer {
                *layout = Arc::new(heard.clone());
            }
            newer
        });
        if newer {
            self.peers.learn(heard);
            self.tell();
        }
    }

    /// Tells others whether the disk takes new objects.
    pub(crate) fn tell_full(&self, full: bool) {
        self.full.store(full, Ordering::Relaxed);
        self.tell();
    }

    /// Whether this node's disk is too full for new objects.
    pub(crate) fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Something that heartbeats tell has changed: send them now.
    pub(crate) fn tell(&self) {
        self.news.send_modify(|count| *count += 1);
    }

    /// Starts the groups and all tasks; returns when `stop` is ordered.
    pub(super) async fn run(self: &Arc<Self>, tasks: TaskTracker, stop: CancellationToken) {
        // A restarted member may have granted a lease that it has forgotten: it stays silent until that has run out.
        let silence = sleep(self.config.timings.silence());
        let opened = self.open_indexes();
        if !self.log.groups().is_empty() && self.config.guards.silence_after_restart {
            silence.await;
        }
        if !self.check_marks(&opened).await {
            return;
        }
        let spawn = |task: futures::future::BoxFuture<'static, ()>| {
            let stop = stop.clone();
            tasks.spawn(async move { stop.run_until_cancelled_owned(task).await });
        };
        let log_failed = self.log.failed();
        let host = self.clone();
        spawn(Box::pin(async move { host.fail(log_failed.await.to_string()) }));
        let host = self.clone();
        spawn(Box::pin(async move {
            let met = || host.heard().peers().next().is_some() || host.stamp.was_called_by(host.identity.cluster);
            let stray = cluster_mismatch::watch(&host.identity, &host.config, &host.seams, met).await;
            host.fail(stray.to_string());
        }));
        self.follow_layout(opened, &tasks, &stop).await;
        self.sweep_left(&tasks, &stop).await;
        self.started.send_replace(true);
        // Not before the groups of the log run: a newer map may name shards that those have yet to bear.
        spawn(Box::pin(self.clone().follow_peers()));
        spawn(Box::pin(self.clone().review_timers()));
        spawn(Box::pin(self.clone().watch_marks()));
        spawn(Box::pin(self.clone().watch_leaders()));
        spawn(Box::pin(self.clone().leave_groups(tasks.clone(), stop.clone())));
        task::all(self).into_iter().for_each(spawn);

        let mut layout = self.layout.subscribe();
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                changed = layout.changed() => if changed.is_err() { return },
                () = self.born.notified() => {}
                // A group may wait for its parent or for a sweep before it starts: look again.
                () = sleep(Duration::from_secs(2)) => {}
            }
            self.announce_births().await;
            self.follow_layout(BTreeMap::new(), &tasks, &stop).await;
        }
    }

    fn on_effects(&self, group: GroupId, index: u64, effects: Effects) {
        if effects.layout {
            if let Ok(root) = self.group(GroupId::ROOT) {
                self.hear_layout(&root.index().layout());
            }
            self.tasks.root_changed.notify_one();
        }
        if effects.born.is_some()
            && let Ok(parent) = self.group(group)
        {
            self.bear(parent);
        }
        for blob in effects.referenced.iter().chain(&effects.released) {
            self.blobs.unpin(group, *blob);
        }
        self.tasks.repair.applied(group, index, effects);
    }

    pub(super) async fn stop(&self) {
        self.ended.cancel();
        self.engine.leave();
        let groups = std::mem::take(&mut *self.groups.write());
        futures::future::join_all(groups.values().map(|group| group.stop())).await;
        self.log.clone().close().await;
    }
}
