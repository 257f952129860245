//! Passes an admitted request to s3s, and turns the outcome into a response.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_gateway_protocol::{error_xml, xml};
use holdfast_wire::context;
use http::request::Parts;
use http::{Request, Response, StatusCode, header};
use http_body::Body as _;

use super::body::{BodyReport, RequestBody, ResponseContent};
use super::completion::Completion;
use super::document::PendingDocument;
use super::failure::{RequestFailure, explained, refuse};
use super::placeholder::PlaceholderBody;
use super::{GatewayShared, keep_alive, minio, partner, second_pass, watch};
use crate::call::{Call, HeldPayload, PayloadKind};
use crate::form::FormRejection;
use crate::front::Client;
use crate::guard;
use crate::guard::version_2::PresignedV2;
use crate::iam;
use crate::region::{self, CLASSIC_REGION};
use crate::s3::{ResponseDocument, ResponseStatus};
use crate::s3s::outcome::Outcome;
use crate::s3s::{reads, route, rules};

/// A request extension: a missing key is 404 if the caller may read that key, even without the right to list the bucket.
/// The website endpoints of S3 answer in this way.
#[derive(Clone, Copy)]
pub struct RevealsAbsence;

pub async fn dispatch(
    shared: &GatewayShared,
    client: &Client,
    call: &Arc<Call>,
    mut parts: Parts,
    upload: Option<RequestBody>,
    completion: &mut Completion,
    report: Option<&BodyReport>,
) -> Response<ResponseContent> {
    let (document, body) = match upload {
        None => (None, s3s::Body::empty()),
        Some(upload) if call.operation.has_document() => {
            let (document, body) = PendingDocument::new(upload);
            (Some(document), body)
        }
        Some(upload) => (None, s3s::Body::http_body(upload)),
    };
    let body = hold_payload(call, body);
    parts.extensions.insert(call.clone());
    let reveals_absence = parts.extensions.get::<RevealsAbsence>().is_some();
    let body = match call.operation {
        Operation::IdentityManagement => {
            Box::pin(iam::hash_body(&mut parts, body)).await.map_err(RequestFailure::Refusal)
        }
        Operation::PostObject => Box::pin(check_form_upload(shared, call, &mut parts, body)).await,
        _ => Ok(body),
    };
    let body = match body {
        Ok(body) => body,
        Err(failure) => return explained(failure, call, completion, report),
    };
    let overrides =
        if report.is_none() { reads::meant(call.operation, &parts.headers) } else { reads::HeaderOverrides::new() };
    let context = completion.context();
    let exceptions = exceptions(shared, call, &parts);
    let may_take_long = keep_alive::applies_to(call.operation);
    let mut outcome = if may_take_long {
        keep_alive::pass(call, Request::from_parts(parts, body), exceptions, completion).await
    } else {
        // The future is kilobytes in size, and each wrapper would copy it.
        let pass = pin!(shared.protocol.call(Request::from_parts(parts, body)));
        context::within(context, rules::within(exceptions, Outcome::of(call, pass))).await
    };
    if call.operation.watches() && call.permit().is_ok() {
        let responded = Box::pin(watch::respond(shared, call, document.zip(report), completion)).await;
        return responded.unwrap_or_else(|failure| explained(failure, call, completion, report));
    }
    if call.operation == Operation::GetBucketReplicationMetrics && call.permit().is_ok() {
        let responded = Box::pin(minio::replication::respond(shared, call)).await;
        return responded.unwrap_or_else(|failure| explained(failure, call, completion, report));
    }
    if call.operation.is_of_partner()
        && call.is_admitted()
        && let Ok(Outcome::Local(response)) = &mut outcome
    {
        let body = std::mem::take(response.body_mut());
        let responded = context::within(context, Box::pin(partner::respond(shared, call, body))).await;
        return responded.unwrap_or_else(|failure| explained(failure, call, completion, report));
    }
    match second_pass::request(call, outcome.as_mut().ok(), overrides, document.zip(report)).await {
        Ok(Some(request)) if may_take_long => {
            outcome = keep_alive::pass(call, request, rules::Exceptions::default(), completion).await;
        }
        Ok(Some(request)) => {
            let pass = Box::pin(shared.protocol.call(request));
            outcome = context::within(context, Outcome::of(call, pass)).await;
        }
        Ok(None) => {}
        Err(refusal) => return explained(RequestFailure::Refusal(refusal), call, completion, report),
    }
    // A copy makes this check itself, before it writes.
    let has_read_standby = call.head.method.is_safe() && call.permit().is_ok() && call.notes().settings.is_some();
    if has_read_standby && !Box::pin(shared.access.rules_have_lasted(call)).await {
        return refuse(&GuardRefusal::slow_down(RefusalCause::Credentials), completion);
    }
    match outcome {
        Ok(Outcome::Local(response)) if response.status().is_client_error() || response.status().is_server_error() => {
            let masked =
                if reveals_absence { None } else { Box::pin(mask_key_existence(shared, call, &response)).await };
            match masked {
                Some(refusal) => refuse(&refusal, completion),
                None => explained(RequestFailure::Error(Box::new(response)), call, completion, report),
            }
        }
        Ok(Outcome::Local(response)) => local_success(shared, call, response, completion).await,
        Ok(Outcome::Proxied(response)) => match call.extension {
            None => Box::pin(proxied(shared, call, response, completion)).await,
            Some(extension) => {
                let served = minio::extension::respond(extension, client, call, response, completion);
                let responded = context::within(context, Box::pin(served)).await;
                responded.unwrap_or_else(|error| explained(error.into(), call, completion, report))
            }
        },
        Err(error) => refuse(&internal_error(call, &error), completion),
    }
}

/// Moves the body of an upload into `call` if it has to be verified or decoded, and returns the body for s3s.
fn hold_payload(call: &Call, body: s3s::Body) -> s3s::Body {
    if !matches!(call.operation, Operation::PutObject | Operation::UploadPart) {
        return body;
    }
    let Some(kind) = PayloadKind::of(&call.head) else { return body };

    let placeholder = PlaceholderBody::new(body.size_hint(), None);
    call.hold_payload(HeldPayload::new(body, kind));
    s3s::Body::http_body(placeholder)
}

/// Logs that s3s has produced no response, and returns the error for the client.
pub(super) fn internal_error(call: &Call, error: &s3s::HttpError) -> GuardRefusal {
    tracing::error!(id = %call.id, %error, "s3s failed to produce a response; returning InternalError");
    let message = "We encountered an internal error. Please try again.";
    GuardRefusal::new(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", message, RefusalCause::Head)
}

fn exceptions(shared: &GatewayShared, call: &Call, parts: &Parts) -> rules::Exceptions {
    rules::Exceptions {
        lifted: call.lifted.clone(),
        streams: route::hands_back_body(call),
        any_region: names_accepted_region(shared, call),
        version_2: parts.extensions.get::<PresignedV2>().is_some(),
        iam: call.operation == Operation::IdentityManagement,
    }
}

/// Whether the region of the signature is accepted even if it is not the cluster's own.
fn names_accepted_region(shared: &GatewayShared, call: &Call) -> bool {
    let is_lookup = region::is_lookup(call.operation);
    let others = &shared.other_regions;
    if others.is_any() || (is_lookup && shared.minio.is_some()) {
        return true;
    }
    // Most requests need not have their signature parsed twice.
    if others.is_empty() && !is_lookup {
        return false;
    }
    call.head.region().is_some_and(|region| others.contains(&region) || (is_lookup && region == CLASSIC_REGION))
}

/// Corrects a local handler's response where s3s differs from S3.
async fn local_success(
    shared: &GatewayShared,
    call: &Call,
    mut response: Response<s3s::Body>,
    completion: &Completion,
) -> Response<ResponseContent> {
    shared.access.redact(call, response.headers_mut()).await;
    let status = response.extensions().get::<ResponseStatus>().copied();
    let document = corrected_document(call, &mut response);
    if let Some(listing) = document.as_ref().filter(|_| minio::listing::is_requested(call)) {
        return Box::pin(minio::listing::respond(shared, call, response, listing.clone(), completion)).await;
    }
    let mut response = response.map(ResponseContent::Streamed);
    if let Some(document) = document {
        response.headers_mut().remove(header::CONTENT_LENGTH);
        *response.body_mut() = ResponseContent::Whole(document);
    }
    if let Some(ResponseStatus(status)) = status {
        *response.status_mut() = status;
    }
    response
}

/// The document of a successful response, as S3 writes it; `None` if the body is not a document.
pub(super) fn corrected_document(call: &Call, response: &mut Response<s3s::Body>) -> Option<Bytes> {
    let document = response.extensions_mut().remove::<ResponseDocument>();
    // A buffered XML body that is not an object was written by s3s.
    let written = || {
        let text = response.body().bytes().filter(|text| text.starts_with(b"<?xml"));
        text.filter(|_| call.operation != Operation::GetObject)
    };
    let document = document.map(|ResponseDocument(document)| document);
    document.or_else(|| written().map(|text| xml::writing::finished(&text)))
}

/// Passes on a remote's response, or one that is [kept alive](keep_alive).
async fn proxied(
    shared: &GatewayShared,
    call: &Call,
    mut response: Response<s3s::Body>,
    completion: &Completion,
) -> Response<ResponseContent> {
    shared.access.redact(call, response.headers_mut()).await;
    match response.body().bytes().filter(|_| minio::listing::is_requested(call)) {
        Some(listing) => Box::pin(minio::listing::respond(shared, call, response, listing, completion)).await,
        None => response.map(ResponseContent::Streamed),
    }
}

/// The replacement for an error that would reveal which keys exist to a caller who may not list the bucket.
pub(super) fn mask_key_existence<'a>(
    shared: &'a GatewayShared,
    call: &'a Call,
    response: &Response<s3s::Body>,
) -> impl Future<Output = Option<GuardRefusal>> + use<'a> {
    let body = response.body().bytes();
    // The response to a HEAD has no code.
    let about_key = matches!(body.as_deref().and_then(error_xml::code), None | Some("NoSuchKey" | "NoSuchVersion"));
    let reveals = response.status() == StatusCode::NOT_FOUND && about_key;
    async move {
        match if reveals { shared.access.may_learn_absence(call).await } else { Ok(true) } {
            Ok(true) => None,
            Ok(false) => Some(GuardRefusal::access_denied("Access Denied", RefusalCause::Credentials)),
            Err(_) => Some(GuardRefusal::slow_down(RefusalCause::Credentials)),
        }
    }
}

/// Checks a form upload and returns the rewritten body for s3s.
async fn check_form_upload(
    shared: &GatewayShared,
    call: &Call,
    parts: &mut Parts,
    body: s3s::Body,
) -> Result<s3s::Body, RequestFailure> {
    let bucket = guard::bucket(parts, &shared.domains).unwrap_or_default();
    match shared.forms.admit(call, &bucket, parts, body).await {
        Ok(body) => Ok(body),
        Err(FormRejection::Refused(refusal)) => Err(RequestFailure::Refusal(refusal)),
        Err(FormRejection::Key(error)) => match error.to_http_response() {
            Ok(response) => Err(RequestFailure::Error(Box::new(response))),
            Err(error) => {
                tracing::error!(id = %call.id, %error, "failed to serialize an error response");
                Err(RequestFailure::Refusal(GuardRefusal::access_denied("Access Denied", RefusalCause::Credentials)))
            }
        },
    }
}
