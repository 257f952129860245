//! The regions that requests may name besides the cluster's own.

use holdfast_gateway_protocol::operation::Operation;

/// S3's first region. Re-creating a bucket that you own succeeds in it, `GetBucketLocation` returns an empty location
/// for it, and SDKs sign for it until they know a bucket's region.
pub const CLASSIC_REGION: &str = "us-east-1";

/// Whether clients send this operation before they know the region. MinIO's SDKs do not retry it in another.
pub fn is_lookup(operation: Operation) -> bool {
    matches!(operation, Operation::GetBucketLocation | Operation::ListBuckets)
}

/// Further regions that signatures and `LocationConstraint` may name. Responses, events and policies still see the
/// cluster's own region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OtherRegions(pub Vec<String>);

impl OtherRegions {
    /// The entry that stands for every region.
    pub const WILDCARD: &str = "*";

    pub fn any() -> Self {
        Self(vec![Self::WILDCARD.to_owned()])
    }

    pub fn is_any(&self) -> bool {
        self.0.iter().any(|name| name == Self::WILDCARD)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, region: &str) -> bool {
        self.is_any() || self.0.iter().any(|name| name == region)
    }
}
