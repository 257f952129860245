//! Other S3 stores.

use std::sync::Arc;

use futures::FutureExt;
use http::{Method, StatusCode};
use schemars::SchemaGenerator;

use super::access::{AccessResponse, acted, wish};
use super::route::{ResponseKind, Right, Route, RouteRequest};
use crate::access::Access;
use crate::access::remote::{RemoteCheckView, RemoteSpec, RemoteView};
use crate::http::json;

/// What there is.
pub const ROUTES: &[Route] = &[
    Route {
        method: Method::GET,
        path: "/v1/remotes",
        right: Right::Read,
        about: "All other stores that buckets can be in, without their secrets",
        command: "remote list",
        query: &[],
        body: None,
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<Vec<RemoteView>>),
        handle: |c, ask| acted(c, ask, |access, _| list(access).boxed()),
    },
    Route {
        method: Method::PUT,
        path: "/v1/remotes/{name}",
        right: Right::Write,
        about: "Name another store, or give it a new key, which it must take",
        command: "remote add",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<RemoteSpec>),
        answer: ResponseKind::Nothing,
        handle: |c, ask| acted(c, ask, |access, ask| set(access, ask).boxed()),
    },
    Route {
        method: Method::DELETE,
        path: "/v1/remotes/{name}",
        right: Right::Write,
        about: "Forget another store in which no bucket is",
        command: "remote remove",
        query: &[],
        body: None,
        answer: ResponseKind::Nothing,
        handle: |c, ask| acted(c, ask, |access, ask| remove(access, ask).boxed()),
    },
    Route {
        method: Method::POST,
        path: "/v1/remotes/{name}/check",
        right: Right::Write,
        about: "Ask another store whether it takes our key and has our buckets",
        command: "remote check",
        query: &[],
        body: None,
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<RemoteCheckView>),
        handle: |c, ask| acted(c, ask, |access, ask| check(access, ask).boxed()),
    },
];

async fn list(access: Access) -> AccessResponse {
    Ok(json(StatusCode::OK, &access.show_remotes().await?))
}

async fn set(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    access.set_remote(ask.parameter(0), &wish(&ask)?, true).await?;
    Ok(json(StatusCode::OK, &serde_json::json!({})))
}

async fn remove(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    access.remove_remote(ask.parameter(0)).await?;
    Ok(json(StatusCode::OK, &serde_json::json!({})))
}

async fn check(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    Ok(json(StatusCode::OK, &access.check_remote(ask.parameter(0)).await?))
}
