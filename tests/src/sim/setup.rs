//! The size and the settings of a simulated cluster, drawn from the seed.

use std::time::Duration;

use holdfast_replica::file::DiskSpeed;

use super::run::Options;
use super::scenario::Scenario;
use crate::rng::Rng;

/// The maximum number of nodes at one time.
pub const NODES_MAX: usize = 7;
/// The maximum number of machines in a run, including retired ones.
pub const MACHINES_MAX: usize = 9;
/// The size of a small disk in bytes. No shard fits on it.
pub const SMALL_DISK: u64 = 64 << 10;

/// Which failure domains the nodes are configured with. The nodes are drawn into three sets.
#[derive(Clone, Copy, Debug)]
enum DomainPlan {
    /// A set is a zone.
    Zones,
    /// A set is a machine, and there are no zones.
    Machines,
    /// A set is a machine. The first is in one zone, and the other two in another.
    Nested,
}

/// How a cluster is set up.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// Nodes at the start.
    pub nodes: usize,
    /// The first of them are in `peers` and bootstrap the cluster; the others join.
    pub peers: usize,
    /// The replication factor.
    pub replicas: u8,
    pub gateways: usize,
    /// Shards at the start.
    pub shards: u32,
    /// Whether a newcomer replays the whole log. Otherwise logs are purged early, and it nearly always gets a snapshot.
    pub keeps_whole_log: bool,
    /// Whether the nodes that join at the start become voters before clients begin.
    pub settles: bool,
    /// Blobs that are written before the first fault.
    pub backlog: u64,
    /// The pause between two uploads of blobs that are never overwritten.
    pub upload_every: Duration,
    /// Whether further uploads ask for `ack=all`.
    pub ack_all: bool,
    /// Whether the leader receives those blobs whole and distributes them, as it does for the gateway in its own process.
    pub uploads_through_leader: bool,
    /// The slowest disk's time per blob, in milliseconds. Uploads alone keep it less than half busy.
    slowest_ms: u64,
    /// The usual time of a sync on the slowest disk, in milliseconds. With 0, disks take no time.
    sync_ms: u64,
    /// The set of each node, and what it stands for.
    zones: [u8; MACHINES_MAX],
    domains: DomainPlan,
    /// Which machines have a [`SMALL_DISK`].
    small: [bool; MACHINES_MAX],
    /// The seed of the run.
    pub seed: u64,
}

impl Setup {
    /// The setup of a run.
    pub fn draw(options: &Options) -> Self {
        let Options { scenario, seed, .. } = *options;
        let mut rng = Rng::new(seed ^ 0x7365_7475_7000_0000);
        let nodes = scenario.nodes(options.nodes);
        let fixed = Self {
            nodes,
            peers: nodes,
            replicas: scenario.copies(),
            gateways: 2,
            shards: options.shards,
            keeps_whole_log: false,
            settles: false,
            backlog: 4,
            upload_every: Duration::from_millis(200),
            ack_all: rng.percent(50),
            // The lowest three bits of the seed select the script.
            uploads_through_leader: scenario == Scenario::Recode && seed / 8 % 2 == 1,
            slowest_ms: *rng.pick(&[1, 10, 40]),
            sync_ms: if options.instant_disks { 0 } else { *Rng::new(seed ^ 0x7379_6e63).pick(&[2, 4, 8]) },
            zones: std::array::from_fn(|at| at as u8 % 3),
            domains: DomainPlan::Zones,
            small: [false; MACHINES_MAX],
            seed,
        };
        if scenario.checks_progress() {
            return Self { keeps_whole_log: true, slowest_ms: 0, ..fixed };
        }
        if scenario == Scenario::Zones {
            // Only the nodes that join later may be small, because the shard has its data by then.
            let nodes = *rng.pick(&[3, 3, 4]);
            let first: &[u8] = if nodes == 3 { &[0, 1, 2] } else { &[0, 0, 1, 2] };
            let zones = std::array::from_fn(|at| first.get(at).copied().unwrap_or_else(|| rng.below(3) as u8));
            let small = std::array::from_fn(|at| at >= nodes && rng.percent(35));
            return Self {
                nodes,
                peers: nodes,
                gateways: 1,
                shards: 1,
                backlog: 6,
                slowest_ms: 5,
                zones,
                domains: [DomainPlan::Zones, DomainPlan::Machines, DomainPlan::Zones, DomainPlan::Nested]
                    [seed as usize % 4],
                small,
                ..fixed
            };
        }
        if scenario == Scenario::Recode {
            // Its script adds the nodes and shards that it needs.
            return Self { nodes: 3, peers: 3, gateways: 1, shards: 1, backlog: 6, slowest_ms: 5, ..fixed };
        }
        if scenario == Scenario::Decay {
            // A node that leaves has a successor only among four.
            let nodes = 3 + rng.below(2) as usize;
            return Self { nodes, peers: 3, gateways: 1, shards: 1, settles: true, backlog: 20, ..fixed };
        }
        if scenario == Scenario::Surge {
            // A drained node needs a successor, and concurrent splits need two shards.
            return Self { nodes: 4, peers: 4, shards: 2, settles: true, backlog: 12, slowest_ms: 5, ..fixed };
        }
        if !scenario.has_operator() {
            return fixed;
        }
        let (peers, replicas) = (*rng.pick(&[1, 3]), *rng.pick(&[1, 2, 3, 3, 3, 5]));
        let (nodes, replicas) = match scenario {
            // As many new nodes must fit beside the old ones.
            Scenario::Turnover => (if rng.percent(70) { 3 } else { peers }, replicas.min(3)),
            // Shards are split without the node that is away.
            Scenario::Absence => (3 + rng.below(2) as usize, 3),
            Scenario::Volumes => (peers.max(2) + rng.below(3) as usize, replicas),
            _ => (peers + rng.below(4) as usize, replicas),
        };
        let (every_ms, slowest_ms) = *rng.pick(&[(40, 12), (100, 30), (200, 60)]);
        Self {
            nodes,
            peers,
            replicas,
            shards: 1 + rng.below(2) as u32,
            keeps_whole_log: scenario != Scenario::Absence && rng.percent(60),
            settles: rng.percent(70),
            backlog: 20 + rng.below(40),
            upload_every: Duration::from_millis(every_ms),
            slowest_ms,
            ..fixed
        }
    }

    /// The setup of one of two sites, which is as small as its faults allow. Of two nodes, each group needs only one, so
    /// that the other can be drained.
    pub fn of_site(options: &Options, nodes: usize) -> Self {
        let (replicas, gateways) = if nodes < 3 { (1, 1) } else { (3, 2) };
        Self { nodes, peers: nodes, replicas, gateways, shards: 1, ..Self::draw(options) }
    }

    /// The settings `zone` and `machine` of node `at`, as numbers. Nodes with the same `machine` are simulated apart,
    /// because the scenario that has them stops none.
    pub fn domain(&self, at: usize) -> [Option<u8>; 2] {
        let set = self.zones[at % MACHINES_MAX];
        match self.domains {
            DomainPlan::Zones => [Some(set), None],
            DomainPlan::Machines => [None, Some(set)],
            DomainPlan::Nested => [Some(set.min(1)), Some(set)],
        }
    }

    /// The size of the disk of machine `at` in bytes, if it is limited.
    pub fn disk_size(&self, at: usize) -> Option<u64> {
        self.small[at % MACHINES_MAX].then_some(SMALL_DISK)
    }

    /// The speed of the disk of machine `at`, unless a fault throttles it.
    pub fn disk_speed(&self, at: usize) -> DiskSpeed {
        if self.sync_ms == 0 {
            return DiskSpeed::INSTANT;
        }

        let mut rng = Rng::new(Rng::new(self.seed ^ 0x7370_6565_6400_0000).next_u64() ^ at as u64);
        let sync = Duration::from_millis(self.sync_ms / rng.pick(&[1, 1, 2]));
        DiskSpeed {
            sync: sync / 2,
            jitter: sync,
            read: Duration::from_millis(*rng.pick(&[0, 0, 1])),
            bytes_per_second: 125_000_000,
            iops: 3000,
        }
    }

    /// Whether blobs wait for [`blob_ms`](Self::blob_ms) before they reach the disk.
    pub fn delays_blobs(&self) -> bool {
        self.slowest_ms > 0
    }

    /// Returns the time per blob of the disk of machine `at`, in milliseconds.
    pub fn blob_ms(&self, at: usize) -> u64 {
        let mut rng = Rng::new(Rng::new(self.seed).next_u64() ^ at as u64);
        self.slowest_ms / rng.pick(&[1, 1, 2, 10])
    }
}
