//! The steps of the access check that concern the tenant of the caller, and that of a bucket's owner.

use std::sync::Arc;

use holdfast_gateway_protocol::error::{slow_down, tenant_bytes_exceeded};
use holdfast_gateway_protocol::operation::Operation;
use holdfast_wire::remote::RemoteBucket;
use s3s::S3Result;

use super::AccessChecker;
use crate::admission::StoredBytes;
use crate::auth::authorize::BucketLookup;
use crate::call::{Call, CallerIdentity};
use crate::minio::PendingBuckets;

impl AccessChecker {
    /// The measurement by which the limits on stored bytes are enforced. The process has to keep it current.
    pub fn stored_bytes(&self) -> &Arc<StoredBytes> {
        &self.stored
    }

    /// Admits the request for its tenant, prepares the rules that decide about it, and identifies its caller by those.
    pub(super) async fn enter<'a>(
        &self,
        call: &'a Call,
        access_key: Option<&str>,
        bucket: &str,
    ) -> S3Result<&'a CallerIdentity> {
        let before = self.keyring.directory();
        let mut who = self.caller(call, access_key).await;
        if let Ok(who) = &who {
            call.enter(before.tenant(who), bucket).await?;
        }
        if let Some(pending) = &self.pending {
            Box::pin(self.create_pending(pending.as_ref(), call.operation, bucket)).await;
        }
        self.prepare_rules(call, access_key, bucket).await?;

        // Each of these steps can wait, and the caller may have lost its key or its rights meanwhile.
        if call.has_waited() || self.keyring.site().is_some() {
            access_key.map_or(Ok(()), |key| self.keyring.check_secret_since(&before, key))?;
            who = Box::pin(self.caller(call, access_key)).await;
        }
        Ok(call.identify(who?))
    }

    /// Creates the buckets that a client of MinIO would find.
    async fn create_pending(&self, pending: &dyn PendingBuckets, operation: Operation, bucket: &str) {
        if operation == Operation::ListBuckets {
            pending.create(None).await;
        } else if let Some(buckets) = self.buckets.as_ref().filter(|_| !bucket.is_empty())
            && matches!(buckets.find(bucket).await, BucketLookup::Missing)
        {
            pending.create(Some(bucket)).await;
        }
    }

    /// Whether [`check_stored_bytes`](Self::check_stored_bytes) applies.
    pub(super) fn may_exceed_stored_bytes(&self, operation: Operation) -> bool {
        let adds_bytes = matches!(
            operation,
            Operation::PutObject
                | Operation::PostObject
                | Operation::UploadPart
                | Operation::CopyObject
                | Operation::UploadPartCopy
        );
        adds_bytes && !self.stored.is_empty()
    }

    /// Refuses a write to a bucket whose owner's tenant has stored as much as it may.
    pub(super) async fn check_stored_bytes(&self, call: &Call, bucket: &str) -> S3Result<()> {
        let Some(buckets) = &self.buckets else { return Ok(()) };
        let bucket = match buckets.find(bucket).await {
            BucketLookup::Found(bucket) if RemoteBucket::needed_by(&bucket).is_none() => bucket,
            BucketLookup::Found(_) | BucketLookup::Missing => return Ok(()),
            BucketLookup::Unknown => return Err(slow_down()),
        };

        let directory = self.keyring.directory();
        let tenant = directory.identities().tenant_of_owner(&bucket.owner);
        match directory.identities().tenant_limits(&tenant).bytes.zip(self.stored.of(&tenant)) {
            Some((limit, stored)) if stored.saturating_add(declared_bytes(call).max(1)) > limit => {
                Err(tenant_bytes_exceeded(limit))
            }
            _ => Ok(()),
        }
    }
}

/// The size of the uploaded object or part. It is zero for forms and copies, whose heads do not show it.
fn declared_bytes(call: &Call) -> u64 {
    if call.operation == Operation::PostObject {
        return 0;
    }
    let number = |name: &str| call.head.headers.get(name)?.to_str().ok()?.parse::<u64>().ok();
    let is_chunked = call.head.payload_hash().is_some_and(|hash| hash.starts_with("STREAMING-"));
    number(if is_chunked { "x-amz-decoded-content-length" } else { "content-length" }).unwrap_or(0)
}
