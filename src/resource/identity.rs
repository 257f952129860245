//! Rules that users, groups, roles and policies share: valid names, attached policies, and idempotent changes.

use std::collections::BTreeSet;

use holdfast_gateway_iam::ldap;
use holdfast_gateway_iam::records;
use holdfast_gateway_iam::records::details::Details;
use holdfast_gateway_protocol::document_limits::IDENTITY_NAME_CHARS;
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange, RecordName};

use crate::admin::AdminError;
use crate::text::is_invisible;

/// Validates the name of a group or policy. As in MinIO, almost any text is allowed; commas separate names in lists.
pub fn name(text: &str) -> Result<&str, AdminError> {
    let legal = |c: char| c != ',' && !c.is_control() && !is_invisible(c);
    let dots = matches!(text, "." | "..");
    match (1..=IDENTITY_NAME_CHARS).contains(&text.chars().count())
        && text.chars().all(legal)
        && text.trim() == text
        && !dots
    {
        true => Ok(text),
        false => Err(AdminError::Name(text.to_owned())),
    }
}

/// Validates the name of a user or role. A slash has a meaning in ARNs, and a semicolon in canonical ids.
pub fn principal_name(text: &str) -> Result<&str, AdminError> {
    if text.contains(['/', ';']) { Err(AdminError::Name(text.to_owned())) } else { name(text) }
}

/// Rejects the name of an internal [record](records) where a policy name is expected.
pub fn policy_name(name: &str) -> Result<&str, AdminError> {
    match RecordName::parse(name).is_some() {
        true => Err(AdminError::NoSuch { kind: EntityKind::Policy, name: name.to_owned() }),
        false => Ok(name),
    }
}

/// All policies of a user, group or role, including the inline ones.
pub fn policies_of<'a>(now: &'a Identities, kind: EntityKind, name: &str) -> Result<&'a BTreeSet<String>, AdminError> {
    let policies = match kind {
        EntityKind::User => now.users.get(name).map(|user| &user.policies),
        EntityKind::Group => now.groups.get(name).map(|group| &group.policies),
        EntityKind::Role => now.roles.get(name).map(|role| &role.policies),
        EntityKind::Policy | EntityKind::Key => None,
    };
    policies.ok_or_else(|| AdminError::NoSuch { kind, name: name.to_owned() })
}

/// The policies that can be attached and detached by name, which excludes inline policies.
pub fn named_policies(policies: &BTreeSet<String>) -> BTreeSet<String> {
    policies.iter().filter(|name| RecordName::parse(name).is_none()).cloned().collect()
}

/// The policies to attach: the requested ones, or else the previous ones. Inline policies always stay, because they may
/// deny something.
pub fn attached(
    requested: Option<&BTreeSet<String>>,
    before: BTreeSet<String>,
) -> Result<BTreeSet<String>, AdminError> {
    let Some(names) = requested else { return Ok(before) };
    let inline = before.into_iter().filter(|name| RecordName::parse(name).is_some());
    names.iter().map(|name| policy_name(name).map(str::to_owned)).chain(inline.map(Ok)).collect()
}

/// The changes that must accompany the removal of an entity: its inline policies, its details, its link to the
/// directory and its assignment to a tenant go too.
pub fn remove_records(now: &Identities, kind: EntityKind, name: &str) -> Vec<IdentityChange> {
    let inline = records::inline::remove_all(now, kind, name).into_iter();
    let link = match kind {
        EntityKind::User => ldap::forget_user(now, name),
        EntityKind::Group => ldap::forget_group(now, name),
        EntityKind::Role | EntityKind::Policy | EntityKind::Key => Vec::new(),
    };
    let tenant = match kind {
        EntityKind::User => now.assign_tenant(name, None),
        EntityKind::Role => now.assign_tenant(&format!("role/{name}"), None),
        EntityKind::Group | EntityKind::Policy | EntityKind::Key => None,
    };
    inline.chain(Details::remove(now, kind, name)).chain(link).chain(tenant).collect()
}

/// The change that stores `requested`, or none if that is already stored.
pub fn unless_same<T: PartialEq>(
    known: Option<&T>,
    requested: T,
    change: impl FnOnce(T) -> IdentityChange,
) -> Vec<IdentityChange> {
    if known == Some(&requested) { Vec::new() } else { vec![change(requested)] }
}

/// Whether `name` is a user from the LDAP directory, or a group that is mapped to one of the directory's groups.
pub fn is_of_directory(now: &Identities, kind: EntityKind, name: &str) -> bool {
    match kind {
        EntityKind::User => ldap::is_directory_user(now, name),
        EntityKind::Group => ldap::is_mapped_group(now, name),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_the_stated_number_of_characters_at_most() {
        for validate in [name, principal_name] {
            assert!(validate(&"é".repeat(IDENTITY_NAME_CHARS)).is_ok());
            let refusal = validate(&"x".repeat(IDENTITY_NAME_CHARS + 1)).unwrap_err().to_string();
            assert!(refusal.contains(&format!("1 to {IDENTITY_NAME_CHARS} characters")), "{refusal}");
        }
    }
}
