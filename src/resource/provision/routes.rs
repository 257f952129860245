//! `/v1/provision`.

use http::Method;

use super::Provision;
use super::apply::{ApplyMode, apply, apply_and_confirm};
use crate::admin::route::{Route, RouteSpec};

pub fn routes() -> Vec<Route> {
    let about = "Create or update everything in a provision file; the request is idempotent";
    vec![
        RouteSpec::new(Method::POST, "/v1/provision", "provision", about)
            .body::<Provision>()
            .json(|admin, request| async move { apply_and_confirm(&admin, &request.body()?).await }),
        RouteSpec::new(Method::POST, "/v1/provision/dry-run", "provision", "List what a provision file would change")
            .body::<Provision>()
            .json(|admin, request| async move { apply(&admin, &request.body()?, ApplyMode::DryRun).await }),
    ]
}
