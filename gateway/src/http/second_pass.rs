//! The second pass through s3s, for a request that s3s cannot parse as it was sent: one with UTF-8 in a system header,
//! a read with a header in an alternative format, or one with an XML document.
//!
//! The signature covers those parts, so the first pass verifies it. The second gets a rewritten request without one.

use std::sync::Arc;

use holdfast_gateway_protocol::refusal::GuardRefusal;
use holdfast_gateway_protocol::xml;
use http::{Request, header};

use super::body::BodyReport;
use super::document::PendingDocument;
use crate::call::Call;
use crate::s3s::outcome::Outcome;
use crate::s3s::reads::HeaderOverrides;
use crate::s3s::route;

/// The request for the second pass; `None` if the outcome of the `first` is final.
pub async fn request(
    call: &Arc<Call>,
    first: Option<&mut Outcome>,
    overrides: HeaderOverrides,
    document: Option<(PendingDocument, &BodyReport)>,
) -> Result<Option<Request<s3s::Body>>, GuardRefusal> {
    if let Some(Outcome::Local(response)) = first
        && let Some(mut request) = route::second_pass(call, response)
    {
        request.extensions_mut().insert(call.clone());
        return Ok(Some(request));
    }
    let document = document.filter(|(document, _)| document.is_asked_for());
    if !call.is_admitted() || (document.is_none() && overrides.is_empty()) {
        return Ok(None);
    }
    let mut request = call.head.unsigned();
    request.extensions_mut().insert(call.clone());
    let headers = request.headers_mut();
    for (name, value) in overrides {
        match value {
            Some(value) => headers.insert(name, value),
            None => headers.remove(name),
        };
    }
    let Some((document, report)) = document else { return Ok(Some(request.map(|()| s3s::Body::empty()))) };
    let document = call.read_document(xml::plain(call.operation, &Box::pin(document.read(&call.head, report)).await?)?);
    headers.insert(header::CONTENT_LENGTH, document.len().into());
    Ok(Some(request.map(|()| s3s::Body::from(document.to_owned()))))
}
