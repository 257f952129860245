//! Who may perform an action of the IAM API.
//!
//! `admin:Read` and `admin:Write` allow every action. A grant of an `iam:` action reaches only the caller's own access
//! keys. A denial of an `iam:` action applies in both cases.

use std::borrow::Cow;
use std::collections::BTreeMap;

use holdfast_gateway_iam::policy::action::{ADMIN_READ, ADMIN_WRITE, IAM_ACTIONS};
use holdfast_gateway_iam::policy::condition::{Condition, fold};
use holdfast_gateway_iam::policy::document::Scope;
use holdfast_gateway_iam::policy::keys::{ActionKey, ConditionKey};
use holdfast_gateway_iam::policy::pattern::Pattern;
use holdfast_gateway_iam::policy::principal::ACCOUNT;
use holdfast_gateway_iam::policy::{ConditionFacts, Decision, Effect, Statement};
use http::StatusCode;

use super::{IamError, only_reads};
use crate::auth::facts::CallerContext;
use crate::auth::rights::decide_without_bucket;
use crate::call::{CallerIdentity, DeniedAction};

/// The actions of AWS's usual policy for rotating one's own keys.
const SELF_SERVICE: [&str; 6] =
    ["CreateAccessKey", "DeleteAccessKey", "GetAccessKeyLastUsed", "GetUser", "ListAccessKeys", "UpdateAccessKey"];

/// An entity that a request names.
#[derive(Clone, Debug)]
pub struct IamResource {
    /// `*` for an action that names none.
    pub arn: String,
    pub tags: BTreeMap<String, String>,
}

/// What a request is about.
#[derive(Clone, Debug, Default)]
pub struct IamSubject {
    /// The entity; after it, the same entity under a new name or path. There is at least one.
    pub resources: Vec<IamResource>,
    /// An action that the request performs as well, such as `TagUser` when it creates a user with tags.
    pub implied_action: Option<String>,
    /// The policy that is attached or detached.
    pub policy_arn: Option<String>,
    /// The tags that the request sets.
    pub tags: BTreeMap<String, String>,
    /// The keys of the tags that it sets or removes.
    pub tag_keys: Vec<String>,
}

/// The permission to attempt an action. What the request is about must still be [checked](Self::check).
pub struct IamPermission<'a> {
    context: CallerContext<'a>,
    action: &'a str,
    /// The decision about the admin action, if the caller lacks it and may act only on itself.
    self_service: Option<Decision>,
}

impl<'a> IamPermission<'a> {
    pub fn of(context: CallerContext<'a>, action: &'a str) -> Result<Self, IamError> {
        let administrator = Self::granted(context, action);
        if context.who.is_root() {
            return Ok(administrator);
        }
        let decision = decide_without_bucket(&context, admin_action(action), "*");
        if decision.is_allowed() {
            return Ok(administrator);
        }

        let own_name = format!("iam:{action}");
        let grants = |statement: &Statement| statement.effect == Effect::Allow && statement.covers_action(&own_name);
        let is_granted = context.who.policies().0.iter().any(|(_, policy)| policy.statements.iter().any(grants));
        if !SELF_SERVICE.contains(&action) {
            return Err(administrator.needs_admin(decision, ""));
        }
        if !is_granted {
            return Err(administrator.needs_admin(decision, &format!(", or for your own user a grant of {own_name}")));
        }
        // A new key would have neither the policy nor the lifetime of these credentials.
        if context.who.is_session() || !context.who.policies().1.is_empty() {
            return Err(administrator.needs_admin(decision, " in a session, or with a key that has its own policy"));
        }
        Ok(Self { self_service: Some(decision), ..administrator })
    }

    /// For an action that the caller needs no grant for, so that only denials apply.
    pub fn granted(context: CallerContext<'a>, action: &'a str) -> Self {
        Self { context, action, self_service: None }
    }

    pub fn who(&self) -> &'a CallerIdentity {
        self.context.who
    }

    /// Whether the caller is no administrator, and acts on its own keys.
    pub fn is_self_service(&self) -> bool {
        self.self_service.is_some()
    }

    pub fn check(&self, subject: &IamSubject) -> Result<(), IamError> {
        let actions = [self.action].into_iter().chain(subject.implied_action.as_deref());
        for action in actions.map(|action| format!("iam:{action}")) {
            for resource in &subject.resources {
                self.check_one(&action, resource, subject)?;
            }
        }
        Ok(())
    }

    fn check_one(&self, action: &str, resource: &IamResource, subject: &IamSubject) -> Result<(), IamError> {
        let who = self.context.who;
        if let Some(decision) = self.self_service.as_ref().filter(|_| resource.arn != who.arn()) {
            return Err(self.needs_admin(decision.clone(), " for the keys of others"));
        }

        let facts = IamFacts { permission: self, action, resource, subject };
        let decision = who.decide(action, &resource.arn, &facts);

        let why = match &decision {
            Decision::Denied(_) => "with an explicit deny",
            Decision::NotAllowed if self.is_self_service() => "because no identity-based policy allows the action",
            _ => return Ok(()),
        };
        let why = format!("{action} on resource: {} {why}", resource.arn);
        Err(self.refuse(DeniedAction { action: action.to_owned(), resource: resource.arn.clone(), decision }, &why))
    }

    fn needs_admin(&self, decision: Decision, when: &str) -> IamError {
        let needed = admin_action(self.action);
        let denied = DeniedAction { action: needed.to_owned(), resource: "*".to_owned(), decision };
        self.refuse(denied, &format!("iam:{}, which needs {needed}{when}", self.action))
    }

    fn refuse(&self, denied: DeniedAction, what: &str) -> IamError {
        if let Some(call) = self.context.call {
            call.notes().refused = Some(denied);
        }
        let message = format!("User: {} is not authorized to perform: {what}", self.context.who.arn());
        IamError { status: StatusCode::FORBIDDEN, code: "AccessDenied", message }
    }
}

fn admin_action(action: &str) -> &'static str {
    if only_reads(action) { ADMIN_READ } else { ADMIN_WRITE }
}

/// Whether the caller has a denial of some `iam:` action that needs `admin`, which would not deny `admin` itself. Only
/// the IAM API can tell which requests such a denial is about.
pub fn has_own_denial(who: &CallerIdentity, admin: &str) -> bool {
    let needs_admin = |action: &&&str| admin_action(action.trim_start_matches("iam:")) == admin;
    let denies = |statement: &Statement| {
        statement.effect == Effect::Deny
            && IAM_ACTIONS.iter().filter(needs_admin).any(|action| statement.covers_action(action))
            && (selects_entities(statement) || !statement.covers_action(admin))
    };
    let (identity, limits) = who.policies();
    identity.iter().chain(limits).any(|(_, policy)| policy.statements.iter().any(denies))
}

/// Whether a statement can tell one request of the IAM API from another by its resource or its parameters.
fn selects_entities(statement: &Statement) -> bool {
    let covers_all = |resource: &Pattern| resource.could_match("*");
    let is_of_iam = |resource: &Pattern| !resource.after(&format!("arn:aws:iam::{ACCOUNT}:"), &AnyValue).is_empty();
    let by_resource = match &statement.resources {
        Some(Scope::Only(listed)) if !listed.iter().any(covers_all) => listed.iter().any(is_of_iam),
        // What a denial of all but some entities does not exempt includes the admin actions.
        _ => false,
    };
    let is_parameter = |condition: &Condition| matches!(ConditionKey::parse(&condition.key), Some(ConditionKey::Action(key, _)) if IAM_ACTIONS.iter().any(|action| key.applies_to(action)));
    by_resource || statement.conditions.iter().any(is_parameter)
}

/// Gives every policy variable a value.
struct AnyValue;

impl ConditionFacts for AnyValue {
    fn values(&self, _: &str) -> Option<Vec<Cow<'_, str>>> {
        Some(vec![ACCOUNT.into()])
    }
}

struct IamFacts<'a> {
    permission: &'a IamPermission<'a>,
    action: &'a str,
    resource: &'a IamResource,
    subject: &'a IamSubject,
}

impl ConditionFacts for IamFacts<'_> {
    fn values(&self, key: &str) -> Option<Vec<Cow<'_, str>>> {
        let Some(ConditionKey::Action(known, tag)) = ConditionKey::parse(key) else {
            return self.permission.context.values(key);
        };
        let tags = match known {
            _ if !known.applies_to(self.action) => return None,
            ActionKey::PolicyArn => return Some(vec![self.subject.policy_arn.as_deref()?.into()]),
            ActionKey::BucketTagKeys => return Some(self.subject.tag_keys.iter().map(Cow::from).collect()),
            ActionKey::BucketTag => &self.subject.tags,
            ActionKey::EntityTag | ActionKey::IamEntityTag => &self.resource.tags,
            _ => return None,
        };
        Some(tags.iter().filter(|(name, _)| fold(name) == tag).map(|(_, value)| value.into()).collect())
    }

    /// Grants of `iam:` actions are stored with any condition key.
    fn is_unknown(&self, key: &str) -> bool {
        (self.permission.is_self_service() && ConditionKey::parse(key).is_none())
            || self.permission.context.is_unknown(key)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use holdfast_gateway_iam::policy::Policy;
    use serde_json::json;

    use super::*;

    #[test]
    fn denials_that_only_the_iam_api_can_apply_are_recognized() {
        let by_policy = json!({ "ArnEquals": { "iam:PolicyARN": "arn:aws:iam::aws:policy/AmazonS3FullAccess" } });
        let by_address = json!({ "NotIpAddress": { "aws:SourceIp": "10.0.0.0/8" } });
        for (action, resource, condition, expected) in [
            ("iam:DeleteUser", "*", json!({}), true),
            ("*", "arn:aws:iam::*:user/prod/*", json!({}), true),
            ("*", "*", by_policy, true),
            ("iam:List*", "*", json!({}), false),
            ("*", "arn:aws:s3:::secret/*", json!({}), false),
            ("*", "*", by_address, false),
        ] {
            let statement = json!({ "Effect": "Deny", "Action": action, "Resource": resource, "Condition": condition });
            let policy = Policy::identity(&json!({ "Statement": statement }).to_string()).unwrap();
            let who = CallerIdentity::User {
                name: "desk".into(),
                path: "/".into(),
                id: "desk".into(),
                access_key: "AK".into(),
                policies: Arc::new(vec![("own".to_owned(), Arc::new(policy))]),
                limits: Arc::default(),
                session: None,
            };
            assert_eq!(has_own_denial(&who, ADMIN_WRITE), expected, "{statement}");
        }
    }
}
