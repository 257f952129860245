//! Parses the XML that clients send according to XML 1.0, in one place for all documents and forms.
//!
//! The parser of s3s drops CDATA sections, supports only half of the character references, ignores encodings and skips
//! unknown elements. So it receives documents from this module, normalized to a form that it cannot misread:
//!
//! ```text
//!  bytes ─▶ encoding: text ─▶ shape: limits ─▶ reading: elements and text, each known to the schema ─▶ s3s
//! ```

pub mod delete_replication;
pub mod encoding;
pub mod malformed;
pub mod reading;
pub mod schema;
pub mod shape;
pub mod stored;
pub mod writing;

use std::borrow::Cow;

use holdfast_text::encoding::{EncodingError, of_json};
use http::StatusCode;
use s3s::{S3Error, s3_error};

use self::schema::Schema;
use crate::document_limits::{BodyLimit, COMPLETION_PARTS};
use crate::error_xml;
use crate::minio_extension::{self, Place};
use crate::operation::Operation;
use crate::refusal::{GuardRefusal, RefusalCause};

/// S3's message for a document that it cannot parse.
pub const MALFORMED: &str = "The XML you provided was not well-formed or did not validate against our published schema";

/// The error for a document with more than `max` of `what`. S3 calls such a document malformed.
pub fn too_many(max: usize, what: &'static str) -> S3Error {
    let limit = shape::XmlLimitExceeded { max, what };
    s3_error!(MalformedXML, "{MALFORMED}: {limit}")
}

/// The error for a document that S3 calls malformed, followed by the reason.
pub fn malformed_because(reason: &str) -> S3Error {
    s3_error!(MalformedXML, "{MALFORMED}: {reason}")
}

/// Normalizes the document of `operation` for s3s, or rejects it.
pub fn plain(operation: Operation, document: &[u8]) -> Result<String, GuardRefusal> {
    match schema::of(operation) {
        Some(Schema::Xml(known)) => {
            let text = encoding::of_xml(document).map_err(|error| unreadable("MalformedXML", &error))?;
            shape::check(&text, BodyLimit::of(operation).elements).map_err(exceeded)?;
            let plain = match reading::plain(&text, known) {
                Ok(plain) if operation == Operation::PutBucketReplication => delete_replication::fold(&plain),
                // s3s would allocate hundreds of bytes for each empty part, before the caller is authorized.
                Ok(plain)
                    if operation == Operation::CompleteMultipartUpload
                        && plain.matches("<Part>").count() > COMPLETION_PARTS =>
                {
                    return Err(exceeded(shape::XmlLimitExceeded { max: COMPLETION_PARTS, what: "parts" }));
                }
                Ok(plain) if operation == Operation::CompleteMultipartUpload => Ok(with_completion_root(plain)),
                plain => plain,
            };
            plain.map_err(|error| refused(&text, error))
        }
        Some(Schema::Json) => {
            let text = of_json(document).map_err(|error| unreadable("MalformedPolicy", &error))?;
            Ok(text.into_owned())
        }
        None => Err(GuardRefusal::not_implemented(RefusalCause::Document).with("Operation", operation.name())),
    }
}

/// Corrects the root of a normalized completion, which some SDKs name after its type in the API model.
fn with_completion_root(plain: String) -> String {
    let parts = plain.strip_prefix("<CompletedMultipartUpload>");
    match parts.and_then(|parts| parts.strip_suffix("</CompletedMultipartUpload>")) {
        Some(parts) => format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>"),
        None => plain,
    }
}

/// The text of a document, as far as its encoding is known.
pub fn text(document: &[u8]) -> Cow<'_, str> {
    encoding::of_xml(document).unwrap_or_else(|_| String::from_utf8_lossy(document))
}

/// The text of the first child element `name`, in any namespace.
pub fn child_text<'a>(node: roxmltree::Node<'a, '_>, name: &str) -> Option<&'a str> {
    node.children().find(|child| child.tag_name().name() == name)?.text()
}

fn exceeded(limit: shape::XmlLimitExceeded) -> GuardRefusal {
    GuardRefusal::new(StatusCode::BAD_REQUEST, "MalformedXML", format!("{MALFORMED}: {limit}"), RefusalCause::Document)
}

fn unreadable(code: &'static str, error: &EncodingError) -> GuardRefusal {
    GuardRefusal::new(StatusCode::BAD_REQUEST, code, error.to_string(), RefusalCause::Document)
}

fn refused(text: &str, error: reading::XmlReadError) -> GuardRefusal {
    match error {
        reading::XmlReadError::Malformed => {
            let refusal = GuardRefusal::new(StatusCode::BAD_REQUEST, "MalformedXML", MALFORMED, RefusalCause::Document);
            match malformed::element(text.as_bytes()) {
                Some(element) => refusal.with("Element", element),
                None => refusal,
            }
        }
        reading::XmlReadError::Unknown(element) => {
            if let Err(with_advice) = minio_extension::check(Place::Element, &element, "true") {
                return with_advice;
            }
            let message = format!("The element {element} implies functionality that is not implemented.");
            GuardRefusal { message: message.into(), ..GuardRefusal::not_implemented(RefusalCause::Document) }
                .with("Element", element)
        }
    }
}

#[cfg(test)]
mod tests;

/// The text of an error document's `Message`, or its code if it has none.
pub fn error_message(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    let document = shape::response(&text);
    let message = document.as_ref().and_then(|it| it.descendants().find(|node| node.has_tag_name("Message"))?.text());
    message.or(error_xml::code(body)).unwrap_or_default().to_owned()
}
