//! Runs a request that pulls changes or listens for them, after s3s has authenticated and authorized it.
//!
//! Such requests mostly wait, so they exchange their place among the requests in flight for one of a separate limit.

use std::sync::Arc;

use holdfast_gateway_protocol::operation::Operation;
use http::Response;
use s3s::s3_error;

use super::GatewayShared;
use super::body::{BodyReport, ResponseContent};
use super::completion::Completion;
use super::document::PendingDocument;
use super::failure::RequestFailure;
use crate::call::Call;
use crate::feed::{listen, pull};

pub async fn respond(
    shared: &GatewayShared,
    call: &Arc<Call>,
    body: Option<(PendingDocument, &BodyReport)>,
    completion: &Completion,
) -> Result<Response<ResponseContent>, RequestFailure> {
    let unavailable = || s3_error!(NotImplemented, "{} is not implemented", call.operation.name());
    let service = shared.watches.as_ref().ok_or_else(unavailable)?;
    let cursor = match body {
        Some((body, report)) => body.read(&call.head, report).await.map_err(RequestFailure::Refusal)?,
        None => Vec::new(),
    };
    if let Some(admission) = &completion.admission {
        admission.watch(&shared.watchers).map_err(RequestFailure::Refusal)?;
    }
    let response = match call.operation {
        Operation::ListenBucketNotification => listen::respond(service, call).await,
        _ => pull::respond(service, call, &cursor).await,
    };
    Ok(response?.map(ResponseContent::Streamed))
}
