//! The references between identities, in both directions.

use super::{AccessKey, EntityKind, Identities, UserGroup};

/// The kind and name of the referring entity, and those of the other.
pub type Reference<'a> = (EntityKind, &'a String, EntityKind, &'a String);

impl Identities {
    /// The access keys of a user, by ID.
    pub fn keys_of<'a>(&'a self, user: &str) -> impl Iterator<Item = (&'a String, &'a AccessKey)> + use<'a> {
        self.keys.about(user)
    }

    /// The groups of a user, by name.
    pub fn groups_of<'a>(&'a self, user: &str) -> impl Iterator<Item = (&'a String, &'a UserGroup)> + use<'a> {
        self.groups.about(user)
    }

    /// The users, groups and roles, in this order, to which a policy is attached.
    pub fn holders_of<'a>(&'a self, policy: &str) -> impl Iterator<Item = (EntityKind, &'a String)> + use<'a> {
        (self.users.holding(policy).map(|name| (EntityKind::User, name)))
            .chain(self.groups.holding(policy).map(|name| (EntityKind::Group, name)))
            .chain(self.roles.holding(policy).map(|name| (EntityKind::Role, name)))
    }

    /// The names of the records whose [subject](super::RecordSubject) is this access key.
    pub fn records_of_key<'a>(&'a self, id: &str) -> impl Iterator<Item = &'a String> + use<'a> {
        self.policies.about(id).map(|(name, _)| name)
    }

    /// Every reference.
    pub fn references(&self) -> impl Iterator<Item = Reference<'_>> {
        let users = self.users.iter().map(|(name, user)| (EntityKind::User, name, &user.policies));
        let groups = self.groups.iter().map(|(name, group)| (EntityKind::Group, name, &group.policies));
        let roles = self.roles.iter().map(|(name, role)| (EntityKind::Role, name, &role.policies));
        let policies = users.chain(groups).chain(roles).flat_map(|(kind, name, policies)| {
            policies.iter().map(move |policy| (kind, name, EntityKind::Policy, policy))
        });
        let members = self.groups.iter().flat_map(|(name, group)| {
            group.members.iter().map(move |member| (EntityKind::Group, name, EntityKind::User, member))
        });
        let keys = self.keys.iter().map(|(id, key)| (EntityKind::Key, id, EntityKind::User, &key.user));
        policies.chain(members).chain(keys)
    }

    /// The references of one entity, without the members that a group already had in `before`.
    pub fn references_of<'a>(&'a self, kind: EntityKind, name: &'a String, before: &'a Self) -> Vec<Reference<'a>> {
        let (policies, users) = match kind {
            EntityKind::User => (self.users.get(name).map(|user| &user.policies), Vec::new()),
            EntityKind::Role => (self.roles.get(name).map(|role| &role.policies), Vec::new()),
            EntityKind::Policy => (None, Vec::new()),
            EntityKind::Key => (None, Vec::from_iter(self.keys.get(name).map(|key| &key.user))),
            EntityKind::Group => match (self.groups.get(name), before.groups.get(name)) {
                (None, _) => (None, Vec::new()),
                (Some(group), None) => (Some(&group.policies), group.members.iter().collect()),
                (Some(group), Some(old)) => {
                    let added = group.members.differences(&old.members).filter(|(_, is_added)| *is_added);
                    (Some(&group.policies), added.map(|(member, _)| member).collect())
                }
            },
        };
        let policies = policies.into_iter().flatten().map(|policy| (kind, name, EntityKind::Policy, policy));
        policies.chain(users.into_iter().map(|user| (kind, name, EntityKind::User, user))).collect()
    }

    /// Whether a reference leads nowhere, provided that none did in `before`.
    pub(super) fn has_dangling_since(&self, before: &Self) -> bool {
        self.changed_since(before).any(|(kind, name)| match kind {
            _ if self.has(kind, name) => {
                self.references_of(kind, name, before).into_iter().any(|(_, _, kind, name)| !self.has(kind, name))
            }
            EntityKind::User => self.keys_of(name).next().is_some() || self.groups_of(name).next().is_some(),
            EntityKind::Policy => self.holders_of(name).next().is_some(),
            EntityKind::Group | EntityKind::Role | EntityKind::Key => false,
        })
    }
}
