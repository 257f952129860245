//! Reads the fields of a form upload up to its file.

use holdfast_gateway_protocol::document_limits::{FORM_BYTES, FORM_FIELD_BYTES, FORM_FIELDS};
use holdfast_gateway_protocol::refusal::GuardRefusal;
use holdfast_wire::id::KEY_BYTES_MAX;
use http::header;
use http::request::Parts;
use s3s_multipart::{Boundary, Multipart, parse_content_disposition};

use super::file::{FormBody, FormFile};
use super::{bad, broken, invalid, malformed, too_large};
use crate::call::FormFields;
use crate::guard::head;

/// Reads a form up to its file.
pub async fn read(parts: &Parts, body: s3s::Body) -> Result<(FormFields, FormFile), GuardRefusal> {
    let kind = parts.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let boundary = kind.and_then(boundary).ok_or_else(malformed)?;
    let boundary = Boundary::new(boundary.as_bytes()).map_err(|_| malformed())?;
    let length = head::length(&parts.headers).ok_or_else(malformed)?;
    let body = FormBody::new(body);
    let mut parser = Multipart::new(body.clone(), &boundary, FORM_FIELD_BYTES);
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
            let file = FormFile::new(part.take_data_stream().map_err(broken)?, body, &boundary, length);
            name_file(&mut fields, &file_name.unwrap_or_default())?;
            return Ok((fields, file));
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
