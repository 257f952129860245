//! MinIO's health endpoints, which every gateway serves, and the preparation of a request under
//! [MinIO's defaults](crate::minio).

use std::time::Duration;

use bytes::Bytes;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::query;
use http::request::Parts;
use http::{Method, Response, StatusCode, header};
use tokio::time::timeout;

use super::GatewayShared;
use super::body::ResponseContent;
use crate::auth::BucketLookup;
use crate::guard;
use crate::minio::{MinioDefaults, RESERVED_BUCKET};

const HEALTH: &str = "/minio/health/";
/// Probes have short timeouts, and must get a response while the root group is unavailable.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);
/// The longest time for which a request waits for the process to finish starting.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// The response to a health check; `None` if the request is not one.
///
/// A signed request is never a health check. Holdfast recognizes a MinIO remote by its empty response to one, and must
/// not mistake another Holdfast for it.
pub async fn health(shared: &GatewayShared, parts: &Parts) -> Option<Response<ResponseContent>> {
    let probe = parts.uri.path().strip_prefix(HEALTH)?;
    let signed = parts.headers.contains_key(header::AUTHORIZATION)
        || query::pairs(parts.uri.query().unwrap_or_default()).any(|pair| pair.name.ends_with("Signature"));
    if !matches!(probe, "live" | "ready" | "cluster" | "cluster/read")
        || !matches!(parts.method, Method::GET | Method::HEAD)
        || signed
        || Box::pin(names_an_object(shared, parts)).await
    {
        return None;
    }
    // Clients treat `live` as readiness, so it fails until the process has been ready once.
    let healthy = shared.started.is_cancelled()
        && (probe == "live" || !shared.leaving.is_cancelled() && (shared.readiness)().is_ok());
    let mut response = Response::new(ResponseContent::Whole(Bytes::new()));
    *response.status_mut() = if healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    Some(response)
}

/// Whether the path is a key in the bucket that the host names, or in an existing bucket named `minio`.
async fn names_an_object(shared: &GatewayShared, parts: &Parts) -> bool {
    if guard::head::host(parts).is_some_and(|host| matches!(shared.domains.bucket(host), Ok(Some(_)))) {
        return true;
    }
    let Some(buckets) = shared.buckets.as_ref().filter(|_| shared.minio.is_none()) else { return false };
    matches!(timeout(LOOKUP_TIMEOUT, buckets.find(RESERVED_BUCKET)).await, Ok(BucketLookup::Found(_)))
}

/// Ensures that the buckets exist which a client of MinIO would find: those created at startup, and pending ones.
pub async fn prepare(shared: &GatewayShared, minio: &MinioDefaults, parts: &Parts, operation: Operation) {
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
