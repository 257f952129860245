//! The vocabulary of a plan. A word is the name of a variant in kebab case.

use std::fmt;

use clap::ValueEnum;

/// Something that a run has or does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Kind {
    // Faults.
    Kill,
    /// A node is stopped gracefully.
    Stop,
    /// Any number of machines lose power, mostly while a write can tear the log.
    Power,
    /// A machine loses power at a file operation.
    Crash,
    LeaderPower,
    /// Machines lose power while votes are cast.
    Election,
    /// A leader dies or all machines lose power at a step of a split.
    SplitCut,
    GatewayKill,
    Pause,
    Transfer,
    Partition,
    /// Latency and loss.
    Weather,
    /// The remote of a migration or the webhook of a feed fails.
    Link,
    Full,
    SyncError,
    /// A process runs out of file descriptors.
    Descriptors,
    /// Syncs take up to 1.4 seconds.
    Stall,
    /// The reads or writes of a disk hang.
    Hang,
    /// One sync of a blob hangs, and later ones overtake it.
    BlobHang,
    /// A bit of one file of a blob flips.
    Rot,
    /// One file of a blob becomes unreadable.
    Latent,
    /// The files of a blob vanish or rot on as many disks as it survives.
    Decay,
    LogRot,
    /// A cleanup job removes log segments.
    Cleanup,
    /// A node loses its disk.
    Wipe,
    /// One of a node's two disks is lost, rolled back, swapped or unmounted, or both are rolled back.
    WrongDisk,
    /// A wall clock is wrong by up to a year.
    Skew,
    /// A node is away for longer than an upload may take, by the true time or by its clock.
    Absence,
    /// Minutes or days pass while all processes are stopped or suspended.
    Leap,

    // Jobs of the operator.
    Grow,
    /// Up to three nodes are drained or removed at once.
    Shrink,
    /// New nodes replace all old ones.
    Turnover,
    /// A drain is cancelled.
    Reconsider,
    /// A node starts with an empty volume.
    SwapVolume,
    ToggleErasure,
    Backup,
    Split,

    // Features.
    Erasure,
    /// Every node has a gateway in its process. Only with `gateway-kill` is there also a separate one.
    Embedded,
    BlobDisk,
    /// The zones and machines are uneven.
    Domains,
    /// Monotonic clocks are up to 5 % too fast or too slow.
    Drift,
    LeaderAck,
    AckAll,
    Versions,
    Locks,
    Undelete,
    Rewind,
    Encryption,
    Lifecycle,
    Quota,
    Tenants,
    Feed,
    Migration,
    /// A bucket is replicated to a second cluster.
    Sites,

    // Variants of those.
    /// The workload has bodies of 1 and 8 MiB.
    Large,
    /// Logs are not purged, so a newcomer gets no snapshot.
    WholeLog,
    /// Clients begin before the nodes that join at the start have become voters.
    Eager,
    /// The newest shard is split again.
    Cascade,
    /// All keys are in one directory, and its shard is split.
    Directory,
    /// Three shards are split at once.
    Surge,
    /// Nodes are removed with `--lose-data`, although none has the only file of a blob.
    LoseData,
    /// At the end, the nodes are left alone until they have replaced vanished files and deleted all garbage.
    Idle,
    /// A last backup is restored onto several nodes under faults.
    Restore,
    FeedOverflow,
    FeedStrict,
    SiteForce,
    /// The primary is restored, salvaged or rolled back.
    SiteRecovery,
    WholeSite,
    /// Members get empty appends, whose responses are compared with their disks.
    Probes,
    /// Leaders promote learners early, as older releases do. Only the last copy of a blob must then stay.
    OldLeaders,

    // Scripts.
    Recode,
    Rearrange,
    Overload,
    SlowSync,
    SlowVoter,
    SlowNode,
}

impl Kind {
    pub fn is_fault(self) -> bool {
        self < Self::Grow
    }

    /// Whether the operator draws it again and again. Splits have a pace of their own.
    pub fn is_drawn_job(self) -> bool {
        (Self::Grow..Self::Split).contains(&self)
    }

    /// Whether the client of `objects` uses it.
    pub fn is_object_feature(self) -> bool {
        (Self::Versions..=Self::Tenants).contains(&self)
    }

    /// The faults, jobs and features, of which every pair should meet.
    pub fn paired() -> impl Iterator<Item = Self> + Clone {
        Self::value_variants().iter().copied().filter(|kind| *kind < Self::Large)
    }
}

/// A number of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Setting {
    Nodes,
    /// The nodes that bootstrap the cluster. The others join it.
    Peers,
    Replicas,
    Gateways,
    Shards,
    /// The nodes of the second site.
    PartnerNodes,
    /// Faults are injected for `safety` times `length` seconds.
    Safety,
    Length,
    TickMs,
    /// Multiplies the intervals of the checks that read all logs or blobs.
    Spacing,
    /// The most faults in a burst.
    Burst,
    /// The longest pause after a burst.
    RestMs,
    /// The scale of a fault's duration.
    OutageMs,
    /// The longest pause between two jobs.
    JobMs,
    /// The shortest pause between two splits.
    SplitMs,
    /// No split is requested once there are this many shards.
    ShardsMax,
    /// The clients of the standard workload. With 0, only the clients of two sites run.
    Clients,
    ThinkMs,
    /// The blobs that are written before the first fault.
    Backlog,
    /// The pause between two uploads of the archive.
    UploadMs,
    /// The time per blob of the slowest disk.
    BlobMs,
    /// The usual time of a sync on the slowest disk. With 0, disks take no time.
    SyncMs,
    InlineMax,
    CollectMs,
    UploadMaxSeconds,
    ScrubSeconds,
    ReplaceSeconds,
    SplitRows,
    RepairWindow,
    /// 0 and 16 make a start rely on its stored queue, as that of a large node does.
    SpotCheck,
}

pub(super) fn word(value: impl ValueEnum) -> String {
    value.to_possible_value().expect("no variant is skipped").get_name().to_owned()
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&word(*self))
    }
}
