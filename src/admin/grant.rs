//! Rights in a bucket without a policy to write.

use std::sync::Arc;

use futures::FutureExt;
use http::{Method, StatusCode};
use schemars::SchemaGenerator;

use super::access::{AccessResponse, acted, wish};
use super::route::{ResponseKind, Right, Route, RouteRequest};
use crate::access::Access;
use crate::access::grant::{GrantRequest, GrantResult, PublishRequest};
use crate::http::json;

/// What there is.
pub const ROUTES: &[Route] = &[
    Route {
        method: Method::POST,
        path: "/v1/buckets/{name}/allow",
        right: Right::Write,
        about: "Let the user of a key read or write a bucket, or no longer",
        command: "bucket allow",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<GrantRequest>),
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<GrantResult>),
        handle: |c, ask| acted(c, ask, |access, ask| allow(access, ask).boxed()),
    },
    Route {
        method: Method::POST,
        path: "/v1/buckets/{name}/publish",
        right: Right::Write,
        about: "Let everybody read objects of a bucket, or no longer",
        command: "bucket publish",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<PublishRequest>),
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<GrantResult>),
        handle: |c, ask| acted(c, ask, |access, ask| publish(access, ask).boxed()),
    },
];

async fn allow(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    Ok(json(StatusCode::OK, &access.grant(ask.parameter(0), &wish(&ask)?).await?))
}

async fn publish(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    Ok(json(StatusCode::OK, &access.publish(ask.parameter(0), &wish(&ask)?).await?))
}
