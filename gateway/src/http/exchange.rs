//! Handles one request: request ID, guard, [dispatch](super::dispatch), and the headers of the connection.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use holdfast_cluster::admission::with_writer;
use holdfast_gateway_protocol::document_limits::BodyLimit;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_wire::seam::scheduler;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Version, header};
use http_body::Body as _;
use hyper::body::Incoming;

use super::body::{BodyProgress, BodyReport, RequestBody, ResponseBody, ResponseContent};
use super::completion::Completion;
use super::cross_origin::{cross_origin, preflight};
use super::dispatch::dispatch;
use super::failure::refuse;
use super::{GatewayShared, READY_PATH, host_style, minio, writer};
use crate::auth::slashes;
use crate::call::{Call, CallerIdentity, SignedHead};
use crate::front::admission::RequestAdmission;
use crate::front::body::LimitedBody;
use crate::front::{Client, Handler, close_delimited};
use crate::guard::hoisted::{self, HoistedHeaders, PlaceholderChecksum};
use crate::guard::{self, InspectedRequest, cors, document, dropped, head, version_2};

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
    let incoming = incoming.filter(|body| !body.is_end_stream());
    let empty = incoming.is_none();

    // These two describe this hop, so they are read before any header is restored.
    let chunked = parts.headers.contains_key(header::TRANSFER_ENCODING);
    let expects_continue = parts.headers.contains_key(header::EXPECT);
    head::fold(&mut parts.headers);
    dropped::restore(&mut parts, !empty);
    if shared.root.alias().is_some() {
        slashes::replace(&mut parts, &shared.root);
    }
    let mut completion = Completion::new(shared.clone(), &client, &parts);
    let http1 = parts.version <= Version::HTTP_11;

    let mut report = None;
    let is_upload = parts.version == Version::HTTP_11 && matches!(parts.method, Method::PUT | Method::POST);
    let answer = if parts.uri.path() == READY_PATH && matches!(parts.method, Method::GET | Method::HEAD) {
        completion.operation = Operation::Health;
        ready(&shared)
    } else if let Some(answer) = minio::health::respond_with_cors(&shared, &parts).await {
        completion.operation = Operation::Health;
        answer
    } else if parts.method == Method::OPTIONS {
        completion.operation = Operation::Preflight;
        Box::pin(preflight(&shared, &parts, &completion)).await
    } else if let Some(destination) = minio::admin::destination(&shared, &parts).await {
        Box::pin(destination.answer(&client, Request::from_parts(parts, incoming), &completion)).await
    } else {
        let cross_origin = cors::is_cross_origin(&parts.headers).then(|| cross_origin(&shared, &parts));
        let checked = inspect(&shared, &mut parts, &mut completion).and_then(|(inspected, lifted)| {
            let operation = inspected.operation;
            let claim = match empty {
                true => document::nothing(operation, &parts.headers).map(|()| None)?,
                false => document::claim(operation, &parts.headers)?,
            };
            Ok((inspected, lifted, claim))
        });
        let mut answer = match checked {
            Ok((InspectedRequest { operation, extension, .. }, lifted, claim)) => {
                let max_bytes = (!operation.streams()).then(|| BodyLimit::of(operation).bytes);
                let length = incoming.as_ref().map_or(0, |body| max_length(body, max_bytes));
                let admission = Arc::new(RequestAdmission::new(client.clone(), operation, &parts.method, length));
                completion.admission = Some(admission.clone());

                let mut call = Call::new(completion.id, operation, completion.origin, SignedHead::of(&parts));
                (call.lifted, call.extension) = (lifted, extension);
                call.entrance = Some(admission.clone());
                let call = completion.call.insert(Arc::new(call)).clone();
                let upload = incoming.map(|incoming| {
                    let announced = least_length(&incoming, &parts.headers);
                    let body = LimitedBody::new(incoming, client.clone(), Some(admission.clone()), max_bytes);
                    let body = body.announcing(announced);
                    let (upload, body_report) = RequestBody::new(body, max_bytes, claim);
                    report = Some(body_report);
                    upload
                });

                let handled = {
                    let handler = pin!(async {
                        minio::defaults::wait_for_start(&shared).await;
                        dispatch(&shared, &client, &call, parts, upload, &mut completion, report.as_ref()).await
                    });
                    with_writer(writer::of(&shared, &call, &admission), admission.run(handler)).await
                };
                // A body that no handler has taken must not outlive the handler.
                drop(call.take_payload());
                let mut answer = handled.unwrap_or_else(|refusal| {
                    shared.metrics.refused(refusal.cause);
                    refuse(&refusal, &completion)
                });
                admission.delay_refusal(answer.status()).await;
                if host_style::has_symptom(&answer, &completion) {
                    answer = Box::pin(host_style::explain(answer, &call.head.headers, &completion)).await;
                }
                answer
            }
            Err(refusal) => {
                shared.metrics.refused(refusal.cause);
                let mut answer = refuse(&refusal, &completion);
                if host_style::has_symptom(&answer, &completion) {
                    answer = Box::pin(host_style::explain(answer, &parts.headers, &completion)).await;
                }
                answer
            }
        };
        match cross_origin {
            Some(cross_origin) => Box::pin(cross_origin.allow(&shared, answer)).await,
            None => {
                minio::defaults::vary_by_origin(&shared, answer.headers_mut());
                answer
            }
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
fn inspect(
    shared: &GatewayShared,
    parts: &mut Parts,
    completion: &mut Completion,
) -> Result<(InspectedRequest, HoistedHeaders), GuardRefusal> {
    // Even a refusal has to be in the format of STS or IAM.
    if let Some(operation) = guard::query_operation(parts, &shared.domains) {
        completion.operation = operation;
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
    version_2::admit(parts, shared.version_2, shared.clock.as_ref())?;
    let placeholder = PlaceholderChecksum::find(parts);
    let lifted = hoisted::lift(parts)?;
    let inspected = guard::inspect(parts, &shared.domains, &shared.limits)?;
    if let Some(placeholder) = placeholder {
        placeholder.remove(parts, inspected.operation);
    }
    completion.operation = inspected.operation.counted();
    head::hide_form(parts, inspected.operation);
    Ok((inspected, lifted))
}

/// The most that a body can have, in bytes. Over HTTP/2, a body needs no header that announces it.
fn max_length(body: &Incoming, max_bytes: Option<usize>) -> u64 {
    body.size_hint().exact().or(max_bytes.map(|bytes| bytes as u64)).unwrap_or(u64::MAX)
}

/// The least that a body has, in bytes. Over TLS, the AWS SDKs announce only the length without their framing.
fn least_length(body: &Incoming, headers: &HeaderMap) -> u64 {
    let decoded = || headers.get("x-amz-decoded-content-length")?.to_str().ok()?.parse().ok();
    body.size_hint().exact().or_else(decoded).unwrap_or(0)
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
