//! What a node reports about itself: heartbeats, readiness, and the figures that rebalancing uses.

mod backlog;
mod load;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use holdfast_cluster::worker::Grid;
use holdfast_wire::balance::{DiskWork, FailureDomain, GroupFigures, NodeFigures, Pause};
use holdfast_wire::heartbeat::{
    CLOCK_UNKNOWN, ClusterView, FileFindings, GroupStatus, Heartbeat, LEADERLESS, Layout, Load, NodeBuild, STOPPING,
    UnreadableBlobs,
};
use holdfast_wire::pressure::{DiskBacklog, Pressure};
use holdfast_wire::request::TrailingField;
use holdfast_wire::scrub::SlowScrub;
use holdfast_wire::seam::{Clock, split_disk};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::blob::BlobStore;
use crate::custody::unreduced::UnreducedCopies;
use crate::custody::verification::Verifications;
use crate::custody::wanted::Repair;
use crate::erasure::state::CodingState;
use crate::file::{Files, exhaustion};
use crate::format::Format;
use crate::group::RaftGroup;
use crate::index::engine::{Engine, EngineOutage};
use crate::log::Log;
use crate::member::marks::durable_mark;
use crate::member::{Divergence, Member, NodeHealth};
use crate::watchdog::DiskWatchdog;

pub use load::LoadMeter;

/// An outage of the index engine that is shorter than this does not make the node unready or move its leaderships.
pub const TOLERATED_OUTAGE: Duration = Duration::from_millis(300);
/// The interval between heartbeats while nothing changes.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// Changes that are closer together than this share a heartbeat.
const HEARTBEAT_GAP: Duration = Duration::from_millis(5);

/// Builds a node's reports.
pub struct Reporter {
    pub member: Arc<Member>,
    pub health: Arc<NodeHealth>,
    pub watchdog: Arc<DiskWatchdog>,
    pub divergence: Arc<Divergence>,
    pub repair: Arc<Repair>,
    pub verifications: Arc<Verifications>,
    pub scrub_found_damage: Box<dyn Fn() -> bool + Send + Sync>,
    pub slow_scrub: Box<dyn Fn() -> Option<SlowScrub> + Send + Sync>,
    pub unreduced: Arc<UnreducedCopies>,
    pub coding: Arc<CodingState>,
    pub format: Arc<Format>,
    pub log: Log,
    pub blobs: BlobStore,
    pub engine: Arc<dyn Engine>,
    pub files: Arc<dyn Files>,
    /// The [ID](Files::file_system_id) of the file system with the blobs.
    pub file_system: Option<u64>,
    /// The node's own wall clock.
    pub clock: Arc<dyn Clock>,
    pub load: LoadMeter,
    pub settings: ReportedSettings,
    pub grid: Grid,
    /// The last heartbeat that was built for a stream. The other streams send it on the same occasion.
    pub latest: Mutex<Option<(Occasion, Heartbeat)>>,
    /// Ends all heartbeat streams.
    pub ended: CancellationToken,
}

/// Why a heartbeat is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Occasion {
    /// A stream has been opened. Its first heartbeat must not be older than the request.
    Subscription,
    Tick(Instant),
    /// The count of [`NodeHealth::changes`].
    Change(u64),
}

/// The settings that reports depend on.
pub struct ReportedSettings {
    /// Whether `bootstrap` is `auto`.
    pub bootstraps: bool,
    pub commit: Option<String>,
    pub domain: FailureDomain,
    pub weight: u32,
    pub cpu_millis: u32,
    pub memory_limit: Option<u64>,
}

// For the sync time that includes the wait for a slow disk.
holdfast_wire::needed_for_protocol!(5);

impl Reporter {
    /// Why the node is not ready to serve requests; `None` if it is ready.
    pub fn not_ready(&self) -> Option<String> {
        self.watchdog.hang().or_else(|| self.not_ready_besides_hang())
    }

    fn not_ready_besides_hang(&self) -> Option<String> {
        if self.health.is_stopping() {
            return Some(STOPPING.to_owned());
        }
        if let Some(reason) = self.divergence.reason().or_else(|| self.health.disk_error()) {
            return Some(reason);
        }
        if !self.health.is_started() {
            return Some("starting: waiting out leases that may have been granted before the restart".to_owned());
        }
        if let Some(EngineOutage::Silent { since, reason }) = self.engine.current_outage()
            && since >= TOLERATED_OUTAGE
        {
            return Some(format!("the index cannot be read: {reason}"));
        }
        if let Some(reason) = exhaustion::reason().filter(|_| self.member.layout().version > 0) {
            return Some(reason);
        }
        // A group that has moved away no longer contacts this node, which keeps it until the handover is verified.
        let layout = self.member.layout();
        let mut groups = self.member.groups();
        groups
            .retain(|group| layout.map.group(group.id()).is_none_or(|place| place.voters.contains(&self.member.id())));
        let leaderless: Vec<String> =
            groups.iter().filter(|group| group.leader().is_none()).map(|group| group.id().to_string()).collect();
        if !leaderless.is_empty() {
            return Some(format!("{LEADERLESS} {}", leaderless.join(", ")));
        }
        (layout.version == 0).then(|| "the cluster's layout is not known yet".to_owned())
    }

    /// The log's sync time in microseconds: the mean, or the wait for a slow disk. Older releases act on it.
    fn sync_us(&self) -> u32 {
        u32::try_from(self.log.stats().sync_micros.max(self.health.slow_sync_us())).unwrap_or(u32::MAX)
    }

    /// The work that waits for this node's disks at this moment.
    pub fn backlog(&self) -> DiskBacklog {
        self.load.backlog(&self.blobs, &self.log)
    }

    /// Builds a heartbeat from the current state. With a hung disk, it has no state that other nodes could rely on.
    pub fn heartbeat(&self) -> Heartbeat {
        let layout = self.member.layout();
        let hang = self.watchdog.hang();
        let groups = if hang.is_some() { Vec::new() } else { self.member.groups() };
        let (statuses, unreadable): (Vec<_>, Vec<_>) = groups.iter().map(|group| self.group_status(group)).unzip();
        self.load.observe_groups(&statuses, groups.iter().map(|group| group.reads()).sum(), &self.blobs);
        let pressure =
            Some(Pressure { backlog: self.backlog(), slow: self.health.slow_resource(), waits: self.health.waits() });
        let mut kept = self.blobs.directories();
        kept.retain(|shard| groups.binary_search_by_key(shard, |group| group.id()).is_err());
        Heartbeat {
            cluster: self.member.cluster(),
            node: self.member.info().clone(),
            clock_ms: if hang.is_some() { CLOCK_UNKNOWN } else { self.clock.unix_millis() },
            not_ready: hang.or_else(|| self.not_ready_besides_hang()),
            load: Load { pressure, ..self.load.load(&*self.files, &self.blobs, self.sync_us()) },
            groups: statuses.into(),
            full: self.health.is_disk_full(),
            custody: true,
            hashes: groups.iter().flat_map(|group| group.index().hashes()).collect(),
            durable: groups.iter().filter_map(|group| durable_mark(group)).collect(),
            may_bootstrap: self.may_bootstrap(&layout),
            quiescent: groups.iter().filter(|group| group.timers().is_listed()).map(|group| group.id()).collect(),
            takes_fragments: true,
            takes_unhashed: true,
            cluster_format: self.format.cluster().max(self.member.root_format()),
            domain: Some(&self.settings.domain).filter(|domain| !domain.machine.is_empty()).cloned(),
            files: FileFindings {
                doubted: self.repair.doubted(),
                kept,
                damage: self.verifications.failure(),
                scrub_found_damage: (self.scrub_found_damage)(),
                file_system: self.file_system,
                slow_scrub: (self.slow_scrub)(),
            },
            unreadable: unreadable.into_iter().flatten().collect(),
            build: Some(NodeBuild { commit: self.settings.commit.clone(), format: self.format.version() }),
            layout,
        }
    }

    /// The heartbeat of a tick or a change is built only once, however many processes listen.
    fn heartbeat_for(&self, occasion: Occasion) -> Heartbeat {
        let mut latest = self.latest.lock();
        let earlier = latest.take_if(|(built_for, _)| *built_for != occasion || occasion == Occasion::Subscription);
        let build = || {
            let mut heartbeat = self.heartbeat();
            if let Some((_, earlier)) = &earlier {
                heartbeat.reuse(earlier);
            }
            (occasion, heartbeat)
        };
        latest.get_or_insert_with(build).1.clone()
    }

    /// Whether this node and its peers would create a second cluster if they lost their disks while the other nodes are
    /// down.
    fn may_bootstrap(&self, layout: &Layout) -> bool {
        let own = &self.member.info().name;
        let in_peers = |name: &str| match self.member.configured_peers() {
            [] => name == own,
            peers => peers.iter().any(|(peer, _)| peer == name),
        };
        // A machine in `peers` stands for all its disks, also for those that this node did not know at its start.
        let on_listed_machine = |address: &str| match split_disk(address) {
            (port, Some(_)) => self.member.configured_peers().iter().any(|(_, peer)| split_disk(peer).0 == port),
            (_, None) => false,
        };
        self.settings.bootstraps
            && in_peers(own)
            && layout.nodes.iter().any(|node| !in_peers(&node.name) && !on_listed_machine(&node.address))
    }

    /// The status of every group on this node.
    pub fn statuses(&self) -> Vec<GroupStatus> {
        self.member.groups().iter().map(|group| self.group_status(group).0).collect()
    }

    /// This node's capacity, and the size of its groups.
    pub fn figures(&self, pause: Pause) -> NodeFigures {
        let groups = self.member.groups();
        let held = groups.iter().map(|group| {
            let kept = group.index().kept();
            let all = group.index().total_usage().weight();
            let history = group.index().history_usage();
            GroupFigures {
                group: group.id(),
                rows: all.objects + kept.objects + history.objects + history.changes,
                bytes: all.bytes + kept.bytes,
                reads: group.reads(),
            }
        });
        let fetched = groups.iter().map(|group| (group.id(), group.fetched_bytes())).filter(|(_, bytes)| *bytes > 0);
        let shared = groups.iter().filter_map(|group| Some((group.id(), group.index().blob_totals()?.shared)));
        let padding = groups.iter().filter_map(|group| Some((group.id(), group.index().padding()?)));
        let written = groups.iter().map(|group| (group.id(), group.written_bytes())).filter(|(_, bytes)| *bytes > 0);
        let work = DiskWork { busy_ms: self.watchdog.busy_time().as_millis() as u64, written: written.collect() };
        NodeFigures {
            pause,
            zone: self.settings.domain.zone.clone(),
            weight: self.settings.weight,
            cpu_millis: self.settings.cpu_millis,
            memory: self.settings.memory_limit.or_else(|| load::machine_memory(&*self.files)).unwrap_or(0),
            groups: held.collect(),
            index_bytes: TrailingField(Some(self.engine.stats().disk_bytes)),
            storage: TrailingField(Some(
                groups.iter().filter_map(|group| self.coding.storage(group, &self.unreduced)).collect(),
            )),
            shared: TrailingField(Some(shared.collect())),
            machine: TrailingField(Some(self.settings.domain.machine.clone())),
            fetched: TrailingField(Some(fetched.collect())),
            padding: TrailingField(Some(padding.filter(|(_, bytes)| *bytes > 0).collect())),
            work: TrailingField(Some(work)),
        }
    }

    /// The applied index is read first, so that every missing blob up to that index is counted.
    fn group_status(&self, group: &RaftGroup) -> (GroupStatus, Option<UnreadableBlobs>) {
        let status = group.status();
        let report = self.repair.report(group.id(), status.applied);
        let unreadable = report.unreadable.0.map(|unreadable| unreadable.blobs);
        (GroupStatus { missing_blobs: report.missing, whole_to: report.whole_to, ..status }, unreadable)
    }

    /// A stream of heartbeats: at regular intervals, and at once when something changes.
    pub fn heartbeats(self: &Arc<Self>) -> BoxStream<'static, Heartbeat> {
        let (state, grid) = ((Arc::downgrade(self), self.health.changes(), None), self.grid);
        futures::stream::unfold(state, move |(reporter, mut changes, tick)| async move {
            let occasion = match tick {
                None => Occasion::Subscription,
                Some(due) => tokio::select! {
                    () = sleep_until(due) => Occasion::Tick(due),
                    changed = changes.changed() => {
                        changed.ok()?;
                        sleep(HEARTBEAT_GAP).await;
                        Occasion::Change(*changes.borrow_and_update())
                    }
                },
            };
            let heartbeat = reporter.upgrade()?.heartbeat_for(occasion);
            Some((heartbeat, (reporter, changes, Some(grid.after(HEARTBEAT_INTERVAL)))))
        })
        .take_until(self.ended.clone().cancelled_owned())
        .boxed()
    }

    /// The cluster as this node sees it.
    pub fn view(&self) -> ClusterView {
        let mut heartbeats = vec![(self.heartbeat(), 0)];
        let view = self.member.view();
        heartbeats.extend(
            view.peers().map(|heard| ((*heard.heartbeat).clone(), heard.silence(Instant::now()).as_millis() as u64)),
        );
        heartbeats.sort_by_key(|(heartbeat, _)| heartbeat.node.id);
        ClusterView { cluster: self.member.cluster(), layout: (*self.member.layout()).clone(), heartbeats }
    }
}
