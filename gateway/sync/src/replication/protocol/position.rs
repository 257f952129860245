//! The signed headers with which a caller takes part in the comparison of timelines. Release 0.3.0 ignores them.

use holdfast_wire::replication::{Era, TimelinePosition};
use http::{HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};

/// Says that the caller can read the positions in [`Recalled`](super::PartnerResponse::Recalled).
pub const READS_POSITIONS: HeaderName = HeaderName::from_static("x-amz-meta-holdfast-witnessed");

/// Where the primary has read the key of a step. Its sender can read [`Applied`](super::PartnerResponse::Applied).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct StepOrigin {
    /// The era of the bucket, or of the site if the bucket is a member.
    pub era: Era,
    pub position: TimelinePosition,
}

impl StepOrigin {
    pub const HEADER: HeaderName = HeaderName::from_static("x-amz-meta-holdfast-origin");

    pub fn of(headers: &HeaderMap) -> Option<Self> {
        postcard::from_bytes(&hex::decode(headers.get(Self::HEADER)?).ok()?).ok()
    }

    pub fn to_header(self) -> HeaderValue {
        let bytes = postcard::to_vec(&self).expect("a position is always encodable");
        HeaderValue::try_from(hex::encode(bytes)).expect("hexadecimal digits make a header")
    }
}
