//! `/v1/buckets/{name}/deleted` and `/v1/buckets/{name}/undelete`.

use std::sync::Arc;

use http::Method;

use super::{DeletedView, LIST_MAX, UndeleteRequest};
use crate::admin::route::{Right, Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError};

pub fn routes() -> Vec<Route> {
    vec![
        RouteSpec::new(
            Method::GET,
            "/v1/buckets/{name}/deleted",
            "undelete",
            "List deleted or overwritten unversioned objects that can still be restored",
        )
        .right(Right::Prefix(&["s3:ListBucketVersions"]))
        .query(&[
            ("prefix", "List only keys with this prefix"),
            ("limit", "Number of entries; the default and maximum is 10000"),
            ("after", "Continue after this key"),
            ("after-version", "With `after`: continue after this version of the key"),
        ])
        .json(deleted),
        RouteSpec::new(Method::POST, "/v1/buckets/{name}/undelete", "undelete", "Restore objects, and report on each")
            .right(Right::Keys(&["s3:GetObjectVersion", "s3:PutObject"]))
            .body::<UndeleteRequest>()
            .json(
                |admin, request| async move { super::undelete(&admin, request.parameter(0), &request.body()?).await },
            ),
    ]
}

async fn deleted(admin: Arc<Admin>, request: RouteRequest) -> Result<Vec<DeletedView>, AdminError> {
    let prefix = request.query("prefix").unwrap_or_default();
    let after = request.query("after").map(|key| (key, request.query("after-version").unwrap_or_default()));
    super::deleted(&admin, request.parameter(0), &prefix, after, request.limit(LIST_MAX)?).await
}
