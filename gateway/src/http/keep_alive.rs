//! Keeps a client waiting during a long copy or completion as S3 does: with a 200, then spaces, then the result or the
//! error. The metrics and the logs get the status that the error would have had.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use holdfast_cluster::admission::{current_writer, with_writer};
use holdfast_gateway_protocol::error_xml;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::refusal::GuardRefusal;
use holdfast_wire::context;
use http::{HeaderValue, Request, Response, header};
use http_body::Frame;
use http_body_util::StreamBody;
use s3s::{Body, HttpError};
use tokio::time::timeout;

use super::GatewayShared;
use super::completion::Completion;
use super::dispatch::{corrected_document, internal_error, mask_key_existence};
use crate::call::{Call, LateFailure};
use crate::s3s::outcome::Outcome;
use crate::s3s::rules::{self, Exceptions};

/// How long the response head is held back. Clients time out after 30 seconds or more, but an early head lacks the
/// version ID.
const HEAD_DEADLINE: Duration = Duration::from_secs(25);

const SPACE_INTERVAL: Duration = Duration::from_secs(5);

/// Whether clients look for an error in a 200 of this operation.
pub fn applies_to(operation: Operation) -> bool {
    matches!(operation, Operation::CopyObject | Operation::UploadPartCopy | Operation::CompleteMultipartUpload)
}

/// One pass through s3s. If it takes long, the outcome is a response whose body carries on with it.
pub fn pass(
    call: &Arc<Call>,
    request: Request<Body>,
    exceptions: Exceptions,
    completion: &Completion,
) -> BoxFuture<'static, Result<Outcome, HttpError>> {
    let shared = completion.shared.clone();
    let call = call.clone();
    let work = with_writer(current_writer(), work(shared.clone(), call.clone(), request));
    let mut work = context::within(completion.context(), rules::within(exceptions, work)).boxed();

    Box::pin(async move {
        let mut wait = HEAD_DEADLINE;
        loop {
            if let Ok(outcome) = timeout(wait, &mut work).await {
                return outcome;
            }
            // A request that may yet be denied does not get a 200.
            if call.permit().is_ok() {
                break;
            }
            wait = SPACE_INTERVAL;
        }

        let document = async move {
            let outcome = work.await;
            late_document(&shared, &call, outcome).await
        };
        Ok(Outcome::Proxied(after_spaces(document.boxed())))
    })
}

fn work(
    shared: Arc<GatewayShared>,
    call: Arc<Call>,
    request: Request<Body>,
) -> BoxFuture<'static, Result<Outcome, HttpError>> {
    Box::pin(async move { Outcome::of(&call, Box::pin(shared.protocol.call(request))).await })
}

/// The result or the error of a request whose status has been sent.
async fn late_document(shared: &GatewayShared, call: &Call, outcome: Result<Outcome, HttpError>) -> Bytes {
    let mut response = match outcome {
        Ok(Outcome::Local(response) | Outcome::Proxied(response)) => response,
        Err(error) => return late_refusal(shared, call, &internal_error(call, &error)),
    };
    let status = response.status();
    let text = response.body().bytes().unwrap_or_default();
    if status.is_success() {
        return corrected_document(call, &mut response).unwrap_or(text);
    }

    let masked = mask_key_existence(shared, call, &response);
    if let Some(refusal) = masked.await {
        return late_refusal(shared, call, &refusal);
    }
    let code = error_xml::code(&text).unwrap_or_default().to_owned();
    call.notes().late_failure = Some(LateFailure { status, code });
    let elements = [("RequestId", call.id.as_str()), ("HostId", shared.ids.host())];
    error_xml::complete(&text, None, &elements).map_or(text, Bytes::from)
}

fn late_refusal(shared: &GatewayShared, call: &Call, refusal: &GuardRefusal) -> Bytes {
    call.notes().late_failure = Some(LateFailure { status: refusal.status, code: refusal.code.to_owned() });
    refusal.xml(call.head.uri.path(), call.id.as_str(), shared.ids.host())
}

/// A 200 whose body has spaces until `document` is ready.
fn after_spaces(document: BoxFuture<'static, Bytes>) -> Response<Body> {
    let rest = stream::unfold(Some(document), |document| async {
        let mut document = document?;
        Some(match timeout(SPACE_INTERVAL, &mut document).await {
            Err(_) => (Bytes::from_static(b" "), Some(document)),
            Ok(text) => (without_declaration(text), None),
        })
    });
    let declaration = Bytes::from_static(b"<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    let frames = stream::iter([declaration]).chain(rest).map(|bytes| Ok::<_, Infallible>(Frame::data(bytes)));
    let mut response = Response::new(Body::http_body_unsync(StreamBody::new(frames.boxed())));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    response
}

fn without_declaration(document: Bytes) -> Bytes {
    let end =
        document.windows(2).position(|pair| pair == b"?>").filter(|_| document.trim_ascii().starts_with(b"<?xml"));
    document.slice(end.map_or(0, |end| end + 2)..)
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_late_document_follows_the_spaces() {
        let done = Bytes::from_static(b"<?xml version=\"1.0\"?><Done/>");
        let document = tokio::time::sleep(Duration::from_secs(12)).map(|()| done);
        let body = BodyExt::collect(after_spaces(document.boxed()).into_body()).await.unwrap().to_bytes();
        assert_eq!(body, "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n  <Done/>");
    }
}
