//! The simulated topology: replica nodes with their disks, gateways, and the clients' host.

mod machine;
mod roster;
pub mod rot;
mod seams;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_replica::file::SimulatedFiles;
use holdfast_replica::group::Timings;
use holdfast_replica::log::LogOptions;
use holdfast_replica::node::{NodeConfig, RepairLimits, SplitStep};
use holdfast_replica::plan::Cooldowns;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::heartbeat::{GroupStatus, RaftRole};
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::placement::HashRange;

pub use self::machine::{Machine, RunState, Volume};
pub use self::roster::{ClusterAccess, Roster};
pub use self::seams::HostClock;
use super::coding::ERASURE_DELAY;
use super::feed::FeedLimit;
use super::gateway::{FaultyTier, GatewayPlan};
use super::handle::Actions;
use super::host::Host;
use super::journal::Journal;
use super::net::{SERVICE, SimNet};
use super::operator::RecodeAct;
use super::plan::{Kind, Plan, Setting};
use super::setup::MACHINES_MAX;
use super::source::{SOURCE, SourceStore};
use crate::client::sign::Keys;
use crate::rng::Rng;

/// Where every node has its blobs. With the setting `blobs`, a disk of their own is mounted there.
pub const BLOBS: &str = "/data/blobs";

pub(super) const SECRET: &str = "a-secret-of-the-simulation";

#[derive(Default)]
pub struct Cluster {
    pub net: SimNet,
    pub machines: Vec<Machine>,
    /// Snapshots of disks from before the simulator removed or damaged them. Each counts as long as its node is a
    /// voter.
    pub lost: BTreeMap<NodeId, SimulatedFiles>,
    /// The blobs that have lost files unnoticed. Only the invariant *last copy* holds for them.
    pub decayed: BTreeSet<BlobId>,
    pub rotten: rot::RottenFiles,
    /// Machines whose two disks do not belong together or whose log is damaged, with the id under which their node
    /// must not run.
    pub unpaired: BTreeMap<usize, NodeId>,
    /// Machines whose volume was replaced since this list was last cleared.
    pub swapped: Vec<usize>,
    pub journal: Journal,
    pub actions: Actions,
    pub roster: Roster,
    pub plan: Plan,
    /// Whether the run turns erasure coding on.
    pub erasure: bool,
    /// The addresses that gateways and clients dial.
    pub seeds: Vec<String>,
    /// The gateways that have processes of their own.
    pub gateways: Vec<Host>,
    /// The number of gateway processes started so far.
    gateway_lives: u64,
    /// The remote and the cache tier, if the plan has a migration.
    source: Option<SourceStore>,
    pub tier: Option<Arc<FaultyTier>>,
    /// Whether blobs take time to be written.
    slow: bool,
    /// The clients' host.
    pub clients: Host,
    /// How far the true time has leapt forward in all, in milliseconds.
    pub leapt_ms: u64,
    now: Arc<AtomicU64>,
    elapsed_ms: u64,
    order: Rng,
    config: NodeConfig,
}

/// How long deleted objects can be undeleted.
pub const UNDELETE: Duration = Duration::from_secs(3);

/// How long the supervisor waits before it restarts a process that has exited, in milliseconds.
const RESTART_MS: u64 = 200;
/// The limit of the disk watchdog in the runs whose disks hang, in milliseconds.
pub const DISK_HUNG_MS: u64 = 1200;

fn node_template(plan: &Plan) -> NodeConfig {
    let defaults = NodeConfig::default();
    let fast_timings = Timings { heartbeat_ms: 100, election_min_ms: 300, election_max_ms: 600 };
    let keeps_log = plan.has(Kind::WholeLog);
    let replaces = plan.has(Kind::Recode) && RecodeAct::of(plan.seed) == RecodeAct::Replace;
    let gc_every = Duration::from_millis(plan[Setting::CollectMs]);
    let hung_after = plan.has(Kind::Hang).then_some(Duration::from_millis(DISK_HUNG_MS));

    NodeConfig {
        data: "/data".into(),
        blobs: plan.has(Kind::BlobDisk).then(|| BLOBS.into()),
        peers: (0..plan[Setting::Peers] as usize).map(peer).collect(),
        secret: ClusterSecret::new(SECRET),
        shards: plan[Setting::Shards] as u32,
        replicas: plan[Setting::Replicas] as u8,
        timings: if plan.progress_script().is_some() { defaults.timings } else { fast_timings },
        log: LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() },
        log_retain_bytes: if keeps_log { 256 << 20 } else { 2 << 20 },
        log_retain_entries: if keeps_log { 50_000 } else { 20 },
        rests: if adds_nodes(plan) || plan.has(Kind::Shrink) { Cooldowns::after(1) } else { defaults.rests },
        undelete: UNDELETE,
        gc_grace: Duration::from_secs(2),
        upload_max: Duration::from_secs(plan[Setting::UploadMaxSeconds]),
        gc_every,
        orphan_search_every: 20 * gc_every,
        repair: RepairLimits { window: plan[Setting::RepairWindow] as _, spot_check: plan[Setting::SpotCheck] },
        scrub_every: Duration::from_secs(plan[Setting::ScrubSeconds]),
        split_rows: plan[Setting::SplitRows],
        changes_max: Some(FeedLimit::of(plan).changes_max()),
        erasure_delay: ERASURE_DELAY,
        replace_after: Duration::from_secs(if replaces { 2 } else { plan[Setting::ReplaceSeconds] }),
        disk_hung_after: hung_after.unwrap_or(defaults.disk_hung_after),
        ..defaults
    }
}

fn adds_nodes(plan: &Plan) -> bool {
    plan.has_any(&[Kind::Grow, Kind::Turnover, Kind::Recode, Kind::Rearrange])
}

/// Returns the name of replica number `at`.
pub fn name(at: usize) -> String {
    format!("n{}", at + 1)
}

pub fn names(machines: &[usize]) -> String {
    machines.iter().copied().map(name).collect::<Vec<_>>().join(" ")
}

/// The name and the peer address of replica number `at`.
fn peer(at: usize) -> (String, String) {
    (name(at), format!("{}:9003", name(at)))
}

/// The keys of the root user.
pub fn keys() -> Keys {
    Keys { access: "holdfastroot".into(), secret: "a-root-secret-for-tests".into() }
}

impl Cluster {
    /// Returns the shards on running nodes, each with its range and object count on the most advanced member.
    pub fn shards(&self) -> BTreeMap<GroupId, (HashRange, u64)> {
        let mut found = Vec::new();
        for machine in &self.machines {
            let Some(node) = &*machine.node.lock() else { continue };
            for GroupStatus { group, applied, .. } in node.statuses() {
                found.extend(node.range_of(group).map(|range| (applied, group, (range, node.objects_of(group)))));
            }
        }
        found.sort_by_key(|(applied, ..)| *applied);
        found.into_iter().map(|(_, group, held)| (group, held)).collect()
    }

    /// The most splits that any node knows to be under way.
    pub fn splits_under_way(&self) -> usize {
        let counts = self.machines.iter().filter_map(|machine| Some(machine.node.lock().as_ref()?.split_steps().len()));
        counts.max().unwrap_or(0)
    }

    /// Returns the furthest step that a current split has reached on any node.
    pub fn split_step(&self) -> Option<SplitStep> {
        self.machines.iter().filter_map(|machine| machine.node.lock().as_ref()?.split_step()).max()
    }

    /// Starts the initial replicas and the gateways.
    pub fn new(plan: &Plan) -> Self {
        let nodes = plan[Setting::Nodes] as usize;
        let migrates = plan.has(Kind::Migration);
        let mut cluster = Self {
            net: SimNet::new(plan.rng("network").next_u64()),
            plan: plan.clone(),
            erasure: plan.has(Kind::Erasure),
            // The operator may remove all of the initial nodes.
            seeds: (0..if adds_nodes(plan) { MACHINES_MAX } else { nodes }).map(|at| peer(at).1).collect(),
            source: migrates.then(|| SourceStore::new(plan.seed)),
            tier: migrates.then(|| Arc::new(FaultyTier::new(plan.seed))),
            order: plan.rng("order"),
            config: node_template(plan),
            ..Self::default()
        };

        cluster.clients.start(async {});
        for _ in 0..nodes {
            cluster.add();
        }
        let separate =
            if plan.has(Kind::Embedded) { plan.has(Kind::GatewayKill).into() } else { plan[Setting::Gateways] };
        for at in 0..separate as usize {
            let host = cluster.new_host();
            cluster.gateways.push(host);
            cluster.restart_gateway(at);
        }
        cluster.restart_source();
        cluster
    }

    fn new_host(&mut self) -> Host {
        let mut host = Host::default();
        host.rate = self.plan.has(Kind::Drift).then(|| 950 + self.order.below(101));
        host
    }

    fn gateway_plan(&self, name: String) -> GatewayPlan {
        GatewayPlan {
            name,
            secret: SECRET,
            seeds: self.seeds.clone(),
            tier: self.tier.clone(),
            plan: self.plan.clone(),
        }
    }

    /// Lets the true time leap forward. The servers are either restarted or suspended meanwhile.
    pub fn leap(&mut self, ms: u64, restarts: bool) {
        self.leapt_ms += ms;
        self.clients.suspend(Duration::from_millis(ms));
        if restarts {
            (0..self.machines.len()).for_each(|at| self.take_down(at, 50));
            (0..self.gateways.len()).for_each(|at| self.restart_gateway(at));
            self.restart_source();
            return;
        }

        let nodes = self.machines.iter_mut().map(|machine| &mut machine.host);
        let source = self.source.iter_mut().map(|source| &mut source.host);
        nodes.chain(&mut self.gateways).chain(source).for_each(|host| host.suspend(Duration::from_millis(ms)));
    }

    /// Starts the process of the remote, if there is one. A running process is killed.
    pub fn restart_source(&mut self) {
        let seams = self.seams(SOURCE, self.clock(), self.elapsed_ms);
        if let Some(source) = &mut self.source {
            self.net.kill(SOURCE, false);
            source.start(seams, &self.config);
        }
    }

    /// Kills a gateway with its in-flight requests, and restarts it.
    pub fn restart_gateway(&mut self, at: usize) {
        let name = format!("g{}", at + 1);
        self.net.kill(&name, false);
        self.gateway_lives += 1;

        let seams = self.seams(&name, self.clock(), self.gateway_lives);
        let gateway = self.gateway_plan(name);
        self.gateways[at].start(gateway.run(None, seams));
    }

    /// `host:port` of every gateway.
    pub fn gateways(&self) -> Vec<String> {
        let services = if self.plan.has(Kind::Embedded) { self.plan[Setting::Gateways] } else { 0 };
        let separate = (1..=self.gateways.len()).map(|number| format!("g{number}:9000"));
        separate.chain((0..services).map(|_| SERVICE.to_owned())).collect()
    }

    /// The names of the hosts that have a gateway.
    pub fn gateway_hosts(&self) -> Vec<String> {
        let nodes = (0..self.machines.len()).filter(|_| self.plan.has(Kind::Embedded)).map(name);
        nodes.chain((1..=self.gateways.len()).map(|number| format!("g{number}"))).collect()
    }

    /// Milliseconds since the start.
    pub fn now_ms(&self) -> u64 {
        self.elapsed_ms
    }

    /// Runs one tick: delivers network traffic, and steps every process in an order drawn from the seed. Failed
    /// processes exit.
    pub fn tick(&mut self) {
        let tick_ms = self.plan[Setting::TickMs];
        let tick = Duration::from_millis(tick_ms);
        self.elapsed_ms += tick_ms;
        self.journal.set_time(self.elapsed_ms);
        self.now.store(self.elapsed_ms + self.leapt_ms, Ordering::Relaxed);
        self.net.advance(tick.as_micros() as u64);
        let nodes = self.machines.iter_mut().map(|machine| &mut machine.host);
        let mut hosts: Vec<_> = nodes.chain(&mut self.gateways).chain([&mut self.clients]).collect();
        let first = self.order.below(hosts.len() as u64) as usize;
        for at in (first..hosts.len()).chain(0..first) {
            let _span = tracing::error_span!("sim", ms = self.elapsed_ms, host = at + 1).entered();
            hosts[at].step(tick);
        }
        self.source.iter_mut().for_each(|source| source.host.step(tick));
        for at in 0..self.machines.len() {
            if let Some(id) = self.node_id(at).filter(|id| self.unpaired.get(&at) != Some(id)) {
                self.machines[at].id = Some(id);
                self.lost.remove(&id);
                self.unpaired.remove(&at);
            }
            let machine = &mut self.machines[at];
            if machine.host.runs() && machine.died.lock().is_some() {
                machine.exited_ms = self.elapsed_ms;
                self.take_down(at, RESTART_MS);
            } else if machine.host.runs() && !machine.host.is_paused && !machine.disk.writes_hang() {
                machine.host.within(|| machine.device.step(tick_ms));
            }
        }
    }

    /// The groups of the node on machine `at`, if it runs.
    pub fn statuses(&self, at: usize) -> Vec<GroupStatus> {
        self.machines[at].node.lock().as_ref().map(|node| node.statuses()).unwrap_or_default()
    }

    /// The members of all groups on running nodes, each with its machine.
    pub fn members(&self) -> impl Iterator<Item = (usize, GroupStatus)> {
        (0..self.machines.len()).flat_map(|at| self.statuses(at).into_iter().map(move |status| (at, status)))
    }

    /// The highest term of each group.
    pub fn terms(&self) -> BTreeMap<GroupId, u64> {
        let ascending: BTreeSet<_> = self.members().map(|(_, status)| (status.group, status.term)).collect();
        ascending.into_iter().collect()
    }

    /// The first machine that has this role in a group.
    pub fn with_role(&self, group: GroupId, role: RaftRole) -> Option<usize> {
        self.members().find(|(_, status)| status.group == group && status.role == role).map(|(at, _)| at)
    }

    /// The machine on whose disk a node was last seen.
    pub fn machine_of(&self, node: NodeId) -> Option<usize> {
        self.machines.iter().position(|machine| machine.id == Some(node))
    }

    pub fn leader_of(&self, group: GroupId) -> Option<usize> {
        self.with_role(group, RaftRole::Leader)
    }

    /// The id of a replica that runs.
    pub fn node_id(&self, at: usize) -> Option<NodeId> {
        self.machines[at].node.lock().as_ref()?.id()
    }

    /// Whether every replica that should be running is running and reports ready.
    pub fn is_ready(&self) -> bool {
        self.enabled_machines().map(|at| &self.machines[at]).all(|machine| {
            machine.host.runs() && machine.node.lock().as_ref().is_some_and(|node| node.not_ready().is_none())
        })
    }
}
