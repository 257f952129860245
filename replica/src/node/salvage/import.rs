//! Finds the newest replica of each group in all directories, and copies it into the one that is salvaged.
//!
//! Replicas are compared as in an election, so the directories of a majority of a group's voters yield every write that
//! a majority has acknowledged. A replica of another directory that cannot be read is left out with a warning.

use std::cmp::Reverse;
use std::path::Path;
use std::sync::Arc;

use holdfast_wire::id::GroupId;
use holdfast_wire::placement::{HashRange, ShardMap};
use holdfast_wire::split::Split;

use super::replicas::StoredReplicas;
use super::{Salvage, SalvageError, SalvageMode, directories};
use crate::file::Files;
use crate::format::Format;
use crate::index::engine::Engine;
use crate::index::{Index, IndexError};
use crate::log::Log;

/// The replica from which a group is salvaged.
pub(super) struct NewestReplica<'a> {
    pub source: &'a StoredReplicas,
    pub index: Index,
    /// The size of its rows, if they are in another directory.
    pub imported_bytes: Option<u64>,
}

impl Salvage {
    /// Adds the replicas of another node's data directory. Nothing is written to `files`, but the log is applied to
    /// `engine`, which must be a disposable copy of that node's index.
    pub fn add_replicas(
        &mut self,
        files: Arc<dyn Files>,
        data: &Path,
        engine: Arc<dyn Engine>,
    ) -> Result<(), SalvageError> {
        let (cluster, options) = directories::log_options(&*files, data)?;
        self.check_cluster(data, cluster)?;
        let opened = Log::open_for_reading(files.clone(), data.join("log"), options);
        let replicas = StoredReplicas::new(files, data, engine, options, opened)?;
        self.warnings.lock().extend(replicas.loss.clone());
        self.other_replicas.push(replicas);
        Ok(())
    }

    /// Adds the splits that any directory knows to `map`, and splits every replica that has missed one. Such a replica
    /// may have all that is left of the new shard. The preview splits none in the directory that is salvaged.
    pub(super) fn settle_splits(&self, mut map: ShardMap, mode: SalvageMode) -> Result<ShardMap, SalvageError> {
        let ranges = loop {
            let known = map.groups.len();
            let mut ranges = self.own.find_splits(&mut map, mode == SalvageMode::Founding)?;
            for other in &self.other_replicas {
                ranges.extend(self.unless_unreadable(other, other.find_splits(&mut map, true)).into_iter().flatten());
            }
            if map.groups.len() == known {
                break ranges;
            }
        };
        for (group, range) in ranges {
            add_unknown_neighbor(&mut map, group, range);
        }

        let now_ms = self.seams.clock.unix_millis();
        if mode == SalvageMode::Founding {
            self.own.split_as_in(&map, now_ms)?;
        }
        for other in &self.other_replicas {
            self.unless_unreadable(other, other.split_as_in(&map, now_ms));
        }
        Ok(map)
    }

    /// The newest readable replica of the group with this `range`. Among equals, it is that of the salvaged directory.
    pub(super) fn newest_replica(
        &self,
        group: GroupId,
        range: Option<HashRange>,
        mode: SalvageMode,
    ) -> Result<Option<NewestReplica<'_>>, SalvageError> {
        let own = self.own.applied(group, mode == SalvageMode::Founding)?;
        let own_end = own.as_ref().map(|index| self.own.end(index)).transpose()?.flatten();

        let mut newer = Vec::new();
        for other in &self.other_replicas {
            let Some(index) = self.unless_unreadable(other, other.applied(group, true)).flatten() else { continue };
            let end = self.unless_unreadable(other, other.end(&index)).flatten();
            // Damage may have kept it from being split.
            let is_too_wide = index.range().zip(range).is_some_and(|(held, range)| held.last > range.last);
            if end > own_end && !is_too_wide {
                newer.push((end, other, index));
            }
        }
        newer.sort_by_key(|(end, ..)| Reverse(*end));

        for (_, source, index) in newer {
            let bytes: Result<u64, IndexError> = index.snapshot().chunks().map(|rows| Ok(rows?.len() as u64)).sum();
            let bytes = bytes.map_err(|source| SalvageError::Index { group, source });
            if let Some(bytes) = self.unless_unreadable(source, bytes) {
                return Ok(Some(NewestReplica { source, index, imported_bytes: Some(bytes) }));
            }
        }

        let own = match (own, range) {
            (None, Some(range)) if mode == SalvageMode::Preview => self.unsplit(range)?,
            (own, _) => own,
        };
        Ok(own.map(|index| NewestReplica { source: &self.own, index, imported_bytes: None }))
    }

    /// The replica of the salvaged directory that has missed a split and still holds `range`. A preview cannot split it,
    /// so it counts the blobs of both halves.
    fn unsplit(&self, range: HashRange) -> Result<Option<Index>, SalvageError> {
        for group in self.own.log.groups() {
            let index = self.own.applied(group, false)?;
            if index.as_ref().and_then(Index::range).is_some_and(|held| held.contains(range.first)) {
                return Ok(index);
            }
        }
        Ok(None)
    }

    /// Gives the salvaged directory the newest replica of a group, and returns its index; `None` if there is none.
    pub(super) async fn import(&self, group: GroupId, range: Option<HashRange>) -> Result<Option<Index>, SalvageError> {
        let Some(newest) = self.newest_replica(group, range, SalvageMode::Founding)? else { return Ok(None) };
        if newest.imported_bytes.is_none() {
            return Ok(Some(newest.index));
        }

        let failed = |source| SalvageError::Index { group, source };
        let index = Index::open(self.own.engine.clone(), group).map_err(failed)?;
        let mut installer = index.install();
        newest.index.snapshot().chunks().try_for_each(|rows| installer.push(rows?)).map_err(failed)?;
        let data = &self.config.data;
        let format = Format::open(self.files.clone(), data.clone(), self.config.secret.clone())?;
        format.need(installer.format().into()).map_err(|source| SalvageError::Data { path: data.clone(), source })?;

        // The old log may end in entries that a later leader has replaced, which must not be applied to the new rows.
        let log_failed = |source| SalvageError::Entries { group, source };
        index.persist().map_err(failed)?;
        self.own.log.forget_group(group).await.map_err(log_failed)?;
        let applied = installer.finish().map_err(failed)?;
        let log = self.own.log.group(group);
        log.purge(applied.position.unwrap_or_default());
        log.flushed().await.map_err(log_failed)?;
        Ok(Some(index))
    }

    fn unless_unreadable<T>(&self, other: &StoredReplicas, result: Result<T, SalvageError>) -> Option<T> {
        let warning = |error| format!("a replica in {} is left out: {error}", other.data.display());
        result.map_err(|error| self.warnings.lock().insert(warning(error))).ok()
    }
}

/// If the map gives `group` more than its replica holds, the rest belongs to an older shard that no directory knows. That
/// shard gets the nearest unused ID.
fn add_unknown_neighbor(map: &mut ShardMap, group: GroupId, held: HashRange) {
    let is_wider = map.group(group).and_then(|place| place.range).is_some_and(|range| range.last > held.last);
    let unused = (1..group.0).rev().map(GroupId).find(|id| map.group(*id).is_none());
    if let Some(child) = unused.filter(|_| is_wider) {
        map.divide(Split { parent: group, child, at: held.last + 1 });
    }
}
