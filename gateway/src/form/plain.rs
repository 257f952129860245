//! The rewritten form that s3s receives: the object's fields, named like the equivalent headers, and the file.

use std::convert::Infallible;

use bytes::Bytes;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_gateway_protocol::xml;
use holdfast_wire::seam::Random;
use http::HeaderValue;
use http_body::Frame;
use http_body_util::StreamBody;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::Body;
use s3s::dto::{Tag, Tagging};
use s3s::xml::{Deserialize, Deserializer};
use url::Url;

use super::{bad, missing};
use crate::call::FormFields;
use crate::guard::headers;

/// The meaningful fields other than those that begin with `x-amz-`.
const KNOWN: [&str; 10] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
    "expires",
    "if-match",
    "if-none-match",
    "key",
];
/// Fields that s3s must not see, because the signature and the token have already been checked.
const CONSUMED_FIELDS: [&str; 5] =
    ["x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-security-token", "x-amz-signature"];

/// The fields of a rewritten form, without the file.
pub struct NormalizedForm {
    boundary: String,
    head: String,
}

impl NormalizedForm {
    /// Builds the form for an object with these fields.
    pub fn of(fields: &FormFields, random: &dyn Random) -> Result<Self, GuardRefusal> {
        let mut plain = Self { boundary: format!("{:032x}", random.next_u128()), head: String::new() };
        if fields.get("key").is_none() {
            return Err(missing("key"));
        }
        for (name, value) in fields.iter() {
            let replaced = name == "x-amz-acl" && fields.get("acl").is_some()
                || name == "x-amz-tagging" && fields.get("tagging").is_some();
            if CONSUMED_FIELDS.contains(&name) {
                continue;
            }
            headers::known(name)?;
            if (KNOWN.contains(&name) || name.starts_with("x-amz-")) && !replaced {
                is_header(name, value)?;
                plain.add(name, value);
            }
        }
        if let Some(acl) = fields.get("acl") {
            plain.add("x-amz-acl", acl);
        }
        if let Some(document) = fields.get("tagging") {
            plain.add("x-amz-tagging", &header_of(document)?);
        }
        // An invalid redirect target or status is ignored.
        let redirect = fields.get("success_action_redirect").or(fields.get("redirect"));
        if let Some(redirect) = redirect.filter(|text| is_valid_redirect(text)) {
            plain.add("success_action_redirect", redirect);
        }
        // The operation itself responds with 201.
        if matches!(fields.get("success_action_status"), Some("200" | "201")) {
            plain.add("success_action_status", "200");
        }
        let boundary = &plain.boundary;
        // s3s substitutes this name in the key again, which must not change the key that the policy has judged.
        let file_name = "${filename}";
        plain.head +=
            &format!("--{boundary}\r\ncontent-disposition: form-data; name=\"file\"; filename=\"{file_name}\"\r\n\r\n");
        Ok(plain)
    }

    fn add(&mut self, name: &str, value: &str) {
        // This is not a valid header name. The policy has checked the field, and nothing else reads it.
        let sound = |byte: u8| byte.is_ascii_graphic() && byte != b'"' && byte != b'\\';
        if name.bytes().all(sound) {
            let boundary = &self.boundary;
            self.head += &format!("--{boundary}\r\ncontent-disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
        }
    }

    fn tail(&self) -> String {
        format!("\r\n--{}--\r\n", self.boundary)
    }

    /// The form's content type, with its boundary.
    pub fn content_type(&self) -> String {
        format!("multipart/form-data; boundary={}", self.boundary)
    }

    /// The form's length in bytes, with this file.
    pub fn length(&self, file: &[u8]) -> usize {
        self.head.len() + file.len() + self.tail().len()
    }

    /// The form as a request body, with the file appended.
    pub fn body(self, file: Bytes) -> Body {
        let tail = Bytes::from(self.tail());
        let chunks = [Bytes::from(self.head), file, tail].into_iter().filter(|chunk| !chunk.is_empty());
        let frames = chunks.map(|chunk| Ok::<_, Infallible>(Frame::data(chunk)));
        Body::http_body_unsync(StreamBody::new(futures::stream::iter(frames)))
    }
}

/// Checks that a value that is stored as a header can be returned as one. Metadata is encoded when it is returned.
fn is_header(name: &str, value: &str) -> Result<(), GuardRefusal> {
    if name == "key" || name.starts_with("x-amz-meta-") || HeaderValue::from_str(value).is_ok() {
        return Ok(());
    }
    let message = format!("The field {name} contains characters that are not valid in an HTTP header.");
    Err(GuardRefusal::invalid_argument(message, RefusalCause::Form).with("ArgumentName", name))
}

/// Whether the text is a valid redirect target.
fn is_valid_redirect(text: &str) -> bool {
    !text.chars().any(char::is_control)
        && Url::parse(text).is_ok_and(|url| ["http", "https"].contains(&url.scheme()) && url.has_host())
}

/// Converts the XML in the `tagging` field to the format of the `x-amz-tagging` header.
fn header_of(document: &str) -> Result<String, GuardRefusal> {
    let malformed = || bad("MalformedXML", xml::MALFORMED);
    let document = xml::plain(Operation::PutObjectTagging, document.trim().as_bytes())?;
    let tagging = Tagging::deserialize(&mut Deserializer::new(document.as_bytes())).map_err(|_| malformed())?;
    let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let pair = |Tag { key, value }: &Tag| {
        let key = key.as_deref().ok_or_else(malformed)?;
        Ok(format!("{}={}", encode(key), encode(value.as_deref().unwrap_or_default())))
    };
    Ok(tagging.tag_set.iter().map(pair).collect::<Result<Vec<_>, GuardRefusal>>()?.join("&"))
}
