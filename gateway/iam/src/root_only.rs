//! Bucket policies that deny everything, even to the bucket's owner. Policies do not apply to the root key.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketName;
use serde_json::{Value, json};

/// The `Sid` of the statement that keeps a released copy private.
pub const RELEASED_SID: &str = "HoldfastReleasedCopy";

/// A policy with nothing but the denial.
pub fn policy(name: &BucketName) -> Value {
    json!({ "Version": "2012-10-17", "Statement": [denial(name)] })
}

/// The bucket's policy with the denial added, so that an operator can review the other statements before removing it.
pub fn released_policy(bucket: &Bucket) -> String {
    let mut document = stored_policy(bucket).unwrap_or_else(|| json!({ "Version": "2012-10-17" }));
    let mut statement = denial(&bucket.name);
    statement["Sid"] = json!(RELEASED_SID);

    let others = statements(&document).iter().filter(|other| other["Sid"] != RELEASED_SID);
    let all: Vec<Value> = others.cloned().chain([statement]).collect();
    document["Statement"] = Value::Array(all);
    document.to_string()
}

/// Whether the bucket's policy still has the statement that [`released_policy`] has added.
pub fn is_released(bucket: &Bucket) -> bool {
    let Some(document) = stored_policy(bucket) else { return false };
    statements(&document).iter().any(|statement| statement["Sid"] == RELEASED_SID)
}

fn denial(name: &BucketName) -> Value {
    let resources = [format!("arn:aws:s3:::{name}"), format!("arn:aws:s3:::{name}/*")];
    json!({ "Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": resources })
}

fn stored_policy(bucket: &Bucket) -> Option<Value> {
    serde_json::from_str::<Value>(bucket.document(Document::Policy)?).ok().filter(Value::is_object)
}

fn statements(document: &Value) -> &[Value] {
    match document.get("Statement") {
        None => &[],
        Some(Value::Array(all)) => all.as_slice(),
        Some(only) => std::slice::from_ref(only),
    }
}
