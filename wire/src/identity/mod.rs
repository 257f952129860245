//! IAM identities: users, groups, roles, access keys and their policies. The root group owns them, and gateways cache
//! them. Only gateways interpret policies; in this module they are text.
//!
//! [`Identities`] is a persistent structure: [`entities`] on top of [`map`]. A new version shares all that is unchanged
//! with the previous one, and [`compare`] finds the rest without visiting what they share. The rows to store, the
//! changes to [send](transfer) and the policies to parse again all follow from that comparison.

mod compare;
mod entities;
mod map;
mod names;
mod record;
mod references;
mod tenant;
mod transfer;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use self::entities::{Entities, Entity};
pub use self::map::{Difference, Differences, Iter, NameMap};
pub use self::names::NameSet;
pub use self::record::{RecordName, RecordSubject};
pub use self::references::Reference;
pub use self::tenant::{
    ADMIN_TENANT, ANONYMOUS_TENANT, CLAIM_OWNER_PREFIX, NAMESPACE_PREFIX, ROOT_TENANT, TenantLimits,
};
pub use self::transfer::{IdentityEdit, IdentityStamp, IdentityUpdate};

/// All identities of the cluster. A clone takes constant time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identities {
    /// The root log index of the latest change, so higher is newer; 0 if never changed.
    pub version: u64,
    /// Users by name.
    pub users: Entities<User>,
    /// Groups by name.
    pub groups: Entities<UserGroup>,
    /// Roles by name.
    pub roles: Entities<Role>,
    /// IAM policy documents (JSON) and [records](RecordName), as they are stored. Only code that stores, compares or
    /// caches entries uses this map; other code calls [`named_policies`](Self::named_policies) or [`record`](Self::record).
    pub policies: Entities<String>,
    /// Access keys by access key ID.
    pub keys: Entities<AccessKey>,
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
    pub members: NameSet,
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
                        next.remove_references_to(&name);
                    }
                    set(&mut next.users, name, user, EntityKind::User)?;
                }
                IdentityChange::Group(name, group) => set(&mut next.groups, name, group, EntityKind::Group)?,
                IdentityChange::Role(name, role) => set(&mut next.roles, name, role, EntityKind::Role)?,
                IdentityChange::Policy(name, policy) => set(&mut next.policies, name, policy, EntityKind::Policy)?,
                IdentityChange::Key(name, key) => set(&mut next.keys, name, key, EntityKind::Key)?,
            }
        }
        if next.has_dangling_since(self) {
            // The refusal is stored, so it must name the reference that every release names: the first of all.
            next.check()?;
        }
        Ok(next)
    }

    fn remove_references_to(&mut self, user: &str) {
        let before = self.clone();
        for (id, _) in before.keys_of(user) {
            self.keys.remove(id);
        }
        for (name, group) in before.groups_of(user) {
            let mut group = group.clone();
            group.members.remove(user);
            self.groups.insert(name.clone(), group);
        }
    }

    fn check(&self) -> Result<(), IdentityRefusal> {
        match self.references().find(|(_, _, kind, name)| !self.has(*kind, name)) {
            Some((by_kind, by, kind, name)) => {
                Err(IdentityRefusal::Dangling { by_kind, by: by.clone(), kind, name: name.clone() })
            }
            None => Ok(()),
        }
    }
}

fn set<T: Entity>(
    entities: &mut Entities<T>,
    name: String,
    value: Option<T>,
    kind: EntityKind,
) -> Result<(), IdentityRefusal> {
    match value {
        Some(value) => entities.insert(name, value),
        None if !entities.remove(&name) => return Err(IdentityRefusal::NoSuch { kind, name }),
        None => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests;
