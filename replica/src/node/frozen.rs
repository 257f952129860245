//! The state that can still be inspected after an injected crash: the groups' log positions and the object versions in
//! their indexes.

use std::sync::Arc;

use holdfast_wire::error::CallError;
use holdfast_wire::fault::{CrashedVersion, LogProgress};
use holdfast_wire::id::{BucketId, GroupId, ObjectKey};
use holdfast_wire::request::{GetObject, RangeSpec};

use crate::group::RaftGroup;
use crate::index::IndexReader;

/// The groups of a node as they were when it stopped.
#[derive(Default)]
pub(super) struct FrozenGroups(Vec<(LogProgress, IndexReader)>);

impl FrozenGroups {
    /// Captures the state of stopped groups.
    pub fn of(groups: &[Arc<RaftGroup>]) -> Self {
        let frozen = |group: &Arc<RaftGroup>| {
            let status = group.status();
            let reached = LogProgress {
                group: status.group,
                last_log: status.last_log,
                committed: status.committed,
                applied: status.applied,
            };
            (reached, group.index().reader())
        };
        Self(groups.iter().map(frozen).collect())
    }

    /// The log positions of each group.
    pub fn reached(&self) -> Vec<LogProgress> {
        self.0.iter().map(|(reached, _)| *reached).collect()
    }

    /// Looks up an object. Returns `None` if this node has no copy of the shard.
    pub fn object(
        &self,
        group: GroupId,
        bucket: BucketId,
        key: ObjectKey,
    ) -> Result<Option<CrashedVersion>, CallError> {
        let Some((reached, reader)) = self.0.iter().find(|(reached, _)| reached.group == group) else {
            return Ok(None);
        };
        let (range, condition) = (RangeSpec::All, Default::default());
        let get = GetObject { bucket, key, head: true, range, condition, version: None, seq: None };
        let found = reader.find(&get).map_err(|error| CallError::Unavailable { reason: error.to_string() })?;
        Ok(Some(CrashedVersion { reached: *reached, found: found.map(|object| Box::new(object.summary)) }))
    }
}
