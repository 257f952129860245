//! IAM identities: users, groups, roles, access keys and their policies. The root group owns them, and gateways cache
//! them. Only gateways interpret policies; in this module they are text.

mod compare;
mod record;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use self::record::{
    DETAILS_RECORD, ENDED_RECORD, INLINE_RECORD, KEY_RECORD, ORIGINAL_RECORD, REMOVED_RECORD, RecordSubject,
};

/// All identities of the cluster. They are stored as one record, which suits thousands of users but not millions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identities {
    /// The root log index of the latest change, so higher is newer; 0 if never changed.
    pub version: u64,
    /// Users by name.
    pub users: BTreeMap<String, User>,
    /// Groups by name.
    pub groups: BTreeMap<String, UserGroup>,
    /// Roles by name.
    pub roles: BTreeMap<String, Role>,
    /// IAM policy documents (JSON) by name.
    pub policies: BTreeMap<String, String>,
    /// Access keys by access key ID.
    pub keys: BTreeMap<String, AccessKey>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Whether its keys work.
    pub enabled: bool,
    /// Attached policies, by name.
    pub policies: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserGroup {
    /// Users, by name.
    pub members: BTreeSet<String>,
    /// Attached policies, by name.
    pub policies: BTreeSet<String>,
}

/// A role that local users or users of an identity provider can assume temporarily.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    /// The trust policy (JSON), which says who may assume the role.
    pub trust: String,
    /// Attached policies, by name.
    pub policies: BTreeSet<String>,
    /// The maximum session duration, in seconds.
    pub session_max_s: u32,
}

/// An access key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessKey {
    /// The user who owns the key.
    pub user: String,
    /// The secret key, [encrypted](crate::encryption::secrets) with the access key ID as context.
    pub sealed: Vec<u8>,
    pub enabled: bool,
    /// When the key expires, in Unix milliseconds.
    pub expires_ms: Option<u64>,
    /// The creation time, in Unix milliseconds.
    pub created_ms: u64,
}

/// One change: `Some` sets, `None` removes. Removing a user removes its keys and memberships.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each variant holds a name and its new value")]
pub enum IdentityChange {
    User(String, Option<User>),
    Group(String, Option<UserGroup>),
    Role(String, Option<Role>),
    Policy(String, Option<String>),
    Key(String, Option<AccessKey>),
}

/// A kind of entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[expect(missing_docs, reason = "named after the fields of `Identities`")]
pub enum EntityKind {
    User,
    Group,
    Role,
    Policy,
    Key,
}

impl EntityKind {
    /// The name that CLI commands use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Group => "group",
            Self::Role => "role",
            Self::Policy => "policy",
            Self::Key => "key",
        }
    }
}

/// The reason why a batch of changes is rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum IdentityRefusal {
    /// A concurrent change came first. Read the identities again and retry.
    #[error("the identities were changed concurrently; try again")]
    Moved,
    /// The entity to remove does not exist.
    #[error("there is no {} {name:?}", kind.as_str())]
    NoSuch { kind: EntityKind, name: String },
    /// The changes would leave a reference to an entity that does not exist.
    #[error("{} {by:?} refers to {} {name:?}, which would not exist", by_kind.as_str(), kind.as_str())]
    Dangling {
        /// The kind of the referring entity.
        by_kind: EntityKind,
        /// The name of the referring entity.
        by: String,
        /// The kind of the missing entity.
        kind: EntityKind,
        name: String,
    },
}

impl Identities {
    /// Applies all changes in order. Fails if the result would contain a dangling reference.
    pub fn change(&self, changes: Vec<IdentityChange>) -> Result<Self, IdentityRefusal> {
        let mut next = self.clone();
        for change in changes {
            match change {
                IdentityChange::User(name, user) => {
                    if user.is_none() {
                        next.keys.retain(|_, key| key.user != name);
                        next.groups.values_mut().for_each(|group| group.members.retain(|member| *member != name));
                    }
                    set(&mut next.users, name, user, EntityKind::User)?;
                }
                IdentityChange::Group(name, group) => set(&mut next.groups, name, group, EntityKind::Group)?,
                IdentityChange::Role(name, role) => set(&mut next.roles, name, role, EntityKind::Role)?,
                IdentityChange::Policy(name, policy) => set(&mut next.policies, name, policy, EntityKind::Policy)?,
                IdentityChange::Key(name, key) => set(&mut next.keys, name, key, EntityKind::Key)?,
            }
        }
        next.check()?;
        Ok(next)
    }

    fn check(&self) -> Result<(), IdentityRefusal> {
        match self.references().find(|(_, _, kind, name)| !self.has(*kind, name)) {
            Some((by_kind, by, kind, name)) => {
                Err(IdentityRefusal::Dangling { by_kind, by: by.clone(), kind, name: name.clone() })
            }
            None => Ok(()),
        }
    }

    /// Every reference, as the kind and name of the referring entity and of the other.
    pub fn references(&self) -> impl Iterator<Item = (EntityKind, &String, EntityKind, &String)> {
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
}

fn set<T>(
    map: &mut BTreeMap<String, T>,
    name: String,
    value: Option<T>,
    kind: EntityKind,
) -> Result<(), IdentityRefusal> {
    match value {
        Some(value) => drop(map.insert(name, value)),
        None if map.remove(&name).is_none() => return Err(IdentityRefusal::NoSuch { kind, name }),
        None => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(policies: &[&str]) -> User {
        User { enabled: true, policies: policies.iter().map(|name| name.to_string()).collect() }
    }

    fn key(user: &str) -> AccessKey {
        AccessKey { user: user.into(), sealed: vec![1], enabled: true, expires_ms: None, created_ms: 0 }
    }

    #[test]
    fn changes_hold_together_or_not_at_all() {
        let none = Identities::default();
        let group = UserGroup { members: ["ann".to_owned()].into(), policies: BTreeSet::new() };
        let made = none
            .change(vec![
                IdentityChange::User("ann".into(), Some(user(&["read"]))),
                IdentityChange::Key("AK".into(), Some(key("ann"))),
                IdentityChange::Group("team".into(), Some(group)),
                IdentityChange::Policy("read".into(), Some("{}".into())),
            ])
            .unwrap();
        let removed = |change| made.change(vec![change]).unwrap_err();
        let error = removed(IdentityChange::Policy("read".into(), None));
        assert_eq!(error.to_string(), r#"user "ann" refers to policy "read", which would not exist"#);
        let error = removed(IdentityChange::Key("BK".into(), None));
        assert_eq!(error, IdentityRefusal::NoSuch { kind: EntityKind::Key, name: "BK".into() });
        assert!(matches!(
            removed(IdentityChange::Key("BK".into(), Some(key("bob")))),
            IdentityRefusal::Dangling { .. }
        ));
        let gone = made.change(vec![IdentityChange::User("ann".into(), None)]).unwrap();
        assert!(gone.keys.is_empty() && gone.groups["team"].members.is_empty());
        gone.change(vec![IdentityChange::Policy("read".into(), None)]).unwrap();
    }
}
