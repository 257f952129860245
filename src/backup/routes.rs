//! The routes with which `holdfast backup create` reads consistent snapshots of metadata, and the blobs they refer to.

use std::io;
use std::sync::Arc;

use futures::StreamExt;
use holdfast_wire::service::Body;
use http::{HeaderName, Method, Response};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::source;
use crate::admin::route::{Right, Route, RouteRequest, RouteSpec};
use crate::admin::{Admin, AdminError};
use crate::http::{HttpBody, streamed};

/// The response header with the log index of a snapshot.
pub const INDEX: HeaderName = HeaderName::from_static("x-holdfast-index");
const BYTES: &str = "application/octet-stream";
const ATTEMPT: &[(&str, &str)] =
    &[("attempt", "Number of failed attempts: each begins with another member of the group")];

/// A request to suspend the deletion of blobs.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HoldRequest {
    /// The duration, at most 900.
    pub seconds: u32,
}

/// Why a blob could not be read.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct BlobLoss {
    /// `true` if no node can supply or rebuild it, `false` if a node that is down may, and `null` if neither is known.
    pub lost: Option<bool>,
}

pub fn routes() -> Vec<Route> {
    let endpoint = |method, path, about| RouteSpec::new(method, path, "backup create", about).right(Right::Nobody);
    vec![
        endpoint(Method::POST, "/v1/backup/hold", "Suspend the deletion of blobs, so that a backup can fetch them")
            .query(&[(
                "id",
                "Number that identifies the backup: the request replaces its hold, and 0 seconds release it",
            )])
            .body::<HoldRequest>()
            .empty(hold),
        endpoint(
            Method::GET,
            "/v1/backup/groups/{group}",
            "Stream a snapshot of a group's rows, as chunks that start with their length (4 bytes, little-endian)",
        )
        .query(ATTEMPT)
        .stream(BYTES, snapshot),
        endpoint(Method::GET, "/v1/backup/groups/{group}/blobs/{blob}", "Stream a blob, verifying its checksums")
            .query(ATTEMPT)
            .stream(BYTES, blob),
        endpoint(Method::GET, "/v1/backup/groups/{group}/blobs/{blob}/loss", "Find out why a blob could not be read")
            .query(ATTEMPT)
            .json(loss),
    ]
}

async fn hold(admin: Arc<Admin>, request: RouteRequest) -> Result<(), AdminError> {
    // The id is in the query because earlier releases ignore unknown parameters but reject unknown fields.
    let backup = request.query("id").map(|id| id.parse()).transpose();
    let backup = backup.map_err(|_| AdminError::invalid("id must be an unsigned 64-bit number"))?;
    let HoldRequest { seconds } = request.body()?;
    Ok(source::hold_blobs(&admin.cluster, backup, seconds.saturating_mul(1000)).await?)
}

async fn snapshot(admin: Arc<Admin>, request: RouteRequest) -> Result<Response<HttpBody>, AdminError> {
    let (index, body) = source::cut(&admin.cluster, id(&request, 0)?, attempt(&request)?).await?;
    let mut response = bytes(body);
    response.headers_mut().insert(INDEX, index.into());
    Ok(response)
}

async fn blob(admin: Arc<Admin>, request: RouteRequest) -> Result<Response<HttpBody>, AdminError> {
    Ok(bytes(source::blob(&admin.cluster, id(&request, 0)?, id(&request, 1)?, attempt(&request)?).await?))
}

async fn loss(admin: Arc<Admin>, request: RouteRequest) -> Result<BlobLoss, AdminError> {
    let lost = source::blob_loss(&admin.cluster, id(&request, 0)?, id(&request, 1)?, attempt(&request)?).await;
    Ok(BlobLoss { lost })
}

fn attempt(request: &RouteRequest) -> Result<usize, AdminError> {
    let attempt = request.query("attempt").map_or(Ok(0), |attempt| attempt.parse());
    attempt.map_err(|_| AdminError::invalid("attempt must be a whole number"))
}

fn id<T: std::str::FromStr>(request: &RouteRequest, index: usize) -> Result<T, AdminError> {
    request.parameter(index).parse().map_err(|_| AdminError::not_found("no such resource"))
}

fn bytes(body: Body) -> Response<HttpBody> {
    streamed(BYTES, body.stream.map(|chunk| chunk.map_err(io::Error::other)).boxed())
}
