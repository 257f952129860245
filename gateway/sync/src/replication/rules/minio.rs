//! Replication configurations as `mc replicate` writes and reads them. Pure.
//!
//! MinIO names a destination `arn:minio:replication::TARGET:BUCKET`. Here, `TARGET` stands for a remote. A configuration
//! is stored in the form of S3, which every release reads, with that ARN as its `Role`.

use s3s::dto::{
    ReplicationConfiguration, SourceSelectionCriteria, SseKmsEncryptedObjects, SseKmsEncryptedObjectsStatus,
};
use sha2::{Digest, Sha256};

use super::ARN_PREFIX;

const TARGET_PREFIX: &str = "arn:minio:replication:";

/// The ARN of `bucket` in a remote. It hides the remote's name, which the owners of buckets must not see.
pub fn target_arn(remote: &str, bucket: &str) -> String {
    format!("{TARGET_PREFIX}:{}:{bucket}", hex::encode(&Sha256::digest(remote.as_bytes())[..16]))
}

/// Converts a client's configuration to the stored form, and returns the target ARN if its rules name one. Rules with
/// another target are left as they are, and are then rejected.
pub fn translate(configuration: &mut ReplicationConfiguration) -> Option<String> {
    let mut named = configuration.rules.iter().map(|rule| &rule.destination.bucket);
    let target = named.find(|arn| arn.starts_with(TARGET_PREFIX))?.clone();
    let bucket = target.rsplit(':').next().unwrap_or_default();
    for rule in configuration.rules.iter_mut().filter(|rule| rule.destination.bucket == target) {
        rule.destination.bucket = format!("{ARN_PREFIX}{bucket}");
        // MinIO sends SSE-KMS objects without being asked. `ReplicaModifications` concerns only two-way replication,
        // for which a destination is refused.
        let given = rule.source_selection_criteria.take().and_then(|criteria| criteria.sse_kms_encrypted_objects);
        let status = SseKmsEncryptedObjectsStatus::from_static(SseKmsEncryptedObjectsStatus::ENABLED);
        rule.source_selection_criteria = Some(SourceSelectionCriteria {
            replica_modifications: None,
            sse_kms_encrypted_objects: given.or(Some(SseKmsEncryptedObjects { status })),
        });
    }
    configuration.role.clone_from(&target);
    Some(target)
}

/// Converts a stored configuration to the form in which it was written.
pub fn restore(configuration: &mut ReplicationConfiguration) {
    let Some(bucket) = configuration.role.strip_prefix(TARGET_PREFIX).and_then(|rest| rest.rsplit(':').next()) else {
        return;
    };
    let stored = format!("{ARN_PREFIX}{bucket}");
    if configuration.rules.iter().all(|rule| rule.destination.bucket == stored) {
        let target = std::mem::take(&mut configuration.role);
        configuration.rules.iter_mut().for_each(|rule| rule.destination.bucket.clone_from(&target));
    }
}

/// The ARN by which clients see the destination `bucket` of a stored configuration.
pub fn shown_arn(document: Option<&str>, bucket: &str) -> String {
    let shown = |document: &str| {
        let mut configuration: ReplicationConfiguration =
            holdfast_gateway_protocol::xml::stored::read(document).ok()?;
        restore(&mut configuration);
        Some(configuration.rules.pop()?.destination.bucket)
    };
    document.and_then(shown).unwrap_or_else(|| format!("{ARN_PREFIX}{bucket}"))
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::operation::Operation;
    use holdfast_gateway_protocol::xml::{self, stored};

    use super::super::ReplicationRules;
    use super::*;

    /// A configuration of `mc replicate add` with its default flags, and one rule for each ARN.
    fn received(arns: &[&str]) -> Option<ReplicationConfiguration> {
        let rule = |(priority, arn): (usize, &&str)| {
            format!(
                "<Rule><Status>Enabled</Status><Priority>{priority}</Priority>\
                 <DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>\
                 <DeleteReplication><Status>Enabled</Status></DeleteReplication>\
                 <Destination><Bucket>{arn}</Bucket></Destination><Filter><Prefix></Prefix><And></And><Tag></Tag></Filter>\
                 <SourceSelectionCriteria><ReplicaModifications><Status>Enabled</Status></ReplicaModifications>\
                 </SourceSelectionCriteria></Rule>"
            )
        };
        let rules: String = arns.iter().enumerate().map(rule).collect();
        let sent = format!("<ReplicationConfiguration>{rules}<Role></Role></ReplicationConfiguration>");
        Some(stored::read(&xml::plain(Operation::PutBucketReplication, sent.as_bytes()).ok()?).unwrap())
    }

    #[test]
    fn the_rules_of_mc_are_stored_in_the_form_of_s3_and_shown_with_their_target() {
        let arn = target_arn("west", "copy");
        assert!(!arn.contains("west") && arn.split(':').count() == 6, "{arn}");
        let mut configuration = received(&[&arn, &arn]).unwrap();
        assert_eq!(translate(&mut configuration), Some(arn.clone()));
        let document = stored::write(&configuration).unwrap();
        let rules = ReplicationRules::parse(&document).unwrap();
        assert!(rules.destination() == "copy" && rules.takes_everything() && rules.rules[0].kms_objects);
        assert!(rules.removes_versions("a"));
        assert_eq!(shown_arn(Some(&document), "copy"), arn);
        assert_eq!(shown_arn(Some(&ReplicationRules::everything("copy")), "copy"), "arn:aws:s3:::copy");
    }

    #[test]
    fn a_second_target_is_rejected() {
        let mut configuration = received(&[&target_arn("west", "copy"), &target_arn("north", "copy")]).unwrap();
        translate(&mut configuration);
        assert!(ReplicationRules::parse(&stored::write(&configuration).unwrap()).is_err());
        assert!(received(&["arn:aws:s3:::copy"]).is_none());
    }
}
