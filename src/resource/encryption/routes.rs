//! `/v1/encryption` and `/v1/encryption/rewrap`.

use std::sync::Arc;

use http::{Method, Response};

use super::rewrap::{self, RewrapRequest};
use super::status::StatusQuery;
use crate::admin::route::{Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError, slow_json};
use crate::http::HttpBody;

pub fn routes() -> Vec<Route> {
    let about_status = "Count stored objects by master key, and report which keys are no longer needed";
    let about_rewrap = "Move the next objects to the newest master keys";
    vec![
        RouteSpec::new(Method::GET, "/v1/encryption", "encryption status", about_status)
            .query(&[
                ("bucket", "Count only this bucket, and decide on no key"),
                ("wait", "With `true`, also decide on KMS keys, after waiting until the gateways' caches have expired"),
                ("keys", "With `wait`: further KMS keys to decide on, separated by commas"),
            ])
            .stream(slow_json::CONTENT_TYPE, status),
        RouteSpec::new(Method::POST, "/v1/encryption/rewrap", "encryption rewrap", about_rewrap)
            .body::<RewrapRequest>()
            .json(|admin, request| async move { rewrap::step(&admin, &request.body()?).await }),
    ]
}

async fn status(admin: Arc<Admin>, request: RouteRequest) -> Result<Response<HttpBody>, AdminError> {
    let (bucket, keys) = (request.query("bucket"), request.query("keys").unwrap_or_default());
    let wait = request.query("wait").as_deref() == Some("true");
    let query = StatusQuery::new(&admin, bucket.as_deref(), wait, &keys).await?;
    Ok(slow_json::respond(async move { query.run(&admin).await }))
}
