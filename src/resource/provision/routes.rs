//! `/v1/provision`.

use http::Method;

use super::{Provision, apply};
use crate::admin::route::{Route, RouteSpec};

pub fn routes() -> Vec<Route> {
    let about = "Create or update everything in a provision file; the request is idempotent";
    vec![
        RouteSpec::new(Method::POST, "/v1/provision", "provision", about)
            .body::<Provision>()
            .json(|admin, request| async move { apply::apply(&admin, &request.body()?).await }),
    ]
}
