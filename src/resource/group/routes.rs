//! `/v1/groups`.

use std::sync::Arc;

use http::Method;

use super::GroupSpec;
use crate::admin::route::{Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError};

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(Method::GET, "/v1/groups", "group list", "List groups")
            .json(|admin, _| async move { Ok(super::list(&admin.identities().await?)) }),
        RouteSpec::new(Method::PUT, "/v1/groups/{name}", "group set", "Create or update a group")
            .body::<GroupSpec>()
            .empty(|admin, request| async move {
                admin.change_identities(|now| super::set(now, request.parameter(0), &request.body()?)).await
            }),
        RouteSpec::new(Method::DELETE, "/v1/groups/{name}", "group remove", "Delete a group").empty(remove),
    ]
}

async fn remove(admin: Arc<Admin>, request: RouteRequest) -> Result<bool, AdminError> {
    admin.change_identities(|now| Ok(super::remove(now, request.parameter(0)))).await
}
