//! The storage of one node that is being restored.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_wire::format::EXPIRY_PAUSE_FORMAT;
use holdfast_wire::id::NodeId;
use holdfast_wire::seam::Seams;

use super::blobs::{self, BlobCursor};
use super::fit::{Room, Shortage};
use super::plan::RestorePlan;
use super::source::BackupSource;
use super::{RestoreError, RestoreProgress, rows, state_file};
use crate::blob::BlobStore;
use crate::file::{DiskSpace, Files, Lane, NodeSpace};
use crate::format::Format;
use crate::index::engine::Engine;
use crate::log::Log;
use crate::node::NodeConfig;
use crate::plan::targets::FULL;

/// The room of a file system that does not report its size, as some network file systems do.
const UNKNOWN_ROOM: u64 = 1 << 50;

/// An open data directory on which no group runs.
pub struct Target<'a> {
    pub config: &'a NodeConfig,
    pub seams: &'a Seams,
    pub files: &'a Arc<dyn Files>,
    pub format: &'a Format,
    pub engine: &'a Arc<dyn Engine>,
    pub log: &'a Log,
    pub blobs: &'a BlobStore,
    pub progress: &'a RestoreProgress,
    /// Runs everything that blocks, so that the process keeps answering its probes.
    pub lane: Lane,
}

impl Target<'_> {
    pub fn room(&self) -> Result<Room, RestoreError> {
        let space = self.config.space(&**self.files).map_err(RestoreError::at(&self.config.data))?;
        let room = |disk: DiskSpace, reserve: u64| match disk.total {
            0 => UNKNOWN_ROOM,
            _ => disk.free.saturating_sub(reserve).min(UNKNOWN_ROOM),
        };
        // With less than this, the log may refuse writes.
        let log = self.config.log.reserve_bytes + 2 * self.config.log.segment_bytes;
        let blobs = self.blobs.reserve(space.blobs.total).max(if space.index.is_none() { log } else { 0 });
        Ok(Room {
            blobs: room(space.blobs, blobs),
            index: space.index.map(|disk| room(disk, NodeSpace::index_reserve(disk.total).max(log))),
        })
    }

    /// Checks that no other restore or node has left data here.
    pub fn check_empty(&self) -> Result<(), RestoreError> {
        match (self.log.groups().is_empty(), self.blobs.directories().is_empty()) {
            (true, true) => Ok(()),
            (false, _) => Err(RestoreError::Taken(self.config.data.clone())),
            (true, false) => Err(RestoreError::Taken(self.config.blob_dir())),
        }
    }

    /// Commits this node to a plan.
    pub fn adopt(&self, plan: &RestorePlan) -> Result<(), RestoreError> {
        let node = plan.check(self.config)?;
        self.check_empty()?;
        let (room, size) = (self.room()?, plan.groups_of(node).iter().map(|(_, group)| group.size).sum());
        let lacking = room.lacks(size);
        if lacking > 0 {
            return Err(Shortage::Node { lacking }.into());
        }
        if room.map(|room| (room as f64 * FULL) as u64).lacks(size) > 0 {
            tracing::warn!(
                "the restore may take more than 80 % of this node's free space; little will be left for writes"
            );
        }

        // This comes first, so that no node of an older release can fetch the plan and restore without the pause.
        self.format.need(EXPIRY_PAUSE_FORMAT.into()).map_err(RestoreError::at(&self.config.data))?;
        plan.save(&**self.files, &self.config.data, &self.config.name)
    }

    /// Stores whatever is missing of the node's share. It is durable on return.
    pub async fn fill(&self, plan: &RestorePlan, node: NodeId) -> Result<BlobCursor, RestoreError> {
        let own = plan.groups_of(node);
        let sources: BTreeMap<_, _> = own.iter().map(|(_, group)| (group.source, group.source_bytes)).collect();
        let bytes = own.iter().map(|(_, group)| group.size.blob_bytes).chain(sources.values().copied()).sum();
        let count = own.iter().map(|(_, group)| group.size.blobs).sum();
        self.progress.begin(format!("restoring backup {}", plan.backup.name), bytes, count);
        for (source, bytes) in sources {
            let groups = own.iter().filter(|(_, group)| group.source == source).cloned().collect();
            rows::install(self, plan, node, (source, bytes), groups).await?;
        }
        blobs::copy(self, plan, node).await
    }

    /// The backup's location, after checking that the backup there is the one of the plan.
    pub async fn source(&self, plan: &RestorePlan) -> Result<&dyn BackupSource, RestoreError> {
        let unfinished =
            || RestoreError::Unfinished { path: self.config.data.clone(), backup: plan.backup.name.clone() };
        let source = &*self.config.restore.as_ref().ok_or_else(unfinished)?.source;
        match source.describe(Some(&plan.backup.name)).await?.id == plan.backup {
            true => Ok(source),
            false => Err(RestoreError::OtherPlan(format!("a backup of cluster {}", plan.backup.cluster))),
        }
    }
}

/// Removes the files of a restore from a node that has its identity.
pub fn clean_up(files: &dyn Files, config: &NodeConfig) -> Result<(), RestoreError> {
    state_file::remove(files, &BlobCursor::path(config))?;
    state_file::remove(files, &RestorePlan::path(&config.data))
}
