//! The simulated topology: replica nodes with their disks, gateways, and the clients' host.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use holdfast::{Admin, RemoteAccess};
use holdfast_cluster::membership::Membership;
use holdfast_cluster::router::{Router, RouterOptions};
use holdfast_replica::file::{Files, PowerCut, SimulatedFiles};
use holdfast_replica::group::Timings;
use holdfast_replica::index::engine::MemoryEngine;
use holdfast_replica::log::LogOptions;
use holdfast_replica::node::{Node, NodeConfig, SplitStep};
use holdfast_replica::plan::Cooldowns;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::heartbeat::GroupStatus;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::placement::HashRange;
use holdfast_wire::seam::{Clock, Net, Random, Scheduler, Seams};
use holdfast_wire::transport::Client;
use parking_lot::Mutex;

use super::disk::Device;
use super::feed::FeedLimit;
use super::gateway::{FaultyTier, GatewayPlan, remote_shared};
use super::host::Host;
use super::net::SimNet;
use super::scenario::Scenario;
use super::setup::{MACHINES_MAX, Setup};
use super::source::{SOURCE, SourceStore};
use crate::client::sign::Keys;
use crate::rng::Rng;

/// Length of a tick.
pub const TICK: Duration = Duration::from_millis(1);
const SECRET: &str = "a-secret-of-the-simulation";
/// Unix milliseconds at the start of every run.
const EPOCH_MS: u64 = 1_800_000_000_000;

/// Wall-clock time of one host.
#[derive(Clone, Default)]
pub struct HostClock {
    now_ms: Arc<AtomicU64>,
    skew_ms: Arc<AtomicI64>,
}

impl HostClock {
    /// Sets the clock skew.
    pub fn jump(&self, skew_ms: i64) {
        self.skew_ms.store(skew_ms, Ordering::Relaxed);
    }
}

impl Clock for HostClock {
    fn unix_millis(&self) -> u64 {
        let now = EPOCH_MS + self.now_ms.load(Ordering::Relaxed);
        now.saturating_add_signed(self.skew_ms.load(Ordering::Relaxed))
    }
}

/// Randomness of one process.
struct Seeded(Mutex<Rng>);

impl Random for Seeded {
    fn fill(&self, buffer: &mut [u8]) {
        let len = buffer.len();
        buffer.copy_from_slice(&self.0.lock().bytes(len));
    }
}

/// Whether a machine is meant to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunState {
    /// A supervisor restarts its process.
    Enabled,
    /// The operator has stopped it.
    Stopped,
    /// It is decommissioned, and its disk is destroyed.
    Retired,
}

/// A data volume that is not attached to its machine.
pub struct Volume {
    id: Option<NodeId>,
    disk: SimulatedFiles,
    engine: MemoryEngine,
}

/// A replica's machine.
pub struct Machine {
    pub host: Host,
    pub disk: SimulatedFiles,
    /// The index engine, which loses power together with the disk.
    pub engine: MemoryEngine,
    /// The pace of its blob writes, and the blob files that it deletes.
    pub device: Device,
    /// The node ID that was last seen on this disk.
    pub id: Option<NodeId>,
    /// Whether it is meant to run.
    pub run_state: RunState,
    /// The running node, once it has started.
    pub node: Arc<Mutex<Option<Node>>>,
    /// The reason why the process exited or failed to start.
    pub died: Arc<Mutex<Option<String>>>,
    pub clock: HostClock,
    /// The number of processes started so far.
    pub lives: u64,
}

pub struct Cluster {
    pub net: SimNet,
    pub machines: Vec<Machine>,
    /// Snapshots of disks from before the simulator removed or damaged them. Each counts as long as its node is a
    /// voter.
    pub lost: BTreeMap<NodeId, SimulatedFiles>,
    /// Machines whose volume was replaced since this list was last cleared.
    pub swapped: Vec<usize>,
    /// The settings drawn from the seed.
    pub setup: Setup,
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
    /// Whether blobs take time to be written.
    slow: bool,
    /// The clients' host.
    pub clients: Host,
    seed: u64,
    now: Arc<AtomicU64>,
    ticks: u64,
    order: Rng,
    config: NodeConfig,
}

/// How long deleted objects can be undeleted.
pub const UNDELETE: Duration = Duration::from_secs(3);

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

    /// Returns the step that the current split has reached on any node.
    pub fn split_step(&self) -> Option<SplitStep> {
        self.machines.iter().filter_map(|machine| machine.node.lock().as_ref()?.split_step()).max()
    }

    /// Starts the initial replicas and two gateways.
    pub fn new(seed: u64, setup: Setup, scenario: Scenario) -> Self {
        let now = Arc::new(AtomicU64::new(0));
        let config = NodeConfig {
            peers: (0..setup.peers).map(peer).collect(),
            secret: ClusterSecret::new(SECRET),
            shards: setup.shards,
            replicas: setup.replicas,
            timings: Timings { heartbeat_ms: 100, election_min_ms: 300, election_max_ms: 600 },
            log: LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() },
            log_retain_bytes: if setup.keeps_whole_log { 256 << 20 } else { 2 << 20 },
            log_retain_entries: if setup.keeps_whole_log { 50_000 } else { 20 },
            rests: if scenario.has_operator() { Cooldowns::after(1) } else { Cooldowns::default() },
            undelete: UNDELETE,
            gc_grace: Duration::from_secs(2),
            upload_max: scenario.upload_max(),
            gc_every: scenario.collects_every(),
            changes_max: FeedLimit::of(seed).changes_max().filter(|_| scenario == Scenario::Feed),
            ..NodeConfig::default()
        };
        let mut cluster = Self {
            net: SimNet::new(seed ^ 0x6e65_7477_6f72_6b00),
            machines: Vec::new(),
            lost: BTreeMap::new(),
            swapped: Vec::new(),
            setup,
            // The operator may remove all of the initial nodes.
            seeds: (0..if scenario.has_operator() { MACHINES_MAX } else { setup.peers }).map(|at| peer(at).1).collect(),
            gateways: Vec::new(),
            gateway_lives: 0,
            source: (scenario == Scenario::Migrate).then(|| SourceStore::new(seed)),
            tier: (scenario == Scenario::Migrate).then(|| Arc::new(FaultyTier::new(seed))),
            delivers: scenario == Scenario::Feed,
            slow: false,
            clients: Host::default(),
            seed,
            now,
            ticks: 0,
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
        for at in 0..2 {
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
        let seams = self.seams(&name, HostClock { now_ms: self.now.clone(), skew_ms: Arc::default() }, life);
        let (seeds, tier) = (self.seeds.clone(), self.tier.clone());
        let plan = GatewayPlan { name, secret: SECRET, seeds, tier, delivers: self.delivers };
        self.gateways[at].start(plan.run(seams));
    }

    /// Starts the process of the remote, if there is one. A running process is killed.
    pub fn restart_source(&mut self) {
        let seams = self.seams(SOURCE, HostClock { now_ms: self.now.clone(), skew_ms: Arc::default() }, self.ticks);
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

    /// Starts another replica. The initial replicas bootstrap the cluster, and later ones join it.
    pub fn add(&mut self) -> usize {
        let at = self.machines.len();
        let clock = HostClock { now_ms: self.now.clone(), skew_ms: Arc::default() };
        let disk = SimulatedFiles::new(self.seed.wrapping_mul(31) + at as u64);
        self.machines.push(Machine {
            host: Host::default(),
            disk: disk.with_clock(Arc::new(clock.clone())),
            engine: MemoryEngine::with_power_cuts(),
            device: Device::new(if self.slow { self.setup.blob_ms(at) } else { 0 }),
            id: None,
            run_state: RunState::Enabled,
            node: Arc::default(),
            died: Arc::default(),
            clock,
            lives: 0,
        });
        self.start(at);
        at
    }

    /// Enables blob write latency on all disks.
    pub fn slow_down(&mut self) {
        self.slow = true;
        for (at, machine) in self.machines.iter_mut().enumerate() {
            machine.device.blob_ms = self.setup.blob_ms(at);
        }
    }

    /// Creates a router and an admin handle on the clients' host, for operations that S3 does not have.
    pub fn connect(&self) -> impl Future<Output = (Router, holdfast::cluster::Cluster, Seams)> + Send + use<> {
        let clock = HostClock { now_ms: self.now.clone(), skew_ms: Arc::default() };
        let (seams, seeds) = (self.seams("c1", clock, 1), self.seeds.clone());
        async move {
            let client = Client::new(seams.clone(), ClusterSecret::new(SECRET));
            let membership = Membership::start(client.clone(), None, seeds, seams.clone());
            let admin = holdfast::cluster::Cluster::new(membership.clone(), client, &seams);
            (Router::new(membership, seams.clone(), RouterOptions::default()), admin, seams)
        }
    }

    fn seams(&self, host: &str, clock: HostClock, life: u64) -> Seams {
        let salt = host.bytes().fold(life, |salt, byte| salt.wrapping_mul(257) + u64::from(byte));
        // Mix the salt, so that adjacent salts do not yield the same sequence shifted by one.
        let [seed, salt] = [self.seed, salt].map(|number| Rng::new(number).next_u64());
        let random = Seeded(Mutex::new(Rng::new(seed ^ salt.rotate_left(32))));
        Seams {
            net: self.net.host(host),
            clock: Arc::new(clock),
            random: Arc::new(random),
            addresses: Arc::default(),
            turns: Scheduler::default(),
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
        self.ticks
    }

    /// Starts a replica that is not running.
    pub fn start(&mut self, at: usize) {
        // A rebooted machine resets the connections from before its reboot.
        self.net.kill(&name(at), false);
        let machine = &mut self.machines[at];
        machine.lives += 1;
        let (life, clock) = (machine.lives, machine.clock.clone());
        let seams = self.seams(&name(at), clock, life);
        let machine = &mut self.machines[at];
        let config = NodeConfig {
            name: name(at),
            data: "/data".into(),
            zone: format!("zone-{}", at % 3),
            listen: format!("{}:9003", name(at)),
            address: format!("{}:9003", name(at)),
            ..self.config.clone()
        };
        let files = machine.device.attach(machine.disk.process());
        let engine = Arc::new(machine.engine.clone());
        machine.node = Arc::default();
        machine.died = Arc::default();
        let (slot, died) = (machine.node.clone(), machine.died.clone());
        machine.host.start(async move {
            let failed = match Node::start(config, seams, files, engine).await {
                Ok(node) => {
                    let failed = node.failure();
                    *slot.lock() = Some(node);
                    failed.await
                }
                Err(error) => format!("not started: {error}"),
            };
            *died.lock() = Some(failed);
        });
    }

    /// Kills a replica's process. Its machine keeps running.
    pub fn kill(&mut self, at: usize) {
        self.net.kill(&name(at), false);
        let machine = &mut self.machines[at];
        machine.host.kill();
        machine.node = Arc::default();
    }

    /// The operator stops a replica.
    pub fn stop(&mut self, at: usize) {
        self.kill(at);
        self.machines[at].run_state = RunState::Stopped;
    }

    /// The operator starts a replica again, if it is stopped.
    pub fn resume(&mut self, at: usize) {
        if self.machines[at].run_state == RunState::Stopped {
            self.machines[at].run_state = RunState::Enabled;
            self.start(at);
        }
    }

    /// Cuts the power of a replica's machine. It stops responding, and loses some or all of its unsynced data.
    pub fn cut_power(&mut self, at: usize, torn: bool, rng: &mut Rng) {
        self.net.kill(&name(at), true);
        let machine = &mut self.machines[at];
        machine.host.kill();
        machine.node = Arc::default();
        machine.disk.power_cut(if torn { PowerCut::Torn } else { PowerCut::Clean });
        let kept = if torn { rng.below(200) } else { 0 };
        machine.engine.cut_power(kept);
    }

    /// Replaces a replica's volume with an empty one, and returns the old volume. The process must not be running.
    pub fn wipe(&mut self, at: usize) -> Volume {
        let machine = &mut self.machines[at];
        let seed = self.seed.wrapping_mul(31) + at as u64 + 1000 * machine.lives;
        let disk = SimulatedFiles::new(seed).with_clock(Arc::new(machine.clock.clone()));
        let old = self.mount(at, Volume { id: None, disk, engine: MemoryEngine::with_power_cuts() });
        if let Some(id) = old.id {
            // A disk that was damaged earlier keeps its earlier snapshot.
            self.lost.entry(id).or_insert_with(|| old.disk.clone());
        }
        old
    }

    /// Attaches a volume to a replica's machine, and returns the one that it had. Its process must not run.
    pub fn mount(&mut self, at: usize, volume: Volume) -> Volume {
        self.swapped.push(at);
        let machine = &mut self.machines[at];
        Volume {
            id: std::mem::replace(&mut machine.id, volume.id),
            disk: std::mem::replace(&mut machine.disk, volume.disk),
            engine: std::mem::replace(&mut machine.engine, volume.engine),
        }
    }

    /// Destroys a machine that a command has declared safe to remove. Unlike a lost disk, its disk no longer counts as
    /// a copy. `heir` replaces it in the `peers` of nodes that start later.
    pub fn retire(&mut self, at: usize, heir: usize) {
        self.kill(at);
        if let Some(id) = self.wipe(at).id {
            self.lost.remove(&id);
        }
        self.machines[at].run_state = RunState::Retired;
        if self.config.peers.contains(&peer(at)) {
            self.config.peers.retain(|known| *known != peer(at) && *known != peer(heir));
            self.config.peers.push(peer(heir));
        }
    }

    /// Whether a machine is the only one in `peers`, so that it cannot query a peer for an existing cluster.
    pub fn is_only_peer(&self, at: usize) -> bool {
        self.config.peers == [peer(at)]
    }

    /// The machines that are meant to run.
    pub fn enabled_machines(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.machines.len()).filter(|at| self.machines[*at].run_state == RunState::Enabled)
    }

    /// Runs one tick: delivers network traffic, and steps every process in an order drawn from the seed. Failed
    /// processes exit.
    pub fn tick(&mut self) {
        self.ticks += 1;
        self.now.store(self.ticks, Ordering::Relaxed);
        self.net.advance(TICK.as_micros() as u64);
        let count = self.machines.len() + self.gateways.len() + 1;
        let first = self.order.below(count as u64) as usize;
        for at in (first..count).chain(0..first) {
            let host = match at {
                at if at < self.machines.len() => &mut self.machines[at].host,
                at if at < count - 1 => &mut self.gateways[at - self.machines.len()],
                _ => &mut self.clients,
            };
            host.step(TICK);
        }
        if let Some(source) = &mut self.source {
            source.host.step(TICK);
        }
        for at in 0..self.machines.len() {
            if let Some(id) = self.node_id(at) {
                self.machines[at].id = Some(id);
                self.lost.remove(&id);
            }
            let machine = &mut self.machines[at];
            if machine.host.runs() && machine.died.lock().is_some() {
                self.kill(at);
            } else if machine.host.runs() && !machine.host.is_paused() {
                machine.device.step();
            }
        }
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

    /// The finished blobs on a replica's disk.
    pub fn blob_files(&self, at: usize) -> Vec<PathBuf> {
        let (disk, root) = (&self.machines[at].disk, Path::new("/data/blobs"));
        let list = |dir: &Path| disk.read_dir(dir).unwrap_or_default();
        let mut found = Vec::new();
        for group in list(root).into_iter().filter(|entry| entry.is_dir && entry.name != "staging") {
            for prefix in list(&root.join(&group.name)) {
                let dir = root.join(&group.name).join(&prefix.name);
                found.extend(list(&dir).into_iter().map(|entry| dir.join(entry.name)));
            }
        }
        found
    }
}
