//! Where a proxied request goes, and why.

use std::sync::Arc;

use holdfast_gateway_store::RegisteredWrite;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::condition::WriteCondition;
use holdfast_wire::id::VersionId;
use holdfast_wire::remote::RemoteBucket;
use s3s::dto::Delete;

use super::copy::CrossStoreCopy;

pub struct RemoteTarget {
    pub bucket: Arc<Bucket>,
    pub at: RemoteBucket,
    pub key: String,
    /// The objects of `DeleteObjects` that the caller may delete.
    pub delete: Option<Delete>,
    pub purpose: RemotePurpose,
    /// Set for a copy whose source is in a different store.
    pub copy: Option<Box<CrossStoreCopy>>,
}

/// What a proxied request means for a migration of its bucket.
pub enum RemotePurpose {
    /// It does not affect a migration.
    Plain,
    /// It changes data that a migration would copy.
    Write(Option<RegisteredWrite>),
    /// It reads a version that has not been ingested yet.
    ReadThrough { source_id: Option<String>, local_id: VersionId },
    /// It completes an upload that began before the cutover.
    Complete(WriteCondition),
}
