//! The [inline policies](holdfast_gateway_iam::records::inline) of users, groups and roles. Only the IAM API sets them.

use std::collections::BTreeSet;

use holdfast_gateway_iam::policy::{Policy, PolicyKind};
use holdfast_gateway_iam::records::inline::{name_of, record};
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange, Role, User, UserGroup};

use crate::admin::AdminError;
use crate::resource::identity;

/// The names of the inline policies among all that an entity has.
pub fn names(policies: &BTreeSet<String>) -> Vec<String> {
    policies.iter().filter_map(|policy| name_of(policy)).map(str::to_owned).collect()
}

/// The document of an inline policy that is in effect.
pub fn document<'a>(now: &'a Identities, kind: EntityKind, owner: &str, name: &str) -> Result<&'a str, AdminError> {
    let record = record(kind, owner, name);
    let is_attached = identity::policies_of(now, kind, owner)?.contains(&record);
    let text = now.policy_document(&record).filter(|_| is_attached);
    text.ok_or_else(|| AdminError::NoSuch { kind: EntityKind::Policy, name: name.to_owned() })
}

/// The changes that create or replace an inline policy.
pub fn set(
    now: &Identities,
    kind: EntityKind,
    owner: &str,
    name: &str,
    text: &str,
) -> Result<Vec<IdentityChange>, AdminError> {
    let mut policies = identity::policies_of(now, kind, owner)?.clone();
    let (record, known) = (record(kind, owner, identity::name(name)?), document(now, kind, owner, name).ok());
    if known == Some(text) {
        return Ok(Vec::new());
    }
    Policy::parse_replacing(text, PolicyKind::Identity, "", known)
        .map_err(|error| AdminError::Policy { name: name.to_owned(), error })?;
    let mut changes = vec![IdentityChange::Policy(record.clone(), Some(text.to_owned()))];
    if policies.insert(record) {
        changes.extend(with_policies(now, kind, owner, policies));
    }
    Ok(changes)
}

/// The changes that remove an inline policy.
pub fn remove(now: &Identities, kind: EntityKind, owner: &str, name: &str) -> Result<Vec<IdentityChange>, AdminError> {
    document(now, kind, owner, name)?;
    let (mut policies, record) = (identity::policies_of(now, kind, owner)?.clone(), record(kind, owner, name));
    policies.remove(&record);
    Ok(with_policies(now, kind, owner, policies).into_iter().chain([IdentityChange::Policy(record, None)]).collect())
}

fn with_policies(
    now: &Identities,
    kind: EntityKind,
    owner: &str,
    policies: BTreeSet<String>,
) -> Option<IdentityChange> {
    let name = owner.to_owned();
    Some(match kind {
        EntityKind::User => IdentityChange::User(name, Some(User { policies, ..now.users.get(owner)?.clone() })),
        EntityKind::Group => {
            IdentityChange::Group(name, Some(UserGroup { policies, ..now.groups.get(owner)?.clone() }))
        }
        EntityKind::Role => IdentityChange::Role(name, Some(Role { policies, ..now.roles.get(owner)?.clone() })),
        EntityKind::Policy | EntityKind::Key => return None,
    })
}
