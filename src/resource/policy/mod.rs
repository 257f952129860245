//! Named IAM policies, which are attached to users, groups and roles.

pub mod command;
pub mod document;
pub mod review;
pub mod routes;

use holdfast_gateway_iam::policy::{Policy, PolicyKind};
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::admin::AdminError;
use crate::resource::identity;

/// A policy document in IAM JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicySpec {
    /// The document, as an object or as its text.
    pub document: Value,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PolicyView {
    pub name: String,
    /// The document in IAM JSON.
    pub document: Value,
}

pub fn list(now: &Identities) -> Vec<PolicyView> {
    let policies = now.named_policies();
    policies.map(|(name, text)| PolicyView { name: name.clone(), document: document::from_text(text) }).collect()
}

/// The changes that create or replace a policy.
pub fn changes(now: &Identities, which: &str, spec: &PolicySpec) -> Result<Vec<IdentityChange>, AdminError> {
    let (known, text) = (now.named_policy(identity::name(which)?), document::to_text(&spec.document));
    if known == Some(text.as_str()) {
        return Ok(Vec::new());
    }
    Policy::parse_replacing(&text, PolicyKind::Identity, "", known)
        .map_err(|error| AdminError::Policy { name: which.to_owned(), error })?;
    Ok(vec![IdentityChange::Policy(which.to_owned(), Some(text))])
}

/// The changes that remove a policy with its details and earlier versions.
pub fn remove(now: &Identities, which: &str) -> Vec<IdentityChange> {
    let mut changes = vec![IdentityChange::Policy(which.to_owned(), None)];
    changes.extend(identity::remove_records(now, EntityKind::Policy, which));
    changes
}
