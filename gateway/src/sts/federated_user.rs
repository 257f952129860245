//! Console users who are authenticated by an identity provider or a proxy, and the roles that trust them. Pure.
//!
//! Trust policies that were written for programs are not meant to admit everybody who can sign in. So an Allow applies
//! only if it explicitly names the console's client as the audience, or the proxy as the principal. A Deny always
//! applies.

use holdfast_gateway_iam::policy::condition::{Condition, ConditionCheck, ValueTest, fold};
use holdfast_gateway_iam::policy::document::Scope;
use holdfast_gateway_iam::policy::principal::Principals;
use holdfast_gateway_iam::policy::{Caller, Statement};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::jwt::TokenIdentity;
use crate::call::Federation;

/// The action of a request with an identity token.
pub const ASSUME_WITH_TOKEN: &str = "sts:AssumeRoleWithWebIdentity";
/// The name that policies use for the proxy in front of the console.
pub const PROXY: &str = "oauth-proxy";

/// A user who is authenticated by an identity provider or a proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FederatedUser {
    /// The provider, the subject and the audience.
    pub identity: Federation,
    /// The display name, which is neither unique nor trustworthy.
    pub name: String,
    /// Their groups; `None` if the provider left them out of the token because of their number.
    pub groups: Option<Vec<String>>,
}

impl FederatedUser {
    /// The proxy's user.
    pub fn of_proxy(user: String) -> Self {
        let identity = Federation { provider: PROXY.to_owned(), subject: user.clone(), audience: None };
        Self { identity, name: user, groups: Some(Vec::new()) }
    }

    /// The subject of a verified token of `provider`.
    pub fn of_token(provider: &str, token: TokenIdentity) -> Self {
        let name = token.text("preferred_username").or(token.text("email")).unwrap_or(&token.subject).to_owned();
        let groups = token.groups();
        let identity =
            Federation { provider: provider.to_owned(), subject: token.subject, audience: Some(token.audience) };
        Self { identity, name, groups }
    }

    /// The session name: the display name, and a hash that distinguishes users with the same name.
    pub fn session_name(&self) -> String {
        let legal = |c: char| if c.is_ascii_alphanumeric() || "_+=,.@-".contains(c) { c } else { '-' };
        let name: String = self.name.chars().map(legal).take(51).collect();
        let hash = Sha256::digest(format!("{}\n{}", self.identity.provider, self.identity.subject));
        format!("{name}-{}", hex::encode(&hash[..6]))
    }

    /// A trust policy that admits only this person.
    pub fn trust_policy(&self) -> Value {
        let mut equals = json!({ self.key("sub"): self.identity.subject });
        if let Some(audience) = &self.identity.audience {
            equals[self.key("aud")] = json!(audience);
        }
        json!({ "Version": "2012-10-17", "Statement": [{
            "Effect": "Allow",
            "Principal": { "Federated": self.caller().arn() },
            "Action": ASSUME_WITH_TOKEN,
            "Condition": { "StringEquals": equals },
        }] })
    }

    pub(super) fn is_meant_by(&self, statement: &Statement) -> bool {
        if self.identity.audience.is_none() {
            let proxy = Principals::Federated(PROXY.to_owned());
            return matches!(&statement.principals, Some(Scope::Only(listed)) if listed.contains(&proxy));
        }
        let written_out = |test: &ValueTest| matches!(test, ValueTest::Text { pattern, .. } if pattern.is_fixed());
        statement.conditions.iter().any(|Condition { key, demand, .. }| {
            *key == fold(&self.key("aud"))
                && matches!(demand, ConditionCheck::Match { negated: false, tests, .. } if tests.iter().all(written_out))
        })
    }

    /// As a principal of a trust policy.
    pub fn caller(&self) -> Caller<'_> {
        Caller::Federated(&self.identity.provider)
    }

    fn key(&self, claim: &str) -> String {
        format!("{}:{claim}", self.identity.provider)
    }
}
