//! `/v1/buckets/{name}/lifecycle`.

use http::Method;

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
    ]
}
