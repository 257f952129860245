//! Finds statements that do not do what they appear to do, or whose meaning was corrected after release 0.1.0.
//!
//! A stored policy keeps loading whatever is found here, and `holdfast policy check` reports it. A new policy is
//! refused if a finding [is an error](Issue::is_error).

use std::collections::BTreeSet;

use holdfast_gateway_protocol::operation::{Operation, OperationSupport};

use super::arns::is_meant_for;
use super::condition::{Condition, ConditionCheck, NoFacts, ValueTest};
use super::document::{Effect, Policy, PolicyKind, Scope, Statement};
use super::keys::{ActionKey, ConditionKey, GlobalKey, TokenClaim};
use super::kms::{DECRYPT, GENERATE_DATA_KEY};
use super::pattern::Pattern;
use super::principal::Principals;
use crate::policy::action::{
    self, ADMIN_READ, ADMIN_WRITE, ASSUME_ROLE, ActionLevel, FORCE_DELETE_BUCKET, IAM_ACTIONS, TAG_RESOURCE,
    is_iam_action,
};

const S3_ARN: &str = "arn:aws:s3:::";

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
    #[error("the condition key {0} has no value for a web identity, which is not a user or a session yet")]
    CallerKey(String),
    #[error("the resource {0} never matches")]
    UnmatchedResource(String),
    #[error("the resource {0} never matches, so the statement does not deny access to it")]
    UndeniedResource(String),
    #[error("the admin actions apply to the resource \"*\" only, so the statement denies nothing")]
    UndeniedAdministration,
    #[error("none of the denied actions applies to these resources, so the statement denies nothing")]
    UndeniedLevel,
    #[error("the action {written} does not exist, so it denies nothing")]
    MisspeltAction { written: String, meant: &'static str },
    #[error("the condition key {0} has a value only for iam: actions")]
    IamOnlyKey(String),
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
        matches!(
            self,
            Self::UnsupportedKey(_)
                | Self::KeyForOtherActions { .. }
                | Self::IamOnlyKey(_)
                | Self::CallerKey(_)
                | Self::MisspeltAction { .. }
                | Self::UndeniedResource(_)
                | Self::UndeniedAdministration
                | Self::UndeniedLevel
        )
    }

    /// The part of the statement that an [error](Self::is_error) is about.
    pub fn element(&self) -> &'static str {
        match self {
            Self::UndeniedResource(_) | Self::UndeniedAdministration | Self::UndeniedLevel => "resource",
            Self::MisspeltAction { .. } => "action",
            _ => "condition key",
        }
    }

    /// What to write instead.
    pub fn remedy(&self) -> String {
        match self {
            Self::UnsupportedKey(_) | Self::ServiceKey(_) => {
                "Remove the condition, or use a supported key such as aws:PrincipalArn or aws:SourceIp.".to_owned()
            }
            Self::KeyForOtherActions { supported, .. } | Self::KeyForSomeActions { supported, .. } => {
                let all = if supported.applies_to("iam:GetUser") { "iam: actions" } else { "S3 actions" };
                let actions = supported.actions().map_or(all.to_owned(), |actions| actions.join(", "));
                format!("Use the key only with {actions}. Restrict other actions by Resource, in a separate statement.")
            }
            Self::CallerKey(_) => "Test a claim of the token, such as ISSUER:sub, or aws:FederatedProvider.".to_owned(),
            Self::ChangedKey { .. } => {
                "The statement now takes effect as written. Keep it if that is intended, otherwise remove it."
                    .to_owned()
            }
            Self::AccountAllowed => {
                "Name the users or roles in Principal, or allow the action in their own policies.".to_owned()
            }
            Self::AccountExempted => "Name each exempt user or role in NotPrincipal.".to_owned(),
            Self::UnmatchedResource(resource) | Self::UndeniedResource(resource) if resource.contains(":kms:") => {
                "Write arn:aws:kms:*:*:key/NAME.".to_owned()
            }
            Self::UnmatchedResource(resource) | Self::UndeniedResource(resource) if resource.contains(":iam:") => {
                "Write arn:aws:iam::000000000000:user/NAME, or the same with group, role or policy.".to_owned()
            }
            Self::UnmatchedResource(_) | Self::UndeniedResource(_) => {
                "Write arn:aws:s3:::BUCKET or arn:aws:s3:::BUCKET/KEY, with the bucket in lower case and no region or account.".to_owned()
            }
            Self::UndeniedAdministration => "Write \"Resource\": \"*\".".to_owned(),
            Self::UndeniedLevel => {
                "Write arn:aws:s3:::BUCKET for actions on a bucket, and arn:aws:s3:::BUCKET/* for its objects.".to_owned()
            }
            Self::MisspeltAction { meant, .. } => format!("Write {meant}."),
            Self::IamOnlyKey(_) => "Restrict other actions by Resource, in a separate statement.".to_owned(),
        }
    }
}

/// Every action outside the IAM API that some request needs, sorted.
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
        // A grant of IAM's actions reaches only the caller's own keys, and has no effect if it cannot be evaluated.
        let of_iam = if statement.effect == Effect::Deny { IAM_ACTIONS } else { &[] };
        let all = enforced.iter().chain(of_iam).copied();
        let actions: Vec<&str> = all.filter(|action| relevant(action) && statement.covers_action(action)).collect();
        findings.extend(misspelt_denials(statement).map(|issue| Finding { statement: index, issue }));
        // A statement about other services decides nothing here.
        if actions.is_empty() {
            continue;
        }
        let mut seen = BTreeSet::new();
        let issues =
            Review { statement, kind, actions }.issues().into_iter().filter(|issue| seen.insert(issue.clone()));
        findings.extend(issues.map(|issue| Finding { statement: index, issue }));
    }
    findings
}

/// Finds the denied actions outside S3 that differ from one of ours in a single letter. No other action of AWS does.
fn misspelt_denials(statement: &Statement) -> impl Iterator<Item = Issue> {
    let denied = match &statement.actions {
        Scope::Only(listed) if statement.effect == Effect::Deny => &listed[..],
        _ => &[],
    };
    denied.iter().filter(|pattern| pattern.is_fixed()).filter_map(|pattern| {
        let written = pattern.spelled('*', '?');
        let lower = Some(written.to_ascii_lowercase()).filter(|action| !action.starts_with("s3:"))?;
        let ours = IAM_ACTIONS.iter().chain(&[ADMIN_READ, ADMIN_WRITE, ASSUME_ROLE, DECRYPT, GENERATE_DATA_KEY]);
        let near = ours.filter(|action| action.len().abs_diff(lower.len()) <= 1);
        let (slips, meant) = near.map(|it| (strsim::osa_distance(&lower, &it.to_ascii_lowercase()), *it)).min()?;
        (slips == 1).then_some(Issue::MisspeltAction { written, meant })
    })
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
        issues.extend(self.denies_at_wrong_level().then_some(Issue::UndeniedLevel));
        issues.extend(statement.unmatched.iter().map(|resource| self.unmatched(resource)));
        issues.extend(self.denies_no_administration().then_some(Issue::UndeniedAdministration));
        issues
    }

    /// The resources that the statement lists in order to deny access to them.
    fn denied_resources(&self) -> Option<&[Pattern]> {
        match &self.statement.resources {
            Some(Scope::Only(listed)) if self.statement.effect == Effect::Deny => Some(listed),
            _ => None,
        }
    }

    fn unmatched(&self, resource: &str) -> Issue {
        if self.denied_resources().is_some() && self.actions.iter().any(|action| is_meant_for(resource, action)) {
            Issue::UndeniedResource(resource.to_owned())
        } else {
            Issue::UnmatchedResource(resource.to_owned())
        }
    }

    /// Whether it denies only actions on objects and names only buckets, or the reverse.
    fn denies_at_wrong_level(&self) -> bool {
        let Some(resources) = self.denied_resources() else { return false };
        let texts: Vec<String> = resources.iter().map(|resource| resource.spelled('*', '?')).collect();
        let level =
            |action: &str| action::all().find(|(name, _)| action.strip_prefix("s3:") == Some(name)).map(|it| it.1);
        let has_only = |wanted| self.actions.iter().all(|action| level(action) == Some(wanted));

        let names_only_buckets = texts.iter().all(|text| text.starts_with(S3_ARN) && !text.contains(['/', '*', '?']));
        let names_only_objects = texts.iter().all(|text| text.starts_with(S3_ARN) && text.contains('/'));
        (names_only_buckets && has_only(ActionLevel::Object) && !self.statement.covers_action(FORCE_DELETE_BUCKET))
            || (names_only_objects && has_only(ActionLevel::Bucket))
    }

    /// Whether it denies an admin action by its service's name, but on other resources than `*`.
    fn denies_no_administration(&self) -> bool {
        let Scope::Only(actions) = &self.statement.actions else { return false };
        let names = |pattern: &Pattern, action| pattern.matches_any_case(action, &NoFacts) == Some(true);
        let names_admin = |it: &Pattern| !it.could_match("") && (names(it, ADMIN_READ) || names(it, ADMIN_WRITE));
        actions.iter().any(names_admin)
            && self.denied_resources().is_some_and(|listed| !listed.iter().any(|resource| resource.could_match("*")))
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
            Some(ConditionKey::UnusedFeature) if self.is_about_iam() => return None,
            Some(ConditionKey::UnusedFeature) => return Some(Issue::UnsupportedKey(key)),
            // At AWS, buckets, keys and roles have such tags in the requests of other services too.
            Some(ConditionKey::Action(ActionKey::EntityTag | ActionKey::IamEntityTag, _))
                if !self.actions.iter().all(|action| is_iam_action(action)) =>
            {
                return Some(Issue::IamOnlyKey(key));
            }
            Some(ConditionKey::Claim(provider, claim)) if !self.has_claim(provider, claim) => {
                return Some(Issue::UnsupportedKey(key));
            }
            Some(ConditionKey::Claim(_, claim)) => self.changed_claim(written, claim),
            Some(ConditionKey::Global(global)) if global.describes_principal() && self.denies_only_web_identities() => {
                return Some(Issue::CallerKey(key));
            }
            Some(ConditionKey::Global(global)) => self.changed_global(global),
            Some(ConditionKey::Action(supported, _)) => {
                let lacking: Vec<_> = self.actions.iter().copied().filter(|it| !supported.applies_to(it)).collect();
                if lacking.len() == self.actions.len() {
                    return Some(Issue::KeyForOtherActions { key, supported });
                }
                // `"Action": "*"` with a key of all S3 actions is about S3.
                // A denial of `iam:*` under a condition on some requests is the usual way to limit an administrator.
                let is_of_iam = lacking.iter().all(|action| is_iam_action(action));
                if !is_of_iam && supported.actions().is_some() {
                    return Some(Issue::KeyForSomeActions { key, supported, lacking });
                }
                self.changed_action_key(supported)
            }
        };
        change.map(|change| Issue::ChangedKey { key, change })
    }

    fn denies_only_web_identities(&self) -> bool {
        self.statement.effect == Effect::Deny && self.actions == ["sts:AssumeRoleWithWebIdentity"]
    }

    fn is_about_iam(&self) -> bool {
        self.actions.iter().any(|action| is_iam_action(action))
    }

    fn has_claim(&self, provider: &str, claim: TokenClaim) -> bool {
        let other_provider = |principal: &Principals| matches!(principal, Principals::Federated(named) if named.to_lowercase() != provider);
        match (&self.statement.principals, self.kind) {
            _ if claim == TokenClaim::Groups && !self.actions.contains(&"sts:AssumeRoleWithWebIdentity") => false,
            (Some(Scope::Only(listed)), PolicyKind::Trust) => !listed.iter().all(other_provider),
            _ => true,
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
            A::BucketTag | A::BucketTagKeys if self.actions.iter().all(|action| is_iam_action(action)) => None,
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
    fn a_new_denial_is_refused_unless_it_can_be_enforced() {
        let on = |key: &str| json!({ "StringEquals": { key: "x" } });
        for (action, resource, condition, is_refused) in [
            ("iam:*", "*", on("iam:PolicyARN"), false),
            ("iam:*", "*", on("aws:ResourceTag/env"), false),
            ("iam:*", "*", on("aws:RequestTag/env"), false),
            ("iam:CreateUser", "*", on("iam:PermissionsBoundary"), false),
            ("iam:*", "arn:aws:iam::*:user/staff/*", json!({}), false),
            ("iam:PassRole", "*", on("aws:PrincipalOrgID"), false),
            ("s3:*", "arn:aws:s3:eu-west-1:111122223333:accesspoint/a", json!({}), false),
            ("*", "arn:aws:s3:::b", json!({}), false),
            ("iam:*", "*", on("aws:PrincipalTag/team"), true),
            ("iam:*", "*", on("iam:PolicyArm"), true),
            ("iam:DeleteUser", "*", on("iam:PolicyARN"), true),
            ("*", "*", on("aws:ResourceTag/env"), true),
            ("s3:*", "arn:aws:s3:us-east-1::b/*", json!({}), true),
            ("s3:*", "arn:aws-cn:s3:::b/*", json!({}), true),
            ("admin:*", "arn:aws:s3:::*", json!({}), true),
            ("iam:*", "arn:aws:iam::111122223333:user/boss", json!({}), true),
            ("sts:AssumeRole", "arn:aws:iam:us-east-1::role/admin", json!({}), true),
            ("s3:GetObject", "arn:aws:s3:::b", json!({}), true),
            ("s3:ListBucket", "arn:aws:s3:::b/*", json!({}), true),
            ("s3:GetObject", "arn:aws:s3:::B/*", json!({}), true),
            ("iam:TagUser", "arn:aws:iam::*:users/prod/*", json!({}), true),
            ("s3:GetObject", "arn:aws:s3:::b*", json!({}), false),
            ("s3:Delete*", "arn:aws:s3:::b", json!({}), false),
            ("admin:Wirte", "*", json!({}), true),
            ("iam:DeleteUsers", "*", json!({}), true),
            ("iam:ListUserTag", "*", json!({}), true),
            ("iam:DeleteSAMLProvider", "*", json!({}), false),
            ("iam:GetUserPolicy", "*", json!({}), false),
        ] {
            let statement = json!({ "Effect": "Deny", "Action": action, "Resource": resource, "Condition": condition });
            let text = json!({ "Statement": statement }).to_string();
            let findings =
                review(&Policy::identity(&text).expect("a stored policy keeps loading"), PolicyKind::Identity);

            assert_eq!(Policy::parse_new(&text, PolicyKind::Identity, "").is_err(), is_refused, "{text}");
            assert!(!is_refused || !findings.is_empty(), "{text}");
        }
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
            json!({ "Condition": { "ArnEquals": { "aws:PrincipalArn": "arn:aws:iam:::user/ann" } } }),
        ] {
            assert_eq!(found(&changes), (Vec::new(), false), "{changes}");
        }
    }
}
