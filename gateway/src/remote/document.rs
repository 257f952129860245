//! Documents of the other store: held to be whole and what was asked for, with the names of here in the place of theirs. Pure.
//!
//! They are not parsed into types and written again: what the other store says beyond what we know stays.

use std::borrow::Cow;

use http::Method;
use quick_xml::Reader;
use quick_xml::events::Event;

use super::error::RemoteError;
use crate::guard::error_xml;
use crate::operation::Operation;

/// What stands in the place of theirs.
pub struct LocalNames<'a> {
    /// The bucket.
    pub bucket: &'a str,
    /// Its owner, who owns what is in it.
    pub owner: &'a str,
    /// The URL of the object that a request made.
    pub location: &'a str,
}

/// A document that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemoteDocument {
    /// What was asked for, as a client gets it.
    Document(String),
    /// An error, whatever the status said: its code.
    Error(String),
}

/// The root that the document of an operation has. A listing that is none would be a short one.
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

/// Whether an operation has a document for its answer, so that none would say less than there is.
pub fn is_owed(operation: Operation, method: &Method) -> bool {
    *method == Method::GET || root(operation).is_some()
}

/// What of ours stands in an element; `open`: those around it and itself, from the root on.
fn replaced<'a>(open: &[Vec<u8>], ours: &LocalNames<'a>) -> Option<&'a str> {
    let names: Vec<&[u8]> = open.iter().map(Vec::as_slice).collect();
    match names[..] {
        [b"ListBucketResult" | b"ListVersionsResult", b"Name"] => Some(ours.bucket),
        [
            b"ListMultipartUploadsResult"
            | b"ListPartsResult"
            | b"InitiateMultipartUploadResult"
            | b"CompleteMultipartUploadResult",
            b"Bucket",
        ] => Some(ours.bucket),
        [b"CompleteMultipartUploadResult", b"Location"] => Some(ours.location),
        [.., b"Owner" | b"Initiator", b"ID" | b"DisplayName"] => Some(ours.owner),
        _ => None,
    }
}

/// Reads the answer of `operation`.
pub fn read(operation: Operation, text: &str, ours: &LocalNames<'_>) -> Result<RemoteDocument, RemoteError> {
    let not_whole = || RemoteError::nonsense("its document is not whole");
    let mut reader = Reader::from_str(text);
    let mut open: Vec<Vec<u8>> = Vec::new();
    let mut written = String::with_capacity(text.len() + 64);
    // Up to where the text was taken over, and where a text that is replaced begins.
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
                    found = Some(String::from_utf8_lossy(start.local_name().as_ref()).into_owned());
                }
                open.push(start.local_name().as_ref().to_vec());
                begins = replaced(&open, ours).map(|text| (reader.buffer_position() as usize, text));
            }
            Event::Empty(empty) if open.is_empty() && found.is_none() => {
                found = Some(String::from_utf8_lossy(empty.local_name().as_ref()).into_owned());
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
        return Err(RemoteError::nonsense(format!("a document {found:?} where another was asked for")));
    }
    written.push_str(&text[taken..]);
    Ok(RemoteDocument::Document(written))
}

/// A document to send, in the namespace of S3: what s3s reads has none.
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
