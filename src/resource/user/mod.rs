//! IAM users.

pub mod command;
pub mod routes;

use std::collections::BTreeSet;

use holdfast_wire::identity::{Identities, IdentityChange, User};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::AdminError;
use crate::resource::identity::{attached, named_policies, principal_name, unless_same};
use crate::resource::inline;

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
}

pub fn list(now: &Identities) -> Vec<UserView> {
    let view = |(name, user): (&String, &User)| UserView {
        name: name.clone(),
        enabled: user.enabled,
        policies: named_policies(&user.policies),
        inline_policies: inline::names(&user.policies),
        groups: now.groups_of(name).map(|(name, _)| name.clone()).collect(),
        keys: now.keys_of(name).map(|(id, _)| id.clone()).collect(),
    };
    now.users.iter().map(view).collect()
}

/// The changes that create or update a user.
pub fn changes(now: &Identities, who: &str, spec: &UserSpec) -> Result<Vec<IdentityChange>, AdminError> {
    let known = now.users.get(principal_name(who)?);
    let mut next = known.cloned().unwrap_or(User { enabled: true, policies: BTreeSet::new() });
    next.enabled = spec.enabled.unwrap_or(next.enabled);
    next.policies = attached(spec.policies.as_ref(), next.policies)?;
    Ok(unless_same(known, next, |user| IdentityChange::User(who.to_owned(), Some(user))))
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
