//! How policies refer to the master keys of SSE-KMS.
//!
//! A key has many spellings: its name, its alias, and their ARNs in any partition, region and account. Policies are
//! therefore matched against the name alone. The grammar is unchanged since before SSE-KMS, so older gateways load the
//! same policies and ignore the statements about keys.

use super::condition::{Condition, ConditionCheck, ConditionFacts, NoFacts, ValueTest};
use super::pattern::Pattern;

/// The permission to encrypt objects with a key.
pub const GENERATE_DATA_KEY: &str = "kms:GenerateDataKey";
/// The permission to decrypt objects with a key.
pub const DECRYPT: &str = "kms:Decrypt";

const RESOURCE_TYPES: [&str; 2] = ["key", "alias"];

/// Whether `action` belongs to the `kms` service.
pub fn is_key_action(action: &str) -> bool {
    action.get(..4).is_some_and(|service| service.eq_ignore_ascii_case("kms:"))
}

/// The part of a resource or a key ID that selects keys by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPattern {
    pattern: Pattern,
    /// Whether a wildcard may also stand for the resource type, as in `arn:aws:kms:*:*:key*`.
    spans_type: bool,
}

impl KeyPattern {
    /// Reads a resource or a key ID in any spelling; `None` if it cannot refer to a key.
    pub fn of(id: &Pattern) -> Option<Self> {
        match &id.split(6, ':')[..] {
            [_, partition, service, _, _, resource] => Self::of_arn(partition, service, resource),
            // A name, an alias, MinIO's `arn:aws:kms:NAME`, or an ARN with a wildcard for several parts.
            parts => Self::of_last_part(parts.last()?, false),
        }
    }

    /// `arn:minio:kms:::NAME` is a resource of MinIO's admin API, and says nothing about objects.
    fn of_arn(partition: &Pattern, service: &Pattern, resource: &Pattern) -> Option<Self> {
        let is_minio = partition.is_fixed() && partition.could_match("minio");
        Self::of_last_part(resource, true).filter(|_| !is_minio && may_be(service, "kms"))
    }

    fn of_last_part(part: &Pattern, spans_type: bool) -> Option<Self> {
        match &part.split(2, '/')[..] {
            [kind, name] => {
                let is_key = RESOURCE_TYPES.iter().any(|known| may_be(kind, known));
                is_key.then(|| Self { pattern: name.clone(), spans_type: false })
            }
            _ => Some(Self { pattern: part.clone(), spans_type }),
        }
    }

    /// Whether it selects the key `name`; `None` when a variable has no value.
    pub fn matches(&self, name: &str, any_case: bool, facts: &dyn ConditionFacts) -> Option<bool> {
        let matches = |text: &str| {
            if any_case { self.pattern.matches_any_case(text, facts) } else { self.pattern.matches(text, facts) }
        };
        let with_type = |kind: &&str| matches(&format!("{kind}/{name}")) == Some(true);
        Some(matches(name)? || (self.spans_type && RESOURCE_TYPES.iter().any(with_type)))
    }
}

fn may_be(part: &Pattern, text: &str) -> bool {
    part.matches_any_case(text, &NoFacts) != Some(false)
}

/// Whether a condition on a request's key ID holds for the key `name`, however either spells it. `None` for `Null`,
/// which compares nothing.
pub fn holds_for_key(condition: &Condition, name: &str, facts: &dyn ConditionFacts) -> Option<bool> {
    let ConditionCheck::Match { negated, tests, .. } = &condition.demand else { return None };
    let selects = |test: &ValueTest| match test {
        ValueTest::Text { pattern, any_case } => KeyPattern::of(pattern)?.matches(name, *any_case, facts),
        ValueTest::Arn(parts) => KeyPattern::of_arn(&parts[1], &parts[2], &parts[5])?.matches(name, false, facts),
        _ => None,
    };
    Some(tests.iter().any(|test| selects(test) == Some(true)) != *negated)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::policy::review::review;
    use crate::policy::{AccessQuery, Caller, Policy, PolicyKind};

    fn policy(statement: &Value) -> Policy {
        let text = json!({ "Version": "2012-10-17", "Statement": statement }).to_string();
        Policy::identity(&text).unwrap()
    }

    /// Whether the statement applies to decrypting with the key `red`, as a grant and as a denial.
    fn applies(mut statement: Value) -> [bool; 2] {
        let question = AccessQuery { action: DECRYPT, resource: "red", caller: Caller::User("ann"), facts: &NoFacts };
        ["Allow", "Deny"].map(|effect| {
            statement["Effect"] = effect.into();
            policy(&statement).statements[0].applies(&question)
        })
    }

    #[test]
    fn a_resource_selects_a_key_in_any_region_and_account() {
        for (resource, expected) in [
            ("*", true),
            ("arn:aws:kms:us-west-2:111122223333:key/red", true),
            ("arn:aws-cn:kms:::alias/red", true),
            ("arn:aws:kms:${aws:RequestedRegion}:*:key/r*", true),
            ("arn:aws:kms:*:*:key*", true),
            ("arn:aws:*:*:*:*", true),
            ("arn:aws:kms:*:*:key/Red", false),
            ("arn:aws:kms:*:*:key/k*", false),
            ("arn:aws:kms:*:*:alias/team/*", false),
            ("arn:aws:kms:*:*:grant/red", false),
            ("arn:aws:s3:::*", false),
            ("arn:aws:s3:::key/red", false),
            ("arn:minio:kms:::*", false),
        ] {
            assert_eq!(applies(json!({ "Action": DECRYPT, "Resource": resource })), [expected; 2], "{resource}");
        }
    }

    #[test]
    fn statements_that_were_written_for_s3_deny_keys_but_do_not_grant_them() {
        for (statement, expected) in [
            (json!({ "Action": "*", "Resource": "*" }), [false, true]),
            (json!({ "NotAction": "s3:DeleteObject", "Resource": "*" }), [false, true]),
            (json!({ "Action": "kms:*", "NotResource": "arn:aws:s3:::b/*" }), [false, true]),
            (json!({ "Action": "kms:*", "NotResource": "arn:aws:kms:a:1:key/blue" }), [true, true]),
            (json!({ "Action": "kms:*", "NotResource": "arn:aws:kms:a:1:alias/red" }), [false, false]),
            (json!({ "Action": ["kms:ReEncrypt*", "KMS:De*"], "Resource": "*" }), [true, true]),
            (json!({ "Action": ["kms:GenerateDataKey*", "kms:DescribeKey"], "Resource": "*" }), [false, false]),
        ] {
            assert_eq!(applies(statement.clone()), expected, "{statement}");
        }
    }

    #[test]
    fn a_condition_on_the_key_id_holds_in_every_spelling() {
        for (operator, value, expected) in [
            ("StringEquals", "red", true),
            ("StringEquals", "alias/red", true),
            ("StringEquals", "arn:aws:kms:red", true),
            ("StringEquals", "arn:aws:kms:us-west-2:111122223333:key/blue", false),
            ("StringEquals", "*", false),
            ("StringNotEquals", "arn:aws:kms:us-west-2:111122223333:key/red", false),
            ("StringEqualsIgnoreCase", "alias/RED", true),
            ("StringLike", "arn:aws:kms:us-west-2:*", true),
            ("StringLike", "a*", false),
            ("ArnEquals", "arn:aws:kms:us-west-2:111122223333:alias/red", true),
            ("ArnNotEqualsIfExists", "arn:aws:kms:*:*:key/blue", true),
        ] {
            let condition = json!({ operator: { "s3:x-amz-server-side-encryption-aws-kms-key-id": value } });
            let statement = json!({ "Effect": "Deny", "Action": "s3:*", "Resource": "*", "Condition": condition });
            let found = holds_for_key(&policy(&statement).statements[0].conditions[0], "red", &NoFacts);
            assert_eq!(found, Some(expected), "{operator} {value}");
        }
    }

    #[test]
    fn a_resource_that_selects_no_key_is_reported() {
        for (resource, count) in
            [("arn:minio:kms:::red", 1), ("arn:aws:kms:*:*:keys/red", 1), ("arn:aws:kms:a:1:key/red", 0)]
        {
            let policy = policy(&json!({ "Effect": "Deny", "Action": "kms:*", "Resource": resource }));
            assert_eq!(review(&policy, PolicyKind::Identity).len(), count, "{resource}");
        }
    }

    /// An older gateway could not load such a bucket policy, and would admit only the root key.
    #[test]
    fn a_bucket_policy_cannot_mention_keys() {
        let loads = |action: &str, resource: &str, key: &str| {
            let statement = json!({
                "Effect": "Allow",
                "Principal": "*",
                "Action": action,
                "Resource": resource,
                "Condition": { "StringEquals": { key: "x" } },
            });
            Policy::bucket(&json!({ "Statement": statement }).to_string(), "b").is_ok()
        };
        assert!(loads("*", "*", "aws:username"));
        assert!(!loads(DECRYPT, "*", "aws:username"));
        assert!(!loads("*", "arn:aws:kms:a:1:key/red", "aws:username"));
        assert!(!loads("*", "*", "kms:ViaService"));
    }
}
