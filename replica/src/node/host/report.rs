//! What a node tells of itself: heartbeats, figures, and the cluster as it sees it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use holdfast_wire::balance::{GroupFigures, NodeFigures, Pause};
use holdfast_wire::heartbeat::{ClusterView, GroupStatus, Heartbeat, Layout};
use holdfast_wire::request::TrailingField;
use holdfast_wire::usage::Usage;
use tokio::time::{Instant, sleep, sleep_until};

use super::Host;
use super::witness::durable_mark;
use crate::group::RaftGroup;
use crate::index::engine::EngineOutage;
use crate::node::Bootstrap;
use crate::task;

/// Between heartbeats, unless something changes.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// Changes closer together than this share a heartbeat.
const HEARTBEAT_GAP: Duration = Duration::from_millis(5);

impl Host {
    /// What keeps the index engine from answering.
    pub(crate) fn trouble(&self) -> Option<EngineOutage> {
        self.engine.trouble()
    }

    /// Why the node is not ready to serve, if it is not.
    pub fn not_ready(&self) -> Option<String> {
        if self.leaving.load(Ordering::Relaxed) {
            return Some("stopping".to_owned());
        }
        if let Some(reason) = self.divergence.reason() {
            return Some(reason);
        }
        if !*self.started.borrow() {
            return Some("starting: waiting out leases that may have been granted before the restart".to_owned());
        }
        if let Some(EngineOutage::Silent { since, reason }) = self.trouble()
            && since >= task::engine::TOLERATED_OUTAGE
        {
            return Some(format!("the index cannot be read: {reason}"));
        }
        let leaderless: Vec<String> =
            self.groups().iter().filter(|group| group.leader().is_none()).map(|group| group.id().to_string()).collect();
        if !leaderless.is_empty() {
            return Some(format!("no leader known for groups {}", leaderless.join(", ")));
        }
        (self.layout.borrow().version == 0).then(|| "the cluster's layout is not known yet".to_owned())
    }

    /// What a sync of the log takes, as heartbeats tell it.
    fn sync_us(&self) -> u32 {
        u32::try_from(self.log.stats().sync_micros.max(self.tasks.slow_disk.p99_us())).unwrap_or(u32::MAX)
    }

    /// One heartbeat.
    pub fn heartbeat(&self) -> Heartbeat {
        // Borrowed in a statement of its own: a second borrow during this one would deadlock with a waiting writer.
        let layout = self.layout.borrow().clone();
        let groups = self.groups();
        Heartbeat {
            cluster: self.identity.cluster,
            node: self.info(),
            clock_ms: self.seams.clock.unix_millis(),
            not_ready: self.not_ready(),
            load: self.load.load(&*self.files, &self.config.data, self.sync_us()),
            groups: groups.iter().map(|group| self.group_status(group)).collect(),
            full: self.full.load(Ordering::Relaxed),
            custody: true,
            hashes: groups.iter().flat_map(|group| group.index().hashes()).collect(),
            durable: groups.iter().filter_map(|group| durable_mark(group)).collect(),
            may_bootstrap: self.may_bootstrap(&layout),
            quiescent: groups.iter().filter(|group| group.timers().is_listed()).map(|group| group.id()).collect(),
            layout,
        }
    }

    /// Whether this node and its peers would create a second cluster if they lost their disks while the other nodes are down.
    fn may_bootstrap(&self, layout: &Layout) -> bool {
        let in_peers = |name: &str| match &self.config.peers[..] {
            [] => name == self.config.name,
            peers => peers.iter().any(|(peer, _)| peer == name),
        };
        self.config.bootstrap == Bootstrap::Auto
            && in_peers(&self.config.name)
            && layout.nodes.iter().any(|node| !in_peers(&node.name))
    }

    /// Every group as it is.
    pub(crate) fn statuses(&self) -> Vec<GroupStatus> {
        self.groups().iter().map(|group| self.group_status(group)).collect()
    }

    /// What this node has, and what its groups hold.
    pub(crate) fn figures(&self, pause: Pause) -> NodeFigures {
        let groups = self.groups();
        let held = groups.iter().map(|group| {
            let kept = group.index().kept();
            let all =
                group.index().usages().into_iter().fold(Usage::default(), |sum, one| sum.plus(one.usage)).weight();
            GroupFigures {
                group: group.id(),
                rows: all.objects + kept.objects,
                bytes: all.bytes + kept.bytes,
                reads: group.reads(),
            }
        });
        NodeFigures {
            pause,
            zone: self.config.zone.clone(),
            weight: self.config.weight,
            cpu_millis: self.config.cpu_millis,
            memory: self.config.memory_limit.or_else(|| crate::node::load::machine_memory(&*self.files)).unwrap_or(0),
            groups: held.collect(),
            index_bytes: TrailingField(Some(self.engine.stats().disk_bytes)),
        }
    }

    /// Up to `applied`, no blob but the missing ones is missing: `applied` is read first.
    pub(crate) fn group_status(&self, group: &RaftGroup) -> GroupStatus {
        let status = group.status();
        let report = self.tasks.repair.report(group.id(), status.applied);
        GroupStatus { missing_blobs: report.missing, whole_to: report.whole_to, ..status }
    }

    /// Heartbeats from now on: regularly, and at once when something changes.
    pub fn heartbeats(self: &Arc<Self>) -> BoxStream<'static, Heartbeat> {
        let state = (Arc::downgrade(self), self.news.subscribe(), Instant::now());
        futures::stream::unfold(state, |(host, mut news, due)| async move {
            tokio::select! {
                () = sleep_until(due) => {}
                changed = news.changed() => {
                    changed.ok()?;
                    sleep(HEARTBEAT_GAP).await;
                    news.borrow_and_update();
                }
            }
            let heartbeat = host.upgrade()?.heartbeat();
            Some((heartbeat, (host, news, Instant::now() + HEARTBEAT_INTERVAL)))
        })
        .take_until(self.ended.clone().cancelled_owned())
        .boxed()
    }

    /// The cluster as this node sees it.
    pub fn view(&self) -> ClusterView {
        let mut heartbeats = vec![(self.heartbeat(), 0)];
        heartbeats.extend(
            self.heard().peers().map(|heard| ((*heard.heartbeat).clone(), heard.at.elapsed().as_millis() as u64)),
        );
        heartbeats.sort_by_key(|(heartbeat, _)| heartbeat.node.id);
        ClusterView { cluster: self.identity.cluster, layout: (**self.layout.borrow()).clone(), heartbeats }
    }
}
