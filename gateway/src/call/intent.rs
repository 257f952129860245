//! What a request will do, taken from the parsed input of its operation.
//!
//! This is the only source of the actions, resources and condition keys that are authorized. A request to a remote
//! store is built from it as well, so nothing is carried out there that the access check did not see.

use holdfast_gateway_iam::policy::keys::ActionKey;
use holdfast_gateway_protocol::error::BadArgument;
use s3s::dto::{CopySource, Timestamp};
use s3s::{S3Result, s3_error};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Tags as pairs of key and value.
pub type Tags = Vec<(String, String)>;

/// What a request will do.
#[derive(Clone, Debug, Default)]
pub struct Intent {
    /// The bucket or object that the operation is about.
    pub target: ObjectName,
    /// The object that is copied or renamed.
    pub source: Option<ObjectName>,
    /// The id of the multipart upload that gets a part or is completed.
    pub upload: Option<String>,
    /// The parameters that matter for access.
    pub params: Params,
    /// The objects of DeleteObjects, which are authorized one by one.
    pub batch: Vec<Intent>,
}

/// An object, a bucket or the account.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectName {
    /// Empty for the account.
    pub bucket: String,
    /// Empty for the bucket itself.
    pub key: String,
    /// Never an empty string.
    pub version: Option<String>,
}

impl ObjectName {
    /// Names the current version of `key`.
    pub fn new(bucket: &str, key: &str) -> Self {
        Self { bucket: bucket.to_owned(), key: key.to_owned(), version: None }
    }
}

/// The parameters of an operation that decide which actions it needs, and give condition keys their values.
#[derive(Clone, Debug, Default)]
pub struct Params {
    values: Vec<(ActionKey, String)>,
    /// The tags that the object or the new bucket gets.
    pub tags: Tags,
    /// Whether the object gets the tags of its source instead.
    pub inherits_tags: bool,
    /// Whether the request asks to bypass governance retention.
    pub bypass_governance: bool,
    /// Whether a new bucket gets Object Lock.
    pub object_lock: bool,
    /// Whether a write depends on the ETag, size or time of the object.
    pub probes: bool,
    /// Whether this is a part of an upload whose encryption, tags, ACL and lock are unknown, but were authorized when
    /// it began.
    pub checked_at_creation: bool,
}

impl Params {
    /// Sets or clears the value of a condition key. An empty header or form field is the same as none, except that a
    /// listing can have an empty prefix or delimiter.
    pub fn with(mut self, key: ActionKey, value: Option<&str>) -> Self {
        let may_be_empty = matches!(key, ActionKey::Prefix | ActionKey::Delimiter);
        self.values.retain(|(known, _)| *known != key);
        self.values
            .extend(value.filter(|value| may_be_empty || !value.is_empty()).map(|value| (key, value.to_owned())));
        self
    }

    /// The value of a condition key.
    pub fn get(&self, key: ActionKey) -> Option<&str> {
        self.values.iter().find(|(known, _)| *known == key).map(|(_, value)| value.as_str())
    }

    /// Whether the ACL grants access to anybody other than the writer and `bucket_owner`.
    pub fn shares(&self, bucket_owner: Option<&str>) -> bool {
        use ActionKey as K;
        let is_owner = |grantee: &str| {
            let id = grantee.trim().strip_prefix("id=").map(|id| id.trim_matches('"'));
            id.is_some() && id == bucket_owner
        };
        let grants = [K::GrantFullControl, K::GrantRead, K::GrantReadAcp, K::GrantWrite, K::GrantWriteAcp];
        matches!(self.get(K::Acl), Some("public-read" | "public-read-write" | "authenticated-read"))
            || grants.into_iter().filter_map(|grant| self.get(grant)).any(|list| !list.split(',').all(is_owner))
    }
}

/// RFC 3339.
pub fn timestamp(time: Timestamp) -> Option<String> {
    OffsetDateTime::from(time).format(&Rfc3339).ok()
}

/// The object that a copy reads.
pub fn source_name(source: &CopySource) -> S3Result<ObjectName> {
    match source {
        CopySource::Bucket { version_id: Some(id), .. } if id.is_empty() => Err(BadArgument::Version.into()),
        CopySource::Bucket { key, .. } if key.is_empty() => {
            Err(s3_error!(InvalidRequest, "An object key must not be empty"))
        }
        CopySource::Bucket { bucket, key, version_id } => {
            Ok(ObjectName { version: version_id.as_deref().map(str::to_owned), ..ObjectName::new(bucket, key) })
        }
        CopySource::AccessPoint { .. } | CopySource::Outpost { .. } => {
            Err(s3_error!(NotImplemented, "Copying from access points is not implemented"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_to_the_bucket_owner_alone_shares_nothing() {
        let shares = |list| Params::default().with(ActionKey::GrantFullControl, Some(list)).shares(Some("olga"));
        assert!(!shares("id=olga") && !shares(r#"id="olga""#));
        assert!(shares("id=ann") && shares("id=olga, id=ann") && shares("uri=olga"));
    }
}
