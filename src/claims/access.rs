//! The identity of a claim in Holdfast, and its permissions.
//!
//! The claim's user does not own its bucket, because an owner could publish or delete it. A new bucket grants access in
//! its own policy, so the grant ends with the bucket and never covers a later one of the same name.

use holdfast_wire::identity::{CLAIM_OWNER_PREFIX, NAMESPACE_PREFIX};
use serde_json::{Value, json};

use super::claim::ClaimId;
use super::record::Record;

const VERSION: &str = "2012-10-17";
/// The start of every [`owner`].
pub const OWNER_PREFIX: &str = CLAIM_OWNER_PREFIX;

/// What every claim may do with the objects of its bucket, and read about the bucket.
const USE: [&str; 24] = [
    "s3:AbortMultipartUpload",
    "s3:DeleteObject",
    "s3:DeleteObjectTagging",
    "s3:DeleteObjectVersion",
    "s3:DeleteObjectVersionTagging",
    "s3:GetBucketAcl",
    "s3:GetBucketCORS",
    "s3:GetBucketLocation",
    "s3:GetBucketObjectLockConfiguration",
    "s3:GetBucketTagging",
    "s3:GetBucketVersioning",
    "s3:GetEncryptionConfiguration",
    "s3:GetLifecycleConfiguration",
    "s3:GetObject",
    "s3:GetObjectA*",
    "s3:GetObjectLegalHold",
    "s3:GetObjectRetention",
    "s3:GetObjectTagging",
    "s3:GetObjectVersion*",
    "s3:ListBucket*",
    "s3:ListMultipartUploadParts",
    "s3:PutObject",
    "s3:PutObjectTagging",
    "s3:PutObjectVersionTagging",
];
/// What a claim may also do with a bucket that was created for it.
const CONFIGURE: [&str; 2] = ["s3:PutBucketCORS", "s3:PutLifecycleConfiguration"];

const USER_PREFIX: &str = "obc-";

/// The name of the claim's user, and of that user's policy.
pub fn user(claim: &ClaimId) -> String {
    format!("{USER_PREFIX}{}", claim.uid)
}

/// Whether a name has the form that [`user`] returns.
pub fn is_claim_user(name: &str) -> bool {
    claim_uid(name).is_some()
}

/// The inverse of [`user`].
pub fn claim_uid(user: &str) -> Option<&str> {
    user.strip_prefix(USER_PREFIX).filter(|uid| uid.split('-').map(str::len).eq([8, 4, 4, 4, 12]))
}

/// The ID of the claim's access key. It follows from the UID, so that a repeated step finds the same key.
pub fn key_id(claim: &ClaimId) -> String {
    format!("OBC{}", claim.uid.replace('-', "").to_uppercase())
}

/// The owner of the claim's bucket, which proves that the bucket was created for this claim. No user can have this name.
pub fn owner(claim: &ClaimId) -> String {
    format!("{OWNER_PREFIX}{}/{}", claim.namespace, claim.uid)
}

/// The tenant of the claim's user and bucket.
pub fn tenant(claim: &ClaimId) -> String {
    format!("{NAMESPACE_PREFIX}{}", claim.namespace)
}

fn resources(record: &Record) -> [String; 2] {
    [format!("arn:aws:s3:::{}", record.bucket), format!("arn:aws:s3:::{}/*", record.bucket)]
}

fn principal(claim: &ClaimId) -> String {
    format!("arn:aws:iam::000000000000:user/{}", user(claim))
}

/// The user's policy. Its denials hold against buckets and roles that admit everybody, and against the rights of an
/// object's owner where ACLs are enabled.
pub fn user_policy(record: &Record) -> Value {
    let own = resources(record);
    let mut statements = vec![
        json!({ "Effect": "Allow", "Action": "s3:ListAllMyBuckets", "Resource": "*" }),
        json!({ "Effect": "Deny", "NotAction": ["s3:ListAllMyBuckets", "kms:*"], "NotResource": own }),
        json!({ "Effect": "Deny", "Action": ["s3:PutObjectAcl", "s3:PutObjectVersionAcl"], "Resource": "*" }),
    ];
    statements.extend(record.is_shared.then(|| json!({ "Effect": "Allow", "Action": USE, "Resource": own })));
    json!({ "Version": VERSION, "Statement": statements })
}

/// Whether a [`user_policy`] was written for the record's bucket.
pub fn is_written_for(user_policy: &str, record: &Record) -> bool {
    let [bucket, _] = resources(record);
    user_policy.contains(&format!("\"{bucket}\""))
}

/// Whether a bucket policy names the claim's user. An operator may have narrowed the statement.
pub fn is_named_in(policy: Option<&str>, claim: &ClaimId) -> bool {
    policy.is_some_and(|policy| policy.contains(&format!(":user/{}\"", user(claim))))
}

/// Adds the grant for the claim's user to the policy of the claim's own bucket.
pub fn with_grant(policy: Option<&str>, record: &Record) -> String {
    let stored = policy.and_then(|text| serde_json::from_str::<Value>(text).ok()).filter(Value::is_object);
    let mut policy = stored.unwrap_or_else(|| json!({ "Version": VERSION }));
    let mut statements = match policy["Statement"].take() {
        Value::Array(statements) => statements,
        Value::Null => Vec::new(),
        only => vec![only],
    };
    let actions: Vec<&str> = USE.into_iter().chain(CONFIGURE).collect();
    let (principal, own) = (principal(&record.claim), resources(record));
    statements
        .push(json!({ "Effect": "Allow", "Principal": { "AWS": principal }, "Action": actions, "Resource": own }));
    policy["Statement"] = statements.into();
    policy.to_string()
}
