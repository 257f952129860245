//! The machines of the replica nodes: their processes, power and volumes.

use std::path::PathBuf;
use std::sync::Arc;

use holdfast_replica::file::{DiskSpeed, Files, PowerCut, SimulatedFiles};
use holdfast_replica::index::engine::{Durability, Engine, EngineView, KeySpace, MemoryEngine, Mutation};
use holdfast_replica::node::{Node, NodeConfig, RestoreConfig};
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::seam::Clock;
use parking_lot::Mutex;

use super::{BLOBS, Cluster, HostClock, name, names, peer};
use crate::rng::Rng;
use crate::sim::coding::file::SimBlobFile;
use crate::sim::disk::Device;
use crate::sim::faults::segments;
use crate::sim::host::Host;
use crate::sim::plan::Kind;

/// The reason of a process that has exited because it was told to.
const STOPPED: &str = "it was stopped";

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
    pub disk: SimulatedFiles,
    pub engine: MemoryEngine,
}

impl Volume {
    /// An empty volume.
    pub fn new(seed: u64, clock: Arc<dyn Clock>) -> Self {
        Self { id: None, disk: SimulatedFiles::new(seed).with_clock(clock), engine: MemoryEngine::with_power_cuts() }
    }

    /// A volume on which no node has run yet. A copy does not inherit the faults of its original.
    pub fn of(disk: SimulatedFiles, engine: MemoryEngine) -> Self {
        disk.end_mishaps();
        Self { id: None, disk, engine }
    }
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
    /// When the last of them started, in milliseconds.
    pub started_ms: u64,
    /// The supervisor starts no process before this time.
    pub down_until_ms: u64,
    pub exited_ms: u64,
    /// Until this time, a fault of the disk explains why the process fails.
    pub excused_until_ms: u64,
}

impl Machine {
    fn end_process(&mut self) {
        self.host.kill();
        self.device.detach();
        self.node = Arc::default();
    }

    /// Copies the volume as it would be if the process were killed now.
    pub fn copy_volume(&self) -> Volume {
        let rows = KeySpace::ALL.into_iter().flat_map(|space| {
            let rows = self.engine.range(space, &[], &[]).map(|row| row.expect("an engine in memory cannot fail"));
            rows.map(move |(key, value)| Mutation::Put(space, key.to_vec(), value))
        });
        let engine = MemoryEngine::with_power_cuts();
        engine.write(rows.collect(), Durability::Synced).expect("an engine in memory cannot fail");
        Volume { id: self.id, ..Volume::of(self.disk.fork(), engine) }
    }
}

impl Cluster {
    /// Starts another replica. The initial replicas bootstrap the cluster, and later ones join it.
    pub fn add(&mut self) -> usize {
        let at = self.machines.len();
        let clock = self.clock();
        let disk = SimulatedFiles::new(self.plan.seed.wrapping_mul(31) + at as u64);
        self.config.blobs.iter().for_each(|blobs| disk.mount_empty(blobs));
        let host = self.new_host();
        self.machines.push(Machine {
            host,
            disk: disk.with_clock(Arc::new(clock.clone())),
            engine: MemoryEngine::with_power_cuts(),
            device: Device::new(&self.plan, at, if self.slow { self.plan.blob_ms(at) } else { 0 }),
            id: None,
            run_state: RunState::Enabled,
            node: Arc::default(),
            died: Arc::default(),
            clock,
            lives: 0,
            started_ms: 0,
            down_until_ms: 0,
            exited_ms: 0,
            excused_until_ms: 0,
        });
        self.start(at);
        at
    }

    /// Enables blob write latency on all disks.
    pub fn slow_down(&mut self) {
        self.slow = true;
        self.level_disks(false);
    }

    /// Changes the speed of some disks, and describes that for the trace.
    pub fn throttle(&mut self, machines: impl IntoIterator<Item = usize>, speed: DiskSpeed) -> String {
        let machines = Vec::from_iter(machines);
        machines.iter().for_each(|at| self.machines[*at].device.set_speed(speed));
        format!("the disks of {} have {speed:?}", names(&machines))
    }

    /// Gives some disks their usual speed.
    pub fn unthrottle(&mut self, machines: impl IntoIterator<Item = usize>) {
        machines.into_iter().for_each(|at| self.machines[at].device.set_speed(self.plan.disk_speed(at)));
    }

    /// Makes all disks as fast as the fastest, or undoes that. Uploads begin as copies while one disk is much slower.
    pub fn level_disks(&mut self, is_level: bool) {
        let fastest_ms = (0..self.machines.len()).map(|at| self.plan.blob_ms(at)).min().filter(|_| is_level);
        if self.slow {
            for (at, machine) in self.machines.iter_mut().enumerate() {
                machine.device.blob_ms = fastest_ms.unwrap_or_else(|| self.plan.blob_ms(at));
            }
        }
    }

    /// The configuration of replica number `at`.
    pub fn node_config(&self, at: usize) -> NodeConfig {
        let (name, address) = peer(at);
        let [zone, machine] = self.plan.domain(at);
        let zone = zone.map(|zone| format!("zone-{zone}")).unwrap_or_default();
        let machine = machine.map(|machine| format!("machine-{machine}")).unwrap_or_default();
        NodeConfig { name, zone, machine, listen: address.clone(), address, ..self.config.clone() }
    }

    /// Starts a replica that is not running.
    pub fn start(&mut self, at: usize) {
        // A rebooted machine resets the connections from before its reboot.
        self.net.kill(&name(at), false);
        let machine = &mut self.machines[at];
        machine.lives += 1;
        machine.started_ms = self.elapsed_ms;
        machine.down_until_ms = 0;
        let (life, clock) = (machine.lives, machine.clock.clone());
        let (seams, config) = (self.seams(&name(at), clock, life), self.node_config(at));
        let gateway = self.plan.has(Kind::Embedded).then(|| self.gateway_plan(name(at)));
        let machine = &mut self.machines[at];
        let files = machine.device.attach(machine.disk.process());
        let engine = Arc::new(machine.engine.clone());
        machine.node = Arc::default();
        machine.died = Arc::default();
        let (slot, died) = (machine.node.clone(), machine.died.clone());
        machine.host.start(async move {
            let failed = match Node::start(config, seams.clone(), files, engine).await {
                Ok(node) => {
                    if let Some(gateway) = gateway {
                        tokio::spawn(gateway.run(Some(node.membership().clone()), seams));
                    }
                    let failed = node.failure();
                    *slot.lock() = Some(node);
                    let why = failed.await;
                    // Like the program, a process that is stopping no longer watches for failures.
                    if slot.lock().is_none() {
                        return;
                    }
                    why
                }
                Err(error) => format!("not started: {error}"),
            };
            *died.lock() = Some(failed);
        });
    }

    /// Kills a replica's process. Its machine keeps running.
    pub fn kill(&mut self, at: usize) {
        self.net.kill(&name(at), false);
        self.machines[at].end_process();
    }

    /// Kills a replica's process, if it runs, and keeps it down for `ms` milliseconds.
    pub fn take_down(&mut self, at: usize, ms: u64) {
        if self.machines[at].host.runs() {
            self.kill(at);
        }
        self.machines[at].down_until_ms = self.elapsed_ms.saturating_add(ms);
    }

    /// Sends a replica's process `SIGTERM`.
    pub fn terminate(&mut self, at: usize) {
        let Machine { host, node, died, .. } = &self.machines[at];
        let node = node.clone();
        let died = died.clone();
        host.spawn(async move {
            let Some(node) = node.lock().take() else { return };
            node.stop().await;
            died.lock().get_or_insert_with(|| STOPPED.to_owned());
        });
    }

    /// Starts the processes that are due. A process may fail only for a fault of its disk.
    pub fn supervise(&mut self) -> Result<(), String> {
        for at in 0..self.machines.len() {
            let machine = &self.machines[at];
            if machine.run_state != RunState::Enabled || machine.host.runs() || self.elapsed_ms < machine.down_until_ms
            {
                continue;
            }

            let failure = machine.died.lock().take().filter(|why| why != STOPPED);
            if let Some(why) = failure {
                // A node that is joining notices the failure of its log only afterwards.
                let has_log_failed = machine.excused_until_ms > machine.started_ms && why.contains("log has failed");
                if machine.exited_ms > machine.excused_until_ms && !has_log_failed {
                    return Err(format!("no exit: {} has failed although its disk has not: {why}", name(at)));
                }
                self.journal.note(format!("{} has exited: {why}", name(at)));
                // Data left by a failed sync counts as lost.
                let mut rng = Rng::new(self.order.next_u64());
                self.cut_power(at, true, &mut rng);
            }
            self.start(at);
            self.journal.note(format!("{} starts", name(at)));
        }
        Ok(())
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
        machine.end_process();

        let disk = &machine.disk;
        let unsynced = segments(disk).into_iter().filter(|path| !disk.is_synced(path));
        let whole_states: Vec<_> =
            unsynced.map(|path| ([disk.durable_bytes_of(&path), disk.bytes_of(&path)], path)).collect();
        disk.power_cut(if torn { PowerCut::Torn } else { PowerCut::Clean });
        let is_log_torn = whole_states.iter().any(|(states, path)| !states.contains(&disk.bytes_of(path)));
        self.journal.count("power cuts", 1);
        self.journal.count("cuts before a sync of the log", u64::from(!whole_states.is_empty()));
        self.journal.count("torn logs", u64::from(is_log_torn));

        let kept = if torn { rng.below(200) } else { 0 };
        machine.engine.cut_power(kept);
    }

    /// Replaces a replica's volume with an empty one, and returns the old volume. The process must not be running.
    pub fn wipe(&mut self, at: usize) -> Volume {
        let machine = &mut self.machines[at];
        let seed = self.plan.seed.wrapping_mul(31) + at as u64 + 1000 * machine.lives;
        let empty = Volume::new(seed, Arc::new(machine.clock.clone()));
        self.config.blobs.iter().for_each(|blobs| empty.disk.mount_empty(blobs));
        let old = self.mount(at, empty);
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
        // A power cut that was aimed at the old volume must not hit it when it returns.
        machine.disk.end_mishaps();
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

            // A node that has not joined may know no other peer, so it restarts with the new list.
            for other in self.enabled_machines().collect::<Vec<_>>() {
                if self.machines[other].id.is_none() && !self.config.peers.contains(&peer(other)) {
                    self.kill(other);
                }
            }
        }
    }

    /// Destroys all machines, and starts the first one on a restored or salvaged volume. The gateways restart, because
    /// the cluster has a new ID.
    pub fn replace_with(&mut self, volume: Volume) {
        (1..self.machines.len()).for_each(|at| self.retire(at, 0));
        self.kill(0);
        self.mount(0, volume);
        self.start(0);
        (0..self.gateways.len()).for_each(|at| self.restart_gateway(at));
    }

    /// Makes the nodes of a cluster that has not run yet restore a backup.
    pub fn restore_from(&mut self, restore: RestoreConfig) {
        self.config.restore = Some(restore);
        (0..self.machines.len()).for_each(|at| self.start(at));
    }

    /// Whether a machine is the only one in `peers`, so that it cannot query a peer for an existing cluster.
    pub fn is_only_peer(&self, at: usize) -> bool {
        self.config.peers == [peer(at)]
    }

    /// The machines that are meant to run.
    pub fn enabled_machines(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.machines.len()).filter(|at| self.machines[*at].run_state == RunState::Enabled)
    }

    /// The finished blobs on a replica's disk, each with the shard whose directory has it.
    pub fn blob_files(&self, at: usize) -> Vec<(GroupId, BlobId)> {
        let list = |dir: PathBuf| {
            let entries = self.machines[at].disk.read_dir(&dir).unwrap_or_default();
            entries.into_iter().map(move |entry| dir.join(entry.name))
        };
        let paths = list(BLOBS.into()).flat_map(list).flat_map(list);
        paths.filter_map(|path| SimBlobFile::named_by(&path)).collect()
    }
}
