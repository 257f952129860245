//! Finds statements that do not do what they appear to do, or whose meaning was corrected after release 0.1.0.
//!
//! A stored policy keeps loading whatever is found here, and `holdfast policy check` reports it. A new policy is
//! refused if a finding [is an error](Issue::is_error).

use std::collections::BTreeSet;

use holdfast_gateway_protocol::operation::{Operation, OperationSupport};

use super::condition::{Condition, ConditionCheck, NoFacts, ValueTest};
use super::document::{Effect, Policy, PolicyKind, Scope, Statement};
use super::keys::{ActionKey, ConditionKey, GlobalKey, TokenClaim};
use super::kms::{DECRYPT, GENERATE_DATA_KEY};
use super::pattern::Pattern;
use super::principal::Principals;
use crate::policy::action::{ADMIN_READ, ADMIN_WRITE, ASSUME_ROLE, TAG_RESOURCE};

/// An issue in one statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The index of the statement, from 0.
    pub statement: usize,
    /// What is wrong, or has changed.
    pub issue: Issue,
}

/// What is wrong with a statement, or has changed about it. Condition keys are given as the policy spells them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Issue {
    #[error("the condition key {0} never has a value in Holdfast")]
    UnsupportedKey(String),
    #[error("the condition key {key} has no value for any action of the statement")]
    KeyForOtherActions { key: String, supported: ActionKey },
    #[error("the condition key {key} has no value for {}", some(lacking))]
    KeyForSomeActions { key: String, supported: ActionKey, lacking: Vec<&'static str> },
    #[error("the condition key {0} has a value only in requests from AWS services, so it has none here")]
    ServiceKey(String),
    #[error("the condition key {key} {change}")]
    ChangedKey { key: String, change: &'static str },
    #[error("the account as a principal no longer grants anything by itself")]
    AccountAllowed,
    #[error("the account in NotPrincipal no longer exempts every user from the denial")]
    AccountExempted,
    #[error("{0} now matches the user or role that it names; it used to depend on how the ARN was spelled")]
    RespelledArn(String),
    #[error("the resource {0} never matches")]
    UnmatchedResource(String),
    #[error("{0} matches nobody, because policies see the ARNs of users, groups and roles without their paths")]
    UnmatchedPath(String),
}

/// The first few names of a list.
fn some(names: &[&str]) -> String {
    match names {
        [one, two, three, rest @ ..] if rest.len() > 1 => format!("{one}, {two}, {three} and {} more", rest.len()),
        _ => names.join(", "),
    }
}

impl Issue {
    /// Whether a new policy with this issue is refused.
    pub fn is_error(&self) -> bool {
        matches!(self, Self::UnsupportedKey(_) | Self::KeyForOtherActions { .. })
    }

    /// What to write instead.
    pub fn remedy(&self) -> String {
        match self {
            Self::UnsupportedKey(_) | Self::ServiceKey(_) => {
                "Remove the condition, or use a supported key such as aws:PrincipalArn or aws:SourceIp.".to_owned()
            }
            Self::KeyForOtherActions { supported, .. } | Self::KeyForSomeActions { supported, .. } => {
                let actions = supported.actions().map_or("S3 actions".to_owned(), |actions| actions.join(", "));
                format!("Use the key only with {actions}. Restrict other actions by Resource, in a separate statement.")
            }
            Self::ChangedKey { .. } | Self::RespelledArn(_) => {
                "The statement now takes effect as written. Keep it if that is intended, otherwise remove it."
                    .to_owned()
            }
            Self::AccountAllowed => {
                "Name the users or roles in Principal, or allow the action in their own policies.".to_owned()
            }
            Self::AccountExempted => "Name each exempt user or role in NotPrincipal.".to_owned(),
            Self::UnmatchedResource(resource) if resource.contains(":kms:") => {
                "Write arn:aws:kms:*:*:key/NAME.".to_owned()
            }
            Self::UnmatchedResource(_) => {
                "Write arn:aws:s3:::BUCKET/KEY or arn:aws:iam::000000000000:role/NAME, without a path.".to_owned()
            }
            Self::UnmatchedPath(_) => {
                "Select them by name, as in user/team-*, or attach the policy to a group.".to_owned()
            }
        }
    }
}

/// Every action that some request needs, sorted.
pub fn enforced_actions() -> BTreeSet<&'static str> {
    let served = Operation::ALL.iter().filter(|operation| operation.row().support != OperationSupport::Refused);
    let s3 = served.flat_map(|operation| operation.row().needs).map(|need| need.action);
    let others = [ASSUME_ROLE, "sts:AssumeRoleWithWebIdentity", ADMIN_READ, ADMIN_WRITE];
    s3.chain(others).chain([DECRYPT, GENERATE_DATA_KEY, TAG_RESOURCE]).collect()
}

/// Reviews every statement of a policy.
pub fn review(policy: &Policy, kind: PolicyKind) -> Vec<Finding> {
    let enforced = enforced_actions();
    let mut findings = Vec::new();
    for (index, statement) in policy.statements.iter().enumerate() {
        let relevant = |action: &&str| match kind {
            PolicyKind::Bucket => action.starts_with("s3:"),
            PolicyKind::Trust => action.starts_with("sts:"),
            PolicyKind::Identity => *action != "sts:AssumeRoleWithWebIdentity",
        };
        let actions: Vec<&str> =
            enforced.iter().copied().filter(|action| relevant(action) && statement.covers_action(action)).collect();
        // A statement about other services decides nothing here, except for a denial of IAM's actions.
        if actions.is_empty() {
            let paths =
                statement.unmatched.iter().filter(|arn| statement.effect == Effect::Deny && arn.contains(":iam:"));
            findings.extend(paths.map(|arn| Finding { statement: index, issue: Issue::UnmatchedPath(arn.clone()) }));
            continue;
        }
        let mut seen = BTreeSet::new();
        let issues =
            Review { statement, kind, actions }.issues().into_iter().filter(|issue| seen.insert(issue.clone()));
        findings.extend(issues.map(|issue| Finding { statement: index, issue }));
    }
    findings
}

struct Review<'a> {
    statement: &'a Statement,
    kind: PolicyKind,
    /// The enforced actions that the statement covers.
    actions: Vec<&'static str>,
}

impl Review<'_> {
    fn issues(&self) -> Vec<Issue> {
        let statement = self.statement;
        let mut issues = Vec::from_iter(self.principal());
        for condition in &statement.conditions {
            let written = &condition.written;
            issues.extend(self.key(&condition.key, written).or_else(|| self.anonymous(condition)));
            issues.extend(condition.variables().filter_map(|key| self.key(key, key)));
        }
        let resources = statement.resources.iter().flat_map(Scope::items);
        issues.extend(resources.flat_map(Pattern::variables).filter_map(|key| self.key(key, key)));
        issues.extend(statement.respelled.iter().cloned().map(Issue::RespelledArn));
        issues.extend(statement.unmatched.iter().cloned().map(Issue::UnmatchedResource));
        issues.extend(statement.by_path.iter().cloned().map(Issue::UnmatchedPath));
        issues
    }

    fn principal(&self) -> Option<Issue> {
        let principals = self.statement.principals.as_ref()?;
        let listed = |principal| principals.items().contains(&principal);
        if !listed(Principals::Account) || listed(Principals::Everybody) {
            return None;
        }
        match (principals, self.statement.effect) {
            (Scope::Only(_), Effect::Allow) => Some(Issue::AccountAllowed),
            (Scope::Only(_), Effect::Deny) => None,
            (Scope::AllBut(_), _) => Some(Issue::AccountExempted),
        }
    }

    fn key(&self, folded: &str, written: &str) -> Option<Issue> {
        let key = written.to_owned();
        let change = match ConditionKey::parse(folded) {
            None => return Some(Issue::UnsupportedKey(key)),
            Some(ConditionKey::ServiceOnly) => return Some(Issue::ServiceKey(key)),
            Some(ConditionKey::Claim(provider, claim)) if !self.has_claim(provider, claim) => {
                return Some(Issue::UnsupportedKey(key));
            }
            Some(ConditionKey::Claim(_, claim)) => self.changed_claim(written, claim),
            Some(ConditionKey::Global(global)) => self.changed_global(global),
            Some(ConditionKey::Action(supported, _)) => {
                let lacking: Vec<_> = self.actions.iter().copied().filter(|it| !supported.applies_to(it)).collect();
                if lacking.len() == self.actions.len() {
                    return Some(Issue::KeyForOtherActions { key, supported });
                }
                // `"Action": "*"` with a key of all S3 actions is about S3.
                if !lacking.is_empty() && supported.actions().is_some() {
                    return Some(Issue::KeyForSomeActions { key, supported, lacking });
                }
                self.changed_action_key(supported)
            }
        };
        change.map(|change| Issue::ChangedKey { key, change })
    }

    fn has_claim(&self, provider: &str, claim: TokenClaim) -> bool {
        let other_provider = |principal: &Principals| matches!(principal, Principals::Federated(named) if named.to_lowercase() != provider);
        match (&self.statement.principals, self.kind) {
            (Some(Scope::Only(listed)), PolicyKind::Trust) => !listed.iter().all(other_provider),
            (_, kind) => kind == PolicyKind::Trust || claim != TokenClaim::Groups,
        }
    }

    fn changed_claim(&self, written: &str, claim: TokenClaim) -> Option<&'static str> {
        if self.kind != PolicyKind::Trust {
            return Some("now has a value in sessions that began with a web identity");
        }
        let port_and_capital = |(host, path): (&str, &str)| host.contains(':') && path != path.to_lowercase();
        if written.split_once('/').is_some_and(port_and_capital) {
            return Some("now has a value in STS, although the issuer has a port and a capital letter");
        }
        let is_audience = |condition: &Condition| {
            matches!(ConditionKey::parse(&condition.key), Some(ConditionKey::Claim(_, TokenClaim::Audience)))
        };
        let any_audience = !self.statement.conditions.iter().any(is_audience);
        (claim == TokenClaim::Groups && any_audience && self.statement.effect == Effect::Allow)
            .then_some("now has a value in STS as well as in the console")
    }

    fn changed_global(&self, key: GlobalKey) -> Option<&'static str> {
        use GlobalKey as G;
        let sts = self.actions.iter().all(|action| action.starts_with("sts:"));
        match key {
            G::TokenIssueTime | G::MultiFactorAuthPresent => Some("now has a value in sessions"),
            G::FederatedProvider if self.kind != PolicyKind::Trust => Some("now has a value in sessions"),
            G::PrincipalArn if sts => Some("is now the ARN of the role when a session assumes another role"),
            G::CurrentTime | G::EpochTime | G::FederatedProvider | G::SecureTransport | G::SourceIp | G::UserName => {
                None
            }
            _ => sts.then_some("now has a value in STS"),
        }
    }

    fn changed_action_key(&self, key: ActionKey) -> Option<&'static str> {
        use ActionKey as A;
        let covers = |action| self.actions.contains(&action);
        match key {
            A::LockMode | A::RemainingRetentionDays | A::RetainUntil if covers("s3:PutObjectRetention") => {
                Some("now has a value in PutObjectRetention requests")
            }
            A::LegalHold if covers("s3:PutObjectLegalHold") => Some("now has a value in PutObjectLegalHold requests"),
            A::IfMatch if covers("s3:DeleteObject") => Some("now has a value for each object of DeleteObjects"),
            A::BucketTag | A::BucketTagKeys | A::LocationConstraint => Some("now has a value in CreateBucket requests"),
            _ => None,
        }
    }

    /// Two keys used to have no value in unsigned requests.
    fn anonymous(&self, condition: &Condition) -> Option<Issue> {
        let concerned = matches!(
            ConditionKey::parse(&condition.key),
            Some(ConditionKey::Global(GlobalKey::PrincipalAccount | GlobalKey::UserId))
        );
        let matches = |test: &ValueTest| match test {
            ValueTest::Text { pattern, .. } => pattern.matches_any_case("anonymous", &NoFacts) == Some(true),
            _ => false,
        };
        let notices = match &condition.demand {
            ConditionCheck::Absent(_) => true,
            ConditionCheck::Match { if_exists, negated, tests, .. } => {
                (*if_exists && !negated) || tests.iter().any(matches)
            }
        };
        let change = "now has the value `anonymous` in unsigned requests";
        (concerned && notices && self.kind == PolicyKind::Bucket)
            .then(|| Issue::ChangedKey { key: condition.written.clone(), change })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The messages about a bucket policy whose one statement differs from a plain one by `changes`, and whether a new
    /// policy like it is refused.
    fn found(changes: &Value) -> (Vec<String>, bool) {
        let mut statement = json!({
            "Effect": "Allow",
            "Principal": "*",
            "Action": "s3:GetObject",
            "Resource": ["arn:aws:s3:::b", "arn:aws:s3:::b/*"],
        });
        statement.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let text = json!({ "Version": "2012-10-17", "Statement": statement }).to_string();
        let stored = Policy::bucket(&text, "b").expect("a stored policy keeps loading");
        let messages = review(&stored, PolicyKind::Bucket).iter().map(|finding| finding.issue.to_string()).collect();
        (messages, Policy::parse_new(&text, PolicyKind::Bucket, "b").is_err())
    }

    #[test]
    fn statements_that_do_not_mean_what_they_say_are_reported() {
        let on = |key: &str| json!({ "StringEquals": { key: "x" } });
        for (changes, message, refused) in [
            (json!({ "Condition": on("aws:PrincipalOrgID") }), "aws:PrincipalOrgID never has a value", true),
            (json!({ "Condition": on("s3:prefix") }), "s3:prefix has no value for any action", true),
            (json!({ "Action": "s3:*", "Condition": on("s3:prefix") }), "s3:prefix has no value for s3:", false),
            (json!({ "Condition": on("aws:SourceAccount") }), "only in requests from AWS services", false),
            (json!({ "Condition": on("aws:TokenIssueTime") }), "now has a value in sessions", false),
            (json!({ "Principal": { "AWS": "arn:aws:iam::000000000000:root" } }), "no longer grants", false),
            (json!({ "Resource": "arn:aws:s3:::b/${aws:PrincipalTag/team}/*" }), "never has a value", true),
        ] {
            let (messages, was_refused) = found(&changes);
            assert!(matches!(&messages[..], [only] if only.contains(message)), "{changes}: {messages:?}");
            assert_eq!(was_refused, refused, "{changes}");
        }
    }

    #[test]
    fn a_denial_that_selects_callers_by_path_is_reported() {
        let deny = |name: &str| {
            let condition = json!({ "ArnLike": { "aws:PrincipalArn": format!("arn:aws:iam::000000000000:{name}") } });
            found(&json!({ "Effect": "Deny", "Condition": condition })).0
        };
        for name in ["user/contractors/*", "role/*/app"] {
            assert!(matches!(&deny(name)[..], [only] if only.contains(&format!("{name} matches nobody"))), "{name}");
        }
        assert!(deny("user/contractor-*").is_empty());
        let of_iam = r#"{"Statement":{"Effect":"Deny","Action":"iam:*","Resource":"arn:aws:iam::*:user/staff/*"}}"#;
        assert_eq!(review(&Policy::identity(of_iam).unwrap(), PolicyKind::Identity).len(), 1);
        assert!(deny("user/contractors/ann").iter().all(|message| !message.contains("matches nobody")));
    }

    #[test]
    fn an_ineffective_key_of_the_stored_policy_survives_an_edit() {
        let text = |sid: &str, key: &str| {
            let condition = json!({ "StringEquals": { key: "x" } });
            json!({ "Statement": { "Sid": sid, "Effect": "Deny", "Action": "s3:*", "Resource": "*", "Condition": condition } }).to_string()
        };
        let stored = text("a", "aws:SourceVpce");
        let replace = |text: String| Policy::parse_replacing(&text, PolicyKind::Identity, "", Some(&stored)).is_ok();
        assert!(replace(text("b", "aws:SourceVpce")) && !replace(text("b", "aws:SourceVpc")));
    }

    #[test]
    fn sound_statements_are_not_reported() {
        for changes in [
            json!({}),
            json!({ "Action": "s3:ListBucket", "Condition": { "StringLike": { "s3:prefix": "${aws:username}/*" } } }),
            json!({ "Effect": "Deny", "Action": "s3:*", "Condition": { "Bool": { "aws:SecureTransport": "false" } } }),
            json!({ "Effect": "Deny", "Principal": { "AWS": "arn:aws:iam::000000000000:root" } }),
        ] {
            assert_eq!(found(&changes), (Vec::new(), false), "{changes}");
        }
    }
}
