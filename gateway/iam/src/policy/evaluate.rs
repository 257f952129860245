//! Policy evaluation. An explicit deny anywhere wins. Otherwise something has to allow the request, and a session
//! policy has to allow it as well.

use super::action::is_iam_action;
use super::condition::{Condition, ConditionFacts, NoFacts};
use super::document::{Effect, Policy, Scope, Statement};
use super::kms::is_key_action;
use super::pattern::Pattern;
use super::principal::{Caller, Principals, without_path};

/// Denying this action takes away the rights that come with owning a bucket or an object.
pub const OWNER_ACCESS: &str = "holdfast:OwnerAccess";
/// Allowing this action on a bucket shows it in ListBuckets, without any right to its contents.
pub const SHOW_BUCKET: &str = "holdfast:ShowBucket";
/// Denying this action hides a bucket from ListBuckets if the caller may list only some prefixes of it.
pub const SHOW_BY_PREFIX: &str = "holdfast:ShowBucketByPrefix";

/// The start of the condition keys for the tags that an object has, in lower case.
pub const EXISTING_TAGS: &str = "s3:existingobjecttag/";

/// The request to evaluate.
#[derive(Clone, Copy)]
pub struct AccessQuery<'a> {
    /// The action, such as `s3:GetObject`.
    pub action: &'a str,
    /// The resource's ARN, such as `arn:aws:s3:::bucket/key`. For a `kms:` action it is the key's name.
    pub resource: &'a str,
    pub caller: Caller<'a>,
    /// The values of the condition keys.
    pub facts: &'a dyn ConditionFacts,
}

/// Everything that applies to a request: policies, ownership and ACLs.
#[derive(Clone, Copy, Default)]
pub struct PolicySet<'a> {
    /// Policies of the caller, of its groups, or of its role, each with its name.
    pub identity: &'a [(&'a str, &'a Policy)],
    /// The session policy that was set when the session began.
    pub session: &'a [(&'a str, &'a Policy)],
    /// The bucket's policy.
    pub bucket: Option<&'a Policy>,
    /// Whether the caller owns the bucket, or the object if object ownership applies.
    pub owner: bool,
    /// Whether an ACL grants the action.
    pub granted: bool,
    /// Whether the bucket policy may not grant anonymous access (`RestrictPublicBuckets` with a public policy).
    pub restricted: bool,
}

/// The source of a decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StatementSource {
    /// In a policy of the caller, its groups or its role.
    Identity {
        /// The policy's name.
        policy: String,
        /// The index of the statement, from 0.
        statement: usize,
        sid: Option<String>,
    },
    /// In the session's policy.
    Session {
        /// The index of the statement, from 0.
        statement: usize,
        sid: Option<String>,
    },
    /// In the bucket's policy.
    Bucket {
        /// The index of the statement, from 0.
        statement: usize,
        sid: Option<String>,
    },
    /// The caller owns the bucket, or the object.
    Ownership,
    /// An ACL grants the action.
    List,
}

/// The decision and its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Allowed by this source.
    Allowed(StatementSource),
    /// Denied by this statement.
    Denied(StatementSource),
    /// Nothing allows the request (implicit deny).
    NotAllowed,
    /// The request would be allowed, but the session policy does not allow it.
    NotInSession,
}

impl Decision {
    /// Whether the request may proceed.
    pub fn is_allowed(&self) -> bool {
        matches!(self, Self::Allowed(_))
    }

    /// Whether a statement denies the request explicitly.
    pub fn is_denied(&self) -> bool {
        matches!(self, Self::Denied(_))
    }
}

/// Evaluates a request against the policies.
pub fn evaluate(question: &AccessQuery<'_>, policies: &PolicySet<'_>) -> Decision {
    evaluate_statements(question, policies, |_| true)
}

/// Allows the same requests as [`evaluate`], but the reason for a refusal does not reveal the tags of the object.
/// Callers write their own session policies, so such a policy is the reason only if all others allow the request. A
/// denial that tests tags is the reason only if the request would be allowed without it.
pub fn evaluate_concealing_tags(question: &AccessQuery<'_>, policies: &PolicySet<'_>) -> Decision {
    let without_session = PolicySet { session: &[], ..*policies };
    let is_kept = |statement: &Statement| statement.effect == Effect::Allow || !statement.asks_for(EXISTING_TAGS);
    let earlier = [evaluate_statements(question, &without_session, is_kept), evaluate(question, &without_session)];
    earlier.into_iter().find(|decision| !decision.is_allowed()).unwrap_or_else(|| evaluate(question, policies))
}

pub(super) fn evaluate_statements(
    question: &AccessQuery<'_>,
    policies: &PolicySet<'_>,
    is_kept: fn(&Statement) -> bool,
) -> Decision {
    let first = |question: &AccessQuery<'_>, policy: &Policy, effect: Effect| {
        let applies = |it: &Statement| it.effect == effect && is_kept(it) && it.applies(question);
        policy.statements.iter().position(applies).map(|index| (index, policy.statements[index].sid.clone()))
    };
    let identity = |effect| {
        let of = |(name, policy): &(&str, &Policy)| {
            first(question, policy, effect).map(|(statement, sid)| StatementSource::Identity {
                policy: (*name).to_owned(),
                statement,
                sid,
            })
        };
        policies.identity.iter().find_map(of)
    };
    let session = |effect| {
        let of = |(_, policy): &(&str, &Policy)| {
            first(question, policy, effect).map(|(statement, sid)| StatementSource::Session { statement, sid })
        };
        policies.session.iter().find_map(of)
    };
    let bucket = |effect| {
        let shut = effect == Effect::Allow && policies.restricted && question.caller == Caller::Anonymous;
        let policy = policies.bucket.filter(|_| !shut)?;
        first(question, policy, effect).map(|(statement, sid)| StatementSource::Bucket { statement, sid })
    };
    if let Some(source) = identity(Effect::Deny).or_else(|| session(Effect::Deny)).or_else(|| bucket(Effect::Deny)) {
        return Decision::Denied(source);
    }
    let disowned = || {
        let question = AccessQuery { action: OWNER_ACCESS, ..*question };
        policies.identity.iter().any(|(_, policy)| first(&question, policy, Effect::Deny).is_some())
    };
    let owner = || (policies.owner && !disowned()).then_some(StatementSource::Ownership);
    // An ACL normally grants its owner full control.
    let listed = || (policies.granted && !policies.owner).then_some(StatementSource::List);
    let allowed = identity(Effect::Allow).or_else(owner).or_else(|| bucket(Effect::Allow));
    let Some(source) = allowed.or_else(listed) else {
        return Decision::NotAllowed;
    };
    if policies.session.is_empty() || session(Effect::Allow).is_some() {
        Decision::Allowed(source)
    } else {
        Decision::NotInSession
    }
}

/// Whether a statement covers `action` only by naming it in full. Policies that say `*` were written for S3, and must
/// neither grant the administration of the cluster nor affect Holdfast's own actions.
fn must_be_named(action: &str, effect: Effect) -> bool {
    let service = action.split(':').next().unwrap_or_default();
    service.eq_ignore_ascii_case("holdfast") || (effect == Effect::Allow && service.eq_ignore_ascii_case("admin"))
}

impl Statement {
    /// Whether the statement applies to the request.
    pub fn applies(&self, question: &AccessQuery<'_>) -> bool {
        self.names(question) && self.covers(question)
    }

    /// Whether it grants the request to the caller's account, and so leaves the decision to the caller's own policies.
    pub fn delegates(&self, question: &AccessQuery<'_>) -> bool {
        let account = matches!(&self.principals, Some(Scope::Only(listed)) if listed.contains(&Principals::Account));
        self.effect == Effect::Allow
            && account
            && Principals::Account.names(&question.caller, question.facts)
            && self.covers(question)
    }

    fn covers(&self, question: &AccessQuery<'_>) -> bool {
        let holds = |condition: &Condition| {
            let presumed = question.facts.assumed_result(condition, self.effect == Effect::Deny);
            presumed.unwrap_or_else(|| condition.holds(question.facts))
        };
        self.covers_action(question.action) && self.covers_resource(question) && self.conditions.iter().all(holds)
    }

    /// "AWS account principals" and "NotPrincipal" in the IAM User Guide: the account stands for its users only where
    /// it denies.
    pub(super) fn names(&self, AccessQuery { caller, facts, .. }: &AccessQuery<'_>) -> bool {
        let itself = |principal: &Principals| *principal != Principals::Account && principal.names(caller, *facts);
        match (&self.principals, self.effect) {
            (None, _) => true,
            (Some(Scope::Only(listed)), Effect::Deny) => listed.iter().any(|principal| principal.names(caller, *facts)),
            (Some(Scope::Only(listed)), Effect::Allow) => listed.iter().any(itself),
            (Some(Scope::AllBut(listed)), _) => !listed.iter().any(itself),
        }
    }

    /// Whether its `Action` or `NotAction` covers `action`.
    pub fn covers_action(&self, action: &str) -> bool {
        let matches = |pattern: &Pattern| pattern.matches_any_case(action, &NoFacts) == Some(true);
        // For the same reason as in `must_be_named`, only an action that starts with `kms:` or `iam:` grants one of those.
        if self.effect == Effect::Allow && (is_key_action(action) || is_iam_action(action)) {
            let names_service = |pattern: &Pattern| !pattern.could_match("");
            return matches!(&self.actions, Scope::Only(all) if all.iter().any(|it| matches(it) && names_service(it)));
        }
        match (&self.actions, must_be_named(action, self.effect)) {
            (Scope::Only(listed), true) => listed.iter().any(|pattern| pattern.is_fixed() && matches(pattern)),
            (Scope::Only(listed), false) => listed.iter().any(matches),
            (Scope::AllBut(listed), named) => !named && !listed.iter().any(matches),
        }
    }

    fn covers_resource(&self, question: &AccessQuery<'_>) -> bool {
        let short_arn = without_path(question.resource);
        let matches = |pattern: &Pattern| {
            let matches_short = || short_arn.as_deref().and_then(|arn| pattern.matches(arn, question.facts));
            Some(pattern.matches(question.resource, question.facts)? || matches_short() == Some(true))
        };

        match &self.resources {
            None => true,
            Some(scope) if is_key_action(question.action) => self.covers_key(scope, question),
            Some(Scope::Only(listed)) => listed.iter().any(|resource| matches(resource).unwrap_or(false)),
            // If a variable has no value, the excluded resources are unknown. An Allow then covers nothing, and a Deny
            // everything.
            Some(Scope::AllBut(listed)) => {
                let unknown = self.effect == Effect::Allow;
                !listed.iter().any(|resource| matches(resource).unwrap_or(unknown))
            }
        }
    }

    /// A `NotResource` that excludes no key is about S3, and grants none.
    fn covers_key(&self, resources: &Scope<Pattern>, question: &AccessQuery<'_>) -> bool {
        let mut selected = self.keys.iter().map(|key| key.matches(question.resource, false, question.facts));
        match (resources, self.effect) {
            (Scope::Only(_), _) => selected.any(|found| found == Some(true)),
            (Scope::AllBut(_), Effect::Allow) => !self.keys.is_empty() && selected.all(|found| found == Some(false)),
            (Scope::AllBut(_), Effect::Deny) => selected.all(|found| found != Some(true)),
        }
    }
}
