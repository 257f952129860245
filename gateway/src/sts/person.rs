//! Somebody whom an identity provider or a proxy vouches for at the console, and which roles trust them. Pure.
//!
//! Trust policies that were written for programs do not mean everybody who can sign in. So an allowance counts only where it
//! writes out the console's client as the audience, or the proxy as the principal. Denials count as always.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::auth::facts::current_time;
use crate::call::Origin;
use crate::policy::condition::{Condition, Demand, Test};
use crate::policy::document::Scope;
use crate::policy::principal::Principals;
use crate::policy::{Caller, Effect, Facts, Policy, Question, Statement};

/// What policies call the proxy in front of the console.
pub const PROXY: &str = "oauth-proxy";
const ACTION: &str = "sts:AssumeRoleWithWebIdentity";

/// Somebody who is vouched for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Person {
    /// By whom, as policies call it.
    pub provider: String,
    /// What the provider knows them by.
    pub subject: String,
    /// What people know them by. Neither unique nor to be trusted.
    pub name: String,
    /// The console's client at the provider; `None`: the proxy vouches.
    pub audience: Option<String>,
    /// Their groups.
    pub groups: Vec<String>,
}

impl Person {
    /// The proxy's user.
    pub fn of_proxy(user: String) -> Self {
        Self { provider: PROXY.to_owned(), name: user.clone(), subject: user, audience: None, groups: Vec::new() }
    }

    /// Whether a role with this trust policy lets them in.
    pub fn fits(&self, trust: &Policy, origin: Origin, now_ms: u64) -> bool {
        let facts = Known { person: self, origin, now_ms };
        let question = Question { action: ACTION, resource: "*", caller: self.caller(), facts: &facts };
        let applying = || trust.statements.iter().filter(|statement| statement.applies(&question));
        applying().all(|statement| statement.effect == Effect::Allow)
            && applying().any(|statement| self.is_meant_by(statement))
    }

    /// What their sessions are called: their name, and a hash that tells apart two who chose the same.
    pub fn session_name(&self) -> String {
        let legal = |c: char| if c.is_ascii_alphanumeric() || "_+=,.@-".contains(c) { c } else { '-' };
        let name: String = self.name.chars().map(legal).take(51).collect();
        let hash = Sha256::digest(format!("{}\n{}", self.provider, self.subject));
        format!("{name}-{}", hex::encode(&hash[..6]))
    }

    /// A trust policy that lets in this person alone.
    pub fn trust_policy(&self) -> Value {
        let mut equals = json!({ self.key("sub"): self.subject });
        if let Some(audience) = &self.audience {
            equals[self.key("aud")] = json!(audience);
        }
        json!({ "Version": "2012-10-17", "Statement": [{
            "Effect": "Allow",
            "Principal": { "Federated": self.caller().arn() },
            "Action": ACTION,
            "Condition": { "StringEquals": equals },
        }] })
    }

    fn is_meant_by(&self, statement: &Statement) -> bool {
        if self.audience.is_none() {
            let proxy = Principals::Federated(PROXY.to_owned());
            return matches!(&statement.principals, Some(Scope::Only(listed)) if listed.contains(&proxy));
        }
        let written_out = |test: &Test| matches!(test, Test::Text { pattern, .. } if pattern.is_fixed());
        statement.conditions.iter().any(|Condition { key, demand, .. }| {
            key.eq_ignore_ascii_case(&self.key("aud"))
                && matches!(demand, Demand::Match { negated: false, tests, .. } if tests.iter().all(written_out))
        })
    }

    fn caller(&self) -> Caller<'_> {
        Caller::Federated(&self.provider)
    }

    fn key(&self, claim: &str) -> String {
        format!("{}:{claim}", self.provider)
    }
}

struct Known<'a> {
    person: &'a Person,
    origin: Origin,
    now_ms: u64,
}

impl Facts for Known<'_> {
    fn values(&self, key: &str) -> Option<Vec<Cow<'_, str>>> {
        let person = self.person;
        let (of, name) = key.rsplit_once(':')?;
        let claim = of.eq_ignore_ascii_case(&person.provider);
        let value = match (of, name.to_ascii_lowercase().as_str()) {
            (_, "groups") if claim => return Some(person.groups.iter().map(Cow::from).collect()),
            (_, "sub") if claim => person.subject.clone(),
            (_, "aud") if claim => person.audience.clone()?,
            ("aws", "federatedprovider") => person.caller().arn()?,
            ("aws", "sourceip") => self.origin.address.to_string(),
            ("aws", "securetransport") => self.origin.secure.to_string(),
            ("aws", "currenttime") => current_time(self.now_ms)?,
            ("aws", "epochtime") => (self.now_ms / 1000).to_string(),
            ("sts", "rolesessionname") => person.session_name(),
            _ => return None,
        };
        Some(vec![value.into()])
    }
}
