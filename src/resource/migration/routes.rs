//! `/v1/buckets/{name}/move`. Requests return at once; clients poll for the progress.

use http::Method;

use super::{AbortMigrationRequest, FinishMigrationRequest, StartMigrationRequest, settings};
use crate::admin::route::{Route, RouteSpec};

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(
            Method::GET,
            "/v1/buckets/{name}/move",
            "migrate status",
            "Get a migration's progress and report",
        )
        .json(|admin, request| async move { super::show(&admin, request.parameter(0)).await }),
        RouteSpec::new(Method::POST, "/v1/buckets/{name}/move", "migrate", "Start migrating a bucket from a remote")
            .body::<StartMigrationRequest>()
            .json(|admin, request| async move { super::start(&admin, request.parameter(0), &request.body()?).await }),
        RouteSpec::new(
            Method::POST,
            "/v1/buckets/{name}/move/finish",
            "migrate finish",
            "Compare source and target again, and complete the migration if nothing is missing",
        )
        .body::<FinishMigrationRequest>()
        .json(|admin, request| async move { super::finish(&admin, request.parameter(0), &request.body()?).await }),
        RouteSpec::new(Method::POST, "/v1/buckets/{name}/move/abort", "migrate abort", "Abort a migration")
            .body::<AbortMigrationRequest>()
            .json(|admin, request| async move { super::abort(&admin, request.parameter(0), &request.body()?).await }),
        RouteSpec::new(Method::GET, "/v1/remotes/{name}/buckets", "migrate", "List the buckets in a remote")
            .json(|admin, request| async move { settings::source_buckets(&admin, request.parameter(0)).await }),
        RouteSpec::new(
            Method::GET,
            "/v1/remotes/{name}/buckets/{bucket}/settings",
            "migrate",
            "Get the settings that a migration would copy from a bucket in a remote",
        )
        .json(|admin, request| async move { settings::show(&admin, request.parameter(0), request.parameter(1)).await }),
    ]
}
