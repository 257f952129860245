//! What a node measures about the waits for its resources. Admission, timeouts and the status all use these figures.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Work fails after this long without progress. It does not fail for its duration alone.
pub const PROGRESS_TIMEOUT: Duration = Duration::from_secs(20);
/// New writes wait while a disk that they need has a longer [delay](DiskBacklog::delay_ms).
pub const DELAY_LIMIT: Duration = Duration::from_secs(2);

/// A node's measurements of the last few seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pressure {
    pub backlog: DiskBacklog,
    /// The resource that makes this node much slower than its peers.
    pub slow: Option<Resource>,
    pub waits: Waits,
}

/// The work that waits for a node's disks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskBacklog {
    /// How long a client's new write would wait for earlier work. It is 0 on an idle disk, however slow that is.
    pub delay_ms: u32,
    /// The recent rate of work while the disk was busy, in the unit of [`file_cost`].
    pub cost_per_second: u64,
    /// For how long work has been pending without any of it completing.
    pub stalled_ms: u32,
}

/// How long a node waits for each [`Resource`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waits {
    /// The disk of the log and the index.
    pub data_disk: DiskCalls,
    /// The disk of the blobs, if it is another.
    pub blob_disk: Option<DiskCalls>,
    /// How much longer a test message to another node takes than the distance explains.
    pub network_ms: u32,
    /// How long a thread that wakes up waits for a processor.
    pub cpu_ms: u32,
    /// The processor time that the node may use, in thousandths of a core.
    pub cpu_limit_millis: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskCalls {
    pub writes: CallLoad,
    pub reads: CallLoad,
}

/// The calls of one kind to one disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallLoad {
    /// The duration of a call, or the delay of the queue in front of the disk if that is longer.
    pub wait_ms: u32,
    /// The milliseconds of each second in which a call was pending.
    pub busy_ms: u32,
    /// The KiB that were transferred in a second, plus a fixed amount for each sync or read.
    pub work: u32,
}

/// What a node can be short of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Resource {
    /// Writes and syncs.
    DiskWrites,
    /// Reads of blobs or of the index.
    DiskReads,
    /// The link to the other nodes.
    Network,
    /// Processor time.
    Cpu,
}

/// The work of storing a file of `len` bytes: its bytes, and as many as a disk could write during its syncs.
pub const fn file_cost(len: u64) -> u64 {
    len.saturating_add(128 << 10)
}
