//! Restores a backup onto the empty nodes of a new cluster, which read their shares of it in parallel.
//!
//! ```text
//! agree ──▶ plan ──▶ rows ──▶ blobs ──▶ wait for the others ──▶ identity
//! ```
//!
//! - [`source`] is the backup, wherever it is stored.
//! - [`planner`] makes the [`plan`]: new ids, the log start, and every group's range and voters. It uses [`size`],
//!   [`survey`] and [`fit`]. The plan is the only input besides the backup, so all members of a group build equal state.
//! - [`target`] is one node's storage. It takes [`rows`] and [`blobs`], and resumes after an interruption.
//! - [`agreement`] and [`cluster`] are the protocol between nodes. [`alone`] fills one stopped node.
//!
//! A node gets its identity last, so it neither votes nor serves before it has its whole share. Each group continues at
//! a log index that no earlier cluster has used (`log_start`), so version ids never repeat. The cluster and the nodes
//! get new ids, so that no process of the old cluster mistakes them for its own.

mod agreement;
mod alone;
mod blobs;
mod cluster;
mod error;
mod fit;
#[cfg(test)]
mod memory;
mod plan;
mod planner;
mod progress;
mod report;
mod rows;
mod size;
mod source;
mod state_file;
mod survey;
mod target;

use std::sync::Arc;

pub use alone::{RestoredNode, restore_alone};
pub(super) use cluster::run;
pub use error::RestoreError;
#[cfg(test)]
pub use memory::MemoryBackup;
pub(super) use plan::RestorePlan;
pub use progress::RestoreProgress;
pub use report::RestoreReport;
pub(super) use report::RestoreStage;
pub use source::{BackupGroup, BackupId, BackupSource, BackupSummary, SourceError, SourceStream};

/// What an empty node restores in place of bootstrapping an empty cluster.
#[derive(Clone)]
pub struct RestoreConfig {
    pub source: Arc<dyn BackupSource>,
    /// The backup's name; `None` selects the newest.
    pub backup: Option<String>,
    /// Whether the new cluster uses erasure coding; `None` keeps the switch of the cluster that was backed up.
    pub erasure: Option<bool>,
    /// Whether to use erasure coding even if one zone or machine then holds more voters of a shard than may fail.
    pub allow_shared_zones: bool,
    /// Whether to leave out blobs that are damaged or missing in the backup. Their objects are then lost.
    pub skip_damaged: bool,
}
