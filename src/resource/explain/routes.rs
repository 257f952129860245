//! `/v1/explain` and `/v1/buckets/{name}/readers`.

use http::Method;

use super::ExplainRequest;
use crate::admin::route::{Right, Route, RouteSpec};

pub fn routes() -> Vec<Route> {
    let about = "Check whether an access key may perform an action, and which statement decides";
    vec![
        RouteSpec::new(Method::POST, "/v1/explain", "explain", about)
            .right(Right::Read)
            .body::<ExplainRequest>()
            .json(|admin, request| async move { super::explain(&admin, &request.body()?).await }),
        RouteSpec::new(
            Method::GET,
            "/v1/buckets/{name}/readers",
            "bucket readers",
            "List who can read a bucket, and why",
        )
        .json(|admin, request| async move { super::readers::readers(&admin, request.parameter(0)).await }),
    ]
}
