//! Commands of the fault injection API, for testing. A node accepts them only if it was started with `--enable-faults`.

use serde::{Deserialize, Serialize};

use crate::id::{BucketId, GroupId, ObjectKey};
use crate::object::Summary;
use crate::request::NotRead;

/// A fault injection command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FaultCommand {
    /// Reports the active faults and changes nothing.
    Status,
    /// Stops the node as if it were killed, but keeps serving the fault API.
    Crash,
    /// Clears all faults. A crashed node restarts from its data directory.
    Restore,
    /// Blocks traffic on connections to these peer addresses.
    Cut {
        /// `host:port` as the cluster dials them.
        addresses: Vec<String>,
    },
    /// Undo [`Cut`](Self::Cut) for these.
    Heal {
        /// Peer addresses as `host:port`.
        addresses: Vec<String>,
    },
    /// Adds latency to every disk sync.
    SlowDisk {
        /// The added latency in milliseconds; 0 clears the fault.
        ms: u32,
    },
    /// Reports the log positions of a crashed node's groups in [`FaultResponse::Reached`].
    Reached,
    /// Reports a crashed node's record of an object in [`FaultResponse::Object`].
    Object { group: GroupId, bucket: BucketId, key: ObjectKey },
}

/// The log indexes of a group on a crashed node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogProgress {
    pub group: GroupId,
    /// The last entry in the node's log.
    pub last_log: u64,
    /// The last one that the node knew to be committed.
    pub committed: u64,
    /// The last entry that was applied to the state machine.
    pub applied: u64,
}

/// A crashed node's record of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrashedVersion {
    /// The log indexes of the object's shard on that node.
    pub reached: LogProgress,
    /// The current version.
    pub found: Result<Box<Summary>, NotRead>,
}

/// The faults that are active on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultState {
    /// Whether it is crashed.
    pub crashed: bool,
    /// Peer addresses that it is cut off from.
    pub cut: Vec<String>,
    /// The latency added to every sync, in milliseconds.
    pub slow_disk_ms: u32,
}

/// A node's response to a fault injection command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FaultResponse {
    /// It was not started with `--enable-faults`.
    Refused,
    /// The command was executed, and these faults are now active.
    State(FaultState),
    /// The log indexes of the node's groups; empty unless it is crashed.
    Reached(Vec<LogProgress>),
    /// The node's record of the object; `None` if it has no replica of the shard.
    Object(Option<CrashedVersion>),
}
