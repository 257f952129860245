//! Translated policies make the same decisions as in MinIO.

use serde_json::{Value, json};

use super::*;
use crate::policy::action::ActionLevel;
use crate::policy::review::{enforced_actions, review};
use crate::policy::{AccessQuery, Caller, ConditionFacts, Policy, PolicyKind, PolicySet, action, evaluate};

fn statement(effect: &str, actions: &[&str], resource: &str) -> Value {
    json!({ "Effect": effect, "Action": actions, "Resource": [format!("arn:aws:s3:::{resource}")] })
}

struct Given<'a>(&'a [(&'a str, &'a str)]);

impl ConditionFacts for Given<'_> {
    fn values(&self, key: &str) -> Option<Vec<std::borrow::Cow<'_, str>>> {
        let all = self.0.iter().chain(&[("holdfast:impliedaction", "false"), ("aws:username", "ann")]);
        all.into_iter().find(|(name, _)| *name == key).map(|(_, value)| vec![(*value).into()])
    }
}

/// Whether the translation of these statements allows `ACTION RESOURCE`, even to the owner of the bucket.
fn allows(statements: &[Value], request: &str, facts: &[(&str, &str)]) -> bool {
    let text = translate(&json!({ "Statement": statements })).unwrap().text.unwrap();
    let policy = Policy::identity(&text).unwrap();
    assert_eq!(review(&policy, PolicyKind::Identity), [], "{text}");
    let (action, resource) = request.split_once(' ').unwrap();
    let (action, resource) = (format!("s3:{action}"), format!("arn:aws:s3:::{resource}"));
    let question =
        AccessQuery { action: &action, resource: &resource, caller: Caller::User("ann"), facts: &Given(facts) };
    let owner = resource.contains("own");
    evaluate(&question, &PolicySet { identity: &[("p", &policy)], owner, ..PolicySet::default() }).is_allowed()
}

#[test]
fn actions_cover_what_they_cover_in_minio() {
    let team = [statement("Allow", &["s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:DeleteObject"], "b/*")];
    for request in
        ["ListBucket b", "ListBucketVersions b", "ListAllMyBuckets ", "GetObjectVersion b/k", "DeleteObjectVersion b/k"]
    {
        assert!(allows(&team, request, &[]), "{request}");
    }
    for request in ["ListBucket c", "PutObjectTagging b/k", "GetObject c/k", "PutBucketPolicy b", "PutObjectAcl b/k"] {
        assert!(!allows(&team, request, &[]), "{request}");
    }
    let implied = [("holdfast:impliedaction", "true")];
    assert!(allows(&team, "PutObjectTagging b/k", &implied));
    let keeper = [
        statement("Allow", &["s3:*"], "*"),
        statement("Deny", &["s3:GetObject", "s3:DeleteObject", "s3:PutBucketPolicy"], "b/*"),
    ];
    for request in ["GetObjectVersion b/k", "DeleteObjectVersion b/k", "PutBucketAcl b", "PutObjectAcl b/k"] {
        assert!(!allows(&keeper, request, &[]) && allows(&keeper, &request.replace(" b", " c"), &[]), "{request}");
    }
    assert!(allows(&keeper, "GetObject b/k", &implied), "a conditional write needs no right to read");
    assert!(!allows(&[statement("Allow", &["s3:CreateBucket", "s3:PutObject"], "*")], "GetObject own/k", &[]));
}

/// Whether the translation of a `Deny` with these elements denies `ACTION RESOURCE`, or why it is refused.
fn denies(mut statement: Value, request: &str) -> Result<bool, String> {
    statement["Effect"] = "Deny".into();
    let Some(text) = translate(&json!({ "Statement": [statement] }))?.text else { return Ok(false) };
    let (policy, (action, resource)) = (Policy::identity(&text).unwrap(), request.split_once(' ').unwrap());
    let facts = &Given(&[("aws:sourceip", "10.0.0.7")]);
    let question = AccessQuery { action, resource, caller: Caller::User("ann"), facts };
    Ok(evaluate(&question, &PolicySet { identity: &[("p", &policy)], ..PolicySet::default() }).is_denied())
}

#[test]
fn denials_outside_s3_are_kept() {
    let role = "arn:aws:iam::000000000000:role/app";
    let assume = format!("sts:AssumeRole {role}");
    let requests = ["admin:Read *", "admin:Write *", "kms:Decrypt red", "kms:GenerateDataKey blue", &assume];
    let from = |network: &str| json!({ "IpAddress": { "aws:SourceIp": network } });
    for (statement, expected) in [
        (json!({ "Action": "*", "Resource": "*" }), "11111"),
        (json!({ "Action": "*", "Resource": "arn:aws:s3:::*", "Condition": from("10.0.0.0/8") }), "11111"),
        (json!({ "Action": "*", "Resource": "arn:aws:s3:::*", "Condition": from("11.0.0.0/8") }), "00000"),
        (json!({ "Action": "*", "Resource": "arn:aws:s3:::b/*" }), "00000"),
        (json!({ "Action": "s3:*", "Resource": "*" }), "00000"),
        (json!({ "NotAction": ["s3:*", "kms:*", "admin:ServerInfo"], "Resource": "*" }), "11001"),
        (json!({ "Action": "admin:CreateUser" }), "11000"),
        (json!({ "Action": "admin:Write", "Resource": "arn:aws:s3:::b" }), "01000"),
        (json!({ "Action": ["kms:decrypt", "kms:Status"] }), "00100"),
        (json!({ "Action": "kms:*", "Resource": "arn:minio:kms:::r*" }), "00100"),
        (json!({ "Action": "kms:*", "NotResource": "arn:aws:kms:eu:1:key/red" }), "00010"),
        (json!({ "Action": "sts:*", "Resource": "arn:aws:s3:::*" }), "00001"),
        (json!({ "Action": "sts:AssumeRole", "Resource": role }), "00001"),
        (json!({ "Action": "sts:AssumeRole", "NotResource": role }), "00000"),
    ] {
        let found = requests.map(|request| u8::from(denies(statement.clone(), request).unwrap()).to_string());
        assert_eq!(found.concat(), expected, "{statement}");
    }
}

#[test]
fn a_denial_that_cannot_be_kept_refuses_the_policy() {
    for statement in [
        json!({ "Action": "kms:Decrypt", "Resource": "arn:aws:s3:::b/*" }),
        json!({ "Action": "kms:*", "Resource": "arn:minio:kms:::${jwt:sub}" }),
        json!({ "Action": "sts:AssumeRole", "Condition": { "NumericGreaterThan": { "sts:DurationSeconds": 900 } } }),
        json!({ "Action": "admin:*", "Condition": { "StringEquals": { "aws:groups": "guests" } } }),
    ] {
        assert!(denies(statement.clone(), "admin:Read *").is_err(), "{statement}");
    }
}

#[test]
fn every_action_can_be_denied_by_its_own_name() {
    let is_of_s3 =
        |action: &&str| action.starts_with("s3:") && !["s3:ListAllMyBuckets", "s3:TagResource"].contains(action);
    for action in enforced_actions().into_iter().filter(is_of_s3) {
        let is_of_object = action::all().any(|(name, level)| action[3..] == *name && level == ActionLevel::Object);
        let resource = if is_of_object { "arn:aws:s3:::b/secret/k" } else { "arn:aws:s3:::b" };
        for written in [action, "s3:*"] {
            let statement = json!({ "Action": written, "Resource": resource });
            assert_eq!(denies(statement, &format!("{action} {resource}")), Ok(true), "{written} {action}");
        }
    }
}

#[test]
fn a_bucket_policy_keeps_its_denials_for_named_principals() {
    let ann = json!({ "AWS": ["arn:aws:iam:::user/ann"] });
    let statements = ["Allow", "Deny"].map(|effect| {
        json!({ "Effect": effect, "Principal": ann, "Action": ["s3:PutObject"], "Resource": ["arn:aws:s3:::b/*"] })
    });
    let text = translate_bucket_policy(&json!({ "Statement": statements }), "b").unwrap().text.unwrap();
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["Statement"], json!([statements[1]]));
}

#[test]
fn conditions_apply_to_the_actions_that_have_their_keys() {
    let when = |mut statement: Value, condition: Value| {
        statement["Condition"] = condition;
        [statement]
    };
    let home =
        when(statement("Allow", &["s3:*"], "b/*"), json!({ "StringLike": { "s3:prefix": ["${aws:username}/*"] } }));
    assert!(allows(&home, "ListBucket b", &[("s3:prefix", "ann/")]) && !allows(&home, "ListAllMyBuckets ", &[]));
    assert!(!allows(&home, "ListBucket b", &[("s3:prefix", "bob/")]) && !allows(&home, "GetObject b/k", &[]));
    let current =
        when(statement("Allow", &["s3:DeleteObject"], "b/*"), json!({ "StringEquals": { "s3:versionid": [""] } }));
    assert!(
        allows(&current, "DeleteObject b/k", &[])
            && !allows(&current, "DeleteObjectVersion b/k", &[("s3:versionid", "v")])
    );
}
