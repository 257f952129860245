//! XML request bodies. s3s first authenticates and authorizes the request. When it then asks for the body, the document
//! is read here, verified against the headers, and passed to s3s in a form that it cannot misread.
//!
//! ```text
//!  head ─▶ s3s: signature, access ─▶ "the body?" ─▶ read here ─▶ plain ─▶ s3s: the operation
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_gateway_protocol::refusal::GuardRefusal;
use http::{StatusCode, header};
use http_body::Body;
use http_body_util::BodyExt;

use super::body::{BodyReport, RequestBody};
use super::failure::client_body_error;
use super::placeholder::PlaceholderBody;
use crate::call::SignedHead;

/// A document that has not been read yet.
pub struct PendingDocument {
    upload: RequestBody,
    asked: Arc<AtomicBool>,
}

impl PendingDocument {
    /// Keeps `upload` and returns a placeholder body that records any attempt to read it.
    pub fn new(upload: RequestBody) -> (Self, s3s::Body) {
        let asked = Arc::new(AtomicBool::new(false));
        let placeholder = PlaceholderBody::new(upload.size_hint(), Some(asked.clone()));
        (Self { upload, asked }, s3s::Body::http_body(placeholder))
    }

    /// Whether there was an attempt to read the placeholder.
    pub fn is_asked_for(&self) -> bool {
        self.asked.load(Ordering::Acquire)
    }

    /// Reads the whole document and verifies it against the headers.
    pub async fn read(mut self, head: &SignedHead, report: &BodyReport) -> Result<Vec<u8>, GuardRefusal> {
        while let Some(Ok(_)) = self.upload.frame().await {}
        if let Some(refusal) = client_body_error(StatusCode::INTERNAL_SERVER_ERROR, report, head) {
            return Err(refusal);
        }
        let document = report.document().unwrap_or_default();
        if !document.is_empty() && !head.headers.contains_key(header::CONTENT_LENGTH) {
            return Err(GuardRefusal::missing_content_length());
        }
        Ok(document)
    }
}
