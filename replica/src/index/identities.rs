//! The two layouts in which the root group stores the identities, and its memory of their recent versions.
//!
//! ```text
//! formats 1 to 3   Identities     one record, which every change rewrites
//! format 4         IdentityRows   the version, and a row for each entity and for each member of a group
//! ```
//!
//! The record stays while it is small, so that the cluster can be downgraded. After that, the next command of format 4
//! that changes the identities replaces it by rows, in the same atomic batch and so at the same log index on all members.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use holdfast_wire::identity::{
    AccessKey, Entities, Entity, Identities, IdentityStamp, IdentityUpdate, Role, User, UserGroup,
};
use serde::{Deserialize, Serialize};

use super::key::{self, Suffix, Table};
use super::rows::{GroupRows, decode};
use super::{Index, IndexError, record};

/// The size in bytes above which the record is replaced by rows. It holds about 1,000 users with one key each.
const RECORD_MAX: usize = 128 << 10;
/// The number of earlier versions from which a copy is updated by changes. Each takes the memory of what it changed.
const HISTORY_LEN: usize = 1024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IdentityLayout {
    #[default]
    Record,
    Rows,
}

impl IdentityLayout {
    /// The layout in which a command of format 4 stores `identities`.
    pub fn suited_to(self, identities: &Identities) -> Self {
        if self == Self::Rows || record::encode(identities).len() > RECORD_MAX { Self::Rows } else { Self::Record }
    }
}

/// A value of [`Table::IdentityRows`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityRow {
    Version(u64),
    User(String, User),
    /// A group with its policies.
    Group(String, BTreeSet<String>),
    Member {
        group: String,
        user: String,
    },
    Role(String, Role),
    Policy(String, String),
    Key(String, AccessKey),
}

/// The first byte after the table in the key of each kind of [`IdentityRow`].
#[derive(Clone, Copy)]
enum RowKind {
    Version = 0,
    User = 1,
    Group = 2,
    Member = 3,
    Role = 4,
    Policy = 5,
    Key = 6,
}

/// A row to write, or to remove if there is no value.
pub type RowChange = (Suffix, Option<IdentityRow>);

/// The rows that differ between two versions.
pub fn changed_rows(before: &Identities, after: &Identities) -> Vec<RowChange> {
    let mut rows = vec![(key::identity(RowKind::Version as u8, &[]), Some(IdentityRow::Version(after.version)))];
    rows.extend(entity_rows(RowKind::User, &before.users, &after.users, IdentityRow::User));
    rows.extend(entity_rows(RowKind::Role, &before.roles, &after.roles, IdentityRow::Role));
    rows.extend(entity_rows(RowKind::Policy, &before.policies, &after.policies, IdentityRow::Policy));
    rows.extend(entity_rows(RowKind::Key, &before.keys, &after.keys, IdentityRow::Key));
    let none = UserGroup::default();
    for changed in after.groups.differences(&before.groups) {
        let group = changed.name.as_str();
        let row = changed.after.map(|it| IdentityRow::Group(group.to_owned(), it.policies.clone()));
        rows.push((key::identity(RowKind::Group as u8, &[group]), row));
        let (old, new) = (changed.before.unwrap_or(&none), changed.after.unwrap_or(&none));
        for (user, is_added) in new.members.differences(&old.members) {
            let row = is_added.then(|| IdentityRow::Member { group: group.to_owned(), user: user.clone() });
            rows.push((key::identity(RowKind::Member as u8, &[group, user.as_str()]), row));
        }
    }
    rows
}

fn entity_rows<T: Entity>(
    kind: RowKind,
    before: &Entities<T>,
    after: &Entities<T>,
    row: fn(String, T) -> IdentityRow,
) -> Vec<RowChange> {
    let mut rows = Vec::new();
    for changed in after.differences(before) {
        let value = changed.after.map(|value| row(changed.name.clone(), value.clone()));
        rows.push((key::identity(kind as u8, &[changed.name.as_str()]), value));
    }
    rows
}

/// Reads the identities from either layout.
pub fn load(rows: GroupRows<'_>) -> Result<(Identities, IdentityLayout), IndexError> {
    if rows.get(&key::identity(RowKind::Version as u8, &[]))?.is_none() {
        return Ok((rows.record(&key::table(Table::Identities))?.unwrap_or_default(), IdentityLayout::Record));
    }
    let (mut identities, mut groups) = (Identities::default(), BTreeMap::<String, UserGroup>::new());
    for row in rows.under(&key::table(Table::IdentityRows)) {
        match decode::<IdentityRow>(row)? {
            IdentityRow::Version(version) => identities.version = version,
            IdentityRow::User(name, user) => identities.users.insert(name, user),
            IdentityRow::Group(name, policies) => groups.entry(name).or_default().policies = policies,
            IdentityRow::Member { group, user } => groups.entry(group).or_default().members.extend([user]),
            IdentityRow::Role(name, role) => identities.roles.insert(name, role),
            IdentityRow::Policy(name, text) => identities.policies.insert(name, text),
            IdentityRow::Key(id, key) => identities.keys.insert(id, key),
        }
    }
    identities.groups.extend(groups);
    Ok((identities, IdentityLayout::Rows))
}

/// The versions before the current one, oldest first. They are found by their contents, so none is ever wrong.
#[derive(Default)]
pub struct IdentityHistory(VecDeque<Arc<Identities>>);

impl IdentityHistory {
    pub fn push(&mut self, replaced: Arc<Identities>) {
        if self.0.len() == HISTORY_LEN {
            self.0.pop_front();
        }
        self.0.push_back(replaced);
    }

    fn find(&self, stamp: IdentityStamp) -> Option<Arc<Identities>> {
        self.0.iter().rev().find(|it| it.version == stamp.version && it.stamp() == stamp).cloned()
    }
}

impl Index {
    /// The cluster's identities. Empty in shards.
    pub fn identities(&self) -> Arc<Identities> {
        self.0.state.read().resident.identities.clone()
    }

    /// Whether the identities are stored in rows, or are too large for their record.
    pub fn identities_need_rows(&self) -> bool {
        let layout = self.0.state.read().resident.identity_layout;
        layout.suited_to(&self.identities()) == IdentityLayout::Rows
    }

    /// The update that turns a caller's `copy` into `current`. An empty or unknown copy gets everything.
    pub fn identity_update(&self, current: &Identities, copy: IdentityStamp) -> IdentityUpdate {
        if current.stamp() == copy {
            return current.update_from(Some(current));
        }
        let known = self.0.identity_history.lock().find(copy).filter(|known| known.version > 0);
        current.update_from(known.as_deref())
    }
}
