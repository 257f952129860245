//! `/v1/buckets/{name}/move`. Requests return at once; clients poll for the progress.

use http::Method;

use super::{AbortMigrationRequest, FinishMigrationRequest, StartMigrationRequest};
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
    ]
}
