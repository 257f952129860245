//! MinIO's health endpoints, which every gateway serves.

use std::time::Duration;

use bytes::Bytes;
use holdfast_gateway_protocol::query;
use http::request::Parts;
use http::{Method, Response, StatusCode, header};
use tokio::time::timeout;

use crate::auth::BucketLookup;
use crate::guard::{self, cors};
use crate::http::GatewayShared;
use crate::http::body::ResponseContent;
use crate::http::cross_origin::cross_origin;
use crate::minio::RESERVED_BUCKET;

const HEALTH: &str = "/minio/health/";
/// Probes have short timeouts, and must get a response while the root group is unavailable.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);

/// The response to a health check; `None` if the request is not one.
///
/// A signed request is never a health check. Holdfast recognizes a MinIO remote by its empty response to one, and must
/// not mistake another Holdfast for it.
pub async fn respond(shared: &GatewayShared, parts: &Parts) -> Option<Response<ResponseContent>> {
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

/// The same on the S3 port, where MinIO's default CORS rules apply to it.
pub async fn respond_with_cors(shared: &GatewayShared, parts: &Parts) -> Option<Response<ResponseContent>> {
    let response = respond(shared, parts).await?;
    if shared.minio.is_some() && cors::is_cross_origin(&parts.headers) {
        return Some(Box::pin(cross_origin(shared, parts).allow(shared, response)).await);
    }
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
