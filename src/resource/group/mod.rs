//! IAM groups.

pub mod command;
pub mod routes;

use std::collections::BTreeSet;

use holdfast_wire::identity::{Identities, IdentityChange, NameSet, UserGroup};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::AdminError;
use crate::resource::identity::{self, attached, unless_same};

/// The settings of a group. Omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupSpec {
    /// The complete list of members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<BTreeSet<String>>,
    /// The complete list of attached policies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policies: Option<BTreeSet<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GroupView {
    pub name: String,
    pub members: BTreeSet<String>,
    pub policies: BTreeSet<String>,
}

pub fn list(now: &Identities) -> Vec<GroupView> {
    let groups = now.groups.iter();
    groups
        .map(|(name, group)| GroupView {
            name: name.clone(),
            members: group.members.iter().cloned().collect(),
            policies: group.policies.clone(),
        })
        .collect()
}

/// The changes that create or update a group.
pub fn changes(now: &Identities, which: &str, spec: &GroupSpec) -> Result<Vec<IdentityChange>, AdminError> {
    let known = now.groups.get(identity::name(which)?);
    let mut next: UserGroup = known.cloned().unwrap_or_default();
    next.members = spec.members.clone().map_or(next.members, NameSet::from);
    next.policies = attached(spec.policies.as_ref(), next.policies)?;
    Ok(unless_same(known, next, |group| IdentityChange::Group(which.to_owned(), Some(group))))
}
