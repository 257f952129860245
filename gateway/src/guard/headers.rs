//! The allow-list for `x-amz-` headers (in a request, a presigned URL or form fields) and for conditional write
//! headers. S3 adds new headers every year, and each changes the meaning of a request. Unsupported ones are rejected,
//! so that a client that asks for a lock, for example, is not told that it has one. S3's header names have several
//! words; those with one word (`x-amz-foo`) belong to other software, and AWS ignores them.

use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use http::request::Parts;
use http::{HeaderName, Method, header};

const PREFIX: &str = "x-amz-";
const CHECKSUM: &str = "x-amz-checksum-";

/// The headers that operations read. Sorted.
const READ: [&str; 72] = [
    "x-amz-acl",
    "x-amz-bucket-namespace",
    "x-amz-bucket-object-lock-enabled",
    "x-amz-bypass-governance-retention",
    "x-amz-checksum-algorithm",
    "x-amz-checksum-crc32",
    "x-amz-checksum-crc32c",
    "x-amz-checksum-crc64nvme",
    "x-amz-checksum-md5",
    "x-amz-checksum-mode",
    "x-amz-checksum-sha1",
    "x-amz-checksum-sha256",
    "x-amz-checksum-sha512",
    "x-amz-checksum-type",
    "x-amz-checksum-xxhash128",
    "x-amz-checksum-xxhash3",
    "x-amz-checksum-xxhash64",
    "x-amz-client-token",
    "x-amz-content-sha256",
    "x-amz-copy-source",
    "x-amz-copy-source-if-match",
    "x-amz-copy-source-if-modified-since",
    "x-amz-copy-source-if-none-match",
    "x-amz-copy-source-if-unmodified-since",
    "x-amz-copy-source-range",
    "x-amz-copy-source-server-side-encryption-customer-algorithm",
    "x-amz-copy-source-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key-md5",
    "x-amz-date",
    "x-amz-decoded-content-length",
    "x-amz-expected-bucket-owner",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
    "x-amz-if-match-initiated-time",
    "x-amz-if-match-last-modified-time",
    "x-amz-if-match-size",
    "x-amz-max-parts",
    "x-amz-metadata-directive",
    "x-amz-mp-object-size",
    "x-amz-object-attributes",
    "x-amz-object-lock-legal-hold",
    "x-amz-object-lock-mode",
    "x-amz-object-lock-retain-until-date",
    "x-amz-object-ownership",
    "x-amz-part-number-marker",
    "x-amz-rename-source",
    "x-amz-rename-source-if-match",
    "x-amz-rename-source-if-modified-since",
    "x-amz-rename-source-if-none-match",
    "x-amz-rename-source-if-unmodified-since",
    "x-amz-request-route",
    "x-amz-sdk-checksum-algorithm",
    "x-amz-security-token",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-bucket-key-enabled",
    "x-amz-server-side-encryption-context",
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-server-side-encryption-customer-key-md5",
    "x-amz-skip-destination-validation",
    "x-amz-source-expected-bucket-owner",
    "x-amz-storage-class",
    "x-amz-tagging",
    "x-amz-tagging-directive",
    "x-amz-trailer",
    "x-amz-transition-default-minimum-object-size",
    "x-amz-website-redirect-location",
    "x-amz-write-offset-bytes",
];

/// The headers that are safely ignored, each with the reason.
const IDLE: [(&str, &str); 14] = [
    ("x-amz-api-version", "the C++ and .NET SDKs send the S3 API version, and there is only one"),
    ("x-amz-bucket-object-lock-token", "enabling Object Lock needs no token from AWS Support"),
    ("x-amz-cf-id", "the request ID that a content delivery network adds"),
    ("x-amz-confirm-remove-self-bucket-access", "the root key always has access"),
    ("x-amz-id-2", "a response header that a proxy copied from another response"),
    ("x-amz-mfa", "MFA delete is not supported"),
    ("x-amz-object-annotation-directive", "there are no annotations to copy"),
    ("x-amz-optional-object-attributes", "there are no restored objects to report"),
    ("x-amz-request-id", "a response header that a proxy copied from another response"),
    ("x-amz-request-payer", "the bucket owner always pays"),
    ("x-amz-request-token", "belongs to an operation that is not implemented"),
    ("x-amz-te", "SDKs use it to accept an MD5 appended to the body"),
    ("x-amz-user-agent", "identifies the SDK in a browser"),
    ("x-amz-version-id", "a response header that a proxy copied from another response"),
];

/// Rejects unsupported headers that would change the meaning of a request.
pub fn check(parts: &Parts, operation: Operation) -> Result<(), GuardRefusal> {
    let writes = !matches!(parts.method, Method::GET | Method::HEAD);
    for name in parts.headers.keys() {
        known(name.as_str())?;
        if writes && !honors_header(operation, name) {
            return Err(not_implemented(name.as_str()));
        }
    }
    Ok(())
}

/// Rejects an unsupported header or form field. `name` is in lower case.
pub fn known(name: &str) -> Result<(), GuardRefusal> {
    let of_s3 = name.strip_prefix(PREFIX).is_some_and(|rest| rest.contains('-') && !rest.starts_with("meta-"));
    if !of_s3 || READ.binary_search(&name).is_ok() || IDLE.iter().any(|(idle, _)| *idle == name) {
        return Ok(());
    }
    // A client that sends a checksum expects it to be verified, whatever the algorithm.
    match name.starts_with(CHECKSUM) {
        true => Err(GuardRefusal::invalid_request(
            "The algorithm type you specified in x-amz-checksum- header is invalid.",
            RefusalCause::Head,
        )),
        false => Err(not_implemented(name)),
    }
}

/// Whether a write honors this header, which makes it conditional or sends only part of the content.
fn honors_header(operation: Operation, name: &HeaderName) -> bool {
    use Operation as Op;
    let creates_object = matches!(
        operation,
        Op::PutObject | Op::CopyObject | Op::CreateMultipartUpload | Op::CompleteMultipartUpload | Op::RenameObject
    );
    match *name {
        header::CONTENT_RANGE => !operation.streams(),
        header::IF_MATCH => creates_object || operation == Op::DeleteObject,
        header::IF_NONE_MATCH => creates_object,
        header::IF_MODIFIED_SINCE | header::IF_UNMODIFIED_SINCE => operation == Op::RenameObject,
        _ => true,
    }
}

fn not_implemented(name: &str) -> GuardRefusal {
    GuardRefusal::not_implemented(RefusalCause::Head).with("Header", name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(operation: Operation, name: &str) -> Result<(), (u16, &'static str)> {
        let reads = matches!(operation, Operation::GetObject | Operation::ListObjects);
        let request = http::Request::builder().method(if reads { "GET" } else { "PUT" }).header(name, "1");
        let parts = request.body(()).unwrap().into_parts().0;
        check(&parts, operation).map_err(|refusal| (refusal.status.as_u16(), refusal.code))
    }

    #[test]
    fn what_nothing_reads_is_not_implemented() {
        for name in [
            "x-amz-object-lock-event-hold",
            "x-amz-object-lock-anything",
            "x-amz-copy-source-version-id",
            "x-amz-new-thing",
        ] {
            assert_eq!(of(Operation::PutObject, name), Err((501, "NotImplemented")), "{name}");
        }
        for name in ["x-amz-checksum-sha256a", "x-amz-checksum-blake3"] {
            assert_eq!(of(Operation::UploadPart, name), Err((400, "InvalidRequest")), "{name}");
        }
        let taken = [
            "x-amz-foo",
            "x-amz-meta-object-lock-event-hold",
            "x-amz-acl",
            "x-amz-mfa",
            "x-amz-api-version",
            "x-amzn-trace-id",
            "content-type",
            "x-any",
        ];
        for name in taken {
            assert_eq!(of(Operation::PutObject, name), Ok(()), "{name}");
        }
    }

    #[test]
    fn names_can_be_found() {
        assert!(READ.is_sorted());
        assert!(IDLE.iter().all(|(name, _)| !READ.contains(name)));
    }

    #[test]
    fn conditions_are_obeyed_or_refused() {
        const MISSING: Result<(), (u16, &str)> = Err((501, "NotImplemented"));
        for (operation, name, expected) in [
            (Operation::PutObject, "if-none-match", Ok(())),
            (Operation::PutObject, "if-unmodified-since", MISSING),
            (Operation::PutObject, "content-range", MISSING),
            (Operation::CreateMultipartUpload, "if-none-match", Ok(())),
            (Operation::UploadPart, "if-match", MISSING),
            (Operation::CompleteMultipartUpload, "if-match", Ok(())),
            (Operation::DeleteObject, "if-match", Ok(())),
            (Operation::DeleteObject, "if-none-match", MISSING),
            (Operation::DeleteBucket, "if-match", MISSING),
            (Operation::RenameObject, "if-unmodified-since", Ok(())),
            (Operation::GetObject, "if-modified-since", Ok(())),
            (Operation::ListObjects, "if-none-match", Ok(())),
        ] {
            assert_eq!(of(operation, name), expected, "{operation:?} {name}");
        }
    }
}
