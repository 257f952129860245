//! Inspects an ordinary S3 bucket without changing it: as a destination, and key by key for a pass.

use holdfast_gateway_protocol::body::Intake;
use holdfast_gateway_protocol::checksum::claim::ChecksumClaim;
use holdfast_gateway_store::remote::RemoteObjects;
use holdfast_gateway_store::remote::request::OutgoingRequest;
use holdfast_gateway_store::{ObjectHead, ObjectStore, RemoteRequestError, ServerEncryption, StoreError, transfer};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::ObjectKey;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{Difference, ReplicationLink};
use http::Method;
use s3s::S3ErrorCode;

use super::can_store;
use super::drift::AttributeDrift;
use super::mark::{self, CopyRelation};
use super::source::ViewedVersion;
use crate::replication::rules::ReplicationRules;
use crate::replication::{ReplicationError, Replicator};

/// How the destination's current object of a key compares with the local one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreComparison {
    /// The key has no current object that a rule selects.
    NotWanted,
    /// A rule selects the object, but not SSE-KMS objects.
    Skipped,
    Equal,
    /// The copy is equal but for this header, which the destination does not store.
    Lacks(String),
    Missing(Difference),
    /// The text says what differs.
    Differs(Difference, &'static str),
}

impl Replicator {
    /// Refuses a destination that is missing, is out of reach, or is itself replicated.
    pub(in crate::replication) async fn check_store(&self, at: &RemoteBucket) -> Result<(), ReplicationError> {
        let destination = self.destination_objects(at).await?;
        // Without the permission to list, S3 would not say that a key is absent either.
        destination.store.text(&first_key(at)).await?;
        match replicates(&destination).await? {
            true => Err(ReplicationError::Unsendable("the destination bucket has replication rules of its own")),
            false => Ok(()),
        }
    }

    /// Whether a listing shows that the destination has no current object.
    pub(in crate::replication) async fn is_store_empty(&self, at: &RemoteBucket) -> Result<bool, ReplicationError> {
        let listing = self.destination_objects(at).await?.store.text(&first_key(at)).await?;
        Ok(listing.contains("<IsTruncated>false<") && !listing.contains("<Contents"))
    }

    /// Compares the mark, tags and locks of a key's current object on both sides, and with `read_data` also its bytes.
    pub(in crate::replication) async fn compare_with_store(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        rules: &ReplicationRules,
        key: &ObjectKey,
        read_data: bool,
    ) -> Result<StoreComparison, ReplicationError> {
        let (newest, key) = (self.router().key_view(bucket, key, &[]).await?.newest, key.as_str());
        let selected = newest.filter(|object| {
            let rule = rules.rule_for(key, &object.detail.tags).filter(|_| !object.summary.marker);
            rule.is_some_and(|rule| rule.reaches_back_to(object.summary.modified_ms, link))
        });
        let Some(object) = selected else { return Ok(StoreComparison::NotWanted) };
        if rules.rule_for(key, &object.detail.tags).is_some_and(|rule| rule.skips(&object)) {
            return Ok(StoreComparison::Skipped);
        }
        let difference =
            Difference { version: object.summary.version(), modified_ms: object.summary.modified_ms, damaged: false };
        let (version, destination) =
            (ViewedVersion::new(&self.stores.local, bucket, key, object), self.destination_objects(&link.other).await?);
        let there = if can_store(&destination, key).await? { destination.current(key).await? } else { None };
        let Some(mut there) = there else { return Ok(StoreComparison::Missing(difference)) };
        if mark::relation(self.site_id(bucket)?, &version.head, &there) != CopyRelation::Same {
            return Ok(StoreComparison::Differs(difference, "the destination has another object"));
        }
        if version.head.kms().is_some() && there.kms().is_none() {
            let difference = Difference { damaged: true, ..difference };
            return Ok(StoreComparison::Differs(difference, "the copy is not encrypted with SSE-KMS"));
        }
        if read_data {
            match has_same_data(&version, &destination, &there).await {
                Ok(true) => {}
                Ok(false) => {
                    return Ok(StoreComparison::Differs(
                        Difference { damaged: true, ..difference },
                        "the data differs",
                    ));
                }
                Err(StoreError::Replaced) => {
                    return Ok(StoreComparison::Differs(difference, "the object was replaced during the comparison"));
                }
                Err(error) => return Err(error.into()),
            }
        }
        there.object.detail.tags = match destination.tags(key, None).await {
            Err(error) if error.has_code(&S3ErrorCode::NoSuchKey) => return Ok(StoreComparison::Missing(difference)),
            tags => tags?,
        };
        let drift =
            AttributeDrift::between(&version.head.object.detail, &there.object.detail, self.lock_time_ms(), false);
        let fixed = mark::dropped_header(&version.head, &there).map_or(StoreComparison::Equal, StoreComparison::Lacks);
        Ok(drift.name().map_or(fixed, |what| StoreComparison::Differs(difference, what)))
    }
}

fn first_key(at: &RemoteBucket) -> OutgoingRequest {
    OutgoingRequest::new(Method::GET, &at.bucket, "").with("list-type", "2").with("max-keys", "1")
}

/// Whether the destination reports replication rules. Many stores have none, or do not show them to every access key.
pub(super) async fn replicates(destination: &RemoteObjects) -> Result<bool, RemoteRequestError> {
    let request = OutgoingRequest::new(Method::GET, &destination.bucket, "").with("replication", "");
    match destination.store.text(&request).await {
        Ok(document) => Ok(document.contains("<Rule>")),
        Err(RemoteRequestError::Rejected(error)) if *error.code() != S3ErrorCode::NoSuchBucket => Ok(false),
        Err(error) => Err(error),
    }
}

/// Reads two objects of equal size. Corrupt local data is an error, so that it is never blamed on the copy.
async fn has_same_data(
    version: &ViewedVersion<'_>,
    destination: &RemoteObjects,
    there: &ObjectHead,
) -> Result<bool, StoreError> {
    let (here, range) = (&version.head, there.whole());
    // An SSE-C object cannot be read without its owner's key.
    if range.len == 0 || here.encryption == ServerEncryption::Customer {
        return Ok(true);
    }
    let ours = transfer::read(version, here, here.whole(), None).await?.digest().await?;
    let theirs = Intake::of_source(destination.get(there, range).await?, range.len, ChecksumClaim::NONE);
    Ok(theirs.digest().await?.etag == ours.etag)
}
