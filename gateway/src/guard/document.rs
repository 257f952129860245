//! The checksums that a request's headers declare for its XML body. s3s does not verify them, so the server does before
//! a handler sees the body.

use holdfast_gateway_protocol::checksum::claim::{ChecksumClaim, ChecksumClaimError};
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use http::{HeaderMap, HeaderValue, StatusCode};

/// The checksums that `headers` declare; `None` if there are none or the body is not a document.
pub fn claim(operation: Operation, headers: &HeaderMap) -> Result<Option<ChecksumClaim>, GuardRefusal> {
    // s3s, and therefore every handler that stores a body, treats an empty header as absent.
    if headers.get("content-md5").is_some_and(HeaderValue::is_empty) {
        return Err(invalid_digest());
    }
    let declared = headers.get("x-amz-content-sha256").map(HeaderValue::as_bytes);
    let is_chunked = declared.is_some_and(|declared| declared.starts_with(b"STREAMING-"));
    if is_chunked && !matches!(operation, Operation::PutObject | Operation::UploadPart) {
        // S3 uses chunked encoding only for object content, and a document's checksum could not be verified here.
        return Err(GuardRefusal::not_implemented(RefusalCause::Head).with("Header", "x-amz-content-sha256"));
    }
    if operation.streams() {
        return Ok(None);
    }
    let claim = match operation {
        // Its checksum headers describe the resulting object, not the document.
        Operation::CompleteMultipartUpload => {
            let md5 = headers.get("content-md5").map(|value| value.to_str().unwrap_or_default());
            ChecksumClaim::new(md5, &[], &HeaderMap::new())
        }
        _ => ChecksumClaim::of_headers(headers),
    };
    match claim {
        Ok(ChecksumClaim::NONE) => Ok(None),
        Ok(claim) => Ok(Some(claim)),
        Err(ChecksumClaimError::Md5) => Err(invalid_digest()),
        Err(error) => Err(GuardRefusal::invalid_request(error.to_string(), RefusalCause::Head)),
    }
}

/// Verifies an empty body against what `headers` declare. s3s does not read an empty body, so it neither compares the
/// hash nor requires the final chunk, which even an empty object has when chunks are signed.
pub fn nothing(operation: Operation, headers: &HeaderMap) -> Result<(), GuardRefusal> {
    const EMPTY: &[u8] = b"e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
    let Some(declared) = headers.get("x-amz-content-sha256").map(HeaderValue::as_bytes) else { return Ok(()) };
    if operation.streams() && declared.starts_with(b"STREAMING-AWS4-") {
        let message = "The request body ended before its final chunk.";
        return Err(GuardRefusal::new(StatusCode::BAD_REQUEST, "IncompleteBody", message, RefusalCause::BrokenBody));
    }
    let is_hash = declared.len() == EMPTY.len() && declared.iter().all(u8::is_ascii_hexdigit);
    if !is_hash || declared.eq_ignore_ascii_case(EMPTY) {
        return Ok(());
    }
    let message = "The provided 'x-amz-content-sha256' header does not match what was computed.";
    Err(GuardRefusal::new(StatusCode::BAD_REQUEST, "XAmzContentSHA256Mismatch", message, RefusalCause::Head))
}

fn invalid_digest() -> GuardRefusal {
    GuardRefusal::new(StatusCode::BAD_REQUEST, "InvalidDigest", ChecksumClaimError::Md5.to_string(), RefusalCause::Head)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(operation: Operation, pairs: &[(&'static str, &'static str)]) -> Result<bool, &'static str> {
        let headers = pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        claim(operation, &headers).map(|claim| claim.is_some()).map_err(|refusal| refusal.code)
    }

    #[test]
    fn claims_are_read_where_they_speak_of_the_document() {
        let crc = ("x-amz-checksum-crc32", "AAAAAA==");
        assert_eq!(of(Operation::DeleteObjects, &[]), Ok(false));
        assert_eq!(of(Operation::DeleteObjects, &[crc]), Ok(true));
        assert_eq!(of(Operation::PutObject, &[crc]), Ok(false));
        assert_eq!(of(Operation::CompleteMultipartUpload, &[crc]), Ok(false));
        let md5 = ("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==");
        assert_eq!(of(Operation::CompleteMultipartUpload, &[crc, md5]), Ok(true));
    }

    #[test]
    fn nothing_is_no_last_chunk() {
        let nothing = |operation, kind: &'static str| {
            let headers = [("x-amz-content-sha256".parse().unwrap(), kind.parse().unwrap())].into_iter().collect();
            nothing(operation, &headers).map_err(|refusal| refusal.code)
        };
        for kind in ["STREAMING-AWS4-HMAC-SHA256-PAYLOAD", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"] {
            assert_eq!(nothing(Operation::PutObject, kind), Err("IncompleteBody"));
            assert_eq!(nothing(Operation::GetObject, kind), Ok(()));
        }
        assert_eq!(nothing(Operation::PutObject, "UNSIGNED-PAYLOAD"), Ok(()));
    }

    #[test]
    fn nonsense_is_refused() {
        assert_eq!(of(Operation::PutBucketTagging, &[("content-md5", "short")]), Err("InvalidDigest"));
        assert_eq!(of(Operation::PutBucketTagging, &[("x-amz-checksum-crc32", "short")]), Err("InvalidRequest"));
        assert_eq!(of(Operation::PutObject, &[("content-md5", "")]), Err("InvalidDigest"));
        let chunked = ("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER");
        assert_eq!(of(Operation::DeleteObjects, &[chunked]), Err("NotImplemented"));
        assert_eq!(of(Operation::Replicate, &[chunked]), Err("NotImplemented"));
        assert_eq!(of(Operation::UploadPart, &[chunked]), Ok(false));
    }
}
