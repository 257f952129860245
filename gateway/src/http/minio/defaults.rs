//! Applies [MinIO's defaults](crate::minio) to a request. Without them, each function has no effect.

use std::time::Duration;

use http::{HeaderMap, HeaderValue, header};
use tokio::time::timeout;

use crate::http::GatewayShared;

/// The longest time for which a request waits for the process to finish starting.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Marks the response to a request without `Origin` as depending on it. Otherwise a browser that has cached an image
/// would reuse it, without CORS headers, for a script's request.
pub fn vary_by_origin(shared: &GatewayShared, headers: &mut HeaderMap) {
    if shared.minio.is_some() {
        headers.append(header::VARY, HeaderValue::from_static("Origin"));
    }
}

/// Waits for the buckets that are created at startup, which a client of MinIO would find.
pub async fn wait_for_start(shared: &GatewayShared) {
    if shared.minio.is_some() && !shared.started.is_cancelled() {
        // After the timeout, the request itself reports what is unavailable.
        let _ = Box::pin(timeout(START_TIMEOUT, shared.stop.run_until_cancelled(shared.started.cancelled()))).await;
    }
}
