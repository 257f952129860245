//! Grants access to a bucket without a hand-written policy. Each grant is a statement in the bucket policy, identified
//! by its `Sid`; other statements are preserved.

use holdfast_gateway_iam::policy::Caller;
use holdfast_gateway_iam::public_access::PublicAccess;
use holdfast_wire::identity::EntityKind;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::policy;
use crate::admin::{Admin, AdminError};

#[derive(Debug, thiserror::Error)]
enum GrantError {
    #[error("{0:?} is the root key, which already has full access")]
    Root(String),
    #[error("bucket {0:?} has a public access block, which blocks anonymous access: remove it first")]
    Blocked(String),
}

/// Grants or revokes a user's access to a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GrantRequest {
    /// Any access key ID of the user.
    pub key: String,
    /// Whether the request applies to listing and reading objects.
    #[serde(default)]
    pub read: bool,
    /// Whether the request applies to writing and deleting objects.
    #[serde(default)]
    pub write: bool,
    /// Revoke the permissions instead of granting them.
    #[serde(default)]
    pub undo: bool,
}

/// Grants or revokes anonymous read access.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublishRequest {
    /// Apply only to keys with this prefix.
    #[serde(default)]
    pub prefix: String,
    /// Revoke the access instead of granting it.
    #[serde(default)]
    pub undo: bool,
}

/// The effect of a grant or revocation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GrantResult {
    pub bucket: String,
    /// The user's name, or `everybody`.
    pub who: String,
    /// The permissions that have changed.
    pub changed: Vec<String>,
    pub action: GrantAction,
}

/// What was done with the permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum GrantAction {
    Grant,
    Revoke,
}

impl GrantAction {
    fn of(is_undo: bool) -> Self {
        if is_undo { Self::Revoke } else { Self::Grant }
    }
}

const READ: &[&str] =
    &["GetBucketLocation", "GetObject", "GetObjectTagging", "GetObjectVersion", "ListBucket", "ListBucketVersions"];

const WRITE: &[&str] = &[
    "AbortMultipartUpload",
    "DeleteObject",
    "DeleteObjectTagging",
    "ListBucketMultipartUploads",
    "ListMultipartUploadParts",
    "PutObject",
    "PutObjectTagging",
];

/// A statement that allows `principal` to perform `actions`.
fn statement(sid: &str, principal: &Value, actions: &[&str], resources: &[String]) -> Value {
    let actions: Vec<String> = actions.iter().map(|action| format!("s3:{action}")).collect();
    json!({ "Sid": sid, "Effect": "Allow", "Principal": principal, "Action": actions, "Resource": resources })
}

/// Escapes `*`, `?` and `$`, so that a policy matches the text literally.
fn literal(text: &str) -> String {
    text.chars().map(|c| if matches!(c, '*' | '?' | '$') { format!("${{{c}}}") } else { c.to_string() }).collect()
}

/// Replaces the statement `sid` with `new`. Returns `None` if no statement is left.
fn with(policy: Option<&str>, sid: &str, new: Option<Value>) -> Option<String> {
    let mut policy: Value = match policy {
        Some(text) => serde_json::from_str(text).expect("a stored policy is valid JSON"),
        None => json!({ "Version": "2012-10-17", "Statement": [] }),
    };
    let statements = match policy["Statement"].take() {
        Value::Array(statements) => statements,
        one => vec![one],
    };
    let others = statements.into_iter().filter(|statement| statement["Sid"] != sid);
    let statements: Vec<Value> = others.chain(new).collect();
    if statements.is_empty() {
        return None;
    }
    policy["Statement"] = Value::Array(statements);
    Some(policy.to_string())
}

/// Grants or revokes read or write access for the user of a key.
pub async fn grant(admin: &Admin, bucket: &str, spec: &GrantRequest) -> Result<GrantResult, AdminError> {
    if admin.root() == Some(&spec.key) {
        return Err(AdminError::conflict(GrantError::Root(spec.key.clone())));
    }
    let missing = || AdminError::NoSuch { kind: EntityKind::Key, name: spec.key.clone() };
    let user = admin.identities().await?.keys.get(&spec.key).ok_or_else(missing)?.user.clone();
    let principal = json!({ "AWS": Caller::User(&user).arn() });
    let resources = [format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/*")];
    let action = GrantAction::of(spec.undo);
    let mut granted = GrantResult { bucket: bucket.to_owned(), who: user.clone(), changed: Vec::new(), action };
    for (requested, right, actions) in [(spec.read, "read", READ), (spec.write, "write", WRITE)] {
        let sid = format!("{right} {user}");
        let new = (!spec.undo).then(|| statement(&sid, &principal, actions, &resources));
        if requested && set_statement(admin, bucket, &sid, new).await? {
            granted.changed.push(right.to_owned());
        }
    }
    Ok(granted)
}

/// Grants or revokes anonymous read access to objects.
pub async fn publish(admin: &Admin, bucket: &str, spec: &PublishRequest) -> Result<GrantResult, AdminError> {
    let block = PublicAccess::of(&admin.bucket(bucket).await?);
    if !spec.undo && (block.block_public_policy || block.restrict_public_buckets) {
        return Err(AdminError::conflict(GrantError::Blocked(bucket.to_owned())));
    }
    let sid = format!("publish {}", spec.prefix).trim_end().to_owned();
    let objects = [format!("arn:aws:s3:::{bucket}/{}*", literal(&spec.prefix))];
    let new = (!spec.undo).then(|| statement(&sid, &json!("*"), &["GetObject"], &objects));
    let changed = set_statement(admin, bucket, &sid, new).await?;
    let changed = changed.then(|| format!("read {}*", spec.prefix)).into_iter().collect();
    Ok(GrantResult {
        bucket: bucket.to_owned(),
        who: "everybody".to_owned(),
        changed,
        action: GrantAction::of(spec.undo),
    })
}

/// Returns whether the policy has changed.
async fn set_statement(admin: &Admin, name: &str, sid: &str, new: Option<Value>) -> Result<bool, AdminError> {
    policy::edit(admin, name, |policy| with(policy, sid, new.clone())).await
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_iam::policy::Policy;

    use super::*;

    #[test]
    fn a_prefix_publishes_what_begins_with_it_and_nothing_else() {
        let resources = [format!("arn:aws:s3:::b/{}*", literal("q?/$*"))];
        assert_eq!(resources, ["arn:aws:s3:::b/q${?}/${$}${*}*"]);
        let policy = with(None, "publish", Some(statement("publish", &json!("*"), &["GetObject"], &resources)));
        assert!(Policy::bucket(&policy.unwrap(), "b").is_ok());
    }

    #[test]
    fn grants_and_revocations_preserve_other_statements() {
        let own = r#"{"Version":"2012-10-17","Statement":
            {"Sid":"own","Effect":"Deny","Principal":"*","Action":"s3:PutObject","Resource":"arn:aws:s3:::b/*"}}"#;
        let resources = ["arn:aws:s3:::b".to_owned(), "arn:aws:s3:::b/*".to_owned()];
        for (sid, actions) in [("read ann", READ), ("write ann", WRITE)] {
            let new = statement(sid, &json!({ "AWS": "arn:aws:iam::000000000000:user/ann" }), actions, &resources);
            let once = with(Some(own), sid, Some(new.clone())).unwrap();
            assert_eq!(Policy::bucket(&once, "b").unwrap().statements.len(), 2, "{once}");
            assert_eq!(with(Some(&once), sid, Some(new.clone())).as_deref(), Some(&*once), "again changes nothing");
            let without = Policy::bucket(&with(Some(&once), sid, None).unwrap(), "b").unwrap();
            assert_eq!(without, Policy::bucket(own, "b").unwrap());
            assert_eq!(with(with(None, sid, Some(new)).as_deref(), sid, None), None, "no policy remains");
        }
    }
}
