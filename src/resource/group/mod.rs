//! IAM groups.

pub mod command;
pub mod routes;

use std::collections::BTreeSet;

use holdfast_gateway_iam::{ldap, records};
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange, NameSet, UserGroup};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::AdminError;
use crate::resource::identity::{self, attached, named_policies};
use crate::resource::inline;
use crate::resource::ldap::{UNREADABLE_DN, parse_dn};

/// The settings of a group. Omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupSpec {
    /// The complete list of members. In a mapped group, the directory decides about its own users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<BTreeSet<String>>,
    /// The complete list of attached policies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policies: Option<BTreeSet<String>>,
    /// The distinguished name of the LDAP group whose members join this group. An empty text removes the mapping.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ldap: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GroupView {
    pub name: String,
    pub members: BTreeSet<String>,
    pub policies: BTreeSet<String>,
    /// The names of the inline policies, which the IAM API manages.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inline_policies: Vec<String>,
    /// The distinguished name of the LDAP group that is mapped to this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ldap: Option<String>,
    /// The distinguished name that the LDAP group has now, if it was renamed or moved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ldap_moved_to: Option<String>,
    /// Whether the directory users in the group get only its denials, until a synchronization confirms the LDAP group.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub suspended: bool,
}

pub fn list(now: &Identities) -> Vec<GroupView> {
    let views = now.groups.iter().map(|(name, group)| {
        let entry = ldap::mapping(now, name).ok().flatten().map(|mapping| mapping.entry).unwrap_or_default();
        GroupView {
            name: name.clone(),
            members: group.members.iter().cloned().collect(),
            policies: named_policies(&group.policies),
            inline_policies: inline::names(&group.policies),
            ldap: ldap::group_dn(now, name).map_or(Some(UNREADABLE_DN.to_owned()), |dn| Some(dn?.to_string())),
            ldap_moved_to: entry.moved_to.map(|dn| dn.to_string()),
            suspended: entry.is_suspended,
        }
    });
    views.collect()
}

/// The [`changes`] of an operator's request. To repeat the DN of a lost LDAP group accepts the entry that has the DN now.
/// Provisioning repeats it at every start, and must not accept anything.
pub fn set(now: &Identities, which: &str, spec: &GroupSpec) -> Result<Vec<IdentityChange>, AdminError> {
    let mut changes = changes(now, which, spec)?;
    if let Some(text) = spec.ldap.as_deref().filter(|text| !text.is_empty()) {
        changes.extend(ldap::release_lost_entry(now, which, &parse_dn(text)?));
    }
    Ok(changes)
}

/// The changes that create or update a group.
pub fn changes(now: &Identities, which: &str, spec: &GroupSpec) -> Result<Vec<IdentityChange>, AdminError> {
    let known = now.groups.get(identity::name(which)?);
    let mut next: UserGroup = known.cloned().unwrap_or_default();
    next.members = spec.members.clone().map_or(next.members, NameSet::from);
    next.policies = attached(spec.policies.as_ref(), next.policies)?;
    let dn = match spec.ldap.as_deref() {
        None => ldap::group_dn(now, which)?,
        Some("") => None,
        Some(text) => Some(parse_dn(text)?),
    };
    let is_added = |name: &&String| !known.is_some_and(|group| group.members.contains(name.as_str()));
    if dn.is_some()
        && let Some(name) =
            spec.members.iter().flatten().filter(is_added).find(|name| ldap::is_directory_user(now, name))
    {
        return Err(decided_by_directory(which, name));
    }
    Ok(ldap::set_group(now, which, next, dn.as_ref()))
}

/// The directory would undo such a change at the next synchronization.
fn decided_by_directory(group: &str, user: &str) -> AdminError {
    AdminError::conflict(format!(
        "group {group:?} is mapped to an LDAP group, so add or remove user {user:?} in the directory"
    ))
}

/// The changes that add one member to a group, or remove it.
pub fn set_member(
    now: &Identities,
    which: &str,
    user: &str,
    is_member: bool,
) -> Result<Vec<IdentityChange>, AdminError> {
    let mut next = find(now, which)?.clone();
    let is_changed = if is_member { next.members.insert(user.to_owned()) } else { next.members.remove(user) };
    if is_changed && ldap::is_mapped_group(now, which) && ldap::is_directory_user(now, user) {
        return Err(decided_by_directory(which, user));
    }
    Ok(Vec::from_iter(is_changed.then(|| IdentityChange::Group(which.to_owned(), Some(next)))))
}

/// The changes that give a group another name. It keeps its members and policies.
pub fn rename(now: &Identities, which: &str, new_name: &str) -> Result<Vec<IdentityChange>, AdminError> {
    let (known, kind) = (find(now, which)?, EntityKind::Group);
    if now.groups.contains_key(identity::name(new_name)?) {
        return Err(AdminError::Exists { kind, name: new_name.to_owned() });
    }
    // Without its mapping, the new group would keep its directory users for ever.
    if ldap::is_mapped_group(now, which) {
        return Err(AdminError::conflict(format!("group {which:?} is mapped to an LDAP group, and cannot be renamed")));
    }
    let (mut changes, mut policies) = (Vec::new(), named_policies(&known.policies));
    for name in inline::names(&known.policies) {
        let (record, text) =
            (records::inline::record(kind, new_name, &name), inline::document(now, kind, which, &name)?);
        changes.push(IdentityChange::Policy(record.clone(), Some(text.to_owned())));
        policies.insert(record);
    }
    changes.push(IdentityChange::Group(new_name.to_owned(), Some(UserGroup { policies, ..known.clone() })));
    // An older release removes a group without its mapping, which must not pass to this one.
    changes.extend(ldap::forget_group(now, new_name));
    changes.extend(remove(now, which));
    Ok(changes)
}

/// The changes that remove a group with its records.
pub fn remove(now: &Identities, which: &str) -> Vec<IdentityChange> {
    let mut changes = vec![IdentityChange::Group(which.to_owned(), None)];
    changes.extend(identity::remove_records(now, EntityKind::Group, which));
    changes
}

fn find<'a>(now: &'a Identities, which: &str) -> Result<&'a UserGroup, AdminError> {
    now.groups.get(which).ok_or_else(|| AdminError::NoSuch { kind: EntityKind::Group, name: which.to_owned() })
}
