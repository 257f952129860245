//! Objects that are gone and can be brought back.

use std::sync::Arc;

use futures::FutureExt;
use http::{Method, Response, StatusCode};
use schemars::SchemaGenerator;

use super::AdminContext;
use super::access::{AccessResponse, acted, answer, wish};
use super::route::{ResponseKind, Right, Route, RouteRequest};
use crate::access::provision::ProvisionFileError;
use crate::access::undelete::{DeletedView, LIST_MAX, UndeleteRequest, Undeleted};
use crate::access::{Access, AccessError};
use crate::http::{HttpBody, json};

/// What there is.
pub const ROUTES: &[Route] = &[
    Route {
        method: Method::GET,
        path: "/v1/buckets/{name}/deleted",
        right: Right::Prefix(&["s3:ListBucketVersions"]),
        about: "Objects without versions that were deleted or overwritten and can be brought back",
        command: "undelete",
        query: &[
            ("prefix", "only keys with this prefix"),
            ("limit", "how many; 10000 if left out, which is the most"),
            ("after", "go on behind this key"),
            ("after-version", "and behind this version of it"),
        ],
        body: None,
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<Vec<DeletedView>>),
        handle: |context, ask| deleted(context, ask).boxed(),
    },
    Route {
        method: Method::POST,
        path: "/v1/buckets/{name}/undelete",
        right: Right::Keys(&["s3:GetObjectVersion", "s3:PutObject"]),
        about: "Bring objects back, one by one: says what became of each",
        command: "undelete",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<UndeleteRequest>),
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<Vec<Undeleted>>),
        handle: |c, ask| acted(c, ask, |access, ask| undelete(access, ask).boxed()),
    },
];

async fn deleted(context: Arc<AdminContext>, ask: RouteRequest) -> Response<HttpBody> {
    let prefix = ask.query("prefix").unwrap_or_default();
    let limit = match ask.query("limit").map_or(Ok(LIST_MAX), |text| text.parse().map_err(|_| text)) {
        Ok(limit) => limit,
        Err(value) => {
            return answer(Err(AccessError::File(ProvisionFileError::Value {
                what: "limit".to_owned(),
                value,
                expected: "a whole number",
            })));
        }
    };
    let after = ask.query("after").map(|key| (key, ask.query("after-version").unwrap_or_default()));
    let found = context.access.deleted(ask.parameter(0), &prefix, after, limit).await;
    answer(found.map(|found| json(StatusCode::OK, &found)))
}

async fn undelete(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    let done = access.undelete(ask.parameter(0), &wish::<UndeleteRequest>(&ask)?).await?;
    Ok(json(StatusCode::OK, &done))
}
