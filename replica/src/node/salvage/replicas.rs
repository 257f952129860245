//! The replicas in one data directory: their indexes, brought up to date from its log.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_wire::id::GroupId;
use holdfast_wire::placement::{HashRange, ShardMap};
use holdfast_wire::split::Split;

use super::{READ, SalvageError};
use crate::index::command::{Command, CommandOutcome, Envelope};
use crate::index::engine::Engine;
use crate::index::{CommittedEntry, Index, IndexError, is_in_force, release_claim, stored_groups};
use crate::log::Log;
use crate::position::Position;
use crate::raft::types;

/// How many of the newest entries are searched for the time of the last write.
const LATEST: u64 = 64;

pub(super) struct StoredReplicas {
    pub data: PathBuf,
    pub engine: Arc<dyn Engine>,
    pub log: Log,
    /// A warning if the log has lost files.
    pub loss: Option<String>,
}

impl StoredReplicas {
    /// The last entry that a replica has received. The index does not tell, because settling a split advances it.
    pub fn end(&self, index: &Index) -> Result<Option<Position>, SalvageError> {
        if let Some(last) = self.log.group(index.group()).state().last {
            return Ok(Some(last));
        }

        // A shard that has never run is no newer than the replica from which it was split off.
        let applied = index.applied().position;
        let Some((group, _)) = index.lineage().parent else { return Ok(applied) };
        let parent = Index::open(self.engine.clone(), group).map_err(|source| SalvageError::Index { group, source })?;
        Ok(self.end(&parent)?.into_iter().chain(applied).min())
    }

    /// Adds the splits that the replicas know to `map`, and returns the range of each. The logs of root and of a shard
    /// may have stopped on different sides of a split. `all` is that of [`applied`](Self::applied).
    pub fn find_splits(&self, map: &mut ShardMap, all: bool) -> Result<Vec<(GroupId, HashRange)>, SalvageError> {
        let mut next: BTreeSet<GroupId> = map.shards().map(|place| place.group).chain(self.log.groups()).collect();
        next.remove(&GroupId::ROOT);
        let mut ranges = Vec::new();
        // Ids increase over time, so parents come before their children, and children come in order of creation.
        while let Some(group) = next.pop_first() {
            let Some(index) = self.applied(group, all)? else { continue };
            if let Some(((parent, _), range)) = index.lineage().parent.zip(index.range()) {
                map.divide(Split { parent, child: group, at: range.first });
            }
            if let Some(split) = index.last_split() {
                map.divide(split);
                // Earlier children are not recorded here, so try every id in between.
                next.extend((group.0 + 1..=split.child.0).map(GroupId));
            }
            ranges.extend(index.range().map(|range| (group, range)));
        }
        Ok(ranges)
    }

    /// Splits each replica that is wider than in `map`, and cancels splits that were only planned.
    pub fn split_as_in(&self, map: &ShardMap, now_ms: u64) -> Result<(), SalvageError> {
        let mut starts: Vec<_> = map.shards().filter_map(|place| Some((place.range?.first, place.group))).collect();
        starts.sort_unstable();

        // A younger shard has newer rows, so it is the first to supply the shards in its range.
        for group in map.groups.iter().rev().filter(|place| place.range.is_some()).map(|place| place.group) {
            let failed = |source| SalvageError::Index { group, source };
            let Some(index) = self.applied(group, true)? else { continue };
            let apply = |command| apply_one(&index, command, now_ms).map_err(failed);
            if let Some(Split { child, .. }) = index.planned() {
                apply(Command::DropSplit { child })?;
            }

            // A split discards the half of a child that exists, so each half must be the range of one shard.
            for &(at, child) in starts.iter().rev() {
                if index.range().is_some_and(|held| held.cut(at).is_some()) {
                    release_claim(&*self.engine, child).map_err(failed)?;
                    index.force_plan(Split { parent: group, child, at }, now_ms).map_err(failed)?;
                    apply(Command::Split { child, round: 0 })?;
                }
            }
        }
        Ok(())
    }

    /// Forgets the empty shards that `map` lacks. A later split reuses their IDs, and would discard a claimed half.
    pub async fn forget_claims_outside(&self, map: &ShardMap) -> Result<(), SalvageError> {
        let groups = stored_groups(&*self.engine);
        let groups = groups.map_err(|source| SalvageError::Index { group: GroupId::ROOT, source })?;
        for group in groups.into_iter().filter(|group| map.group(*group).is_none()) {
            let failed = |source| SalvageError::Index { group, source };
            if !is_in_force(&*self.engine, group).map_err(failed)? {
                self.log.forget_group(group).await.map_err(|source| SalvageError::Entries { group, source })?;
                release_claim(&*self.engine, group).map_err(failed)?;
            }
        }
        Ok(())
    }

    /// Opens a group's index and applies its log: every entry if `all`, otherwise only those known to be committed.
    /// Returns `None` if there is no copy, or only an incomplete one.
    pub fn applied(&self, group: GroupId, all: bool) -> Result<Option<Index>, SalvageError> {
        let failed = |source| SalvageError::Index { group, source };
        let unread = |source| SalvageError::Entries { group, source };
        let index = Index::open(self.engine.clone(), group).map_err(failed)?;
        let log = self.log.group(group);
        let state = log.state();
        let to = if all { state.last } else { state.committed.min(state.last) };
        let to = to.map_or(0, |position| position.index + 1);
        'log: loop {
            let from = index.applied().position.map_or(0, |position| position.index + 1);
            if from >= to {
                break;
            }
            let entries = log.read(from, to, Some(READ)).map_err(unread)?;
            if entries.first().is_none_or(|first| first.position.index != from) {
                return Ok(None);
            }
            for entry in &entries {
                if let Some(child) = Envelope::split_child(&entry.payload)
                    && index.would_discard_half(child).map_err(failed)?
                    && !is_in_force(&*self.engine, child).map_err(failed)?
                {
                    // The split would discard the claimed half. The claim stays in case the node is started again.
                    if !all {
                        break 'log;
                    }
                    release_claim(&*self.engine, child).map_err(failed)?;
                }
                index.apply(entry.position, types::applied(entry)).map_err(failed)?;
            }
        }
        let held = match index.applied().position {
            // A group that an interrupted salvage created empty has applied no entry.
            Some(_) => index.applied().hash != 0,
            // None of its entries was known to be committed yet.
            None => state.last.is_some() && log.first_index() == 0,
        };
        Ok(held.then_some(index))
    }

    /// When the newest entry was written.
    pub fn newest(&self, group: GroupId) -> Result<Option<u64>, SalvageError> {
        let log = self.log.group(group);
        let end = log.state().last.map_or(0, |last| last.index + 1);
        let from = end.saturating_sub(LATEST).max(log.first_index());
        let entries = log.read(from, end, None).map_err(|source| SalvageError::Entries { group, source })?;
        Ok(entries.iter().filter_map(|entry| Envelope::decode(&entry.payload).ok()).map(|it| it.now_ms).max())
    }
}

/// Applies a command directly, bypassing the log.
fn apply_one(index: &Index, command: Command, now_ms: u64) -> Result<CommandOutcome, IndexError> {
    let last = index.applied().position.unwrap_or_default();
    let envelope = Envelope { request: None, now_ms, command }.encode();
    Ok(index.apply(Position { index: last.index + 1, ..last }, CommittedEntry::Command(&envelope))?.0)
}
