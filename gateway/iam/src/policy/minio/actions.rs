//! Which of MinIO's actions decide each of Holdfast's. The source is the handlers of MinIO RELEASE.2025-01-20.

use crate::policy::action;
use crate::policy::action::{ActionLevel, FORCE_DELETE_BUCKET};
use crate::policy::pattern::Pattern;
use crate::policy::review::enforced_actions;

/// Actions that MinIO checks for the same requests as S3 does.
const SAME: [&str; 35] = [
    "AbortMultipartUpload",
    "BypassGovernanceRetention",
    "CreateBucket",
    "DeleteBucket",
    "DeleteBucketPolicy",
    "DeleteObject",
    "DeleteObjectTagging",
    "GetBucketLocation",
    "GetBucketNotification",
    "GetBucketObjectLockConfiguration",
    "GetBucketPolicyStatus",
    "GetBucketTagging",
    "GetBucketVersioning",
    "GetEncryptionConfiguration",
    "GetLifecycleConfiguration",
    "GetObjectAttributes",
    "GetObjectLegalHold",
    "GetObjectRetention",
    "GetObjectTagging",
    "GetObjectVersionAttributes",
    "GetReplicationConfiguration",
    "ListBucket",
    "ListBucketMultipartUploads",
    "ListMultipartUploadParts",
    "ListenBucketNotification",
    "PutBucketNotification",
    "PutBucketObjectLockConfiguration",
    "PutBucketTagging",
    "PutBucketVersioning",
    "PutEncryptionConfiguration",
    "PutLifecycleConfiguration",
    "PutObject",
    "PutObjectLegalHold",
    "PutObjectRetention",
    "PutReplicationConfiguration",
];

/// What the resources of a MinIO statement are matched against for an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MinioTarget {
    Bucket,
    Object,
    /// The bucket, although the action is about one of its objects.
    BucketOfObject,
}

/// How a statement covers an action of a service other than S3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// It names the service.
    Named,
    /// With `*` or `NotAction`.
    Wildcard,
}

/// The `Action` or `NotAction` of a MinIO statement.
pub struct Actions {
    patterns: Vec<String>,
    negated: bool,
}

impl Actions {
    /// `negated` for `NotAction`.
    pub fn new(patterns: Vec<String>, negated: bool) -> Self {
        Self { patterns, negated }
    }

    /// Whether the statement applies to one of MinIO's actions, given without `s3:`. Unlike in IAM, case matters.
    pub fn covers(&self, name: &str) -> bool {
        let implied = |pattern: &str| pattern == "s3:GetObjectVersion" && name == "GetObject";
        self.patterns.iter().any(|pattern| matches(pattern, name) || implied(pattern)) != self.negated
    }

    /// Whether the statement decides `action` of Holdfast.
    pub fn decides(&self, action: &str, denies: bool) -> bool {
        deciding(action.trim_start_matches("s3:"), denies).iter().any(|name| self.covers(name))
    }

    /// The actions of Holdfast that the statement lists under their own names, each with its own kind of resource. MinIO
    /// checks other actions for some of them, or ignores them, but a denial has to hold as it is written.
    pub fn named(&self) -> Vec<(&'static str, MinioTarget)> {
        let is_listed = |name: &str| !self.negated && self.patterns.iter().any(|pattern| matches(pattern, name));
        let named = |action: &'static str| {
            let (name, level) = level(action)?;
            let synonyms: &[&str] = match name {
                "PutBucketCORS" => &["DeleteBucketCors"],
                "ReplicateObject" => &["ReplicateDelete", "ReplicateTags"],
                _ => &[],
            };
            let target = match level {
                ActionLevel::Account => return None,
                ActionLevel::Bucket => MinioTarget::Bucket,
                ActionLevel::Object => MinioTarget::Object,
            };
            (is_listed(name) || synonyms.iter().copied().any(is_listed)).then_some((action, target))
        };
        enforced_actions().into_iter().filter_map(named).collect()
    }

    /// The action for a forced delete of a bucket, if the statement lists it. No operation of S3 requires it.
    pub fn force_delete(&self) -> Option<(&'static str, MinioTarget)> {
        let is_listed = !self.negated && self.patterns.iter().any(|pattern| pattern == FORCE_DELETE_BUCKET);
        is_listed.then_some((FORCE_DELETE_BUCKET, MinioTarget::Bucket))
    }

    /// How the statement covers `action` of a service other than S3, if it does.
    pub fn coverage(&self, action: &str) -> Option<Coverage> {
        let (action, patterns) = (action.to_ascii_lowercase(), self.patterns.iter().map(|it| it.to_ascii_lowercase()));
        let matches = |pattern: &String| Pattern::new(pattern, false, true).is_ok_and(|it| it.could_match(&action));
        if self.negated {
            return (!patterns.clone().any(|pattern| matches(&pattern))).then_some(Coverage::Wildcard);
        }
        let service = action.split_inclusive(':').next()?;
        let (own, others): (Vec<_>, Vec<_>) = patterns.partition(|pattern| pattern.starts_with(service));
        // Holdfast's two admin actions include all of MinIO's.
        let is_of_minio = |pattern: &String| service == "admin:" && pattern != "admin:read" && pattern != "admin:write";
        match own.iter().any(|pattern| matches(pattern) || is_of_minio(pattern)) {
            true => Some(Coverage::Named),
            false => others.iter().any(matches).then_some(Coverage::Wildcard),
        }
    }

    /// The listed actions that have no effect in Holdfast, such as those of MinIO's admin API.
    pub fn without_effect(&self) -> impl Iterator<Item = &str> {
        let is_known = |pattern: &str| {
            action::all().any(|(name, _)| matches(pattern, name))
                || pattern.ends_with("BucketCors")
                || pattern == FORCE_DELETE_BUCKET
        };
        self.patterns.iter().map(String::as_str).filter(move |pattern| !self.negated && !is_known(pattern))
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    Pattern::new(pattern, false, true).is_ok_and(|pattern| pattern.could_match(&format!("s3:{name}")))
}

/// The name without `s3:`, and the level, of an action of S3.
fn level(action: &str) -> Option<(&'static str, ActionLevel)> {
    action::all().find(|(name, _)| action.strip_prefix("s3:") == Some(*name))
}

/// Holdfast's actions on buckets and objects.
pub fn all() -> Vec<(&'static str, MinioTarget)> {
    let target = |action: &'static str| {
        let (name, level) = level(action)?;
        match level {
            ActionLevel::Account => None,
            ActionLevel::Bucket => Some((action, MinioTarget::Bucket)),
            ActionLevel::Object if name.ends_with("Acl") => Some((action, MinioTarget::BucketOfObject)),
            ActionLevel::Object => Some((action, MinioTarget::Object)),
        }
    };
    // MinIO uses this name for its own replication, which says nothing about who may write to a standby.
    enforced_actions().into_iter().filter(|action| *action != "s3:ReplicateObject").filter_map(target).collect()
}

/// The MinIO actions of which any one allows, or denies, an action of Holdfast.
fn deciding(name: &str, denies: bool) -> Vec<&str> {
    match name {
        "GetObject" | "GetObjectVersion" => vec!["GetObject"],
        "DeleteObjectVersion" if denies => vec!["DeleteObject", "DeleteObjectVersion"],
        "DeleteObjectVersion" => vec!["DeleteObject"],
        // MinIO lists versions if either is allowed. Letting either deny is stricter, and the only choice that never
        // widens.
        "ListBucketVersions" => vec!["ListBucket", "ListBucketVersions"],
        "GetObjectVersionTagging" => vec!["GetObjectTagging"],
        "PutObjectTagging" | "PutObjectVersionTagging" => vec!["PutObjectTagging"],
        "DeleteObjectVersionTagging" => vec!["DeleteObjectTagging"],
        "GetBucketCORS" => vec!["GetBucketCors"],
        "PutBucketCORS" => vec!["PutBucketCors"],
        _ if SAME.contains(&name) => vec![name],
        // MinIO guards ACLs and the settings that it lacks with the actions of the bucket policy.
        _ if name.starts_with("Get") => vec!["GetBucketPolicy"],
        _ => vec!["PutBucketPolicy"],
    }
}
