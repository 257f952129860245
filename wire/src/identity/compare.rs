//! Selects and compares identities.

use std::collections::BTreeMap;

use super::{EntityKind, Identities, IdentityChange};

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

fn filtered<T: Clone>(all: &BTreeMap<String, T>, keeps: impl Fn(&str) -> bool) -> BTreeMap<String, T> {
    all.iter().filter(|(name, _)| keeps(name)).map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn differences<T: Clone + PartialEq>(
    own: &BTreeMap<String, T>,
    wanted: &BTreeMap<String, T>,
    change: fn(String, Option<T>) -> IdentityChange,
) -> Vec<IdentityChange> {
    let removed = own.keys().filter(|name| !wanted.contains_key(*name)).map(|name| change(name.clone(), None));
    let set = wanted.iter().filter(|(name, value)| own.get(*name) != Some(*value));
    removed.chain(set.map(|(name, value)| change(name.clone(), Some(value.clone())))).collect()
}
