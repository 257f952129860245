//! `/v1/buckets/{name}/lifecycle` and `/v1/lifecycle`.

use http::Method;

use super::pause::{self, PAUSE_PATH, RESUME_PATH, overdue};
use crate::admin::route::{Right, Route, RouteSpec};

const RIGHT: Right = Right::Bucket(&["s3:GetLifecycleConfiguration", "s3:ListBucketVersions"]);
const DEFAULT_LIMIT: u32 = 100;

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(
            Method::GET,
            "/v1/buckets/{name}/lifecycle",
            "lifecycle show",
            "Get a bucket's lifecycle rules, and expiration statistics for all buckets",
        )
        .right(RIGHT)
        .json(|admin, request| async move { super::show(&admin, request.parameter(0)).await }),
        RouteSpec::new(
            Method::GET,
            "/v1/buckets/{name}/lifecycle/due",
            "lifecycle dry-run",
            "List what a bucket's lifecycle rules will expire, earliest first",
        )
        .right(RIGHT)
        .query(&[("limit", "Number of entries: 100 by default, and at most 10000")])
        .json(|admin, request| async move {
            super::due(&admin, request.parameter(0), request.limit(DEFAULT_LIMIT)?).await
        }),
        RouteSpec::new(
            Method::POST,
            PAUSE_PATH,
            "lifecycle pause",
            "Pause lifecycle expiry, history trimming and purges, and respond when every shard has stopped them",
        )
        .json(|admin, _| async move { pause::pause(&admin).await }),
        RouteSpec::new(Method::GET, RESUME_PATH, "lifecycle resume", "Count what the end of the pause would remove")
            .json(|admin, _| async move { overdue::preview(&admin).await }),
        // Resuming erases histories, which no S3 key may be able to do.
        RouteSpec::new(Method::POST, RESUME_PATH, "lifecycle resume", "End the pause, which removes what is overdue")
            .right(Right::Nobody)
            .json(|admin, _| async move { pause::resume(&admin).await }),
    ]
}
