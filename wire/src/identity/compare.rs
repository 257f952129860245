//! Selects and compares identities.

use super::{Entities, Entity, EntityKind, Identities, IdentityChange};

impl Identities {
    pub fn has(&self, kind: EntityKind, name: &str) -> bool {
        match kind {
            EntityKind::User => self.users.contains_key(name),
            EntityKind::Group => self.groups.contains_key(name),
            EntityKind::Role => self.roles.contains_key(name),
            EntityKind::Policy => self.policies.contains_key(name),
            EntityKind::Key => self.keys.contains_key(name),
        }
    }

    /// Removes one entry, whatever refers to it. Returns whether it existed.
    pub(crate) fn remove_entry(&mut self, kind: EntityKind, name: &str) -> bool {
        match kind {
            EntityKind::User => self.users.remove(name),
            EntityKind::Group => self.groups.remove(name),
            EntityKind::Role => self.roles.remove(name),
            EntityKind::Policy => self.policies.remove(name),
            EntityKind::Key => self.keys.remove(name),
        }
    }

    /// Whether `other` has the same entry of this name, or both have none.
    pub fn agrees_on(&self, other: &Self, kind: EntityKind, name: &str) -> bool {
        match kind {
            EntityKind::User => self.users.get(name) == other.users.get(name),
            EntityKind::Group => self.groups.get(name) == other.groups.get(name),
            EntityKind::Role => self.roles.get(name) == other.roles.get(name),
            EntityKind::Policy => self.policies.get(name) == other.policies.get(name),
            EntityKind::Key => self.keys.get(name) == other.keys.get(name),
        }
    }

    /// The entries that were added, changed or removed since `before`. If one value is derived from the other, the time
    /// follows the number of these entries.
    pub fn changed_since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = (EntityKind, &'a String)> {
        (self.users.differences(&before.users).map(|it| (EntityKind::User, it.name)))
            .chain(self.groups.differences(&before.groups).map(|it| (EntityKind::Group, it.name)))
            .chain(self.roles.differences(&before.roles).map(|it| (EntityKind::Role, it.name)))
            .chain(self.policies.differences(&before.policies).map(|it| (EntityKind::Policy, it.name)))
            .chain(self.keys.differences(&before.keys).map(|it| (EntityKind::Key, it.name)))
    }

    /// The entries that `keeps` selects.
    pub fn filtered(&self, keeps: impl Fn(EntityKind, &str) -> bool) -> Self {
        Self {
            version: self.version,
            users: filtered(&self.users, |name| keeps(EntityKind::User, name)),
            groups: filtered(&self.groups, |name| keeps(EntityKind::Group, name)),
            roles: filtered(&self.roles, |name| keeps(EntityKind::Role, name)),
            policies: filtered(&self.policies, |name| keeps(EntityKind::Policy, name)),
            keys: filtered(&self.keys, |name| keeps(EntityKind::Key, name)),
        }
    }

    /// The changes that turn these identities into `wanted`.
    pub fn changes_to(&self, wanted: &Self) -> Vec<IdentityChange> {
        // Keys come before users, because the removal of a user also removes the keys that it has at that point.
        let mut changes = differences(&self.keys, &wanted.keys, IdentityChange::Key);
        changes.extend(differences(&self.groups, &wanted.groups, IdentityChange::Group));
        changes.extend(differences(&self.users, &wanted.users, IdentityChange::User));
        changes.extend(differences(&self.roles, &wanted.roles, IdentityChange::Role));
        changes.extend(differences(&self.policies, &wanted.policies, IdentityChange::Policy));
        changes
    }
}

impl IdentityChange {
    /// The entry that it sets or removes.
    pub fn entity(&self) -> (EntityKind, &str) {
        match self {
            Self::User(name, _) => (EntityKind::User, name),
            Self::Group(name, _) => (EntityKind::Group, name),
            Self::Role(name, _) => (EntityKind::Role, name),
            Self::Policy(name, _) => (EntityKind::Policy, name),
            Self::Key(name, _) => (EntityKind::Key, name),
        }
    }
}

fn filtered<T: Entity>(all: &Entities<T>, keeps: impl Fn(&str) -> bool) -> Entities<T> {
    let mut kept = all.clone();
    for name in all.keys().filter(|name| !keeps(name)) {
        kept.remove(name);
    }
    kept
}

fn differences<T: Entity>(
    own: &Entities<T>,
    wanted: &Entities<T>,
    change: fn(String, Option<T>) -> IdentityChange,
) -> Vec<IdentityChange> {
    let (removed, set): (Vec<_>, Vec<_>) = wanted.differences(own).partition(|it| it.after.is_none());
    removed.into_iter().chain(set).map(|it| change(it.name.clone(), it.after.cloned())).collect()
}
