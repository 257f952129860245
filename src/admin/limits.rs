//! What buckets hold and may hold, and what goes by itself.

use std::sync::Arc;

use futures::FutureExt;
use http::{Method, Response, StatusCode};
use schemars::SchemaGenerator;

use super::AdminContext;
use super::access::{AccessResponse, acted, answer, wish};
use super::route::{ResponseKind, Right, Route, RouteRequest};
use crate::access::limits::{DueView, LifecycleView, QuotaSpec, QuotaView, UsageView};
use crate::access::provision::ProvisionFileError;
use crate::access::{Access, AccessError};
use crate::http::{HttpBody, json};

/// What is shown of the expiry index if nothing is said.
const LIMIT: u32 = 100;

/// What there is.
pub const ROUTES: &[Route] = &[
    Route {
        method: Method::GET,
        path: "/v1/usage",
        right: Right::Read,
        about: "What every bucket holds",
        command: "bucket usage",
        query: &[],
        body: None,
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<Vec<UsageView>>),
        handle: |context, _| usage(context, None).boxed(),
    },
    Route {
        method: Method::GET,
        path: "/v1/buckets/{name}/usage",
        right: Right::Bucket(&["s3:ListBucket"]),
        about: "What a bucket holds",
        command: "bucket usage",
        query: &[],
        body: None,
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<Vec<UsageView>>),
        handle: |context, ask| usage(context, Some(ask)).boxed(),
    },
    Route {
        method: Method::PUT,
        path: "/v1/buckets/{name}/quota",
        right: Right::Write,
        about: "Set what a bucket may hold, and show it; what is left out stays as it is",
        command: "bucket quota",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<QuotaSpec>),
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<QuotaView>),
        handle: |c, ask| acted(c, ask, |access, ask| quota(access, ask).boxed()),
    },
    Route {
        method: Method::GET,
        path: "/v1/buckets/{name}/lifecycle",
        right: Right::Bucket(&["s3:GetLifecycleConfiguration", "s3:ListBucketVersions"]),
        about: "A bucket's lifecycle rules, and what was done for all rules",
        command: "lifecycle show",
        query: &[],
        body: None,
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<LifecycleView>),
        handle: |context, ask| lifecycle(context, ask).boxed(),
    },
    Route {
        method: Method::GET,
        path: "/v1/buckets/{name}/lifecycle/due",
        right: Right::Bucket(&["s3:GetLifecycleConfiguration", "s3:ListBucketVersions"]),
        about: "What a bucket's lifecycle rules will make go, and when",
        command: "lifecycle dry-run",
        query: &[("limit", "how many, from the first; 100 if left out, at most 10000")],
        body: None,
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<Vec<DueView>>),
        handle: |context, ask| due(context, ask).boxed(),
    },
];

async fn usage(context: Arc<AdminContext>, ask: Option<RouteRequest>) -> Response<HttpBody> {
    let held = context.access.usage(ask.as_ref().map(|ask| ask.parameter(0))).await;
    answer(held.map(|held| json(StatusCode::OK, &held)))
}

async fn quota(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    let (quota, _) = access.set_quota(ask.parameter(0), &wish::<QuotaSpec>(&ask)?).await?;
    Ok(json(StatusCode::OK, &quota))
}

async fn lifecycle(context: Arc<AdminContext>, ask: RouteRequest) -> Response<HttpBody> {
    answer(context.access.lifecycle(ask.parameter(0)).await.map(|found| json(StatusCode::OK, &found)))
}

async fn due(context: Arc<AdminContext>, ask: RouteRequest) -> Response<HttpBody> {
    let limit = match ask.query("limit").map_or(Ok(LIMIT), |text| text.parse().map_err(|_| text)) {
        Ok(limit) => limit,
        Err(value) => {
            return answer(Err(AccessError::File(ProvisionFileError::Value {
                what: "limit".to_owned(),
                value,
                expected: "a whole number",
            })));
        }
    };
    answer(context.access.due(ask.parameter(0), limit).await.map(|due| json(StatusCode::OK, &due)))
}
