//! Handles one request: request ID, admission, guard, s3s, and corrections to the response.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use holdfast_gateway_protocol::document_limits::BodyLimit;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_gateway_protocol::{error_xml, xml};
use holdfast_wire::context;
use holdfast_wire::seam::scheduler;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, Version, header};
use http_body::Body as _;
use hyper::body::Incoming;

use super::body::{BodyProgress, BodyReport, RequestBody, ResponseBody, ResponseContent};
use super::completion::Completion;
use super::cross_origin::{cross_origin, preflight};
use super::document::PendingDocument;
use super::failure::{RequestFailure, explained, refuse};
use super::last_chunk::LastChunk;
use super::{GatewayShared, READY_PATH, listing_metadata, minio, minio_admin, partner, watch};
use crate::auth::slashes;
use crate::call::{Call, CallerIdentity, SignedHead};
use crate::form::FormRejection;
use crate::front::body::LimitedBody;
use crate::front::{Client, Handler, Sender, close_delimited};
use crate::guard;
use crate::guard::hoisted::{self, HoistedHeaders};
use crate::guard::version_2::{self, PresignedV2};
use crate::guard::{cors, document, head};
use crate::s3::{ProxiedResponse, ResponseDocument, ResponseStatus};
use crate::s3s::{reads, route, rules};

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
const HOST_ID: HeaderName = HeaderName::from_static("x-amz-id-2");
const BUCKET_REGION: HeaderName = HeaderName::from_static("x-amz-bucket-region");
const CLOSE: HeaderValue = HeaderValue::from_static("close");
const RETRY_AFTER_SOON: HeaderValue = HeaderValue::from_static("1");

impl Handler for GatewayShared {
    type Body = ResponseBody;

    fn answer(
        self: Arc<Self>,
        client: Client,
        request: Request<Incoming>,
    ) -> impl Future<Output = Result<Response<ResponseBody>, Infallible>> + Send + 'static {
        answer(self, client, request.map(Some))
    }
}

/// Handles one request. A request without a body comes from within the process. Never fails: errors become responses.
pub async fn answer(
    shared: Arc<GatewayShared>,
    client: Client,
    request: Request<Option<Incoming>>,
) -> Result<Response<ResponseBody>, Infallible> {
    // The request before this one may have moved a large body.
    scheduler::light();
    let (mut parts, incoming) = request.into_parts();
    head::fold(&mut parts.headers);
    if shared.root.alias().is_some() {
        slashes::replace(&mut parts, &shared.root);
    }
    let mut completion = Completion::new(shared.clone(), &client, &parts);
    let chunked = parts.headers.contains_key(header::TRANSFER_ENCODING);
    let http1 = parts.version <= Version::HTTP_11;

    let mut report = None;
    let incoming = incoming.filter(|body| !body.is_end_stream());
    let empty = incoming.is_none();
    let expects_continue = parts.headers.contains_key(header::EXPECT);
    let is_upload = parts.version == Version::HTTP_11 && matches!(parts.method, Method::PUT | Method::POST);
    let answer = if parts.uri.path() == READY_PATH && matches!(parts.method, Method::GET | Method::HEAD) {
        completion.operation = Operation::Health;
        ready(&shared)
    } else if let Some(answer) = minio::health(&shared, &parts).await {
        completion.operation = Operation::Health;
        match shared.minio.is_some() && cors::is_cross_origin(&parts.headers) {
            true => Box::pin(cross_origin(&shared, &parts).allow(&shared, answer)).await,
            false => answer,
        }
    } else if parts.method == Method::OPTIONS {
        completion.operation = Operation::Preflight;
        Box::pin(preflight(&shared, &parts, &completion)).await
    } else if let Some(destination) = minio_admin::destination(&shared, &parts).await {
        Box::pin(destination.answer(&client, Request::from_parts(parts, incoming), &completion)).await
    } else {
        let cross_origin = cors::is_cross_origin(&parts.headers).then(|| cross_origin(&shared, &parts));
        let admitted = admit(&shared, &client, &mut parts, &mut completion).await.and_then(|(operation, lifted)| {
            let claim = match empty {
                true => document::nothing(operation, &parts.headers).map(|()| None)?,
                false => document::claim(operation, &parts.headers)?,
            };
            Ok((operation, lifted, claim))
        });
        let mut answer = match admitted {
            Ok((operation, lifted, claim)) => {
                let mut call = Call::new(completion.id, operation, completion.origin, SignedHead::of(&parts));
                call.lifted = lifted;
                let call = completion.call.insert(Arc::new(call)).clone();
                let upload = incoming.map(|incoming| {
                    let max_bytes = (!operation.streams()).then(|| BodyLimit::of(operation).bytes);
                    let body = LimitedBody::new(incoming, client.clone(), Sender::CallerOf(call.clone()), max_bytes);
                    let (upload, told) = RequestBody::new(body, max_bytes, claim, LastChunk::of(&parts.headers));
                    report = Some(told);
                    upload
                });
                dispatch(&shared, &call, parts, upload, &mut completion, report.as_ref()).await
            }
            Err(refusal) => {
                shared.metrics.refused(refusal.cause);
                refuse(&refusal, &completion)
            }
        };
        match cross_origin {
            Some(cross_origin) => cross_origin.allow(&shared, answer).await,
            // Otherwise a browser that has cached an image would reuse it, without CORS headers, for a script's request.
            None if shared.minio.is_some() => {
                answer.headers_mut().append(header::VARY, HeaderValue::from_static("Origin"));
                answer
            }
            None => answer,
        }
    };

    let mut response = finish(answer, &mut completion);
    // hyper sends `100 Continue` when a body is first read, which never happens if there is no body.
    let uncalled = expects_continue && !report.as_ref().is_some_and(BodyReport::was_requested);
    let unread = !empty && report.is_none_or(|report| report.progress() != BodyProgress::Ended);
    if http1 && unread {
        client.pulse.leave_unread();
    }
    // A chunked body may also have had a Content-Length, which hyper drops. Closing the connection prevents request
    // smuggling, however a proxy interprets such a request. Also, if botocore gets a final status while it waits for
    // `100 Continue`, it misses the next status on the same connection and hangs.
    if http1 && (unread || chunked || uncalled || shared.leaving.is_cancelled()) {
        response.headers_mut().insert(header::CONNECTION, CLOSE);
    }
    let mut response = response.map(|content| ResponseBody::new(content, completion));
    // A response that is still being produced keeps its chunks, which let the client detect truncation.
    if is_upload && uncalled && response.body().size_hint().exact().is_some() {
        response.body_mut().hide_length();
        close_delimited::apply(&mut response, &client.pulse);
    }
    Ok(response)
}

/// Completes a response that a frontend produced without S3, as if it were the response to `parts` on the S3 port.
pub async fn respond(
    shared: &Arc<GatewayShared>,
    client: &Client,
    parts: &Parts,
    response: Response<Bytes>,
) -> Response<ResponseBody> {
    let mut completion = Completion::new(shared.clone(), client, parts);
    completion.operation = match parts.method {
        Method::GET => Operation::GetObject,
        Method::HEAD => Operation::HeadObject,
        _ => Operation::Unknown,
    };
    let mut answer = response.map(ResponseContent::Whole);
    answer.extensions_mut().insert(CallerIdentity::Anonymous);
    if cors::is_cross_origin(&parts.headers) {
        answer = cross_origin(shared, parts).allow(shared, answer).await;
    }
    let mut response = finish(answer, &mut completion);
    if parts.version <= Version::HTTP_11 && shared.leaving.is_cancelled() {
        response.headers_mut().insert(header::CONNECTION, CLOSE);
    }
    response.map(|content| ResponseBody::new(content, completion))
}

fn ready(shared: &GatewayShared) -> Response<ResponseContent> {
    let state = if shared.leaving.is_cancelled() { Err("stopping".to_owned()) } else { (shared.readiness)() };
    let (status, text) = match state {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    };
    let mut response = Response::new(ResponseContent::Whole(text.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response
}

/// Performs all checks that precede s3s.
async fn admit(
    shared: &GatewayShared,
    client: &Client,
    parts: &mut Parts,
    completion: &mut Completion,
) -> Result<(Operation, HoistedHeaders), GuardRefusal> {
    // Even a refusal has to be in the format of STS.
    if guard::is_token_request(parts, &shared.domains) {
        completion.operation = Operation::SecurityToken;
    }
    if shared.closed.load(Ordering::SeqCst) {
        let message = "The node is simulating a crash that was injected through the fault API.";
        return Err(GuardRefusal::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "ServiceUnavailable",
            message,
            RefusalCause::Fault,
        ));
    }
    if shared.minio.is_some() {
        version_2::admit(parts)?;
    }
    let lifted = hoisted::lift(parts)?;
    let inspected = guard::inspect(parts, &shared.domains, &shared.limits)?;
    completion.operation = inspected.operation.counted();
    head::hide_form(parts, inspected.operation);
    completion.permit = Some(client.admit(head::length(&parts.headers)).await?);
    if let Some(defaults) = &shared.minio {
        Box::pin(minio::prepare(shared, defaults, parts, inspected.operation)).await;
    }
    Ok((inspected.operation, lifted))
}

async fn dispatch(
    shared: &GatewayShared,
    call: &Arc<Call>,
    mut parts: Parts,
    upload: Option<RequestBody>,
    completion: &mut Completion,
    report: Option<&BodyReport>,
) -> Response<ResponseContent> {
    let (held, body) = match upload {
        None => (None, s3s::Body::empty()),
        Some(upload) if call.operation.has_document() => {
            let (held, body) = PendingDocument::new(upload);
            (Some(held), body)
        }
        Some(upload) => (None, s3s::Body::http_body(upload)),
    };
    parts.extensions.insert(call.clone());
    let body = match check_form_upload(shared, call, &mut parts, body).await {
        Ok(body) => body,
        Err(answer) => return explained(answer, call, completion, report),
    };
    let meant =
        if report.is_none() { reads::meant(call.operation, &parts.headers) } else { reads::HeaderOverrides::new() };
    let whose = completion.context();
    let mut called = {
        let exceptions = rules::Exceptions {
            lifted: call.lifted.clone(),
            streams: route::hands_back_body(call),
            any_region: shared.minio.as_ref().is_some_and(|minio| minio.accepts_any_region(call.operation)),
            version_2: parts.extensions.get::<PresignedV2>().is_some(),
        };
        // The future is kilobytes in size, and each wrapper would copy it.
        let called = std::pin::pin!(shared.protocol.call(Request::from_parts(parts, body)));
        context::within(whose, rules::within(exceptions, called)).await
    };
    if call.operation.watches() && call.permit().is_ok() {
        let responded = Box::pin(watch::respond(shared, call, held.zip(report), completion)).await;
        return responded.unwrap_or_else(|failure| explained(failure, call, completion, report));
    }
    if call.operation == Operation::Replicate
        && call.is_admitted()
        && let Ok(response) = &mut called
    {
        let responded =
            context::within(whose, Box::pin(partner::respond(shared, call, std::mem::take(response.body_mut())))).await;
        return responded.unwrap_or_else(|failure| explained(failure, call, completion, report));
    }
    // The parts that s3s cannot parse are covered by the signature, so it has to verify the signature first.
    let legible = match called.as_mut().ok().and_then(|response| route::second_pass(call, response)) {
        Some(request) => Ok(Some(request)),
        None if call.is_admitted() => legible(call, meant, held.zip(report)).await,
        None => Ok(None),
    };
    match legible {
        Ok(Some(mut again)) => {
            again.extensions_mut().insert(call.clone());
            called = context::within(whose, Box::pin(shared.protocol.call(again))).await;
        }
        Ok(None) => {}
        Err(refusal) => return explained(RequestFailure::Refusal(refusal), call, completion, report),
    }
    let mut response = match called {
        Ok(response) => response,
        Err(error) => {
            tracing::error!(id = %completion.id, %error, "s3s failed to produce a response; returning InternalError");
            let message = "We encountered an internal error. Please try again.";
            let cause = RefusalCause::Head;
            return refuse(
                &GuardRefusal::new(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", message, cause),
                completion,
            );
        }
    };
    if let Some(mut proxied) = response.extensions_mut().remove::<ProxiedResponse>().and_then(ProxiedResponse::take) {
        shared.access.redact(call, proxied.headers_mut()).await;
        return match proxied.body().bytes().filter(|_| listing_metadata::is_requested(call)) {
            Some(listing) => Box::pin(with_metadata(shared, call, proxied, listing, completion)).await,
            None => proxied.map(ResponseContent::Streamed),
        };
    }
    let status = response.status();
    if !status.is_client_error() && !status.is_server_error() {
        shared.access.redact(call, response.headers_mut()).await;
        let chosen = response.extensions().get::<ResponseStatus>().copied();
        let document = response.extensions_mut().remove::<ResponseDocument>();
        // A buffered XML body that is not an object was written by s3s.
        let written = || {
            let text = response.body().bytes().filter(|text| text.starts_with(b"<?xml"));
            text.filter(|_| call.operation != Operation::GetObject)
        };
        let document = document.map(|ResponseDocument(document)| document);
        let document = document.or_else(|| written().map(|text| xml::writing::finished(&text)));
        if let Some(listing) = document.as_ref().filter(|_| listing_metadata::is_requested(call)) {
            return Box::pin(with_metadata(shared, call, response, listing.clone(), completion)).await;
        }
        let mut response = response.map(ResponseContent::Streamed);
        if let Some(document) = document {
            response.headers_mut().remove(header::CONTENT_LENGTH);
            *response.body_mut() = ResponseContent::Whole(document);
        }
        if let Some(ResponseStatus(status)) = chosen {
            *response.status_mut() = status;
        }
        return response;
    }
    let failure = match Box::pin(mask_key_existence(shared, call, &response)).await {
        Some(refusal) => return refuse(&refusal, completion),
        None => RequestFailure::Error(Box::new(response)),
    };
    explained(failure, call, completion, report)
}

/// Responds with a listing whose entries include their metadata.
async fn with_metadata(
    shared: &GatewayShared,
    call: &Call,
    mut response: Response<s3s::Body>,
    listing: Bytes,
    completion: &Completion,
) -> Response<ResponseContent> {
    let Some(buckets) = &shared.buckets else {
        return refuse(&GuardRefusal::not_implemented(RefusalCause::Query), completion);
    };
    response.headers_mut().remove(header::CONTENT_LENGTH);
    match listing_metadata::add(&shared.access, &**buckets, call, listing).await {
        Ok(listing) => response.map(|_| ResponseContent::Whole(listing)),
        Err(_) => refuse(&GuardRefusal::slow_down(RefusalCause::Query), completion),
    }
}

/// The replacement for an error that would reveal which keys exist to a caller who may not list the bucket.
fn mask_key_existence<'a>(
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
            Err(_) => Some(GuardRefusal::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "SlowDown",
                "Please try again.",
                RefusalCause::Credentials,
            )),
        }
    }
}

/// Rewrites an admitted request so that s3s can parse it; `None` if no rewrite is needed.
async fn legible(
    call: &Call,
    meant: reads::HeaderOverrides,
    document: Option<(PendingDocument, &BodyReport)>,
) -> Result<Option<Request<s3s::Body>>, GuardRefusal> {
    let asked = document.filter(|(held, _)| held.is_asked_for());
    if asked.is_none() && meant.is_empty() {
        return Ok(None);
    }
    let mut request = call.head.unsigned();
    let headers = request.headers_mut();
    for (name, value) in meant {
        match value {
            Some(value) => headers.insert(name, value),
            None => headers.remove(name),
        };
    }
    let Some((held, report)) = asked else { return Ok(Some(request.map(|()| s3s::Body::empty()))) };
    let document = call.read_document(xml::plain(call.operation, &held.read(&call.head, report).await?)?);
    headers.insert(header::CONTENT_LENGTH, document.len().into());
    Ok(Some(request.map(|()| s3s::Body::from(document.to_owned()))))
}

/// Checks a form upload and returns the rewritten body for s3s.
async fn check_form_upload(
    shared: &GatewayShared,
    call: &Call,
    parts: &mut Parts,
    body: s3s::Body,
) -> Result<s3s::Body, RequestFailure> {
    if call.operation != Operation::PostObject {
        return Ok(body);
    }
    let bucket = guard::bucket(parts, &shared.domains).unwrap_or_default();
    // Boxed, because only forms need the large future.
    match Box::pin(shared.forms.admit(call, &bucket, parts, body)).await {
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

/// Adds the headers that every response has.
fn finish(mut response: Response<ResponseContent>, completion: &mut Completion) -> Response<ResponseContent> {
    completion.answered(&mut response);
    let status = response.status();
    let busy = status == StatusCode::SERVICE_UNAVAILABLE;
    let headers = response.headers_mut();
    headers.insert(REQUEST_ID, completion.id.header());
    headers.insert(HOST_ID, completion.shared.ids.host_header());
    // Clients send an unsigned request, or one signed for a guessed region, and take the correct region from this
    // header.
    if matches!(status, StatusCode::FORBIDDEN | StatusCode::BAD_REQUEST) {
        headers.insert(BUCKET_REGION, completion.shared.region.clone());
    }
    if busy && !headers.contains_key(header::RETRY_AFTER) {
        headers.insert(header::RETRY_AFTER, RETRY_AFTER_SOON);
    }
    response
}
