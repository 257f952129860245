//! Checks that a remote's XML response is complete and of the expected kind, and replaces its names with local ones.
//! Pure.
//!
//! Documents are not parsed into types, so that unknown elements are preserved.

use std::borrow::Cow;

use holdfast_gateway_protocol::error_xml;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_store::RemoteError;
use http::Method;
use quick_xml::Reader;
use quick_xml::events::Event;

/// The names that replace the remote's.
pub struct LocalNames<'a> {
    pub bucket: &'a str,
    /// The bucket's owner, who also owns its objects.
    pub owner: &'a str,
    /// The URL of the object that the request has created.
    pub location: &'a str,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemoteDocument {
    /// The result, as the client receives it.
    Document(String),
    /// The code of an error document, whatever the status was.
    Error(String),
}

/// The root element of an operation's response. Any other document could be mistaken for an empty result.
fn root(operation: Operation) -> Option<&'static str> {
    use Operation as Op;
    match operation {
        Op::ListObjects | Op::ListObjectsV2 => Some("ListBucketResult"),
        Op::ListObjectVersions => Some("ListVersionsResult"),
        Op::ListMultipartUploads => Some("ListMultipartUploadsResult"),
        Op::ListParts => Some("ListPartsResult"),
        Op::CreateMultipartUpload => Some("InitiateMultipartUploadResult"),
        Op::CompleteMultipartUpload => Some("CompleteMultipartUploadResult"),
        Op::CopyObject => Some("CopyObjectResult"),
        Op::UploadPartCopy => Some("CopyPartResult"),
        Op::DeleteObjects => Some("DeleteResult"),
        Op::GetObjectTagging => Some("Tagging"),
        _ => None,
    }
}

/// Whether the response must have a body.
pub fn is_expected(operation: Operation, method: &Method) -> bool {
    *method == Method::GET || root(operation).is_some()
}

/// Returns the local replacement for an element's text. `open` is the element's path from the root.
fn replaced<'a>(open: &[String], ours: &LocalNames<'a>) -> Option<&'a str> {
    let names: Vec<&str> = open.iter().map(String::as_str).collect();
    match names[..] {
        ["ListBucketResult" | "ListVersionsResult", "Name"] => Some(ours.bucket),
        [
            "ListMultipartUploadsResult"
            | "ListPartsResult"
            | "InitiateMultipartUploadResult"
            | "CompleteMultipartUploadResult",
            "Bucket",
        ] => Some(ours.bucket),
        ["CompleteMultipartUploadResult", "Location"] => Some(ours.location),
        [.., "Owner" | "Initiator", "ID" | "DisplayName"] => Some(ours.owner),
        _ => None,
    }
}

/// Checks and rewrites the response to `operation`.
pub fn read(operation: Operation, text: &str, ours: &LocalNames<'_>) -> Result<RemoteDocument, RemoteError> {
    let not_whole = || RemoteError::invalid_response("the document is incomplete");
    let mut reader = Reader::from_str(text);
    let mut open: Vec<String> = Vec::new();
    let mut written = String::with_capacity(text.len() + 64);
    // The end of the text copied so far, and the start of a text that is being replaced.
    let (mut taken, mut begins) = (0, None);
    let mut found: Option<String> = None;
    loop {
        let before = reader.buffer_position() as usize;
        match reader.read_event().map_err(|_| not_whole())? {
            Event::Start(start) => {
                if open.is_empty() {
                    if found.is_some() {
                        return Err(not_whole());
                    }
                    found = Some(start.local_name().as_ref().to_owned());
                }
                open.push(start.local_name().as_ref().to_owned());
                begins = replaced(&open, ours).map(|text| (reader.buffer_position() as usize, text));
            }
            Event::Empty(empty) if open.is_empty() && found.is_none() => {
                found = Some(empty.local_name().as_ref().to_owned());
            }
            Event::End(_) => {
                if let Some((begin, new)) = begins.take() {
                    written.push_str(&text[taken..begin]);
                    error_xml::escape(&mut written, new);
                    taken = before;
                }
                open.pop();
            }
            Event::Eof => break,
            _ => {}
        }
    }
    let found = found.filter(|_| open.is_empty()).ok_or_else(not_whole)?;
    if found == "Error" {
        let code = error_xml::code(text.as_bytes()).unwrap_or("InternalError");
        return Ok(RemoteDocument::Error(code.to_owned()));
    }
    if root(operation).map_or(found.eq_ignore_ascii_case("html"), |root| root != found) {
        return Err(RemoteError::invalid_response(format!("unexpected document {found:?}")));
    }
    written.push_str(&text[taken..]);
    Ok(RemoteDocument::Document(written))
}

/// Adds the S3 namespace, which was removed for s3s, to a request document.
pub fn named(document: &str) -> Cow<'_, str> {
    let Some((root, rest)) = document.split_once('>').filter(|(root, _)| !root.contains([' ', '?', '/'])) else {
        return Cow::Borrowed(document);
    };
    Cow::Owned(format!("{root} xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{rest}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: LocalNames<'_> = LocalNames { bucket: "ours", owner: "a&b", location: "http://here/ours/k" };

    fn document(operation: Operation, text: &str) -> String {
        match read(operation, text, &OURS) {
            Ok(RemoteDocument::Document(document)) => document,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn names_become_ours_and_all_else_stays() {
        let theirs = "<?xml version=\"1.0\"?>\n<ListBucketResult xmlns=\"x\"><Name>theirs</Name><Prefix/><New>n</New>\
                      <Contents><Key>Name&#x1;</Key><Owner><ID>1</ID><DisplayName>x</DisplayName></Owner></Contents></ListBucketResult>";
        let ours = "<?xml version=\"1.0\"?>\n<ListBucketResult xmlns=\"x\"><Name>ours</Name><Prefix/><New>n</New>\
                    <Contents><Key>Name&#x1;</Key><Owner><ID>a&amp;b</ID><DisplayName>a&amp;b</DisplayName></Owner></Contents></ListBucketResult>";
        assert_eq!(document(Operation::ListObjectsV2, theirs), ours);
        let theirs = "<CompleteMultipartUploadResult><Location>http://there/theirs/k</Location><Bucket>theirs</Bucket>\
                      <Key>k</Key></CompleteMultipartUploadResult>";
        let ours = "<CompleteMultipartUploadResult><Location>http://here/ours/k</Location><Bucket>ours</Bucket>\
                    <Key>k</Key></CompleteMultipartUploadResult>";
        assert_eq!(document(Operation::CompleteMultipartUpload, theirs), ours);
        assert_eq!(
            document(Operation::GetBucketVersioning, "<VersioningConfiguration/>"),
            "<VersioningConfiguration/>"
        );
    }

    #[test]
    fn what_is_cut_off_or_something_else_is_no_listing() {
        for text in [
            "<ListBucketResult><Name>theirs</Name><Contents>",
            "<ListBucketResult><Name>theirs</Name>",
            "<html><body/></html>",
            "",
            "ListBucketResult",
            "<ListBucketResult></ListBucketResult><More></More>",
            "<ListVersionsResult></ListVersionsResult>",
        ] {
            assert!(read(Operation::ListObjectsV2, text, &OURS).is_err(), "{text}");
        }
        assert!(read(Operation::GetBucketVersioning, "<HTML></HTML>", &OURS).is_err());
    }

    #[test]
    fn an_error_within_a_200_is_one() {
        let text = "<?xml version=\"1.0\"?><Error><Code>InternalError</Code><Message>m</Message></Error>";
        let error = read(Operation::CompleteMultipartUpload, text, &OURS).unwrap();
        assert_eq!(error, RemoteDocument::Error("InternalError".to_owned()));
    }

    #[test]
    fn documents_get_their_namespace() {
        assert_eq!(
            named("<Delete><Object/></Delete>"),
            "<Delete xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Object/></Delete>"
        );
        for other in ["{}", "<A/>", "<A b=\"c\"></A>"] {
            assert_eq!(named(other), other);
        }
    }
}
