//! `/v1/buckets/{name}/deleted`, `/v1/buckets/{name}/purged` and `/v1/buckets/{name}/undelete`.

use std::sync::Arc;

use http::Method;

use super::{DeletedView, LIST_MAX, RestoreSpan, UndeleteRequest, Undeleted, purged};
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
            ("limit", "Number of entries; the default and maximum is 10000. More may follow a full page"),
            ("after", "Continue after this key"),
            ("after-version", "With `after`: continue after this version of the key"),
        ])
        .json(deleted),
        RouteSpec::new(
            Method::GET,
            "/v1/buckets/{name}/purged",
            "undelete",
            "List the keys that were purged within the undelete window to free disk space",
        )
        .right(Right::Prefix(&["s3:ListBucketVersions"]))
        .query(&[("prefix", "List only keys with this prefix")])
        .json(|admin, request| async move {
            purged::list(&admin, request.parameter(0), &request.query("prefix").unwrap_or_default()).await
        }),
        RouteSpec::new(
            Method::GET,
            "/v1/buckets/{name}/undelete",
            "undelete",
            "Get the start time for a restore that replaces objects",
        )
        .right(Right::Prefix(&["s3:ListBucketVersions"]))
        .json(|admin, request| async move { super::start(&admin, request.parameter(0)).await }),
        RouteSpec::new(Method::POST, "/v1/buckets/{name}/undelete", "undelete", "Restore objects, and report on each")
            .right(Right::Keys(&["s3:GetObjectVersion", "s3:PutObject"]))
            .body::<UndeleteRequest>()
            .query(&[
                ("after", "With a prefix: continue after the key of the previous response's entry with `more`"),
                ("started", "When repeating a request: the start time, after which written keys are left alone"),
                ("step", "With `true`, stop restoring a prefix after a few seconds, and end the response with `more`"),
                ("pending", "With `true`, read all data first. The client then requests `pending` keys again"),
            ])
            .json(undelete),
    ]
}

async fn deleted(admin: Arc<Admin>, request: RouteRequest) -> Result<Vec<DeletedView>, AdminError> {
    let prefix = request.query("prefix").unwrap_or_default();
    let after = request.query("after").map(|key| (key, request.query("after-version")));
    super::deleted(&admin, request.parameter(0), &prefix, after, request.limit(LIST_MAX)?).await
}

async fn undelete(admin: Arc<Admin>, request: RouteRequest) -> Result<Vec<Undeleted>, AdminError> {
    let span = RestoreSpan {
        after: request.query("after"),
        is_step: request.query("step").as_deref() == Some("true"),
        repeats_pending: request.query("pending").as_deref() == Some("true"),
        started: request.query("started"),
    };
    super::undelete(&admin, request.parameter(0), &request.body()?, span).await
}
