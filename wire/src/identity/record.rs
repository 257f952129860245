//! The names of the records that gateways store among the policies, and the two that the root group interprets itself.
//! Each name has a comma, which no policy's name can have. `holdfast_gateway_iam::records` describes them.

use super::{EntityKind, IdentityChange};

/// Precedes an access key ID.
pub const KEY_RECORD: &str = "holdfast,key,";
/// Precedes the name of a user, or `role/NAME`.
pub const REMOVED_RECORD: &str = "holdfast,removed,";
/// Precedes the name of a user, or `role/NAME`.
pub const ENDED_RECORD: &str = "holdfast,ended,";
/// Precedes the name of a policy, or of a key's record.
pub const ORIGINAL_RECORD: &str = "holdfast,original,";

/// Precedes `KIND,OWNER,NAME`. Unlike the other records, an inline policy is attached to its owner.
pub const INLINE_RECORD: &str = "holdfast,inline,";
/// Precedes `KIND,NAME`.
pub const DETAILS_RECORD: &str = "holdfast,details,";

/// Precedes the name of a directory user, or `KEY,NAME`.
pub const LDAP_USER_RECORD: &str = "holdfast,ldap-user,";
/// Precedes the name of a mapped group, or `KEY,NAME`.
pub const LDAP_GROUP_RECORD: &str = "holdfast,ldap-group,";
/// The latest synchronization with the directory.
pub const LDAP_ROUND_RECORD: &str = "holdfast,ldap-round";

/// What a record is about, which decides whether a pair of sites replicates it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordSubject<'a> {
    Entity(EntityKind, &'a str),
    /// It concerns only this cluster, like a position in its log.
    Cluster,
    AllIdentities,
}

impl<'a> RecordSubject<'a> {
    /// Returns `None` for the name of a policy.
    pub fn of(name: &'a str) -> Option<Self> {
        if let Some(id) = name.strip_prefix(KEY_RECORD) {
            Some(Self::Entity(EntityKind::Key, id))
        } else if let Some(owner) = name.strip_prefix(REMOVED_RECORD) {
            let role = owner.strip_prefix("role/").map(|role| Self::Entity(EntityKind::Role, role));
            Some(role.unwrap_or(Self::Entity(EntityKind::User, owner)))
        } else if let Some(policy) = name.strip_prefix(ORIGINAL_RECORD) {
            let key = policy.strip_prefix(KEY_RECORD).map(|id| Self::Entity(EntityKind::Key, id));
            Some(key.unwrap_or(Self::Entity(EntityKind::Policy, policy)))
        } else if let Some(rest) = name.strip_prefix(INLINE_RECORD).or_else(|| name.strip_prefix(DETAILS_RECORD)) {
            Some(Self::of_kind_and_name(rest).unwrap_or(Self::AllIdentities))
        } else if name.starts_with(LDAP_USER_RECORD) {
            Some(Self::Entity(EntityKind::User, name.rsplit(',').next()?))
        } else if name.starts_with(LDAP_GROUP_RECORD) {
            Some(Self::Entity(EntityKind::Group, name.rsplit(',').next()?))
        } else if name.starts_with(ENDED_RECORD) || name == LDAP_ROUND_RECORD {
            Some(Self::Cluster)
        } else {
            name.contains(',').then_some(Self::AllIdentities)
        }
    }

    fn of_kind_and_name(text: &'a str) -> Option<Self> {
        let (kind, rest) = text.split_once(',')?;
        let kinds = [EntityKind::User, EntityKind::Group, EntityKind::Role, EntityKind::Policy];
        Some(Self::Entity(kinds.into_iter().find(|it| it.as_str() == kind)?, rest.split(',').next()?))
    }

    /// The entity that an entry among the policies describes, which may be the policy itself.
    pub fn entity_of(name: &'a str) -> Option<(EntityKind, &'a str)> {
        match Self::of(name) {
            None => Some((EntityKind::Policy, name)),
            Some(Self::Entity(kind, name)) => Some((kind, name)),
            Some(Self::Cluster | Self::AllIdentities) => None,
        }
    }
}

impl IdentityChange {
    /// The user or `role/NAME` whose name loses its present holder through this change.
    pub fn ended_owner(&self) -> Option<String> {
        match self {
            Self::User(name, None) => Some(name.clone()),
            Self::Role(name, None) => Some(format!("role/{name}")),
            Self::Policy(name, _) => name.strip_prefix(REMOVED_RECORD).map(str::to_owned),
            _ => None,
        }
    }

    /// Ends the sessions of a user or `role/NAME` that began at or before this version of the identities.
    pub fn end_sessions(owner: &str, version: u64) -> Self {
        let text = format!(r#"{{"Id":"{version}","Statement":{{"Action":"*","Effect":"Deny","Resource":"*"}}}}"#);
        Self::Policy(format!("{ENDED_RECORD}{owner}"), Some(text))
    }
}
