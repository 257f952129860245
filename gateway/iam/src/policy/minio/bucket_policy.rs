//! Bucket policies that MinIO accepts and AWS does not. They are rewritten in AWS's grammar with the same statements.
//!
//! An unknown element is still an error, although MinIO ignores it: a misspelt `Condition` would widen a grant.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

const OF_POLICY: [&str; 3] = ["Id", "Statement", "Version"];
const OF_STATEMENT: [&str; 9] =
    ["Action", "Condition", "Effect", "NotAction", "NotPrincipal", "NotResource", "Principal", "Resource", "Sid"];
/// Actions that a bucket policy cannot grant in Holdfast. A denial of one is kept, so that the policy is refused.
const NEVER_GRANTED: [&str; 6] = [
    "s3:ForceDeleteBucket",
    "s3:HeadBucket",
    "s3:ListAllMyBuckets",
    "s3:ListenNotification",
    "s3:PutObjectFanOut",
    "s3:ResetBucketReplicationState",
];

#[derive(Debug, PartialEq, Eq)]
pub enum MinioBucketPolicy {
    /// It has no statement, which is the same as having no policy.
    Empty,
    Rewritten(String),
}

impl MinioBucketPolicy {
    /// `None` if the text needs no rewriting, or is not a policy in MinIO either.
    pub fn of(text: &str) -> Option<Self> {
        let original: Value = serde_json::from_str(text).ok()?;
        let mut policy = respelled(&original, &OF_POLICY)?;
        let listed = match policy.remove("Statement") {
            None => Vec::new(),
            Some(Value::Array(listed)) => listed,
            Some(_) => return None,
        };
        let (mut statements, mut sids) = (Vec::new(), BTreeSet::new());
        for statement in &listed {
            let mut statement = respelled(statement, &OF_STATEMENT)?;
            if statement
                .get("Sid")
                .and_then(Value::as_str)
                .is_some_and(|sid| !sid.is_empty() && !sids.insert(sid.to_owned()))
            {
                statement.remove("Sid");
            }
            if statement.get("Effect").is_some_and(|effect| effect == "Allow")
                && let Some(Value::Array(actions)) = statement.get_mut("Action")
                && !actions.is_empty()
            {
                actions.retain(|action| !action.as_str().is_some_and(|name| NEVER_GRANTED.contains(&name)));
                if actions.is_empty() {
                    continue;
                }
            }
            statements.push(Value::Object(statement));
        }
        if statements.is_empty() {
            // Any other JSON object must not remove a policy.
            return policy.get("Version").is_some_and(|version| version == "2012-10-17").then_some(Self::Empty);
        }
        policy.insert("Statement".to_owned(), statements.into());
        let policy = Value::Object(policy);
        (policy != original).then(|| Self::Rewritten(policy.to_string()))
    }
}

/// The members under their proper `names`, which MinIO reads in any case. Those that are `null` are left out.
fn respelled(object: &Value, names: &[&str]) -> Option<Map<String, Value>> {
    let mut members = Map::new();
    for (name, value) in object.as_object()?.iter().filter(|(_, value)| !value.is_null()) {
        let name = names.iter().find(|known| known.eq_ignore_ascii_case(name))?;
        if members.insert((*name).to_owned(), value.clone()).is_some() {
            return None;
        }
    }
    Some(members)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::{Policy, PolicyKind};

    #[test]
    fn only_a_policy_without_statements_is_empty() {
        for rest in [r#","Statement":[]"#, r#","Statement":null"#, r#","ID":"a""#] {
            let text = format!(r#"{{"Version":"2012-10-17"{rest}}}"#);
            assert_eq!(MinioBucketPolicy::of(&text), Some(MinioBucketPolicy::Empty), "{text}");
        }
        for text in ["{}", "[]", r#"{"Version":"2012-10-17","Statements":[{}]}"#] {
            assert_eq!(MinioBucketPolicy::of(text), None, "{text}");
        }
    }

    #[test]
    fn spelling_and_repeated_ids_are_corrected_but_no_denial_is_lost() {
        let accepted = |effect: &str| {
            let statement = format!(
                r#"{{"sid":"a","effect":"{effect}","principal":{{"AWS":["*"]}},"Condition":null,
                "action":["s3:GetObject","s3:PutObjectFanOut"],"resource":["arn:aws:s3:::b/*"]}}"#
            );
            let text = format!(r#"{{"version":"2012-10-17","statement":[{statement},{statement}]}}"#);
            let Some(MinioBucketPolicy::Rewritten(text)) = MinioBucketPolicy::of(&text) else { panic!("{text}") };
            Policy::parse_new(&text, PolicyKind::Bucket, "b").map(|policy| policy.statements.len()).ok()
        };
        assert_eq!((accepted("Allow"), accepted("Deny")), (Some(2), None));
    }
}
