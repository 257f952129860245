//! `/v1/remotes`.

use std::time::Duration;

use http::Method;

use super::RemoteSpec;
use super::target::{self, TargetSpec};
use crate::admin::route::{Route, RouteSpec};

/// How long a new target has to say whether it keeps its events.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(3);

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(Method::GET, "/v1/remotes", "remote list", "List remotes, without their secrets")
            .json(|admin, _| async move { super::list(&admin).await }),
        RouteSpec::new(Method::GET, "/v1/remotes/{name}", "remote show", "Get a remote, without its secrets")
            .json(|admin, request| async move { super::show(&admin, request.parameter(0)).await }),
        RouteSpec::new(
            Method::PUT,
            "/v1/remotes/{name}",
            "remote add",
            "Add or update an S3 store, verifying its credentials",
        )
        .body::<RemoteSpec>()
        .empty(|admin, request| async move {
            if !super::set(&admin, request.parameter(0), &request.body()?, true).await? {
                super::confirm(&admin, request.parameter(0)).await?;
            }
            Ok(())
        }),
        RouteSpec::new(Method::PUT, "/v1/remotes/{name}/target", "remote add", "Add or update a notification target")
            .body::<TargetSpec>()
            .json(|admin, request| async move {
                let (name, spec): (&str, TargetSpec) = (request.parameter(0), request.body()?);
                let (mut added, changed) = target::set(&admin, name, &spec).await?;
                if !changed {
                    super::confirm(&admin, name).await?;
                }
                if let Ok(config) = spec.parse(name) {
                    added.warnings = target::warnings(&admin, name, &config, INSPECT_TIMEOUT).await;
                }
                Ok(added)
            }),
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
