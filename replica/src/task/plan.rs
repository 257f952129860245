//! Gives every node its share of replicas and leaderships: root's leader asks all nodes how busy they are, and has
//! [`plan`](crate::plan) say what to move. [`members`](super::members) and the groups' leaders carry it out.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::balance::{Balance, BalanceMove, FIGURES, MoveKind, NodeFigures, Pause};
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::{GroupStatus, Heartbeat, Layout, Load, RaftRole};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::request::Request;
use holdfast_wire::service::Body;
use holdfast_wire::split::{SplitReason, SplitRefusal, SplitRequest};
use holdfast_wire::transport::{decode, encode};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::leader_transfer::is_full;
use super::members::is_whole;
use super::slow_disk::SLOW_MEAN_US;
use crate::custody::living_nodes_upgraded;
use crate::file::{self, Files};
use crate::index::command::RootCommand;
use crate::node::Host;
use crate::plan::demand::{Measured, ResourceDemand, Work};
use crate::plan::split::{self, ShardSize};
use crate::plan::{Amounts, BalancePlan, GroupReport, NodeReport, is_stranded, plan};
use crate::service::root as service;

/// The file in the data directory with the newest [`Pause`].
const PAUSE: &str = "rebalance";
/// Between looks.
const INTERVAL: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(5);
/// Between two shards that split by themselves.
const SPLIT_COOLDOWN: Duration = Duration::from_secs(600);
/// Before a shard that could not be split is tried again.
const SPLIT_RETRY_DELAY: Duration = Duration::from_secs(6 * 3600);
/// A node that was to get a replica and is silent for so long gets none.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// What a node knows of the cluster's balance.
pub struct Balancing {
    pause: Mutex<Pause>,
    /// Of the last look; `None` until this node leads root and has looked.
    last: Mutex<Option<Balance>>,
}

impl Balancing {
    /// With the word about a pause that the data directory has. Where that cannot be read, the other nodes tell it.
    pub fn load(files: &dyn Files, data: &Path) -> Self {
        let stored = file::read(files, &data.join(PAUSE)).ok().flatten();
        let pause = stored.and_then(|bytes| decode(&bytes).ok()).unwrap_or_default();
        Self { pause: Mutex::new(pause), last: Mutex::default() }
    }

    /// Takes in whether to pause; gives the newest word.
    ///
    /// # Errors
    /// If it is new and cannot be stored. It counts all the same: a full disk must not keep the cluster from draining it.
    pub fn hear(&self, host: &Host, heard: Pause) -> io::Result<Pause> {
        let mut pause = self.pause.lock();
        if heard > *pause {
            *pause = heard;
            file::replace(host.files(), &host.config().data.join(PAUSE), &encode(&heard))?;
        }
        Ok(*pause)
    }

    /// Pauses or goes on if that is ordered, and says what there is to do. Living nodes are told before the answer.
    ///
    /// # Errors
    /// If this node does not lead root.
    pub async fn answer(&self, host: &Host, paused: Option<bool>) -> Result<Balance, CallError> {
        if !host.group(GroupId::ROOT)?.leads() {
            return Err(CallError::NotLeader { leader: host.leader_of(GroupId::ROOT) });
        }
        if let Some(paused) = paused {
            let at_ms = host.now_ms().max(self.pause.lock().at_ms + 1);
            let stored = self.hear(host, Pause { at_ms, paused });
            stored.map_err(|error| CallError::Unavailable { reason: error.to_string() })?;
            let layout = host.layout().borrow().clone();
            if let Err(reason) = ask_all(host, &layout).await {
                tracing::info!(reason, "a node hears of the pause at the next look");
            }
        }
        let unseen = || Balance {
            waits: Some("root's leader is new, and looks in a few seconds".to_owned()),
            ..Balance::default()
        };
        let last = self.last.lock().clone().unwrap_or_else(unseen);
        Ok(Balance { paused: self.pause.lock().paused, split: host.tasks().splitting.progress(host), ..last })
    }
}

/// Looks after the cluster's balance while this node leads root.
pub async fn run(host: Arc<Host>) {
    let mut looks = None;
    loop {
        sleep(INTERVAL).await;
        if !host.group(GroupId::ROOT).is_ok_and(|root| root.leads()) {
            looks = None;
            *host.tasks().balancing.last.lock() = None;
            continue;
        }
        let found = looks.get_or_insert_with(PlannerHistory::new).look(&host).await;
        if let Err(reason) = &found {
            tracing::debug!(reason, "nothing is planned");
        }
        *host.tasks().balancing.last.lock() =
            Some(found.unwrap_or_else(|reason| Balance { waits: Some(reason), ..Balance::default() }));
    }
}

/// What is remembered from look to look.
struct PlannerHistory {
    began: Instant,
    last: Instant,
    demand: ResourceDemand,
    groups: BTreeMap<GroupId, GroupSample>,
    /// Groups on their way to silent nodes, and since when.
    stranded: BTreeMap<GroupId, Instant>,
    sizes: Vec<ShardSize>,
    /// When a shard was last told to split.
    split: Option<Instant>,
    /// Shards that could not be split, and when: they are not to keep all others waiting.
    refused: BTreeMap<GroupId, Instant>,
}

/// A group as of the last look.
#[derive(Clone, Copy, Default)]
struct GroupSample {
    leader: Option<NodeId>,
    written: u64,
    read: u64,
    /// Since [`PlannerHistory::began`].
    moved_ms: u64,
    led_ms: u64,
}

/// A group as those who live have it.
struct ObservedGroup<'a> {
    group: GroupId,
    led: &'a GroupStatus,
    leader: NodeId,
    whole: Vec<NodeId>,
}

impl PlannerHistory {
    fn new() -> Self {
        let now = Instant::now();
        Self {
            began: now,
            last: now,
            demand: ResourceDemand::default(),
            groups: BTreeMap::new(),
            stranded: BTreeMap::new(),
            sizes: Vec::new(),
            split: None,
            refused: BTreeMap::new(),
        }
    }

    async fn look(&mut self, host: &Host) -> Result<Balance, String> {
        let deadline = Instant::now() + TIMEOUT;
        let root = host.group(GroupId::ROOT).map_err(|error| error.to_string())?;
        root.confirm(deadline).await.map_err(|error| error.to_string())?;
        let layout = root.index().layout();
        let nodes = ask_all(host, &layout).await?;
        self.take_back(host, &layout, &nodes).await;
        let (reports, groups) = self.reports(host, &layout, &nodes);
        let now_ms = self.began.elapsed().as_millis() as u64;
        let BalancePlan { nodes, mut moves } = plan(&layout, &reports, &groups, now_ms, host.config().rests);
        let splitting = root.index().split_under_way().map(|under_way| under_way.split.parent);
        moves.retain(|step| Some(step.group) != splitting);
        let upgrade = living_nodes_upgraded(host).err();
        moves.retain(|step| upgrade.is_none() || step.what != MoveKind::Replica);
        self.refused.retain(|_, at| at.elapsed() < SPLIT_RETRY_DELAY);
        self.sizes.retain(|size| Some(size.group) != splitting && !self.refused.contains_key(&size.group));
        let hot = split::hot(&reports, &groups);
        let next_split = split::due(&layout, &self.sizes, &hot, host.config().split_rows);
        if !host.tasks().balancing.pause.lock().paused {
            join_all(moves.iter().map(|step| carry_out(host, &layout, step))).await;
            let rests = self.split.is_some_and(|at| at.elapsed() < SPLIT_COOLDOWN);
            if let Some(due) = next_split.filter(|_| !rests && splitting.is_none()) {
                self.split(host, due).await;
            }
        }
        let waits = upgrade.map(|pending| pending.to_string());
        Ok(Balance { nodes, moves, next_split, waits, ..Balance::default() })
    }

    async fn split(&mut self, host: &Host, (group, why): (GroupId, SplitReason)) {
        self.split = Some(Instant::now());
        match super::split::order(host, SplitRequest { shard: group, dry_run: false }).await {
            Ok(Ok((split, _))) => tracing::info!(%group, child = %split.child, ?why, "a shard splits by itself"),
            Ok(Err(refusal)) => {
                tracing::info!(%group, %refusal, "a shard that has grown too large is not split");
                if !matches!(refusal, SplitRefusal::TooEarly(_)) {
                    self.refused.insert(group, Instant::now());
                }
            }
            Err(error) => tracing::info!(%group, %error, "a shard that has grown too large is not split yet"),
        }
    }

    /// Leaves groups where they are whose new member does not come: they can move elsewhere then.
    async fn take_back(&mut self, host: &Host, layout: &Layout, nodes: &[(Arc<Heartbeat>, NodeFigures)]) {
        let alive = |node: NodeId| nodes.iter().any(|(heartbeat, _)| heartbeat.node.id == node);
        for place in &layout.map.groups {
            let stranded = see(place.group, nodes).filter(|seen| is_stranded(layout, place, &seen.led.voters, alive));
            let Some(ObservedGroup { group, led, .. }) = stranded else {
                self.stranded.remove(&place.group);
                continue;
            };
            if self.stranded.entry(group).or_insert_with(Instant::now).elapsed() < SILENCE_TIMEOUT {
                continue;
            }
            let command = RootCommand::SetVoters { group, voters: led.voters.clone() };
            match service::propose(host, None, command, Instant::now() + TIMEOUT).await {
                Ok(_) => tracing::info!(%group, "a node that was to get a copy is silent: the group stays where it is"),
                Err(error) => tracing::info!(%group, %error, "a move to a silent node is not taken back yet"),
            }
        }
    }

    fn reports(
        &mut self,
        host: &Host,
        layout: &Layout,
        nodes: &[(Arc<Heartbeat>, NodeFigures)],
    ) -> (Vec<NodeReport>, Vec<GroupReport>) {
        let (now_ms, time) = (self.began.elapsed().as_millis() as u64, self.last.elapsed());
        self.last = Instant::now();
        let mut works = Vec::new();
        self.sizes.clear();
        let mut groups = Vec::new();
        for seen in layout.map.groups.iter().filter_map(|place| see(place.group, nodes)) {
            let held =
                || nodes.iter().flat_map(|(_, figures)| figures.groups.iter().filter(|held| held.group == seen.group));
            let (rows, bytes) = held().map(|held| (held.rows, held.bytes)).max().unwrap_or_default();
            let read = held().map(|held| held.reads).sum();
            let disks = nodes.iter().filter(|(heartbeat, _)| seen.led.voters.contains(&heartbeat.node.id));
            let least = |bytes: fn(&Load) -> u64| disks.clone().map(|(heartbeat, _)| bytes(&heartbeat.load)).min();
            let (disk, free) = (least(|load| load.disk_total), least(|load| load.disk_free));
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
            GroupReport { group: seen.group, voters, whole: seen.whole, leader, takes, leading, moved_ms, led_ms }
        });
        let reports = nodes.iter().map(|(heartbeat, figures)| {
            let load = &heartbeat.load;
            let slow = u64::from(load.sync_us) >= SLOW_MEAN_US;
            NodeReport {
                node: heartbeat.node.id,
                zone: figures.zone.clone(),
                weight: figures.weight,
                has: Amounts {
                    cpu: figures.cpu_millis.into(),
                    memory: figures.memory as f64,
                    disk: load.disk_total as f64,
                },
                other: self.demand.other(heartbeat.node.id),
                may_lead: heartbeat.not_ready.is_none() && !heartbeat.full && !slow && !is_full(host, load),
            }
        });
        (reports.collect(), groups.collect())
    }
}

/// The figures of every node that lives, with its heartbeat.
async fn ask_all(host: &Host, layout: &Layout) -> Result<Vec<(Arc<Heartbeat>, NodeFigures)>, String> {
    let pause = *host.tasks().balancing.pause.lock();
    let alive = layout.nodes.iter().filter_map(|node| match node.id == host.id() {
        true => Some(Arc::new(host.heartbeat())),
        false => host.peer(node.id),
    });
    let asked = alive.map(|heartbeat| async move {
        let node = heartbeat.node.id;
        if node == host.id() {
            return Ok((heartbeat, host.figures(pause)));
        }
        let figures: Result<NodeFigures, _> = host.ask_peer(node, FIGURES, &pause, TIMEOUT).await;
        figures.map(|figures| (heartbeat.clone(), figures)).map_err(|error| {
            format!("{} (version {}) does not say how busy it is: {error}", heartbeat.node.name, heartbeat.node.version)
        })
    });
    let all: Vec<_> = join_all(asked).await.into_iter().collect::<Result<_, _>>()?;
    for (_, figures) in &all {
        host.tasks()
            .balancing
            .hear(host, figures.pause)
            .map_err(|error| format!("a pause cannot be stored: {error}"))?;
    }
    Ok(all)
}

/// A group by the word of its leader; `None` while nobody leads it.
fn see(group: GroupId, nodes: &[(Arc<Heartbeat>, NodeFigures)]) -> Option<ObservedGroup<'_>> {
    let statuses = || {
        let of = |heartbeat: &'_ Arc<Heartbeat>| heartbeat.groups.iter().position(|status| status.group == group);
        nodes.iter().filter_map(move |(heartbeat, _)| Some((heartbeat.node.id, &heartbeat.groups[of(heartbeat)?])))
    };
    let leaders = statuses().filter(|(_, status)| status.role == RaftRole::Leader);
    let (leader, led) = leaders.max_by_key(|(_, status)| status.term)?;
    let whole = statuses().filter(|(node, status)| led.voters.contains(node) && is_whole(status, led.last_log));
    let mut whole: Vec<NodeId> = whole.map(|(node, _)| node).collect();
    whole.sort_unstable();
    Some(ObservedGroup { group, led, leader, whole })
}

async fn carry_out(host: &Host, layout: &Layout, step: &BalanceMove) {
    let BalanceMove { group, what, from, to, why } = *step;
    let done = match what {
        MoveKind::Replica => {
            // Who joined, left or was drained since the look counts for more.
            let root = host.group(GroupId::ROOT).ok();
            let now = root.and_then(|root| root.index().layout().map.group(group).cloned());
            let Some(place) = now.filter(|now| layout.map.group(group) == Some(now)) else { return };
            let mut voters: Vec<NodeId> = place.voters.iter().copied().filter(|voter| *voter != from).collect();
            voters.push(to);
            let command = RootCommand::SetVoters { group, voters };
            service::propose(host, None, command, Instant::now() + TIMEOUT).await.map(drop)
        }
        MoveKind::Leader => transfer(host, group, from, to).await,
    };
    match done {
        Ok(()) => tracing::info!(%group, ?what, %from, %to, ?why, "the cluster is evened out"),
        Err(error) => tracing::info!(%group, ?what, %from, %to, %error, "a move has to wait"),
    }
}

async fn transfer(host: &Host, group: GroupId, from: NodeId, to: NodeId) -> Result<(), CallError> {
    let leader = host.heard().link(from).cloned().ok_or(CallError::NotHosted)?;
    let (answer, _open) = leader.call(Request::TransferLeader { group, to }, Body::empty());
    answer.await.map(drop)
}
