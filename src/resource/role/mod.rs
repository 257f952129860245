//! IAM roles, which clients assume through STS.

pub mod command;
pub mod routes;

use std::collections::BTreeSet;

use holdfast_gateway_iam::policy::{Policy, PolicyKind};
use holdfast_wire::identity::{Identities, IdentityChange, Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::admin::AdminError;
use crate::resource::identity::{attached, named_policies, principal_name, unless_same};
use crate::resource::policy::document;
use crate::resource::principal::TRUSTS_NOBODY;
use crate::resource::{inline, tenant};

/// The settings of a role. Omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleSpec {
    /// The trust policy, which specifies who may assume the role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust: Option<Value>,
    /// The complete list of attached policies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policies: Option<BTreeSet<String>>,
    /// The maximum session duration, from 900 to 43200 seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_max_s: Option<u32>,
    /// The tenant with which it shares limits and usage. An empty name makes it a tenant of its own again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RoleView {
    pub name: String,
    pub policies: BTreeSet<String>,
    /// The names of the inline policies, which the IAM API manages.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inline_policies: Vec<String>,
    /// The maximum session duration, in seconds.
    pub session_max_s: u32,
    /// The trust policy, which specifies who may assume the role.
    pub trust: Value,
    /// The tenant to which it is assigned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

pub fn list(now: &Identities) -> Vec<RoleView> {
    let roles = now.roles.iter();
    roles
        .map(|(name, role)| RoleView {
            name: name.clone(),
            policies: named_policies(&role.policies),
            inline_policies: inline::names(&role.policies),
            session_max_s: role.session_max_s,
            trust: document::from_text(&role.trust),
            tenant: tenant::assigned(now, &format!("role/{name}")),
        })
        .collect()
}

/// The changes that create or update a role.
pub fn changes(now: &Identities, which: &str, spec: &RoleSpec) -> Result<Vec<IdentityChange>, AdminError> {
    let known = now.roles.get(principal_name(which)?);
    let first = Role { trust: TRUSTS_NOBODY.to_owned(), policies: BTreeSet::new(), session_max_s: 3600 };
    let mut next = known.cloned().unwrap_or(first);
    if let Some(trust) = spec.trust.as_ref().map(document::to_text).filter(|trust| *trust != next.trust) {
        Policy::parse_replacing(&trust, PolicyKind::Trust, "", Some(&next.trust))
            .map_err(|error| AdminError::Policy { name: which.to_owned(), error })?;
        next.trust = trust;
    }
    next.policies = attached(spec.policies.as_ref(), next.policies)?;
    next.session_max_s = spec.session_max_s.unwrap_or(next.session_max_s);
    if !(900..=43_200).contains(&next.session_max_s) {
        return Err(AdminError::invalid("the maximum session duration must be between 900 and 43200 seconds"));
    }

    let mut changes = unless_same(known, next, |role| IdentityChange::Role(which.to_owned(), Some(role)));
    changes.extend(tenant::assign(now, &format!("role/{which}"), spec.tenant.as_deref())?);
    Ok(changes)
}
