//! Reads the fields of a form upload and the file that follows them.

use std::pin::Pin;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use holdfast_gateway_protocol::document_limits::{FORM_BYTES, FORM_FIELD_BYTES, FORM_FIELDS};
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_wire::id::KEY_BYTES_MAX;
use http::header;
use http::request::Parts;
use s3s::StdError;
use s3s_multipart::{Boundary, Error, FinalPartDataStream, Multipart, parse_content_disposition};

use super::{bad, invalid, malformed};
use crate::call::FormFields;
use crate::guard::head;

/// What follows the file's last byte besides the boundary: `\r\n--` before it and `--\r\n` after it.
const AROUND_LAST_BOUNDARY: u64 = 8;

pub type FormBody = Pin<Box<dyn Stream<Item = Result<Bytes, Error>> + Send + Sync>>;

pub type FileStream = FinalPartDataStream<FormBody>;

pub struct FormFile {
    /// The file's bytes. The stream fails if the form does not end after the file.
    pub stream: FileStream,
    /// The file's size, derived from the request's content length.
    pub len: u64,
}

/// Reads a form up to its file.
pub async fn read(parts: &Parts, body: s3s::Body) -> Result<(FormFields, FormFile), GuardRefusal> {
    let kind = parts.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let boundary = kind.and_then(boundary).ok_or_else(malformed)?;
    let boundary = Boundary::new(boundary.as_bytes()).map_err(|_| malformed())?;
    let length = head::length(&parts.headers).ok_or_else(malformed)?;
    let source: FormBody =
        Box::pin(body.map(|piece: Result<Bytes, StdError>| piece.map_err(Error::stream_read_failed)));
    let mut parser = Multipart::new(source, &boundary, FORM_FIELD_BYTES);
    let mut fields = FormFields::default();
    let (mut size, mut count) = (0, 0);
    while let Some(mut part) = parser.next_part().await.map_err(broken)? {
        count += 1;
        let (mut name, mut file_name) = (None, None);
        while let Some(line) = part.next_header().await.map_err(broken)? {
            size += line.name.len() + line.value.len();
            if line.name.eq_ignore_ascii_case("content-disposition") {
                let found = parse_content_disposition(line.value).ok_or_else(malformed)?;
                name = found.name.map(text).transpose()?;
                file_name = found.file_name.map(text).transpose()?;
            }
        }
        let name = name.ok_or_else(malformed)?;
        at_most(count, FORM_FIELDS, "fields")?;
        at_most(size, FORM_BYTES, "bytes")?;
        if name.eq_ignore_ascii_case("file") {
            let stream = part.take_data_stream().map_err(broken)?.into_final();
            let behind = AROUND_LAST_BOUNDARY + boundary.len() as u64;
            let len = length.checked_sub(stream.multipart_consumed()).and_then(|rest| rest.checked_sub(behind));
            let len = len.ok_or_else(malformed)?;
            name_file(&mut fields, &file_name.unwrap_or_default())?;
            return Ok((fields, FormFile { stream, len }));
        }
        let mut value = Vec::new();
        while let Some(piece) = part.next_data().await.map_err(broken)? {
            size += piece.len();
            at_most(value.len() + piece.len(), FORM_FIELD_BYTES, "bytes in one field")?;
            at_most(size, FORM_BYTES, "bytes")?;
            value.extend_from_slice(&piece);
        }
        fields.add(&name, text(&value)?);
    }
    Err(invalid("file", "0", "POST requires exactly one file upload per request."))
}

/// Substitutes the file name in the key, before the policy is checked.
fn name_file(fields: &mut FormFields, file_name: &str) -> Result<(), GuardRefusal> {
    if let Some(key) = fields.get_mut("key").filter(|key| key.contains("${filename}")) {
        // Old browsers sent the full path.
        let last = file_name.rsplit(['/', '\\']).next().unwrap_or(file_name);
        // The result grows with the product of two lengths, so it is measured before it is built.
        if key.matches("${filename}").count() * last.len() > KEY_BYTES_MAX {
            return Err(bad("KeyTooLongError", format!("Your key is too long. The limit is {KEY_BYTES_MAX} bytes.")));
        }
        *key = key.replace("${filename}", last);
    }
    Ok(())
}

fn text(bytes: &[u8]) -> Result<String, GuardRefusal> {
    std::str::from_utf8(bytes).map(str::to_owned).map_err(|_| malformed())
}

/// The parameter `boundary` of a content type.
fn boundary(kind: &str) -> Option<&str> {
    let parameters = kind.split(';').skip(1).filter_map(|parameter| parameter.split_once('='));
    let mut named = parameters.filter(|(name, _)| name.trim().eq_ignore_ascii_case("boundary"));
    let (_, value) = named.next()?;
    let value = value.trim();
    let value = value.strip_prefix('"').and_then(|value| value.strip_suffix('"')).unwrap_or(value);
    Some(value).filter(|value| !value.is_empty())
}

fn at_most(count: usize, max: usize, what: &str) -> Result<(), GuardRefusal> {
    if count <= max { Ok(()) } else { Err(too_large(max, what)) }
}

fn too_large(max: usize, what: &str) -> GuardRefusal {
    let message = "Your POST request fields preceding the upload file were too large.";
    bad("MaxPostPreDataLengthExceededError", format!("{message} The limit is {max} {what}."))
}

fn broken(error: Error) -> GuardRefusal {
    match error {
        Error::StreamReadFailed(_) => GuardRefusal::new(
            http::StatusCode::BAD_REQUEST,
            "IncompleteBody",
            "You did not provide the number of bytes specified by the Content-Length HTTP header.",
            RefusalCause::BrokenBody,
        ),
        Error::HeaderSizeExceeded { .. } => too_large(FORM_FIELD_BYTES, "bytes in the headers of one field"),
        _ => malformed(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_boundary_may_be_quoted_and_stand_anywhere() {
        assert_eq!(boundary("multipart/form-data; boundary=edge"), Some("edge"));
        assert_eq!(boundary("multipart/form-data; charset=utf-8; BOUNDARY=\"ed ge\""), Some("ed ge"));
        assert_eq!(boundary("multipart/form-data; boundary="), None);
        assert_eq!(boundary("multipart/form-data"), None);
    }

    #[test]
    fn names_are_lower_case_and_twice_is_a_list() {
        let fields = FormFields::from([("Key", "a"), ("KEY", "b"), ("x-amz-meta-A", "1")]);
        assert_eq!(fields.iter().collect::<Vec<_>>(), [("key", "a,b"), ("x-amz-meta-a", "1")]);
    }

    #[test]
    fn a_key_may_name_the_file() {
        let mut fields = FormFields::from([("key", "up/${filename}/${filename}")]);
        name_file(&mut fields, "C:\\docs\\one.txt").unwrap();
        assert_eq!(fields.get("key"), Some("up/one.txt/one.txt"));
        let twice = || FormFields::from([("key", "${filename}${filename}")]);
        assert!(name_file(&mut twice(), &"a".repeat(KEY_BYTES_MAX / 2)).is_ok());
        assert_eq!(name_file(&mut twice(), &"a".repeat(KEY_BYTES_MAX / 2 + 1)).unwrap_err().code, "KeyTooLongError");
    }
}
