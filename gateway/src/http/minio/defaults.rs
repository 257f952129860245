//! Applies [MinIO's defaults](crate::minio) to a request. Without them, each function has no effect.

use std::time::Duration;

use holdfast_gateway_protocol::operation::Operation;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, header};
use tokio::time::timeout;

use crate::auth::BucketLookup;
use crate::guard;
use crate::http::GatewayShared;
use crate::minio::MinioDefaults;

/// The longest time for which a request waits for the process to finish starting.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Marks the response to a request without `Origin` as depending on it. Otherwise a browser that has cached an image
/// would reuse it, without CORS headers, for a script's request.
pub fn vary_by_origin(shared: &GatewayShared, headers: &mut HeaderMap) {
    if shared.minio.is_some() {
        headers.append(header::VARY, HeaderValue::from_static("Origin"));
    }
}

/// Ensures that the buckets exist which a client of MinIO would find: those created at startup, and pending ones.
pub async fn ensure_buckets(shared: &GatewayShared, parts: &Parts, operation: Operation) {
    if let Some(minio) = &shared.minio {
        // Boxed, so that other gateways do not carry this large future.
        Box::pin(create_pending(shared, minio, parts, operation)).await;
    }
}

async fn create_pending(shared: &GatewayShared, minio: &MinioDefaults, parts: &Parts, operation: Operation) {
    if !shared.started.is_cancelled() {
        // After the timeout, the request itself reports what is unavailable.
        let _ = timeout(START_TIMEOUT, shared.stop.run_until_cancelled(shared.started.cancelled())).await;
    }
    if operation == Operation::ListBuckets {
        minio.pending.create(None).await;
    } else if let (Some(buckets), Some(name)) = (&shared.buckets, guard::bucket(parts, &shared.domains))
        && matches!(buckets.find(&name).await, BucketLookup::Missing)
    {
        minio.pending.create(Some(&name)).await;
    }
}
