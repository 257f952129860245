//! `/v1/remotes`.

use std::sync::Arc;
use std::time::Duration;

use http::Method;

use super::target::{self, TargetSpec};
use super::{RemoteSpec, RemoteView};
use crate::admin::listing::{AFTER, BucketListing, bucket_listing};
use crate::admin::route::{Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError};

/// How long a new target has to say whether it keeps its events.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(3);

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(
            Method::GET,
            "/v1/remotes",
            "remote list",
            "List remotes, without their secrets. Each page has every remote, with some of its buckets",
        )
        .query(&[AFTER])
        .json(list),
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

async fn list(admin: Arc<Admin>, request: RouteRequest) -> Result<BucketListing<RemoteView>, AdminError> {
    // Concatenated pages would repeat each remote.
    if request.query("after").is_none() {
        return Ok(BucketListing::Whole(super::list(&admin).await?));
    }
    bucket_listing(&request, |after| super::page(&admin, after)).await
}
