//! The rules of a replication configuration, which select what is sent to an ordinary S3 bucket. A standby gets
//! everything, whatever they say. Pure.
//!
//! See "Replication configuration file elements" in the S3 user guide.

mod document;
pub mod minio;

use holdfast_gateway_protocol::error_xml::escape;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::feed::{Change, ChangeKind};
use holdfast_wire::object::Object;
use holdfast_wire::replication::ReplicationLink;
use s3s::xml::{Deserialize, Deserializer};
use s3s::{S3Result, s3_error};

/// What precedes a bucket's name in its ARN.
const ARN_PREFIX: &str = "arn:aws:s3:::";

/// A valid configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationRules {
    destination: String,
    /// All rules, in descending order of priority.
    rules: Vec<SelectionRule>,
}

/// One rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelectionRule {
    enabled: bool,
    prefix: String,
    /// An object must have all of these.
    tags: Vec<(String, String)>,
    /// `None` in a rule of the first schema version, which has no such element.
    delete_markers: Option<bool>,
    /// MinIO's `DeleteReplication`.
    delete_versions: bool,
    existing_objects: bool,
    /// The storage class of the copies; `None` keeps that of each object.
    pub storage_class: Option<String>,
    /// Whether SSE-KMS objects are sent.
    kms_objects: bool,
    /// The destination's key for their copies; `None` keeps the key ID of each object.
    pub replica_key: Option<String>,
}

impl ReplicationRules {
    /// Parses and validates a configuration, with the errors that S3 returns.
    pub fn parse(xml: &str) -> S3Result<Self> {
        let configuration = Deserialize::deserialize(&mut Deserializer::new(xml.as_bytes()));
        document::rules(configuration.map_err(|_| s3_error!(MalformedXML))?)
    }

    /// Returns `None` if the bucket has no stored configuration.
    pub fn of(bucket: &Bucket) -> S3Result<Option<Self>> {
        bucket.document(Document::Replication).map(Self::parse).transpose()
    }

    /// The configuration that selects all objects, including existing and SSE-KMS ones, and delete markers.
    pub fn everything(destination: &str) -> String {
        let mut arn = ARN_PREFIX.to_owned();
        escape(&mut arn, destination);
        format!(
            "<ReplicationConfiguration><Role></Role><Rule><ID>everything</ID><Priority>1</Priority>\
             <Status>Enabled</Status><Filter><Prefix></Prefix></Filter>\
             <DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>\
             <ExistingObjectReplication><Status>Enabled</Status></ExistingObjectReplication>\
             <SourceSelectionCriteria><SseKmsEncryptedObjects><Status>Enabled</Status></SseKmsEncryptedObjects>\
             </SourceSelectionCriteria>\
             <Destination><Bucket>{arn}</Bucket></Destination></Rule></ReplicationConfiguration>"
        )
    }

    /// The name of the destination bucket.
    pub fn destination(&self) -> &str {
        &self.destination
    }

    /// Whether the configuration asks for nothing that differs from what a standby gets.
    pub fn takes_everything(&self) -> bool {
        self.rules.iter().all(|rule| {
            rule.enabled
                && rule.prefix.is_empty()
                && rule.tags.is_empty()
                && rule.delete_markers != Some(false)
                && rule.existing_objects
                && rule.replica_key.is_none()
                && rule.storage_class.as_ref().is_none_or(|class| class == "STANDARD")
        })
    }

    /// Whether an ordinary destination gets a copy of every object.
    pub fn leaves_nothing_out(&self) -> bool {
        let sends_all = |rule: &SelectionRule| rule.existing_objects && rule.kms_objects;
        let mut enabled = self.rules.iter().filter(|rule| rule.enabled);
        enabled.clone().all(sends_all) && enabled.any(|rule| rule.prefix.is_empty() && rule.tags.is_empty())
    }

    /// Whether any rule sends deletes, or removals of versions.
    pub fn sends_deletes(&self) -> bool {
        self.rules.iter().any(|rule| rule.enabled && (rule.delete_markers == Some(true) || rule.delete_versions))
    }

    /// Whether a change may concern an ordinary destination, judging by its kind and key alone.
    pub fn may_take(&self, change: &Change) -> bool {
        let key = change.key.as_str();
        match change.kind {
            ChangeKind::Expired | ChangeKind::ExpiredCovered | ChangeKind::AclChanged => false,
            ChangeKind::Covered => self.deletes(key),
            ChangeKind::Removed if change.version.is_none() => self.deletes(key),
            // The removal of a version may make an older one current.
            ChangeKind::Removed
            | ChangeKind::Put
            | ChangeKind::Copied
            | ChangeKind::Completed
            | ChangeKind::Tagged
            | ChangeKind::Untagged
            | ChangeKind::RetentionChanged
            | ChangeKind::LegalHoldChanged
            | ChangeKind::Differs
            | ChangeKind::Damaged => self.with_prefix_of(key).next().is_some(),
        }
    }

    /// Whether an object with this key and time is selected, provided that it has the right tags.
    pub fn may_take_key(&self, key: &str, modified_ms: u64, link: &ReplicationLink) -> bool {
        self.with_prefix_of(key).any(|rule| rule.reaches_back_to(modified_ms, link))
    }

    /// The rule of the highest priority whose filter matches.
    pub fn rule_for(&self, key: &str, tags: &[(String, String)]) -> Option<&SelectionRule> {
        self.with_prefix_of(key).find(|rule| rule.tags.iter().all(|tag| tags.contains(tag)))
    }

    /// Whether a client's delete of this key is sent. A delete marker has no tags.
    pub fn deletes(&self, key: &str) -> bool {
        self.rule_for(key, &[]).is_some_and(|rule| rule.delete_markers == Some(true))
    }

    /// Whether a client's removal of a version of this key is sent. That version's tags are no longer known, so every
    /// rule that could have been the matching one must say so.
    pub fn removes_versions(&self, key: &str) -> bool {
        let last = self.with_prefix_of(key).position(|rule| rule.tags.is_empty());
        let mut possible = self.with_prefix_of(key).take(last.map_or(usize::MAX, |at| at + 1)).peekable();
        possible.peek().is_some() && possible.all(|rule| rule.delete_versions)
    }

    fn with_prefix_of(&self, key: &str) -> impl Iterator<Item = &SelectionRule> {
        self.rules.iter().filter(move |rule| rule.enabled && key.starts_with(&rule.prefix))
    }
}

impl SelectionRule {
    /// Whether the rule leaves an object out because it is encrypted with SSE-KMS.
    pub fn skips(&self, object: &Object) -> bool {
        !self.kms_objects && object.detail.seal.as_ref().is_some_and(|seal| seal.by.kms().is_some())
    }

    /// Whether the rule applies to an object that was written at this time.
    pub fn reaches_back_to(&self, modified_ms: u64, link: &ReplicationLink) -> bool {
        self.existing_objects || modified_ms >= link.since_ms
    }
}

#[cfg(test)]
pub mod tests;
