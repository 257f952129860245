//! The fault scenarios of the simulation.

use std::fmt;
use std::time::Duration;

/// The limit of the disk watchdog in the runs whose disks hang, in milliseconds.
pub const DISK_HUNG_MS: u64 = 1200;

/// Which faults a run has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// Any of the others that leave every disk readable, also while others last.
    Mixed,
    /// Processes die and come back.
    Kill,
    /// Machines lose their power, one, two or all at once.
    Power,
    /// Links are cut, both ways and one way, leaders from the other replicas alone, and gateways from replicas.
    Partition,
    /// Processes are paused.
    Pause,
    /// Latency and loss.
    Weather,
    /// Disks fill up, one or all, or fail to sync.
    Disk,
    /// The reads or writes of a disk hang.
    Hang,
    /// Copies of blobs rot.
    Rot,
    /// Leaderships are handed over all the time.
    Transfer,
    /// Machines lose their power in the moment of an election.
    Election,
    /// Half of the writes are acknowledged by the leader alone, and leaders are killed.
    Early,
    /// The collector runs every 25 milliseconds, among the faults of [`Mixed`](Self::Mixed).
    Collect,
    /// Four nodes are drained in turn, during kills and partitions.
    Members,
    /// A bit of a log flips while its machine is off.
    LogRot,
    /// A cleanup job removes the open log segments of any number of nodes, and once one of a stopped node.
    Cleanup,
    /// A replica loses its disk, and others are killed, paused and cut off while it gets everything back.
    Wipe,
    /// The workload runs without faults.
    Calm,
    /// A wall clock jumps by up to a year, also while another node is down, and every clock goes up to 5 % too fast or
    /// too slow, among kills and partitions.
    Clocks,
    /// Bytes of blobs cannot be read any more (`EIO`), among kills.
    Latent,
    /// Three nodes become five, among kills, cuts and power cuts.
    Grow,
    /// Objects are deleted, overwritten and undeleted while garbage collection runs continuously.
    Undelete,
    /// Shards are split, and at one of the steps of each split a leader dies or all lose their power.
    Split,
    /// New shards are split again at once, also while a node is away and has yet to apply the split before.
    Cascade,
    /// All keys are in one directory, which ends up spanning many shards.
    Directory,
    /// Nodes of three zones join and are drained while shards are split.
    Spread,
    /// An operator adds, drains and removes nodes, splits shards and makes backups, several at once, among other
    /// faults.
    Operator,
    /// An operator adds new nodes and decommissions all old ones at once, while shards are split.
    Turnover,
    /// An operator replaces disks and starts nodes without their volumes, also the only node in `peers`.
    Volumes,
    /// A node is away for longer than an upload may take, or its clock jumps by more, while shards are split.
    Absence,
    /// The buckets are on a remote, behind a faulty cache, and are migrated while gateways and the remote fail.
    Migrate,
    /// Events go to a webhook that fails, and clients pull changes, while shards are split and nodes are drained.
    Feed,
    /// A bucket or a whole site is replicated to a second cluster over a faulty link, and the sites switch roles, also by force.
    Sites,
    /// Erasure coding is turned on, off and on again while syncs hang, and shards then grow, heal, move or split.
    Recode,
    /// A backup is restored onto several new nodes, which are killed, lose their power or a disk, and are cut apart.
    Restore,
    /// Nodes in uneven zones and machines, some with small disks, join, are drained and are removed, and shards get
    /// more voters.
    Zones,
    /// Nodes have their blobs on a second disk, and either disk is lost, rolled back, swapped or unmounted.
    Disks,
    /// Files vanish or rot unnoticed while an operator drains and removes nodes, splits, recodes and makes backups.
    Decay,
    /// A bucket with a history is changed and rewound to random times, while shards are split and disks fill up.
    Rewind,
    /// Several shards are split at once, with erasure coding and a feed, while an operator drains nodes and makes backups.
    Surge,
    /// Syncs take up to 1.4 seconds on any number of disks, during power cuts, kills, partitions and transfers.
    Stall,
    /// Clients offer 2 to 20 times what the disks can store, time out and retry.
    Overload,
    /// Every sync takes a second.
    SlowSync,
    /// A leader dies while one disk or all are slow.
    SlowVoter,
    /// The disk of one leader becomes slow.
    SlowNode,
}

/// What [`Scenario::Mixed`] draws from.
const SIMPLE: [Scenario; 9] = [
    Scenario::Kill,
    Scenario::Power,
    Scenario::Partition,
    Scenario::Pause,
    Scenario::Weather,
    Scenario::Disk,
    Scenario::Rot,
    Scenario::Transfer,
    Scenario::Kill,
];

impl Scenario {
    /// All scenarios.
    pub const ALL: [Self; 45] = [
        Self::Mixed,
        Self::Kill,
        Self::Power,
        Self::Partition,
        Self::Pause,
        Self::Weather,
        Self::Disk,
        Self::Hang,
        Self::Rot,
        Self::Transfer,
        Self::Election,
        Self::Early,
        Self::Collect,
        Self::Members,
        Self::LogRot,
        Self::Cleanup,
        Self::Wipe,
        Self::Calm,
        Self::Clocks,
        Self::Latent,
        Self::Grow,
        Self::Undelete,
        Self::Split,
        Self::Cascade,
        Self::Directory,
        Self::Spread,
        Self::Operator,
        Self::Turnover,
        Self::Volumes,
        Self::Absence,
        Self::Migrate,
        Self::Feed,
        Self::Sites,
        Self::Recode,
        Self::Restore,
        Self::Zones,
        Self::Disks,
        Self::Decay,
        Self::Rewind,
        Self::Surge,
        Self::Stall,
        Self::Overload,
        Self::SlowSync,
        Self::SlowVoter,
        Self::SlowNode,
    ];

    /// Parses a scenario's name.
    pub fn of(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|scenario| scenario.to_string() == text)
    }

    /// The faults that are drawn one after the other.
    pub fn strikes(self) -> Vec<Self> {
        let mut strikes = match self {
            Self::Mixed => SIMPLE.to_vec(),
            // Bit rot is excluded, because it does not involve garbage collection.
            Self::Collect => vec![Self::Kill, Self::Power, Self::Partition, Self::Weather, Self::Transfer],
            Self::Members => vec![Self::Members, Self::Members, Self::Kill, Self::Partition, Self::Power],
            Self::Early => vec![Self::Early, Self::Early, Self::Partition],
            // Trigger elections, so that there are some to wait for.
            Self::Election => vec![Self::Early, Self::Transfer],
            Self::Clocks => vec![Self::Clocks, Self::Clocks, Self::Kill, Self::Partition, Self::Transfer],
            Self::Latent => vec![Self::Latent, Self::Latent, Self::Kill],
            Self::Cleanup => vec![Self::Cleanup, Self::Cleanup, Self::Kill, Self::Power, Self::Partition],
            Self::Grow => vec![Self::Kill, Self::Partition, Self::Power, Self::Transfer],
            Self::Wipe => vec![Self::Kill, Self::Kill, Self::Partition, Self::Pause],
            Self::Undelete => vec![Self::Kill, Self::Power, Self::Partition, Self::Weather, Self::Transfer],
            Self::Rewind => vec![Self::Kill, Self::Power, Self::Partition, Self::Transfer, Self::Disk],
            Self::Split => vec![Self::Partition, Self::Transfer, Self::Weather],
            Self::Cascade | Self::Directory => vec![Self::Kill, Self::Power, Self::Partition, Self::Transfer],
            Self::Spread => vec![Self::Members, Self::Members, Self::Grow, Self::Kill, Self::Power],
            Self::Operator | Self::Volumes => {
                vec![Self::Kill, Self::Power, Self::Partition, Self::Transfer, Self::Disk, Self::Clocks]
            }
            Self::Turnover => vec![Self::Calm, Self::Calm, Self::Transfer, Self::Kill, Self::Partition],
            Self::Absence => vec![Self::Absence, Self::Clocks, Self::Clocks],
            Self::Migrate => {
                vec![Self::Migrate, Self::Migrate, Self::Kill, Self::Power, Self::Partition, Self::Weather]
            }
            Self::Feed => vec![
                Self::Feed,
                Self::Feed,
                Self::Kill,
                Self::Power,
                Self::Power,
                Self::Partition,
                Self::Pause,
                Self::Transfer,
                Self::Members,
            ],
            Self::Sites => vec![Self::Sites, Self::Kill, Self::Power, Self::Partition, Self::Transfer],
            Self::Recode => vec![Self::Recode, Self::Kill, Self::Power, Self::Partition, Self::Transfer],
            Self::Restore => vec![Self::Kill, Self::Transfer],
            // Every node stays up, so that the checker knows which homes there were to choose from.
            Self::Zones => vec![Self::Calm, Self::Transfer],
            Self::Disks => vec![Self::Disks, Self::Disks, Self::Disks, Self::Kill, Self::Power, Self::Partition],
            Self::Decay => vec![Self::Calm, Self::Hang, Self::Kill, Self::Power, Self::Partition, Self::Transfer],
            Self::Surge => vec![Self::Feed, Self::Kill, Self::Power, Self::Partition, Self::Transfer],
            Self::Stall => vec![Self::Stall, Self::Power, Self::Kill, Self::Partition, Self::Transfer, Self::Transfer],
            one => vec![one],
        };
        if matches!(self, Self::Members | Self::Split | Self::Spread | Self::Operator | Self::Turnover | Self::Recode) {
            strikes.push(Self::Hang);
        }
        strikes
    }

    /// Returns the requested node count, adjusted to what the scenario needs.
    pub fn nodes(self, asked: usize) -> usize {
        if matches!(self, Self::Members | Self::Spread | Self::Feed) { asked.max(4) } else { asked }
    }

    /// The garbage collection interval.
    pub fn collects_every(self) -> Duration {
        match self {
            Self::Collect | Self::Undelete => Duration::from_millis(25),
            Self::Wipe | Self::Calm => Duration::from_secs(15),
            _ if self.checks_progress() => Duration::from_secs(15),
            Self::Absence => Duration::from_millis(50),
            _ if self.has_operator() => Duration::from_millis(250),
            _ => Duration::from_millis(700),
        }
    }

    /// The maximum age of an uncommitted blob. It exceeds the duration of any request unless clocks jump.
    pub fn upload_max(self) -> Duration {
        Duration::from_secs(if self == Self::Collect || self.has_operator() { 15 } else { 24 * 3600 })
    }

    /// The multiplier for the length of the fault phase. Moves, migrations and the webhook's outages take seconds, and
    /// must overlap with faults.
    pub fn length(self) -> u64 {
        match self {
            Self::Migrate | Self::Stall => 3,
            Self::Feed | Self::Sites | Self::Disks | Self::Rewind => 2,
            _ if self.has_operator() => 2,
            _ => 1,
        }
    }

    /// Whether an operator runs commands; the cluster's size and settings are then drawn from the seed.
    pub fn has_operator(self) -> bool {
        matches!(
            self,
            Self::Operator
                | Self::Turnover
                | Self::Volumes
                | Self::Absence
                | Self::Recode
                | Self::Zones
                | Self::Decay
                | Self::Surge
        )
    }

    /// Whether a script slows disks down and checks progress, instead of the usual workload and random faults.
    pub fn checks_progress(self) -> bool {
        matches!(self, Self::Overload | Self::SlowSync | Self::SlowVoter | Self::SlowNode)
    }

    /// The multiplier for the intervals of the checks that read all logs or blobs. Runs that check progress are ten
    /// times as long as others, and those checks would take most of their CPU time.
    pub fn check_spacing(self) -> u64 {
        if self.checks_progress() { 10 } else { 1 }
    }

    /// Whether a bucket has a feed, which is delivered, pulled and checked.
    pub fn has_feed(self) -> bool {
        matches!(self, Self::Feed | Self::Surge)
    }

    /// Whether blob copies are corrupted.
    pub fn rots(self) -> bool {
        self.strikes().iter().any(|strike| matches!(strike, Self::Rot | Self::Latent))
    }

    /// Whether shards are split all the time.
    pub fn splits(self) -> bool {
        matches!(
            self,
            Self::Split
                | Self::Cascade
                | Self::Directory
                | Self::Spread
                | Self::Feed
                | Self::Sites
                | Self::Rewind
                | Self::Surge
        )
    }

    /// The shortest time between two requests for a split, in milliseconds.
    pub fn split_pause_ms(self) -> u64 {
        match self {
            // Backlogs need time to grow, and every new shard takes a share of `changes-max`.
            Self::Feed => 3000,
            Self::Rewind => 2000,
            // Every shard costs CPU time for the rest of the run.
            Self::Sites => 10_000,
            // Its few splits must meet the operator's jobs.
            Self::Surge => 2500,
            _ => 50,
        }
    }

    /// The length of a tick in milliseconds. Idle ticks would dominate the cost of runs that mostly wait for timers.
    pub fn tick_ms(self) -> u64 {
        match self {
            Self::Overload | Self::SlowSync => 10,
            Self::Sites | Self::Recode | Self::Restore | Self::Zones | Self::Decay | Self::Surge => 4,
            Self::Stall | Self::SlowVoter | Self::SlowNode => 4,
            _ => 1,
        }
    }

    /// Whether a run waits for replicas to move, and therefore shortens the cooldowns between moves.
    pub fn awaits_moves(self) -> bool {
        self.has_operator() || self == Self::Sites
    }

    /// Whether the nodes of a run have the setting `blobs`.
    pub fn has_blob_disks(self, seed: u64) -> bool {
        let sometimes =
            matches!(self, Self::Kill | Self::Power | Self::Collect | Self::Wipe | Self::Split | Self::Cleanup);
        self == Self::Disks || sometimes && seed % 3 == 2
    }

    /// Whether clocks drift.
    pub fn drifts(self) -> bool {
        self == Self::Clocks
    }

    /// The replication factor.
    pub fn copies(self) -> u8 {
        if self == Self::Grow { 5 } else { 3 }
    }

    /// Whether large bodies are needed.
    pub fn needs_blobs(self) -> bool {
        matches!(self, Self::Rot | Self::Collect | Self::Latent)
    }

    /// Whether one fault may begin while another lasts.
    pub fn overlaps(self) -> bool {
        self == Self::Mixed
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}
