//! Parses and formats `x-amz-server-side-encryption-context`: a JSON object of strings, in Base64.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_gateway_protocol::document_limits::ENCRYPTION_CONTEXT_BYTES;
use holdfast_wire::object::Object;
use http::HeaderValue;
use s3s::{S3Result, s3_error};

pub const HEADER: &str = "x-amz-server-side-encryption-context";

/// The pair that S3 adds to every context.
const ARN: &str = "aws:s3:arn";

/// Returns the context of a new object. A client may repeat `aws:s3:arn` with the value that S3 would give it. That
/// pair is left out, because it follows from the object's name, which a rename changes.
pub fn parse(header: &str, bucket: &str, key: &str) -> S3Result<BTreeMap<String, String>> {
    let malformed = || {
        s3_error!(
            InvalidArgument,
            "The header 'x-amz-server-side-encryption-context' shall be Base64-encoded UTF-8 string holding JSON which \
             represents a string-string map"
        )
    };
    let json = STANDARD.decode(header).map_err(|_| malformed())?;
    if json.len() > ENCRYPTION_CONTEXT_BYTES {
        return Err(s3_error!(
            InvalidArgument,
            "The encryption context must not be longer than {ENCRYPTION_CONTEXT_BYTES} bytes"
        ));
    }
    let mut context: BTreeMap<String, String> = serde_json::from_slice(&json).map_err(|_| malformed())?;
    let arns = [format!("arn:aws:s3:::{bucket}/{key}"), format!("arn:aws:s3:::{bucket}")];
    if context.remove(ARN).is_some_and(|arn| !arns.contains(&arn)) {
        return Err(s3_error!(InvalidArgument, "The context value for '{ARN}' shall be equal to object's ARN"));
    }
    // Condition keys ignore case, so another spelling could pass for the ARN in a policy.
    if context.keys().any(|name| name.is_empty() || name.eq_ignore_ascii_case(ARN)) {
        return Err(s3_error!(InvalidArgument, "The encryption context has an empty or reserved key"));
    }
    Ok(context)
}

/// The value with which a copy gets the context of `object`, if that has one.
pub fn header_value(object: &Object) -> Option<HeaderValue> {
    let choice = object.detail.seal.as_ref()?.by.kms().filter(|choice| !choice.context.is_empty())?;
    let json = serde_json::to_vec(&choice.context).ok()?;
    HeaderValue::try_from(STANDARD.encode(json)).ok()
}

#[cfg(test)]
mod tests {
    use s3s::S3ErrorCode;

    use super::*;

    fn of(json: &str) -> S3Result<BTreeMap<String, String>> {
        parse(&STANDARD.encode(json), "b", "k")
    }

    #[test]
    fn the_arn_is_checked_and_not_stored() {
        let team = BTreeMap::from([("team".to_owned(), "ü".to_owned())]);
        assert_eq!(of(r#"{"team":"ü"}"#).unwrap(), team);
        assert_eq!(of(r#"{"team":"ü","aws:s3:arn":"arn:aws:s3:::b/k"}"#).unwrap(), team);
        assert!(of(r#"{"aws:s3:arn":"arn:aws:s3:::b"}"#).unwrap().is_empty());
    }

    #[test]
    fn invalid_contexts_are_refused() {
        let long = format!(r#"{{"a":"{}"}}"#, "x".repeat(ENCRYPTION_CONTEXT_BYTES));
        let arns = [r#"{"aws:s3:arn":"arn:aws:s3:::b/other"}"#, r#"{"AWS:S3:ARN":"arn:aws:s3:::b/k"}"#];
        for json in ["", "[]", "null", r#"{"a":1}"#, r#"{"a":{}}"#, r#"{"":"a"}"#, &long, arns[0], arns[1]] {
            assert_eq!(of(json).unwrap_err().code(), &S3ErrorCode::InvalidArgument, "{json}");
        }
        assert!(parse("{}", "b", "k").is_err(), "not Base64");
    }
}
