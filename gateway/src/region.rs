//! The regions that requests may name besides the cluster's own.

use holdfast_gateway_protocol::operation::Operation;

/// S3's first region. Re-creating a bucket that you own succeeds in it, `GetBucketLocation` returns an empty location
/// for it, and SDKs sign for it until they know a bucket's region.
pub const CLASSIC_REGION: &str = "us-east-1";

/// Whether clients send this operation before they know the region. MinIO's SDKs do not retry it in another.
pub fn is_lookup(operation: Operation) -> bool {
    matches!(operation, Operation::GetBucketLocation | Operation::ListBuckets)
}
