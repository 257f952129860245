//! Runs a request that pulls changes or listens for them, after s3s has authenticated and authorized it.
//!
//! Such requests mostly wait, so they exchange their place among the requests in flight for one of a separate limit.

use std::sync::Arc;

use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use http::Response;
use s3s::s3_error;

use super::GatewayShared;
use super::body::{BodyReport, ResponseContent};
use super::completion::Completion;
use super::document::PendingDocument;
use super::failure::RequestFailure;
use crate::call::{Call, CallerIdentity};
use crate::feed::{listen, pull};

pub async fn respond(
    shared: &GatewayShared,
    call: &Arc<Call>,
    body: Option<(PendingDocument, &BodyReport)>,
    completion: &mut Completion,
) -> Result<Response<ResponseContent>, RequestFailure> {
    let unavailable = || s3_error!(NotImplemented, "{} is not implemented", call.operation.name());
    let service = shared.watches.as_ref().ok_or_else(unavailable)?;
    let cursor = match body {
        Some((body, report)) => body.read(&call.head, report).await.map_err(RequestFailure::Refusal)?,
        None => Vec::new(),
    };
    // The visitors of a public bucket must not take every place.
    let anonymous = matches!(call.who(), Some(CallerIdentity::Anonymous));
    if anonymous && shared.watchers.requests() >= shared.limits.max_watchers().div_ceil(2) {
        return Err(RequestFailure::Refusal(GuardRefusal::slow_down(RefusalCause::InFlight)));
    }
    completion.permit = Some(shared.watchers.admit(Some(0)).map_err(RequestFailure::Refusal)?);
    let response = match call.operation {
        Operation::ListenBucketNotification => listen::respond(service, call).await,
        _ => pull::respond(service, call, &cursor).await,
    };
    Ok(response?.map(ResponseContent::Streamed))
}
