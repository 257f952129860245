//! Buckets that move here. Orders are answered at once; the report tells what has become of them.

use std::sync::Arc;

use futures::FutureExt;
use http::{Method, StatusCode};
use schemars::SchemaGenerator;

use super::access::{AccessResponse, acted, wish};
use super::route::{ResponseKind, Right, Route, RouteRequest};
use crate::access::Access;
use crate::access::moving::{AbortMigrationRequest, FinishMigrationRequest, MigrationView, StartMigrationRequest};
use crate::http::json;

/// What there is.
pub const ROUTES: &[Route] = &[
    Route {
        method: Method::GET,
        path: "/v1/buckets/{name}/move",
        right: Right::Read,
        about: "How far the move of a bucket is, and its report",
        command: "migrate status",
        query: &[],
        body: None,
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<MigrationView>),
        handle: |c, ask| acted(c, ask, |access, ask| show(access, ask).boxed()),
    },
    Route {
        method: Method::POST,
        path: "/v1/buckets/{name}/move",
        right: Right::Write,
        about: "Begin to move a bucket here from another store",
        command: "migrate",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<StartMigrationRequest>),
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<MigrationView>),
        handle: |c, ask| acted(c, ask, |access, ask| begin(access, ask).boxed()),
    },
    Route {
        method: Method::POST,
        path: "/v1/buckets/{name}/move/finish",
        right: Right::Write,
        about: "Compare both sides once more, and end the move if nothing is missing",
        command: "migrate finish",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<FinishMigrationRequest>),
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<MigrationView>),
        handle: |c, ask| acted(c, ask, |access, ask| finish(access, ask).boxed()),
    },
    Route {
        method: Method::POST,
        path: "/v1/buckets/{name}/move/abort",
        right: Right::Write,
        about: "Leave the bucket in the other store after all",
        command: "migrate abort",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<AbortMigrationRequest>),
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<MigrationView>),
        handle: |c, ask| acted(c, ask, |access, ask| abort(access, ask).boxed()),
    },
];

async fn show(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    Ok(json(StatusCode::OK, &access.show_move(ask.parameter(0)).await?))
}

async fn begin(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    Ok(json(StatusCode::OK, &access.begin_move(ask.parameter(0), &wish(&ask)?).await?))
}

async fn finish(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    Ok(json(StatusCode::OK, &access.finish_move(ask.parameter(0), &wish(&ask)?).await?))
}

async fn abort(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    Ok(json(StatusCode::OK, &access.abort_move(ask.parameter(0), &wish(&ask)?).await?))
}
