//! Rebalancing gives every node its share of replicas and leaderships, and replaces nodes that stay down. The root
//! leader collects the load of all nodes, and [`plan`](crate::plan) decides what to move. [`members`](super::members)
//! and the groups' leaders carry out the moves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::shortage::is_strained;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::balance::{
    Balance, FailureDomain, GroupFigures, MoveKind, MoveReason, NodeFigures, PlacementObstacle,
};
use holdfast_wire::erasure::ShardStorage;
use holdfast_wire::format::EARLY_SPLIT_FORMAT;
use holdfast_wire::heartbeat::{GroupStatus, Heartbeat, IndexDisk, Layout, Load, RaftRole};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::request::TrailingField;
use tokio::time::Instant;

use super::balancing::Balancing;
use super::leader_transfer::is_full;
use super::members::is_whole;
use super::moves::{carry_out, is_unchanged};
use super::split::{SplitCandidates, SplitSchedule, Splitting};
use crate::blob::BlobStore;
use crate::coordinator::{Coordinator, propose, voters};
use crate::index::ActiveSplit;
use crate::index::command::RootCommand;
use crate::member::Member;
use crate::plan::demand::{Measured, ResourceDemand, Work};
use crate::plan::grow::{grow, is_recoding};
use crate::plan::index_room::IndexDensity;
use crate::plan::rebuild::{FetchedBytes, RebuildTracker};
use crate::plan::replace::{ReplacementPlan, redirect, replace, too_many_down};
use crate::plan::silence::{SilenceTimers, TARGET_TIMEOUT};
use crate::plan::split::{self, ShardSize};
use crate::plan::targets::{PlanInput, VoterChanges};
use crate::plan::writes::WriteRates;
use crate::plan::{Amounts, BalancePlan, Cooldowns, GroupReport, NodeReport, is_stranded, plan};

const INTERVAL: Duration = Duration::from_secs(10);
/// The time until the next round after one that has ordered some copies of a dead node, while more of them wait. It
/// doubles with each round that orders none, so that small shards do not leave the disks idle between rounds.
const REBUILD_INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The heartbeat and the figures of each live node.
pub type NodeSamples = [(Arc<Heartbeat>, NodeFigures)];

/// Rebalances the cluster while this node leads the root group.
pub struct Planner {
    pub member: Arc<Member>,
    pub coordinator: Arc<Coordinator>,
    pub balancing: Arc<Balancing>,
    pub splitting: Arc<Splitting>,
    pub blobs: BlobStore,
    pub cooldowns: Cooldowns,
    /// How long a node may be down before it is replaced. Zero turns that off.
    pub replace_after: Duration,
    /// A shard with more rows than this is split. 0 disables automatic splits.
    pub split_rows: u64,
    /// `None` while this node does not lead the root group.
    pub history: Option<PlannerHistory>,
}

impl Worker for Planner {
    const NAME: &'static str = "rebalance";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let history = self.history.take();
        if !self.member.group(GroupId::ROOT).is_ok_and(|root| root.leads()) {
            *self.balancing.last.lock() = None;
            self.balancing.learn_domains().await;
            return Next::Interval;
        }
        let mut history = history.unwrap_or_else(PlannerHistory::new);
        let balance = history.round(self).await.unwrap_or_else(|reason| {
            tracing::debug!(reason, "failed to plan rebalancing; will retry");
            activity.failed(&reason);
            Balance { waits: Some(reason), ..Balance::default() }
        });
        *self.balancing.last.lock() = Some(balance);
        let next = history.next_round.map_or(Next::Interval, Next::After);
        self.history = Some(history);
        next
    }
}

/// What the planner remembers between rounds.
pub struct PlannerHistory {
    began: Instant,
    last: Instant,
    demand: ResourceDemand,
    writes: WriteRates,
    groups: BTreeMap<GroupId, GroupSample>,
    silences: SilenceTimers,
    /// The root group's term when `silences` was last updated, and the time.
    watched: (u64, Instant),
    rebuilds: RebuildTracker,
    /// The time until the next round, if that is less than [`INTERVAL`].
    next_round: Option<Duration>,
    sizes: Vec<ShardSize>,
    splits: SplitSchedule,
}

/// A group's state in the previous round.
#[derive(Clone, Copy, Default)]
struct GroupSample {
    leader: Option<NodeId>,
    written: u64,
    read: u64,
    /// When its voters and its leader last changed, in milliseconds since [`PlannerHistory::began`].
    moved_ms: u64,
    led_ms: u64,
}

/// A group as the live nodes report it.
struct ObservedGroup<'a> {
    group: GroupId,
    led: &'a GroupStatus,
    leader: NodeId,
    whole: Vec<NodeId>,
}

/// The live nodes that run a group, each with its status there.
type GroupMembers<'a> = Vec<(&'a (Arc<Heartbeat>, NodeFigures), &'a GroupStatus)>;

impl PlannerHistory {
    pub fn new() -> Self {
        let now = Instant::now();
        Self {
            began: now,
            last: now,
            demand: ResourceDemand::default(),
            writes: WriteRates::default(),
            groups: BTreeMap::new(),
            silences: SilenceTimers::default(),
            watched: (0, now),
            rebuilds: RebuildTracker::default(),
            next_round: None,
            sizes: Vec::new(),
            splits: SplitSchedule::default(),
        }
    }

    async fn round(&mut self, planner: &Planner) -> Result<Balance, String> {
        let (member, waited) = (&*planner.member, self.next_round.take());
        let placing = planner.balancing.placing.lock().await;
        let deadline = Instant::now() + TIMEOUT;
        let root = member.group(GroupId::ROOT).map_err(|error| error.to_string())?;
        root.confirm(deadline).await.map_err(|error| error.to_string())?;
        let layout = root.index().layout();
        let nodes = planner.balancing.collect_figures(&layout).await?;
        // The previous release neither counts writes nor keeps directories with renames whole.
        holdfast_wire::needed_for_protocol!(5);
        let is_finalized = root.index().format() >= EARLY_SPLIT_FORMAT;
        if is_finalized {
            let work =
                nodes.iter().filter_map(|(heartbeat, figures)| Some((heartbeat.node.id, figures.work.0.clone()?)));
            self.writes.observe(self.last.elapsed(), &layout.map, work);
        }
        let (reports, groups) = self.reports(&planner.blobs, &layout, &nodes);
        let splitting = Vec::from_iter(root.index().splits_under_way().iter().map(|active| active.split.parent));
        let splitting = splitting.as_slice();
        let hold = planner.balancing.is_paused().then_some(PlacementObstacle::Paused);
        let domains = planner.balancing.domains.all();
        let input = PlanInput { layout: &layout, nodes: &reports, groups: &groups, domains: &domains, hold, splitting };
        self.watch_silences(member, root.status().term, input);
        self.cancel_stranded(member, input).await;
        let replacing = replace(input, &self.silences, planner.replace_after);
        set_voters(planner, input, &replacing.changes, "replacing a node that is down").await;
        self.next_round = next_round(&replacing, waited);
        let layout = root.index().layout();
        let input = PlanInput { layout: &layout, ..input };
        set_voters(
            planner,
            input,
            &redirect(input),
            "redirecting a copy to a disk with room or to a better failure domain",
        )
        .await;
        let recoding = if root.index().erasure().enabled { recoding_shards(&groups, &nodes) } else { BTreeSet::new() };
        let layout = root.index().layout();
        let input = PlanInput { layout: &layout, ..input };
        let (grown, growth) = grow(input, &recoding);
        set_voters(planner, input, &grown, "adding voters to a group").await;

        // From here on, the copies that have just been ordered count as moves in progress.
        let layout = root.index().layout();
        let now_ms = self.began.elapsed().as_millis() as u64;
        let input = PlanInput { layout: &layout, ..input };
        let rebuilds = self.rebuilds.observe(input, &fetched_bytes(&nodes), &replacing.nodes, now_ms);
        let BalancePlan { nodes, mut moves, splits } = plan(&layout, &reports, &groups, now_ms, planner.cooldowns);
        moves.retain(|step| !splitting.contains(&step.group));
        let capped = splits.iter().find(|(_, reason)| split::shards_left(&layout, &self.sizes, *reason) == 0);
        let capped_split = TrailingField(capped.map(|(group, _)| *group));
        let next_splits = self.splits.next(SplitCandidates {
            layout: &layout,
            sizes: &self.sizes,
            hot: split::hot(&reports, &groups),
            wanted: if is_finalized { splits } else { Vec::new() },
            running: splitting,
            rows: planner.split_rows,
        });
        // A pause does not stop a drain, so it must not stop the moves that replace a drain's cancelled ones.
        let is_paused = planner.balancing.is_paused();
        let allowed = || moves.iter().filter(move |step| !is_paused || step.why == MoveReason::Draining);
        let carry_out_all = |kind| {
            let steps = allowed().filter(|step| step.what == kind).copied().collect();
            carry_out(member, &layout, steps)
        };
        let replicas = async {
            carry_out_all(MoveKind::Replica).await;
            drop(placing);
        };
        futures::future::join(replicas, carry_out_all(MoveKind::Leader)).await;
        // No further split could end before a committed one, which may be stuck.
        if !is_paused && !root.index().splits_under_way().iter().any(ActiveSplit::is_committed) {
            self.splits.start(&planner.splitting, &next_splits, &self.sizes, splitting).await;
        }
        let (replacements, growth) = (TrailingField(Some(replacing.nodes)), TrailingField(growth));
        let (scattering, moves) = moves.into_iter().partition(|step| step.why == MoveReason::Paired);
        let (scattering, rebuilds) = (TrailingField(Some(scattering)), TrailingField(Some(rebuilds)));
        Ok(Balance {
            nodes,
            moves,
            next_split: next_splits.first().copied(),
            waits: None,
            replacements,
            growth,
            rebuilds,
            scattering,
            capped_split,
            ..Balance::default()
        })
    }

    fn watch_silences(&mut self, member: &Member, term: u64, input: PlanInput<'_>) {
        let (last_term, last) = std::mem::replace(&mut self.watched, (term, Instant::now()));
        // Between two terms this node may have been the one that was cut off.
        if term != last_term {
            self.silences = SilenceTimers::default();
        }
        let (view, live) = (member.view(), input.live());
        let age = |node: NodeId| view.node(node)?.heard.as_ref().map(|heard| heard.at.elapsed());
        let down = input.layout.nodes.iter().filter(|node| !live.contains(&node.id));
        let down: Vec<_> = down.map(|node| (node.id, age(node.id))).collect();
        self.silences.observe(last.elapsed(), &down, !down.is_empty() && too_many_down(input).is_some());
    }

    /// Cancels moves whose target node stays down, so that those groups can move elsewhere.
    async fn cancel_stranded(&self, member: &Member, input: PlanInput<'_>) {
        let may_return = |node: NodeId| self.silences.of(node).total < TARGET_TIMEOUT;
        for place in &input.layout.map.groups {
            let Some(GroupReport { voters, .. }) = input.report(place.group) else { continue };
            if !is_stranded(input.layout, place, voters, may_return) {
                continue;
            }
            let group = place.group;
            let command = RootCommand::SetVoters { group, voters: voters.clone() };
            match propose(member, None, command, Instant::now() + TIMEOUT).await {
                Ok(_) => tracing::info!(%group, "cancelled a move because its target node is down"),
                Err(error) => tracing::info!(%group, %error, "failed to cancel a stranded move; will retry"),
            }
        }
    }

    pub fn reports(
        &mut self,
        blobs: &BlobStore,
        layout: &Layout,
        nodes: &NodeSamples,
    ) -> (Vec<NodeReport>, Vec<GroupReport>) {
        let (now_ms, time) = (self.began.elapsed().as_millis() as u64, self.last.elapsed());
        self.last = Instant::now();
        let mut works = Vec::new();
        self.sizes.clear();
        let mut groups = Vec::new();
        let mut members: BTreeMap<GroupId, GroupMembers<'_>> = BTreeMap::new();
        for sample in nodes {
            sample.0.groups.iter().for_each(|status| members.entry(status.group).or_default().push((sample, status)));
        }
        for members in layout.map.groups.iter().filter_map(|place| members.get(&place.group)) {
            let Some(seen) = observe(members) else { continue };
            let samples = || members.iter().map(|(sample, _)| *sample);
            let stored = samples().filter_map(|(_, figures)| stored_size(figures, seen.group));
            let (rows, bytes) = stored.max().unwrap_or_default();
            let read = samples().filter_map(|(_, figures)| held(figures, seen.group)).map(|held| held.reads).sum();
            let disks = samples().filter(|(heartbeat, _)| seen.led.voters.contains(&heartbeat.node.id));
            let least = |bytes: fn(&Load) -> u64| disks.clone().map(|(heartbeat, _)| bytes(&heartbeat.load)).min();
            let disk = least(|load| load.disk_total);
            let free = least(|load| load.index_disk.map_or(load.disk_free, |index| index.free));
            let (disk, free) = (disk.unwrap_or_default(), free.unwrap_or_default());
            let index = disks.map(|(_, figures)| figures.index_bytes.0.unwrap_or(u64::MAX)).max().unwrap_or(u64::MAX);
            self.sizes.push(ShardSize { group: seen.group, rows, bytes, index, disk, free });
            let past = self.groups.get(&seen.group).copied();
            let before = past.unwrap_or(GroupSample {
                written: seen.led.committed,
                read,
                moved_ms: now_ms,
                ..GroupSample::default()
            });
            let rate = |now: u64, before: u64| now.saturating_sub(before) as f64 / time.as_secs_f64().max(1.0);
            works.push(Work {
                group: seen.group,
                voters: seen.led.voters.clone(),
                leader: Some(seen.leader),
                writes: rate(seen.led.committed, before.written),
                reads: rate(read, before.read),
                rows: rows as f64,
            });
            let arrived = layout.map.group(seen.group).is_some_and(|place| place.voters == seen.led.voters);
            let now = GroupSample {
                leader: Some(seen.leader),
                written: seen.led.committed,
                read,
                moved_ms: if arrived { before.moved_ms } else { now_ms },
                led_ms: if before.leader == Some(seen.leader) { before.led_ms } else { now_ms },
            };
            self.groups.insert(seen.group, now);
            groups.push((seen, bytes as f64, now));
        }
        let measured = nodes.iter().map(|(heartbeat, _)| Measured {
            node: heartbeat.node.id,
            cpu: heartbeat.load.cpu_millis.into(),
            memory: heartbeat.load.memory as f64,
        });
        self.demand.observe(time, &measured.collect::<Vec<_>>(), &works);
        let groups = groups.into_iter().map(|(seen, bytes, GroupSample { moved_ms, led_ms, .. })| {
            let (takes, leading) = self.demand.of_group(seen.group, bytes);
            let (voters, leader) = (seen.led.voters.clone(), Some(seen.leader));
            let writes = self.writes.of_shard(seen.group);
            GroupReport {
                group: seen.group,
                voters,
                whole: seen.whole,
                leader,
                takes,
                leading,
                writes,
                moved_ms,
                led_ms,
            }
        });
        let density = index_density(nodes);
        let reports = nodes.iter().map(|(heartbeat, figures)| {
            let load = &heartbeat.load;
            let slow = is_strained(load);
            let full = heartbeat.full || is_full(blobs, load);
            NodeReport {
                node: heartbeat.node.id,
                domain: figures.domain(),
                weight: figures.weight,
                has: Amounts {
                    cpu: figures.cpu_millis.into(),
                    memory: figures.memory as f64,
                    disk: load.disk_total as f64,
                },
                other: self.demand.other(heartbeat.node.id),
                free: if full { 0.0 } else { load.disk_free as f64 },
                index_room: density.room(load.index_disk, index_sharers(nodes, load.index_disk, &figures.domain())),
                may_lead: heartbeat.not_ready.is_none() && !full && !slow,
                busy: self.writes.busy(heartbeat.node.id),
            }
        });
        (reports.collect(), groups.collect())
    }
}

fn next_round(replacing: &ReplacementPlan, waited: Option<Duration>) -> Option<Duration> {
    let next = if replacing.changes.is_empty() { 2 * waited? } else { REBUILD_INTERVAL };
    (replacing.has_queue() && next < INTERVAL).then_some(next)
}

fn fetched_bytes(nodes: &NodeSamples) -> FetchedBytes {
    let all = nodes.iter().flat_map(|(heartbeat, figures)| {
        figures.fetched.0.iter().flatten().map(|(group, bytes)| ((heartbeat.node.id, *group), *bytes))
    });
    all.collect()
}

/// A group's entry in one of a node's lists, which are sorted by group.
fn entry<T>(list: &[T], group: GroupId, key: impl Fn(&T) -> GroupId) -> Option<&T> {
    list.binary_search_by_key(&group, key).ok().map(|at| &list[at])
}

fn held(figures: &NodeFigures, group: GroupId) -> Option<&GroupFigures> {
    entry(&figures.groups, group, |held| held.group)
}

pub fn storage_of(figures: &NodeFigures, group: GroupId) -> Option<&ShardStorage> {
    entry(figures.storage.0.as_ref()?, group, |storage| storage.group)
}

/// The rows of a group on one node, and its bytes before erasure coding. Data that objects share counts once, as soon as
/// the node has counted it.
pub fn distinct_size(figures: &NodeFigures, group: GroupId) -> Option<(u64, u64)> {
    let held = held(figures, group)?;
    let shared = figures.shared.0.as_ref().and_then(|shared| entry(shared, group, |(of, _)| *of));
    Some((held.rows, held.bytes.saturating_sub(shared.map_or(0, |(_, shared)| shared.coded + shared.copied))))
}

/// The rows of a group on one node, and the bytes that it takes there after erasure coding.
fn stored_size(figures: &NodeFigures, group: GroupId) -> Option<(u64, u64)> {
    let (rows, bytes) = distinct_size(figures, group)?;
    Some((rows, storage_of(figures, group).map_or(bytes, |storage| storage.stored_bytes(bytes))))
}

/// The size of the live nodes' indexes, relative to their copies.
pub fn index_density(nodes: &NodeSamples) -> IndexDensity {
    let mut density = IndexDensity::default();
    for (_, figures) in nodes {
        let Some(index) = figures.index_bytes.0 else { continue };
        let copies = figures.groups.iter().filter_map(|held| stored_size(figures, held.group));
        density.index += index as f64;
        density.copies += copies.map(|(_, bytes)| bytes as f64).sum::<f64>();
    }
    density
}

/// The number of live nodes that seem to have their index on `disk`: those of one machine that report the same size.
pub fn index_sharers(nodes: &NodeSamples, disk: Option<IndexDisk>, domain: &FailureDomain) -> usize {
    let Some(disk) = disk.filter(|_| !domain.machine.is_empty()) else { return 0 };
    let is_alike = |heartbeat: &Heartbeat| heartbeat.load.index_disk.is_some_and(|other| other.total == disk.total);
    nodes.iter().filter(|(heartbeat, figures)| is_alike(heartbeat) && figures.domain() == *domain).count()
}

/// The shards whose leaders are changing the code of their blobs.
fn recoding_shards(groups: &[GroupReport], nodes: &NodeSamples) -> BTreeSet<GroupId> {
    let recodes = |report: &&GroupReport| {
        let leader = nodes.iter().find(|(heartbeat, _)| Some(heartbeat.node.id) == report.leader);
        let storage = leader.and_then(|(_, figures)| storage_of(figures, report.group));
        storage.is_some_and(|storage| is_recoding(storage, report.voters.len()))
    };
    groups.iter().filter(recodes).map(|report| report.group).collect()
}

/// A group as its leader reports it; `None` while it has no leader.
fn observe<'a>(members: &GroupMembers<'a>) -> Option<ObservedGroup<'a>> {
    let statuses = || members.iter().map(|&((heartbeat, _), status)| (heartbeat, status));
    let leaders = statuses().filter(|(_, status)| status.role == RaftRole::Leader);
    let (leader, led) = leaders.max_by_key(|(_, status)| status.term)?;
    let whole = statuses().filter(|(by, status)| {
        led.voters.contains(&by.node.id) && is_whole(&by.without_unreadable(status), led.last_log)
    });
    let mut whole: Vec<NodeId> = whole.map(|(by, _)| by.node.id).collect();
    whole.sort_unstable();
    Some(ObservedGroup { group: led.group, led, leader: leader.node.id, whole })
}

/// Writes the voters into the shard map, and logs `what` for each group. A pause that has begun since they were
/// `planned` discards them.
async fn set_voters(planner: &Planner, planned: PlanInput<'_>, changes: &VoterChanges, what: &str) {
    if planned.hold.is_none() && planner.balancing.is_paused() {
        return;
    }
    let mut changes = changes.clone();
    changes.retain(|group, _| is_unchanged(&planner.member, planned.layout, *group));
    if let Err(error) = voters::set_voters(&planner.coordinator, changes, what, Instant::now() + TIMEOUT).await {
        tracing::info!(%error, "{what} failed; will plan again");
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::balance::SharedBytes;

    use super::*;

    #[test]
    fn data_that_objects_share_takes_room_once() {
        let group = GroupId(1);
        let groups = vec![GroupFigures { group, rows: 10, bytes: 40, reads: 0 }];
        let mut figures = NodeFigures { groups, ..NodeFigures::default() };
        assert_eq!(stored_size(&figures, group), Some((10, 40)), "it has not been counted yet");
        figures.shared = TrailingField(Some(vec![(group, SharedBytes { coded: 0, copied: 36 })]));
        assert_eq!(stored_size(&figures, group), Some((10, 4)));
    }
}
