//! The switch that pauses everything that time removes: lifecycle expiry, the trimming of histories, and the purge of
//! deleted objects.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::BucketId;

/// What the operator is told after a restore or salvage.
pub const PAUSE_NOTICE: &str = "expiry and history trimming are paused in the new cluster, so deletes may free no \
    space: `holdfast lifecycle resume` previews what is overdue, and resumes them";

/// The switch as one group stores it. The root group decides it, and each shard obeys its own copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpirySwitch {
    /// The root log index of the change, or 0 if the cluster began in this state.
    pub revision: u64,
    pub pause: Option<ExpiryPause>,
    /// Whether a shard may still have an earlier revision. Only the root group sets it.
    pub is_pending: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiryPause {
    pub cause: PauseCause,
    /// In Unix milliseconds. It is only displayed, because no pause ends by time.
    pub since_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PauseCause {
    Operator,
    Restore,
    Salvage,
}

impl PauseCause {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::Restore => "restore",
            Self::Salvage => "salvage",
        }
    }
}

/// What one shard would remove without a pause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardOverdue {
    /// Every bucket that may lose something to its lifecycle rules or to the window of its history.
    pub buckets: BTreeMap<BucketId, Overdue>,
    /// The number and size of all objects that are retained for undelete, whatever their age.
    pub deleted_objects: u64,
    pub deleted_bytes: u64,
}

/// What is overdue in one bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overdue {
    /// Current objects.
    pub objects: u64,
    /// Noncurrent versions.
    pub versions: u64,
    pub markers: u64,
    pub uploads: u64,
    /// The removed objects that have left the window of the history.
    pub history_objects: u64,
    /// The recorded changes that have left it.
    pub history_changes: u64,
    /// Whether the counts are only lower bounds.
    pub is_partial: bool,
}
