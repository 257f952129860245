//! `/v1/remotes`.

use http::Method;

use super::RemoteSpec;
use crate::admin::route::{Route, RouteSpec};

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(Method::GET, "/v1/remotes", "remote list", "List remotes, without their secrets")
            .json(|admin, _| async move { super::list(&admin).await }),
        RouteSpec::new(
            Method::PUT,
            "/v1/remotes/{name}",
            "remote add",
            "Add or update a remote, verifying its credentials",
        )
        .body::<RemoteSpec>()
        .empty(|admin, request| async move { super::set(&admin, request.parameter(0), &request.body()?, true).await }),
        RouteSpec::new(Method::DELETE, "/v1/remotes/{name}", "remote remove", "Remove a remote that no bucket uses")
            .empty(|admin, request| async move { super::remove(&admin, request.parameter(0)).await }),
        RouteSpec::new(
            Method::POST,
            "/v1/remotes/{name}/check",
            "remote check",
            "Test a remote's credentials and buckets",
        )
        .json(|admin, request| async move { super::check(&admin, request.parameter(0)).await }),
    ]
}
