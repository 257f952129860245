//! `/v1/keys`.

use std::sync::Arc;

use http::Method;

use super::model::{self, CreateKeyRequest, KeySpec};
use crate::admin::route::{Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError};

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(Method::GET, "/v1/keys", "key list", "List access keys, without their secrets")
            .json(|admin, _| async move { Ok(model::list(&admin.identities().await?)) }),
        RouteSpec::new(
            Method::POST,
            "/v1/keys",
            "key create",
            "Create an access key; only this response has its secret",
        )
        .body::<CreateKeyRequest>()
        .json(|admin, request| async move { super::create(&admin, &request.body()?).await }),
        RouteSpec::new(
            Method::PUT,
            "/v1/keys/{access_key}",
            "key set",
            "Update an access key's status, expiry or policy",
        )
        .body::<KeySpec>()
        .empty(|admin, request| async move { super::update(&admin, request.parameter(0), &request.body()?).await }),
        RouteSpec::new(Method::DELETE, "/v1/keys/{access_key}", "key remove", "Delete an access key").empty(remove),
    ]
}

async fn remove(admin: Arc<Admin>, request: RouteRequest) -> Result<bool, AdminError> {
    admin.change_identities(|now| Ok(super::remove(now, request.parameter(0)))).await
}
