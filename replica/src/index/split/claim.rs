//! Claims, which mark the groups that start empty on this node and are filled by their leader instead of by a split.
//!
//! A claim is the group's pointer to a generation without rows. A group that the node has left keeps one too.

use holdfast_wire::id::GroupId;

use crate::index::engine::{Durability, Engine, KeySpace, Mutation};
use crate::index::key::{self, Table};
use crate::index::rows::GroupRows;
use crate::index::{Index, IndexError, record};

/// Whether the node has an active state for that group.
pub fn is_in_force(engine: &dyn Engine, group: GroupId) -> Result<bool, IndexError> {
    let Some(pointer) = engine.get(KeySpace::Records, &key::pointer(group))? else { return Ok(false) };
    let generation: u32 = record::decode(&pointer).map_err(|_| IndexError::Corrupt { table: 0 })?;
    let rows = GroupRows::new(engine, key::generation(group, generation));
    Ok(rows.get(&key::table(Table::Applied))?.is_some())
}

/// Undoes the [claim](Index::claim) of a group that has stayed empty and does not run, so that a split can fill it.
pub fn release_claim(engine: &dyn Engine, group: GroupId) -> Result<(), IndexError> {
    if !is_in_force(engine, group)? {
        engine.write(vec![Mutation::Remove(KeySpace::Records, key::pointer(group))], Durability::Synced)?;
    }
    Ok(())
}

/// The groups that have any row in the engine, in ascending order.
pub fn stored_groups(engine: &dyn Engine) -> Result<Vec<GroupId>, IndexError> {
    let mut groups = Vec::new();
    let mut next = Some(0);
    while let Some(from) = next {
        let row = engine.range(KeySpace::Records, &key::group(GroupId(from)), &[]).next().transpose()?;
        let Some(id) = row.and_then(|(key, _)| key.first_chunk().copied()).map(u32::from_be_bytes) else { break };
        groups.push(GroupId(id));
        next = id.checked_add(1);
    }
    Ok(groups)
}

impl Index {
    /// Marks a group that starts empty on this node and will be filled by its leader. A parent that reaches its split
    /// later, while replaying its log, then does not overwrite the group.
    pub fn claim(&self) -> Result<(), IndexError> {
        if self.applied().position.is_none() { self.clear() } else { Ok(()) }
    }

    /// Whether this node has, or has had, the shard `child`. No split of this shard creates it then.
    pub fn is_claimed(&self, child: GroupId) -> Result<bool, IndexError> {
        Ok(self.0.engine.get(KeySpace::Records, &key::pointer(child))?.is_some())
    }

    /// Whether a split that has yet to be applied would discard the half of `child`, because that shard is claimed. The
    /// pointer that a split writes itself is no claim, even while it is being synced or the command is repeated.
    pub fn would_discard_half(&self, child: GroupId) -> Result<bool, IndexError> {
        let is_own = || *self.0.unclaimed_child.lock() == Some(child) || Some(child) <= self.lineage().child;

        // The engine's reads can wait for the split's sync, and the split may begin during this one.
        Ok(!is_own() && self.is_claimed(child)? && !is_own())
    }

    /// [Claims](Self::claim) a shard whose split this one has yet to apply. The locks keep the two from overlapping.
    pub fn claim_child(&self, child: GroupId) -> Result<(), IndexError> {
        let mut writer = self.0.writer.lock();
        let mut halving = self.0.halving.lock();
        if self.is_claimed(child)? {
            return Ok(());
        }

        self.0.unclaimed_child.lock().take_if(|unclaimed| *unclaimed == child);
        if let Some(mut builder) = halving.take_if(|builder| builder.split.child == child) {
            // The child's own index deletes the rows that were prepared for it.
            builder.halves[1].known = true;
            self.give_up(&mut writer, Some(builder));
        }
        Self::open(self.0.engine.clone(), child)?.claim()
    }
}
