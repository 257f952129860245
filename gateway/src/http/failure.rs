//! Responses to failed requests: selects the most accurate error and completes the error document.

use std::borrow::Cow;

use bytes::Bytes;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_gateway_protocol::xml::writing::finished;
use holdfast_gateway_protocol::{error_xml, wording, xml};
use http::{HeaderValue, Method, Response, StatusCode, header};

use super::body::{BodyProgress, BodyReport, ResponseContent};
use super::completion::{Completion, ErrorCode};
use super::details::{ErrorDetails, S3sError};
use crate::call::{Call, SignedHead};
use crate::guard::head;
use crate::query_api::QueryApi;

const XML: HeaderValue = HeaderValue::from_static("application/xml");

/// Why a request failed.
pub enum RequestFailure {
    /// The gateway rejected it.
    Refusal(GuardRefusal),
    /// s3s returned an error response.
    Error(Box<Response<s3s::Body>>),
}

impl From<s3s::S3Error> for RequestFailure {
    fn from(error: s3s::S3Error) -> Self {
        match error.to_http_response() {
            Ok(response) => Self::Error(Box::new(response)),
            Err(error) => {
                tracing::error!(%error, "failed to serialize an error response; returning SlowDown");
                Self::Refusal(GuardRefusal::slow_down(RefusalCause::Query))
            }
        }
    }
}

/// Builds the response to a failed request.
pub fn explained(
    failure: RequestFailure,
    call: &Call,
    completion: &Completion,
    report: Option<&BodyReport>,
) -> Response<ResponseContent> {
    let status = match &failure {
        RequestFailure::Refusal(refusal) => refusal.status,
        RequestFailure::Error(response) => response.status(),
    };
    let refusal = match (report.and_then(|report| client_body_error(status, report, &call.head)), failure) {
        (Some(blamed), _) => blamed,
        (None, RequestFailure::Refusal(refusal)) => refusal,
        (None, RequestFailure::Error(response)) => return complete(*response, call, completion, report),
    };
    completion.shared.metrics.refused(refusal.cause);
    refuse(&refusal, completion)
}

/// A problem with the client's body explains a failure better than the handler's resulting error.
pub fn client_body_error(status: StatusCode, report: &BodyReport, head: &SignedHead) -> Option<GuardRefusal> {
    let bad = |code, message: Cow<'static, str>| {
        Some(GuardRefusal::new(StatusCode::BAD_REQUEST, code, message, RefusalCause::BrokenBody))
    };
    match report.progress() {
        BodyProgress::Ended
            if status.is_server_error()
                && let Some(mismatch) = report.mismatch() =>
        {
            bad("BadDigest", mismatch.to_string().into())
        }
        BodyProgress::TooSlow => Some(GuardRefusal::request_timeout(RefusalCause::SlowBody)),
        BodyProgress::TooLarge => Some(head::document_too_large(report.max_bytes())),
        BodyProgress::Broken if status.is_server_error() => bad(
            "IncompleteBody",
            "You did not provide the number of bytes specified by the Content-Length HTTP header.".into(),
        ),
        BodyProgress::Ended if status == StatusCode::INTERNAL_SERVER_ERROR => {
            let declared = head.payload_hash().filter(|hash| hash.len() == 64)?;
            let differs = report.document_hash().is_some_and(|hash| !hash.eq_ignore_ascii_case(declared));
            let message = "The provided 'x-amz-content-sha256' header does not match what was computed.";
            if differs { bad("XAmzContentSHA256Mismatch", message.into()) } else { None }
        }
        BodyProgress::Broken | BodyProgress::Unread | BodyProgress::Ended => None,
    }
}

/// Completes the error document that s3s wrote.
fn complete(
    response: Response<s3s::Body>,
    call: &Call,
    completion: &Completion,
    report: Option<&BodyReport>,
) -> Response<ResponseContent> {
    let (mut parts, body) = response.into_parts();
    let Some(text) = body.bytes().filter(|text| error_xml::is_error(text)) else {
        return Response::from_parts(parts, ResponseContent::Streamed(body));
    };
    if let Some(api) = QueryApi::of(call.operation) {
        let code = error_xml::code(&text).unwrap_or_default();
        let xml = api.error_document(code, &xml::error_message(&text), completion.id.as_str());
        parts.extensions.insert(ErrorCode(code.to_owned().into()));
        parts.headers.remove(header::CONTENT_LENGTH);
        return Response::from_parts(parts, ResponseContent::Whole(xml.into()));
    }
    let host = completion.shared.ids.host();
    let mut elements =
        vec![("Resource", completion.uri.path()), ("RequestId", completion.id.as_str()), ("HostId", host)];
    let shared = &completion.shared;
    let failed = S3sError {
        text: &text,
        code: error_xml::code(&text).unwrap_or_default(),
        argument: call.notes().argument,
        answer: &parts.headers,
        head: &call.head,
        domains: &shared.domains,
        region: shared.region.to_str().unwrap_or_default(),
    };
    let ErrorDetails { message, elements: details } =
        failed.details(|| report.and_then(BodyReport::document), shared.clock.unix_millis());
    let message =
        message.or_else(|| wording::reworded(failed.code, &xml::error_message(&text), shared.minio.is_some()));
    elements.extend(details.iter().map(|(name, value)| (*name, value.as_str())));
    parts.extensions.insert(ErrorCode(failed.code.to_owned().into()));
    let Some(xml) = error_xml::complete(&text, message.as_deref(), &elements) else {
        return Response::from_parts(parts, ResponseContent::Streamed(body));
    };
    parts.headers.remove(header::CONTENT_LENGTH);
    parts.headers.insert(header::CONTENT_TYPE, XML);
    Response::from_parts(parts, ResponseContent::Whole(finished(xml.as_bytes())))
}

/// Builds the response to a request that the gateway rejected.
pub fn refuse(refusal: &GuardRefusal, completion: &Completion) -> Response<ResponseContent> {
    let xml = match completion.method {
        Method::HEAD => Bytes::new(),
        _ if let Some(api) = QueryApi::of(completion.operation) => {
            api.error_document(refusal.code, &refusal.message, completion.id.as_str()).into()
        }
        _ => refusal.xml(completion.uri.path(), completion.id.as_str(), completion.shared.ids.host()),
    };
    let mut response = Response::new(ResponseContent::Whole(xml));
    *response.status_mut() = refusal.status;
    response.extensions_mut().insert(ErrorCode(refusal.code.into()));
    response.headers_mut().insert(header::CONTENT_TYPE, XML);
    if refusal.status == StatusCode::METHOD_NOT_ALLOWED {
        let allowed = HeaderValue::from_static("GET, HEAD, PUT, POST, DELETE, OPTIONS");
        response.headers_mut().insert(header::ALLOW, allowed);
    }
    response
}
