//! `/v1/roles`.

use http::Method;

use super::RoleSpec;
use crate::admin::route::{Route, RouteSpec};
use crate::resource::principal::{self, Principal};

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(Method::GET, "/v1/roles", "role list", "List roles")
            .json(|admin, _| async move { Ok(super::list(&admin.identities().await?)) }),
        RouteSpec::new(Method::PUT, "/v1/roles/{name}", "role set", "Create or update a role")
            .body::<RoleSpec>()
            .empty(|admin, request| async move {
                admin.change_identities(|now| super::changes(now, request.parameter(0), &request.body()?)).await
            }),
        RouteSpec::new(Method::DELETE, "/v1/roles/{name}", "role remove", "Delete a role with its sessions and grants")
            .json(
                |admin, request| async move { principal::remove(&admin, Principal::Role(request.parameter(0))).await },
            ),
    ]
}
