//! Runs a request of a paired bucket at another site, after s3s has verified its signature.

use http::Response;

use super::GatewayShared;
use super::body::ResponseContent;
use super::failure::RequestFailure;
use crate::call::Call;
use crate::guard;
use crate::replicate::server;

pub async fn respond(
    shared: &GatewayShared,
    call: &Call,
    body: s3s::Body,
) -> Result<Response<ResponseContent>, RequestFailure> {
    let bucket = guard::bucket(&call.head.parts(), &shared.domains).unwrap_or_default();
    let response = server::respond(shared.replicator.as_ref(), &shared.access, call, &bucket, body).await?;
    Ok(response.map(ResponseContent::Streamed))
}
