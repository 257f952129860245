//! The simulated topology: replica nodes with their disks, gateways, and the clients' host.

mod machine;
pub mod rot;
mod seams;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast::{Admin, RemoteAccess};
use holdfast_cluster::membership::Membership;
use holdfast_cluster::router::{Router, RouterOptions};
use holdfast_replica::file::SimulatedFiles;
use holdfast_replica::group::Timings;
use holdfast_replica::log::LogOptions;
use holdfast_replica::node::{NodeConfig, RepairLimits, SplitStep};
use holdfast_replica::plan::Cooldowns;
use holdfast_wire::erasure::VOTERS_MIN;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::heartbeat::{GroupStatus, RaftRole};
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::placement::HashRange;
use holdfast_wire::seam::{Net, Seams};
use holdfast_wire::transport::Client;

pub use self::machine::{Machine, RunState, Volume};
pub use self::seams::HostClock;
use super::coding::ERASURE_DELAY;
use super::feed::FeedLimit;
use super::gateway::{FaultyTier, GatewayPlan, remote_shared};
use super::host::Host;
use super::net::SimNet;
use super::operator::RecodeAct;
use super::scenario::{DISK_HUNG_MS, Scenario};
use super::setup::{MACHINES_MAX, Setup};
use super::source::{SOURCE, SourceStore};
use super::stats::PowerCutStats;
use crate::client::sign::Keys;
use crate::rng::Rng;

/// Where every node has its blobs. With the setting `blobs`, a disk of their own is mounted there.
pub const BLOBS: &str = "/data/blobs";

pub(super) const SECRET: &str = "a-secret-of-the-simulation";

pub struct Cluster {
    pub net: SimNet,
    pub machines: Vec<Machine>,
    /// Snapshots of disks from before the simulator removed or damaged them. Each counts as long as its node is a
    /// voter.
    pub lost: BTreeMap<NodeId, SimulatedFiles>,
    /// The blobs that have lost files unnoticed. Only the invariant *last copy* holds for them.
    pub decayed: BTreeSet<BlobId>,
    pub rotten: rot::RottenFiles,
    /// Machines whose two disks do not belong together or whose log is incomplete, with the id under which their node
    /// must not run.
    pub unpaired: BTreeMap<usize, NodeId>,
    /// Machines whose volume was replaced since this list was last cleared.
    pub swapped: Vec<usize>,
    pub power_cuts: PowerCutStats,
    /// The settings drawn from the seed.
    pub setup: Setup,
    /// Whether the run turns erasure coding on.
    pub erasure: bool,
    /// The addresses that gateways and clients dial.
    seeds: Vec<String>,
    gateways: Vec<Host>,
    /// The number of gateway processes started so far.
    gateway_lives: u64,
    /// The remote and the cache tier, if the scenario has them.
    source: Option<SourceStore>,
    pub tier: Option<Arc<FaultyTier>>,
    /// Whether the gateways deliver events.
    delivers: bool,
    /// Whether the gateways work on replication.
    replicates: bool,
    /// Whether blobs take time to be written.
    slow: bool,
    /// The clients' host.
    pub clients: Host,
    seed: u64,
    now: Arc<AtomicU64>,
    elapsed_ms: u64,
    tick_ms: u64,
    order: Rng,
    config: NodeConfig,
}

/// How long deleted objects can be undeleted.
pub const UNDELETE: Duration = Duration::from_secs(3);

/// How long a node is silent before it is replaced, in the runs that wait for that.
const REPLACE_AFTER: Duration = Duration::from_secs(2);

/// Small windows make comparisons wait for repair, and park blobs. Small spot checks make a start rely on its stored queue,
/// as that of a large node does. [`Scenario::Recode`] ends by removing one file of a stopped node, which has to notice.
fn repair_limits(seed: u64, scenario: Scenario) -> RepairLimits {
    let RepairLimits { window, spot_check } = RepairLimits::default();
    let spot_check = if scenario == Scenario::Recode { spot_check } else { [0, spot_check, 16][seed as usize % 3] };
    RepairLimits { window: [window, 4, 4, 16][seed as usize % 4], spot_check }
}

/// A clock's speed, in thousandths: up to 5 % off.
fn drawn_rate(rng: &mut Rng) -> u64 {
    950 + rng.below(101)
}

/// Returns the name of replica number `at`.
pub fn name(at: usize) -> String {
    format!("n{}", at + 1)
}

/// The name and the peer address of replica number `at`.
fn peer(at: usize) -> (String, String) {
    (name(at), format!("{}:9003", name(at)))
}

/// The keys of the root user.
pub fn keys() -> Keys {
    Keys { access: "holdfastroot".into(), secret: "a-root-secret-for-tests".into() }
}

/// An admin handle that can add remotes.
pub fn admin_with_remotes(cluster: holdfast::cluster::Cluster, seams: Seams) -> Admin {
    let secret = ClusterSecret::new(SECRET);
    let remote_access = Some(RemoteAccess::new(remote_shared(&seams), &secret));
    Admin { root: Some(keys().access.into()), remote_access, ..Admin::new(cluster, &secret, seams) }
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

    /// Starts the initial replicas and the gateways. `erasure` has no effect on a cluster with too few voters.
    pub fn new(seed: u64, setup: Setup, scenario: Scenario, erasure: bool) -> Self {
        let erasure = erasure && setup.nodes.min(setup.replicas.into()) >= VOTERS_MIN;
        let replaces = scenario == Scenario::Recode && RecodeAct::of(seed) == RecodeAct::Replace;
        let hangs = scenario.strikes().contains(&Scenario::Hang);
        let defaults = NodeConfig::default();
        let now = Arc::new(AtomicU64::new(0));
        let config = NodeConfig {
            blobs: scenario.has_blob_disks(seed).then(|| BLOBS.into()),
            peers: (0..setup.peers).map(peer).collect(),
            secret: ClusterSecret::new(SECRET),
            shards: setup.shards,
            replicas: setup.replicas,
            timings: if scenario.checks_progress() {
                Timings::default()
            } else {
                Timings { heartbeat_ms: 100, election_min_ms: 300, election_max_ms: 600 }
            },
            log: LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() },
            log_retain_bytes: if setup.keeps_whole_log { 256 << 20 } else { 2 << 20 },
            log_retain_entries: if setup.keeps_whole_log { 50_000 } else { 20 },
            rests: if scenario.awaits_moves() { Cooldowns::after(1) } else { Cooldowns::default() },
            undelete: UNDELETE,
            gc_grace: Duration::from_secs(2),
            upload_max: scenario.upload_max(),
            gc_every: scenario.collects_every(),
            orphan_search_every: 20 * scenario.collects_every(),
            repair: repair_limits(seed, scenario),
            changes_max: FeedLimit::of(seed).changes_max().filter(|_| scenario == Scenario::Feed),
            erasure_delay: if erasure { ERASURE_DELAY } else { defaults.erasure_delay },
            replace_after: if replaces { REPLACE_AFTER } else { defaults.replace_after },
            disk_hung_after: if hangs { Duration::from_millis(DISK_HUNG_MS) } else { defaults.disk_hung_after },
            ..defaults
        };
        let mut cluster = Self {
            net: SimNet::new(seed ^ 0x6e65_7477_6f72_6b00),
            machines: Vec::new(),
            lost: BTreeMap::new(),
            decayed: BTreeSet::new(),
            rotten: Default::default(),
            unpaired: BTreeMap::new(),
            swapped: Vec::new(),
            power_cuts: PowerCutStats::default(),
            setup,
            erasure,
            // The operator may remove all of the initial nodes.
            seeds: (0..if scenario.has_operator() { MACHINES_MAX } else { setup.peers }).map(|at| peer(at).1).collect(),
            gateways: Vec::new(),
            gateway_lives: 0,
            source: (scenario == Scenario::Migrate).then(|| SourceStore::new(seed)),
            tier: (scenario == Scenario::Migrate).then(|| Arc::new(FaultyTier::new(seed))),
            delivers: scenario.has_feed() || scenario == Scenario::Sites,
            replicates: scenario == Scenario::Sites,
            slow: false,
            clients: Host::default(),
            seed,
            now,
            elapsed_ms: 0,
            tick_ms: scenario.tick_ms(),
            order: Rng::new(seed ^ 0x6f72_6465_7200_0000),
            config,
        };
        for _ in 0..setup.nodes {
            cluster.add();
        }
        let mut rates = Rng::new(seed ^ 0x7261_7465_7300_0000);
        if scenario.drifts() {
            cluster.machines.iter_mut().for_each(|machine| machine.host.drift(drawn_rate(&mut rates)));
        }
        for at in 0..setup.gateways {
            let mut host = Host::default();
            if scenario.drifts() {
                host.drift(drawn_rate(&mut rates));
            }
            cluster.gateways.push(host);
            cluster.start_gateway(at, 0);
        }
        cluster.restart_source();
        cluster
    }

    fn start_gateway(&mut self, at: usize, life: u64) {
        let name = format!("g{}", at + 1);
        let seams = self.seams(&name, self.clock(), life);
        let (seeds, tier) = (self.seeds.clone(), self.tier.clone());
        let plan =
            GatewayPlan { name, secret: SECRET, seeds, tier, delivers: self.delivers, replicates: self.replicates };
        self.gateways[at].start(plan.run(seams));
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
        self.net.kill(&format!("g{}", at + 1), false);
        self.gateways[at].kill();
        self.gateway_lives += 1;
        self.start_gateway(at, self.gateway_lives);
    }

    /// Creates a router and an admin handle on the clients' host, for operations that S3 does not have.
    pub fn connect(&self) -> impl Future<Output = (Router, holdfast::cluster::Cluster, Seams)> + Send + use<> {
        // A router that is created after a recovery must not repeat the request IDs of the first one.
        let (seams, seeds) = (self.seams("c1", self.clock(), 1 + self.gateway_lives), self.seeds.clone());
        async move {
            let client = Client::new(seams.clone(), ClusterSecret::new(SECRET));
            let membership = Membership::start(client.clone(), None, seeds, seams.clone());
            let admin = holdfast::cluster::Cluster::new(membership.clone(), client, &seams);
            (Router::new(membership, seams.clone(), RouterOptions::default()), admin, seams)
        }
    }

    /// The clients' network.
    pub fn client_net(&self) -> Arc<dyn Net> {
        self.net.host("c1")
    }

    /// `host:port` of every gateway.
    pub fn gateways(&self) -> Vec<String> {
        (0..self.gateways.len()).map(|at| format!("g{}:9000", at + 1)).collect()
    }

    /// Milliseconds since the start.
    pub fn now_ms(&self) -> u64 {
        self.elapsed_ms
    }

    /// Runs one tick: delivers network traffic, and steps every process in an order drawn from the seed. Failed
    /// processes exit.
    pub fn tick(&mut self) {
        self.elapsed_ms += self.tick_ms;
        let tick = Duration::from_millis(self.tick_ms);
        self.now.store(self.elapsed_ms, Ordering::Relaxed);
        self.net.advance(tick.as_micros() as u64);
        let count = self.machines.len() + self.gateways.len() + 1;
        let first = self.order.below(count as u64) as usize;
        for at in (first..count).chain(0..first) {
            let host = match at {
                at if at < self.machines.len() => &mut self.machines[at].host,
                at if at < count - 1 => &mut self.gateways[at - self.machines.len()],
                _ => &mut self.clients,
            };
            let _span = tracing::error_span!("sim", ms = self.elapsed_ms, host = at + 1).entered();
            host.step(tick);
        }
        if let Some(source) = &mut self.source {
            source.host.step(tick);
        }
        for at in 0..self.machines.len() {
            if let Some(id) = self.node_id(at) {
                self.machines[at].id = Some(id);
                self.lost.remove(&id);
                self.unpaired.retain(|machine, old| *machine != at || *old == id);
            }
            let machine = &mut self.machines[at];
            if machine.host.runs() && machine.died.lock().is_some() {
                self.kill(at);
            } else if machine.host.runs() && !machine.host.is_paused() && !machine.disk.writes_hang() {
                machine.host.within(|| machine.device.step());
            }
        }
    }

    /// The first machine that has this role in a group.
    pub fn with_role(&self, group: GroupId, role: RaftRole) -> Option<usize> {
        self.machines.iter().position(|machine| {
            let statuses = machine.node.lock().as_ref().map(|node| node.statuses()).unwrap_or_default();
            statuses.iter().any(|status| status.group == group && status.role == role)
        })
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
