//! `/v1/tenants`, and the usage by tenant and by bucket.

use std::sync::Arc;

use http::Method;

use super::usage::{self, Grouping};
use super::{LimitsSpec, TenantView};
use crate::admin::route::{Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError};

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(Method::GET, "/v1/tenants", "tenant list", "List the tenants that have limits or members")
            .json(|admin, _| async move { Ok(super::list(&admin.identities().await?)) }),
        RouteSpec::new(Method::PUT, "/v1/tenants/{name}/limits", "tenant limit", "Update the limits of a tenant")
            .body::<LimitsSpec>()
            .json(limit),
        RouteSpec::new(Method::GET, "/v1/usage/tenants", "bucket usage", "Get stored bytes and traffic by tenant")
            .json(|admin, _| async move { usage::report(&admin, Grouping::Tenant).await }),
        RouteSpec::new(Method::GET, "/v1/usage/buckets", "bucket usage", "Get stored bytes and traffic by bucket")
            .json(|admin, _| async move { usage::report(&admin, Grouping::Bucket).await }),
    ]
}

async fn limit(admin: Arc<Admin>, request: RouteRequest) -> Result<TenantView, AdminError> {
    let name = request.parameter(0);
    let spec: LimitsSpec = request.body()?;

    admin.change_identities(|now| Ok(Vec::from_iter(super::limit(now, name, &spec)?))).await?;
    Ok(super::view(&admin.identities().await?, name))
}
