//! How far each group's rows in an engine have come, without opening their indexes.

use std::collections::BTreeMap;

use holdfast_wire::id::GroupId;

use super::IndexError;
use super::engine::{Engine, KeySpace};
use super::key::{self, Table};
use super::record::{self, ApplyProgress};
use super::rows::GroupRows;
use crate::position::Position;

/// The last entry that `group` has applied.
pub fn applied_position(engine: &dyn Engine, group: GroupId) -> Result<Option<Position>, IndexError> {
    let generation = match engine.get(KeySpace::Records, &key::pointer(group))? {
        Some(value) => record::decode(&value).map_err(|_| IndexError::Corrupt { table: 0 })?,
        None => 1,
    };
    let rows = GroupRows::new(engine, key::generation(group, generation));
    let progress: Option<ApplyProgress> = rows.record(&key::table(Table::Applied))?;
    Ok(progress.and_then(|progress| progress.position))
}

/// The same for every group that has applied an entry.
pub fn applied_positions(engine: &dyn Engine) -> Result<BTreeMap<GroupId, Position>, IndexError> {
    let mut positions = BTreeMap::new();
    let mut next = Some(0);
    while let Some(from) = next
        && let Some(row) = engine.range(KeySpace::Records, &key::generation(GroupId(from), 0), &[]).next()
    {
        let group = key::group_of(&row?.0).ok_or(IndexError::Corrupt { table: 0 })?;
        positions.extend(applied_position(engine, group)?.map(|position| (group, position)));
        next = group.0.checked_add(1);
    }
    Ok(positions)
}
