//! An `ObjectBucketClaim`. Its tenant controls all of it except its identity and its status.

use holdfast_wire::usage::Quota;
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64;

use super::problem::Problem;
use super::quota;

/// The finalizer and the label that all provisioners of this API use.
pub const FINALIZER: &str = "objectbucket.io/finalizer";
pub const LABEL: &str = "bucket-provisioner";
/// The maximum length of the name of a Kubernetes object.
pub const NAME_MAX: usize = 253;

/// Identifies a claim. A later claim of the same name has another UID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimId {
    pub namespace: String,
    pub name: String,
    pub uid: String,
}

impl ClaimId {
    /// Reads `metadata` or an object reference. All three fields are safe in URLs and policies.
    pub fn parse(reference: &Value) -> Option<Self> {
        let field = |name: &str| reference[name].as_str().filter(|text| is_object_name(text)).map(str::to_owned);
        Some(Self { namespace: field("namespace")?, name: field("name")?, uid: field("uid")? })
    }
}

/// The `status.phase` of a claim or a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Pending,
    Bound,
    Released,
    Failed,
}

impl Phase {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Bound => "Bound",
            Self::Released => "Released",
            Self::Failed => "Failed",
        }
    }

    pub fn of(object: &Value) -> Option<Self> {
        let all = [Self::Pending, Self::Bound, Self::Released, Self::Failed];
        all.into_iter().find(|phase| object["status"]["phase"] == phase.as_str())
    }
}

/// The parts of `metadata` that a conditional change needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    pub resource_version: String,
    pub finalizers: Vec<String>,
    pub is_deleting: bool,
}

impl Metadata {
    pub fn of(object: &Value) -> Self {
        let metadata = &object["metadata"];
        let finalizers = metadata["finalizers"].as_array().into_iter().flatten().filter_map(Value::as_str);
        Self {
            resource_version: text(&metadata["resourceVersion"]),
            finalizers: finalizers.map(str::to_owned).collect(),
            is_deleting: metadata["deletionTimestamp"].is_string(),
        }
    }

    pub fn has_finalizer(&self) -> bool {
        self.finalizers.iter().any(|name| name == FINALIZER)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    pub id: ClaimId,
    pub metadata: Metadata,
    /// The value of [`LABEL`].
    pub label: String,
    pub phase: Option<Phase>,
    pub class: String,
    /// `spec.bucketName`. Like the next two fields, it is empty if it is absent.
    pub bucket: String,
    /// `spec.generateBucketName`.
    pub prefix: String,
    /// `spec.objectBucketName`.
    pub record: String,
    /// What `spec.additionalConfig` asks for.
    pub quota: Result<Quota, Problem>,
    /// Changes with every edit that calls for another look, which includes any annotation.
    pub digest: u64,
}

impl Claim {
    /// Accepts any `spec`, because the installed CRD may be another provisioner's.
    pub fn parse(object: &Value) -> Option<Self> {
        let (metadata, spec) = (&object["metadata"], &object["spec"]);
        let edited = [spec, &metadata["annotations"], &metadata["finalizers"], &metadata["deletionTimestamp"]];
        Some(Self {
            id: ClaimId::parse(metadata)?,
            metadata: Metadata::of(object),
            label: text(&metadata["labels"][LABEL]),
            phase: Phase::of(object),
            class: text(&spec["storageClassName"]),
            bucket: text(&spec["bucketName"]),
            prefix: text(&spec["generateBucketName"]),
            record: text(&spec["objectBucketName"]),
            quota: quota::requested(&spec["additionalConfig"]),
            digest: xxh3_64(edited.map(Value::to_string).concat().as_bytes()),
        })
    }

    pub fn is_bound(&self) -> bool {
        self.phase == Some(Phase::Bound)
    }
}

/// A string field, or nothing. A text that is too long for any name is shortened, and is then still too long.
pub fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().chars().take(NAME_MAX + 1).collect()
}

/// Whether `text` has only the characters of a DNS subdomain (RFC 1123), and so is one segment of a path.
pub fn is_object_name(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    text.len() <= NAME_MAX && text.starts_with(is_plain) && text.chars().all(|c| is_plain(c) || c == '-' || c == '.')
}
