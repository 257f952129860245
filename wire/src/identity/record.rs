//! The names of the records that are stored among the policies. Each has a comma, which no policy's name can have.
//! `holdfast_gateway_iam::records` encodes and decodes their contents.
//!
//! The names are stored, so they never change. `docs/internals/development.md` says when a new one may be added.

use std::fmt;

use super::{EntityKind, Identities, IdentityChange};
use crate::format::TENANT_FORMAT;

/// Follows the user in the name of [`RecordName::RevokedKeys`].
const REVOKED_KEYS: &str = ",revoked-keys";

/// The name of a record. An *owner* is the name of a user, or `role/NAME`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordName<'a> {
    /// The policy of the access key with this ID.
    KeyPolicy(&'a str),
    /// An inline policy. Unlike the other records, it is attached to its user, group or role.
    Inline { kind: EntityKind, owner: &'a str, name: &'a str },
    /// The incarnation of an owner, which rises with each removal.
    Removed(&'a str),
    /// The version of this cluster's identities at the removal of an owner, unless that is its incarnation.
    Ended(&'a str),
    /// The findings of `holdfast policy check` that an operator has accepted.
    Accepted,
    /// The MinIO policy that `mc admin` sent for the policy, or the key's policy, that is stored under this name.
    Original(&'a str),
    /// The path, tags and other details that the IAM API has set.
    Details { kind: EntityKind, name: &'a str },
    /// The declared and the removed keys of the users of this name. It is named like the details of a role: release 0.2.0
    /// then replicates it together with the user, and does not report the user as different at two sites.
    RevokedKeys(&'a str),
    /// The link of this user to its entry in the LDAP directory.
    LdapUser(&'a str),
    /// Finds a user by the ID or the DN of its entry. Commas in `key` are escaped.
    LdapUserIndex { key: &'a str, name: &'a str },
    /// The DN to which this group is mapped.
    LdapGroup(&'a str),
    /// Finds a group by that DN, or by the ID of its entry. Commas in `key` are escaped.
    LdapGroupIndex { key: &'a str, name: &'a str },
    /// The time after which directory users are refused, unless a synchronization renews it.
    LdapValid,
    /// The latest synchronization with the directory.
    LdapRound,
    /// The tenant to which this owner is assigned.
    TenantOf(&'a str),
    /// The limits of this tenant.
    TenantLimits(&'a str),
    /// Any other name with a comma. It is replicated, and not interpreted.
    Unknown(&'a str),
}

/// What a record is about, which decides whether a pair of sites replicates it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordSubject<'a> {
    Entity(EntityKind, &'a str),
    /// It concerns only this cluster, like a position in its log.
    Cluster,
    AllIdentities,
}

impl<'a> RecordName<'a> {
    /// Returns `None` for the name of a policy.
    pub fn parse(stored: &'a str) -> Option<Self> {
        stored.contains(',').then(|| Self::parse_known(stored).unwrap_or(Self::Unknown(stored)))
    }

    fn parse_known(stored: &'a str) -> Option<Self> {
        let rest = stored.strip_prefix("holdfast,")?;

        Some(match rest.split_once(',') {
            Some(("key", id)) => Self::KeyPolicy(id),
            Some(("inline", rest)) => {
                let (kind, rest) = split_kind(rest)?;
                let (owner, name) = rest.split_once(',')?;
                Self::Inline { kind, owner, name }
            }
            Some(("removed", owner)) => Self::Removed(owner),
            Some(("ended", owner)) => Self::Ended(owner),
            Some(("original", policy)) => Self::Original(policy),
            Some(("details", rest)) => {
                let (kind, name) = split_kind(rest)?;
                match name.strip_suffix(REVOKED_KEYS) {
                    Some(user) if kind == EntityKind::Role => Self::RevokedKeys(user),
                    _ => Self::Details { kind, name },
                }
            }
            Some(("ldap-user", rest)) => match rest.rsplit_once(',') {
                Some((key, name)) => Self::LdapUserIndex { key, name },
                None => Self::LdapUser(rest),
            },
            Some(("ldap-group", rest)) => match rest.rsplit_once(',') {
                Some((key, name)) => Self::LdapGroupIndex { key, name },
                None => Self::LdapGroup(rest),
            },
            Some(("tenant-of", owner)) => Self::TenantOf(owner),
            Some(("tenant-limits", tenant)) => Self::TenantLimits(tenant),
            None if rest == "accepted" => Self::Accepted,
            None if rest == "ldap-valid" => Self::LdapValid,
            None if rest == "ldap-round" => Self::LdapRound,
            _ => return None,
        })
    }

    pub fn subject(self) -> RecordSubject<'a> {
        match self {
            Self::KeyPolicy(id) => RecordSubject::Entity(EntityKind::Key, id),
            Self::Inline { kind, owner: name, .. } | Self::Details { kind, name } => RecordSubject::Entity(kind, name),
            Self::Removed(owner) | Self::TenantOf(owner) => match owner.strip_prefix("role/") {
                Some(role) => RecordSubject::Entity(EntityKind::Role, role),
                None => RecordSubject::Entity(EntityKind::User, owner),
            },
            Self::Original(policy) => match Self::parse_known(policy) {
                Some(key @ Self::KeyPolicy(_)) => key.subject(),
                _ => RecordSubject::Entity(EntityKind::Policy, policy),
            },
            Self::RevokedKeys(name) => RecordSubject::Entity(EntityKind::Role, name),
            Self::LdapUser(name) | Self::LdapUserIndex { name, .. } => RecordSubject::Entity(EntityKind::User, name),
            Self::LdapGroup(name) | Self::LdapGroupIndex { name, .. } => RecordSubject::Entity(EntityKind::Group, name),
            Self::Ended(_) | Self::LdapRound => RecordSubject::Cluster,
            Self::Accepted | Self::LdapValid | Self::TenantLimits(_) | Self::Unknown(_) => RecordSubject::AllIdentities,
        }
    }

    /// The oldest [data format](crate::format) that has the record.
    pub fn format(self) -> u8 {
        if matches!(self, Self::TenantOf(_) | Self::TenantLimits(_)) { TENANT_FORMAT } else { 1 }
    }

    /// The change that stores `text` as it is under this name, or removes the record.
    pub fn set(self, text: Option<String>) -> IdentityChange {
        IdentityChange::Policy(self.to_string(), text)
    }
}

fn split_kind(text: &str) -> Option<(EntityKind, &str)> {
    let (kind, rest) = text.split_once(',')?;
    let kinds = [EntityKind::User, EntityKind::Group, EntityKind::Role, EntityKind::Policy];
    Some((kinds.into_iter().find(|it| it.as_str() == kind)?, rest))
}

/// Prints the name as it is stored.
impl fmt::Display for RecordName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::KeyPolicy(id) => write!(f, "holdfast,key,{id}"),
            Self::Inline { kind, owner, name } => write!(f, "holdfast,inline,{},{owner},{name}", kind.as_str()),
            Self::Removed(owner) => write!(f, "holdfast,removed,{owner}"),
            Self::Ended(owner) => write!(f, "holdfast,ended,{owner}"),
            Self::Accepted => f.write_str("holdfast,accepted"),
            Self::Original(policy) => write!(f, "holdfast,original,{policy}"),
            Self::Details { kind, name } => write!(f, "holdfast,details,{},{name}", kind.as_str()),
            Self::RevokedKeys(user) => write!(f, "holdfast,details,role,{user}{REVOKED_KEYS}"),
            Self::LdapUser(name) => write!(f, "holdfast,ldap-user,{name}"),
            Self::LdapUserIndex { key, name } => write!(f, "holdfast,ldap-user,{key},{name}"),
            Self::LdapGroup(name) => write!(f, "holdfast,ldap-group,{name}"),
            Self::LdapGroupIndex { key, name } => write!(f, "holdfast,ldap-group,{key},{name}"),
            Self::LdapValid => f.write_str("holdfast,ldap-valid"),
            Self::LdapRound => f.write_str("holdfast,ldap-round"),
            Self::TenantOf(owner) => write!(f, "holdfast,tenant-of,{owner}"),
            Self::TenantLimits(tenant) => write!(f, "holdfast,tenant-limits,{tenant}"),
            Self::Unknown(stored) => f.write_str(stored),
        }
    }
}

impl<'a> RecordSubject<'a> {
    /// Returns `None` for the name of a policy.
    pub fn of(name: &'a str) -> Option<Self> {
        RecordName::parse(name).map(RecordName::subject)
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

impl Identities {
    /// The policies that can be attached by name, with their documents.
    pub fn named_policies(&self) -> impl Iterator<Item = (&String, &String)> {
        self.named_policies_from("")
    }

    /// The named policies whose names are not less than `first`.
    pub fn named_policies_from<'a>(&'a self, first: &str) -> impl Iterator<Item = (&'a String, &'a String)> + use<'a> {
        self.policies.iter_from(first).filter(|(name, _)| RecordName::parse(name).is_none())
    }

    /// The document of a named policy.
    pub fn named_policy(&self, name: &str) -> Option<&str> {
        self.policies.get(name).filter(|_| RecordName::parse(name).is_none()).map(String::as_str)
    }

    /// The document of a named policy, an inline policy or a key's policy, by the name under which it is stored.
    pub fn policy_document(&self, stored: &str) -> Option<&str> {
        match RecordName::parse(stored) {
            None | Some(RecordName::Inline { .. } | RecordName::KeyPolicy(_)) => {
                self.policies.get(stored).map(String::as_str)
            }
            Some(_) => None,
        }
    }

    /// The stored text of a record. A comma in a name from a request cannot select a record of another kind.
    pub fn record(&self, name: RecordName<'_>) -> Option<&str> {
        let stored = name.to_string();
        self.policies.get(&stored).filter(|_| RecordName::parse(&stored) == Some(name)).map(String::as_str)
    }

    /// All records, with their stored texts.
    pub fn records(&self) -> impl Iterator<Item = (RecordName<'_>, &str)> {
        self.policies.iter().filter_map(as_record)
    }

    /// The records whose stored names begin with that of `prefix`, whose last part is usually empty.
    pub fn records_with_prefix<'a>(
        &'a self,
        prefix: RecordName<'_>,
    ) -> impl Iterator<Item = (RecordName<'a>, &'a str)> + use<'a> {
        self.policies.with_prefix(&prefix.to_string()).filter_map(as_record)
    }
}

fn as_record<'a>((name, text): (&'a String, &'a String)) -> Option<(RecordName<'a>, &'a str)> {
    Some((RecordName::parse(name)?, text.as_str()))
}

impl IdentityChange {
    /// The user or `role/NAME` whose name loses its present holder through this change.
    pub fn ended_owner(&self) -> Option<String> {
        match self {
            Self::User(name, None) => Some(name.clone()),
            Self::Role(name, None) => Some(format!("role/{name}")),
            Self::Policy(name, _) if let Some(RecordName::Removed(owner)) = RecordName::parse(name) => {
                Some(owner.to_owned())
            }
            _ => None,
        }
    }

    /// Ends the sessions of a user or `role/NAME` that began at or before this version of the identities.
    pub fn end_sessions(owner: &str, version: u64) -> Self {
        let text = format!(r#"{{"Id":"{version}","Statement":{{"Action":"*","Effect":"Deny","Resource":"*"}}}}"#);
        RecordName::Ended(owner).set(Some(text))
    }
}

#[cfg(test)]
mod tests {
    use super::EntityKind::{Group, Key, Policy, Role, User};
    use super::RecordName as Name;
    use super::RecordSubject::{AllIdentities, Cluster, Entity};
    use super::*;

    #[test]
    fn names_and_subjects_are_those_of_release_0_2_0() {
        let key = "cn=a%2Cdc=org";
        for (stored, name, subject) in [
            ("holdfast,key,AK", Name::KeyPolicy("AK"), Entity(Key, "AK")),
            ("holdfast,inline,role,app,p", Name::Inline { kind: Role, owner: "app", name: "p" }, Entity(Role, "app")),
            ("holdfast,removed,ann", Name::Removed("ann"), Entity(User, "ann")),
            ("holdfast,removed,role/app", Name::Removed("role/app"), Entity(Role, "app")),
            ("holdfast,ended,role/app", Name::Ended("role/app"), Cluster),
            ("holdfast,accepted", Name::Accepted, AllIdentities),
            ("holdfast,original,p", Name::Original("p"), Entity(Policy, "p")),
            ("holdfast,original,holdfast,key,AK", Name::Original("holdfast,key,AK"), Entity(Key, "AK")),
            ("holdfast,details,policy,p", Name::Details { kind: Policy, name: "p" }, Entity(Policy, "p")),
            ("holdfast,details,role,ann,revoked-keys", Name::RevokedKeys("ann"), Entity(Role, "ann")),
            ("holdfast,ldap-user,ann", Name::LdapUser("ann"), Entity(User, "ann")),
            ("holdfast,ldap-user,cn=a%2Cdc=org,ann", Name::LdapUserIndex { key, name: "ann" }, Entity(User, "ann")),
            ("holdfast,ldap-group,ops", Name::LdapGroup("ops"), Entity(Group, "ops")),
            ("holdfast,ldap-group,cn=a%2Cdc=org,ops", Name::LdapGroupIndex { key, name: "ops" }, Entity(Group, "ops")),
            ("holdfast,ldap-valid", Name::LdapValid, AllIdentities),
            ("holdfast,ldap-round", Name::LdapRound, Cluster),
            ("holdfast,later,ann", Name::Unknown("holdfast,later,ann"), AllIdentities),
            ("holdfast,details,key,AK", Name::Unknown("holdfast,details,key,AK"), AllIdentities),
            ("a,b", Name::Unknown("a,b"), AllIdentities),
        ] {
            assert_eq!((Name::parse(stored), name.to_string().as_str(), name.subject()), (Some(name), stored, subject));
        }
        assert_eq!(Name::parse("holdfast"), None);
    }

    #[test]
    fn a_name_from_a_request_finds_no_entry_of_another_kind() {
        let stored = ["holdfast,key,AK", "holdfast,ldap-user,id=1,ann", "team"];
        let policies = stored.into_iter().map(|name| (name.to_owned(), "text".to_owned())).collect();
        let now = Identities { policies, ..Identities::default() };

        assert_eq!(Vec::from_iter(now.named_policies().map(|(name, _)| name)), ["team"]);
        assert_eq!(stored.map(|name| now.named_policy(name).is_some()), [false, false, true]);
        assert_eq!(stored.map(|name| now.policy_document(name).is_some()), [true, false, true]);
        assert_eq!(now.record(Name::LdapUserIndex { key: "id=1", name: "ann" }), Some("text"));
        assert_eq!(now.record(Name::LdapUser("id=1,ann")), None);
    }
}
