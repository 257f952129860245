//! `/v1/policies` and `/v1/policy-check`.

use std::sync::Arc;

use holdfast_wire::identity::EntityKind;
use http::Method;

use super::{PolicySpec, PolicyView, document, review};
use crate::admin::listing::{AFTER, bucket_listing};
use crate::admin::route::{Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError};
use crate::resource::identity;

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(Method::GET, "/v1/policies", "policy list", "List policies")
            .json(|admin, _| async move { Ok(super::list(&admin.identities().await?)) }),
        RouteSpec::new(Method::GET, "/v1/policies/{name}", "policy show", "Get a policy").json(show),
        RouteSpec::new(Method::PUT, "/v1/policies/{name}", "policy set", "Create or replace a policy")
            .body::<PolicySpec>()
            .empty(|admin, request| async move {
                admin.change_identities(|now| super::changes(now, request.parameter(0), &request.body()?)).await
            }),
        RouteSpec::new(Method::DELETE, "/v1/policies/{name}", "policy remove", "Delete a policy that is not attached")
            .empty(remove),
        RouteSpec::new(
            Method::GET,
            "/v1/policy-check",
            "policy check",
            "List statements of stored policies that have no effect or whose meaning has changed",
        )
        .query(&[AFTER])
        .json(|admin, request| async move {
            bucket_listing(&request, |after| review::check_page(&admin, after)).await
        }),
        RouteSpec::new(
            Method::POST,
            "/v1/policy-check/accept",
            "policy check",
            "Accept the current findings, so that the cluster status no longer reports them",
        )
        .json(|admin, _| async move { review::accept(&admin).await }),
    ]
}

async fn show(admin: Arc<Admin>, request: RouteRequest) -> Result<PolicyView, AdminError> {
    let name = identity::policy_name(request.parameter(0))?.to_owned();
    match admin.identities().await?.named_policy(&name) {
        Some(text) => Ok(PolicyView { document: document::from_text(text), name }),
        None => Err(AdminError::NoSuch { kind: EntityKind::Policy, name }),
    }
}

async fn remove(admin: Arc<Admin>, request: RouteRequest) -> Result<bool, AdminError> {
    let name = identity::policy_name(request.parameter(0))?;
    admin.change_identities(|now| Ok(super::remove(now, name))).await
}
