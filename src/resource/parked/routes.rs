//! `/v1/buckets/{name}/parked`.
//!
//! The errors quote the responses of targets, which bucket owners must not see. The routes therefore need the admin
//! permissions, and not those of the bucket.

use std::sync::Arc;

use http::Method;

use super::{LIST_DEFAULT, ParkedList, ParkedSelection};
use crate::admin::route::{Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError};

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(Method::GET, "/v1/buckets/{name}/parked", "parked", "List parked events with their last errors")
            .query(&[
                ("target", "List only the events for this target, or the changes of `@replication`"),
                ("key", "List only the events of this key"),
                ("limit", "Number of events; the default is 100 and the maximum is 1000"),
            ])
            .json(list),
        RouteSpec::new(Method::POST, "/v1/buckets/{name}/parked/retry", "parked", "Retry parked events now")
            .body::<ParkedSelection>()
            .empty(|admin, request| async move { super::retry(&admin, request.parameter(0), &request.body()?).await }),
        RouteSpec::new(Method::POST, "/v1/buckets/{name}/parked/drop", "parked", "Drop parked events, leaving a gap")
            .body::<ParkedSelection>()
            .json(|admin, request| async move { super::discard(&admin, request.parameter(0), &request.body()?).await }),
    ]
}

async fn list(admin: Arc<Admin>, request: RouteRequest) -> Result<ParkedList, AdminError> {
    let selection = ParkedSelection { target: request.query("target"), key: request.query("key") };
    super::list(&admin, request.parameter(0), &selection, request.limit(LIST_DEFAULT)?).await
}
