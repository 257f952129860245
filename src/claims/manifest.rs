//! The objects that the provisioner creates in Kubernetes.

use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_128;

use super::claim::{ClaimId, FINALIZER, LABEL};
use super::record::Record;
use crate::config::ClaimsConfig;

const API_VERSION: &str = "objectbucket.io/v1alpha1";
const CLAIM_KIND: &str = "ObjectBucketClaim";

fn reference(claim: &ClaimId) -> Value {
    let ClaimId { namespace, name, uid } = claim;
    json!({ "apiVersion": API_VERSION, "kind": CLAIM_KIND, "namespace": namespace, "name": name, "uid": uid })
}

pub fn object_bucket(config: &ClaimsConfig, record: &Record, region: &str) -> Value {
    json!({
        "apiVersion": API_VERSION,
        "kind": "ObjectBucket",
        "metadata": { "name": record.name, "labels": { LABEL: config.label() }, "finalizers": [FINALIZER] },
        "spec": {
            "storageClassName": record.class,
            "claimRef": reference(&record.claim),
            "reclaimPolicy": if record.deletes { "Delete" } else { "Retain" },
            "additionalState": record.state(),
            "endpoint": {
                "bucketHost": config.bucket_host,
                "bucketPort": config.bucket_port,
                "bucketName": record.bucket,
                "region": region,
                "subRegion": "",
            },
        },
    })
}

/// An empty Secret or ConfigMap that the claim owns, so that Kubernetes deletes it with the claim. It has no finalizer,
/// because removing one would need the right to change every Secret.
pub fn output(config: &ClaimsConfig, claim: &ClaimId, kind: &str) -> Value {
    let ClaimId { name, uid, .. } = claim;
    let owner = json!({ "apiVersion": API_VERSION, "kind": CLAIM_KIND, "name": name, "uid": uid, "controller": true });
    let metadata = json!({ "name": name, "labels": { LABEL: config.label() }, "ownerReferences": [owner] });
    json!({ "apiVersion": "v1", "kind": kind, "metadata": metadata })
}

pub fn secret(config: &ClaimsConfig, claim: &ClaimId, key_id: &str, secret_key: &str) -> Value {
    let mut secret = output(config, claim, "Secret");
    secret["stringData"] = json!({ "AWS_ACCESS_KEY_ID": key_id, "AWS_SECRET_ACCESS_KEY": secret_key });
    secret
}

pub fn config_map(config: &ClaimsConfig, record: &Record, region: &str) -> Value {
    let mut config_map = output(config, &record.claim, "ConfigMap");
    config_map["data"] = json!({
        "BUCKET_NAME": record.bucket,
        "BUCKET_HOST": config.bucket_host,
        "BUCKET_PORT": config.bucket_port.to_string(),
        "BUCKET_REGION": region,
        "BUCKET_SUBREGION": "",
    });
    config_map
}

/// An Event whose name follows from its message, so that a repetition adds none. `time` is in RFC 3339.
pub fn event(claim: &ClaimId, is_warning: bool, reason: &str, message: &str, time: &str) -> Value {
    let digest = xxh3_128(format!("{} {message}", claim.uid).as_bytes());
    json!({
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": { "name": format!("holdfast-claims.{digest:032x}") },
        "involvedObject": reference(claim),
        "type": if is_warning { "Warning" } else { "Normal" },
        "reason": reason,
        "message": message,
        "source": { "component": "holdfast-claims" },
        "firstTimestamp": time,
        "lastTimestamp": time,
        "count": 1,
    })
}
