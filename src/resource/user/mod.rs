//! IAM users.

pub mod command;
pub mod routes;

use std::collections::BTreeSet;

use holdfast_gateway_iam::ldap;
use holdfast_wire::identity::{Identities, IdentityChange, User};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::AdminError;
use crate::resource::identity::{attached, named_policies, principal_name, unless_same};
use crate::resource::ldap::{UNREADABLE_DN, parse_dn};
use crate::resource::{inline, tenant};

/// The settings of a user. Omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserSpec {
    /// Whether the user's keys are accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// The complete list of attached policies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policies: Option<BTreeSet<String>>,
    /// The distinguished name of the LDAP entry whose person this user is. A local user cannot be given one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ldap: Option<String>,
    /// The tenant with which it shares limits and usage. An empty name makes it a tenant of its own again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct UserView {
    pub name: String,
    /// Whether the user's keys are accepted.
    pub enabled: bool,
    pub policies: BTreeSet<String>,
    /// The names of the inline policies, which the IAM API manages.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inline_policies: Vec<String>,
    pub groups: Vec<String>,
    /// The user's access key IDs.
    pub keys: Vec<String>,
    /// The distinguished name of a directory user's entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ldap: Option<String>,
    /// Why a directory user's keys and sessions do not work: `disabled`, `pending`, `disabled-in-directory`,
    /// `excluded`, `gone`, `stale`, `no-policy` or `unreadable`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked: Option<String>,
    /// The tenant to which it is assigned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

pub fn list(now: &Identities, now_ms: u64) -> Vec<UserView> {
    let view = |(name, user): (&String, &User)| UserView {
        name: name.clone(),
        enabled: user.enabled,
        policies: named_policies(&user.policies),
        inline_policies: inline::names(&user.policies),
        groups: now.groups_of(name).map(|(name, _)| name.clone()).collect(),
        keys: now.keys_of(name).map(|(id, _)| id.clone()).collect(),
        ldap: ldap::user(now, name).map_or(Some(UNREADABLE_DN.to_owned()), |user| Some(user?.dn.to_string())),
        blocked: ldap::block(now, name, now_ms).map(|block| block.as_str().to_owned()),
        tenant: tenant::assigned(now, name),
    };
    now.users.iter().map(view).collect()
}

/// Refuses to create a user with the name of the root key, because it would own everything that root owns.
pub fn check_not_root(now: &Identities, who: &str, root: Option<&str>) -> Result<(), AdminError> {
    if root == Some(who) && !now.users.contains_key(who) {
        return Err(AdminError::conflict(format!("the name {who:?} belongs to the root key; choose another one")));
    }
    Ok(())
}

/// The changes that create or update a user.
pub fn changes(now: &Identities, who: &str, spec: &UserSpec) -> Result<Vec<IdentityChange>, AdminError> {
    let known = now.users.get(principal_name(who)?);
    let mut next = known.cloned().unwrap_or(User { enabled: true, policies: BTreeSet::new() });
    next.enabled = spec.enabled.unwrap_or(next.enabled);
    next.policies = attached(spec.policies.as_ref(), next.policies)?;
    let mut changes = unless_same(known, next, |user| IdentityChange::User(who.to_owned(), Some(user)));
    if let Some(dn) = &spec.ldap {
        changes.extend(ldap::declare_user(now, who, &parse_dn(dn)?).map_err(AdminError::conflict)?);
    }
    changes.extend(tenant::assign(now, who, spec.tenant.as_deref())?);
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resource::policy;
    use crate::resource::policy::PolicySpec;
    use serde_json::Value;

    #[test]
    fn a_repeated_request_changes_nothing() {
        let none = Identities::default();
        let spec = UserSpec::default();
        let made = none.change(changes(&none, "ann", &spec).unwrap()).unwrap();
        assert_eq!(changes(&made, "ann", &spec).unwrap(), []);
        let off = UserSpec { enabled: Some(false), ..spec };
        assert_eq!(changes(&made, "ann", &off).unwrap().len(), 1);
        for bad in ["", " a", "a,b", "a;1", "a/b", "role/x", &"x".repeat(129)] {
            assert!(changes(&made, bad, &off).is_err(), "{bad}");
        }
        let broken = PolicySpec { document: Value::String("{}".to_owned()) };
        assert!(matches!(policy::changes(&made, "p", &broken), Err(AdminError::Policy { .. })));
    }
}
