//! `/v1/explain`.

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
    ]
}
