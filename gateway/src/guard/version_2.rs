//! Presigned URLs with Signature Version 2, which only a gateway with [MinIO's defaults](crate::minio) accepts.
//!
//! s3s verifies the signature and the expiry. The signature covers only a fixed list of query parameters, however, so
//! the holder of a URL could add others: `?retention` to an upload, or `?Action=AssumeRole` to a listing. This module
//! rejects every parameter that is not covered.

use std::collections::BTreeSet;

use holdfast_gateway_protocol::query::{self, QueryPair};
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use http::request::Parts;
use http::{Method, header};

use super::head;

/// The parameters of the signature itself.
pub const SIGNATURE: [&str; 3] = ["AWSAccessKeyId", "Expires", "Signature"];

/// The parameters that are part of the string to sign: "Constructing the CanonicalizedResource element" in the S3 user
/// guide. Each must also be in the list that s3s signs.
const SIGNED: [&str; 25] = [
    "acl",
    "cors",
    "delete",
    "lifecycle",
    "location",
    "logging",
    "notification",
    "object-lock",
    "partNumber",
    "policy",
    "requestPayment",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "restore",
    "tagging",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

/// Signed headers that boto3 also copies into the query, where they have no effect.
const COPIED_HEADERS: [&str; 2] = ["content-md5", "content-type"];

/// A request extension: the request has a version 2 signature in its query, which covers all of the query.
#[derive(Clone, Copy, Debug)]
pub struct PresignedV2;

/// Marks a request that is presigned with version 2. Other requests pass unchanged.
pub fn admit(parts: &mut Parts) -> Result<(), GuardRefusal> {
    let query = parts.uri.query().unwrap_or_default();
    if !query::pairs(query).any(|pair| pair.name == "Signature") || parts.headers.contains_key(header::AUTHORIZATION) {
        return Ok(());
    }
    let mut seen = BTreeSet::new();
    for pair in query::pairs(query) {
        // s3s leaves a repeated parameter out of the string to sign.
        if !is_covered(&pair) || !seen.insert(pair.name.clone()) {
            let message = "Signature Version 2 does not cover this query parameter. Use AWS4-HMAC-SHA256 (s3v4).";
            return Err(GuardRefusal::access_denied(message, RefusalCause::Credentials)
                .with("ArgumentName", pair.name.as_ref()));
        }
    }
    // s3s would look for the signature in the form, and treat the request as anonymous.
    if parts.method == Method::POST && head::is_form(&parts.headers) {
        let message = "A form cannot be combined with Signature Version 2 in the query.";
        return Err(GuardRefusal::invalid_argument(message, RefusalCause::Credentials));
    }
    parts.extensions.insert(PresignedV2);
    Ok(())
}

fn is_covered(QueryPair { name, value }: &QueryPair<'_>) -> bool {
    let name = name.as_ref();
    if SIGNED.contains(&name) {
        // Values are signed without escaping, so `a=1&b=2` has the same signature as `a=1%26b%3D2`.
        let mut swallowed = value.split('&').skip(1).map(|rest| rest.split('=').next().unwrap_or(rest));
        return !swallowed.any(|name| SIGNED.contains(&name));
    }
    // Parameters that begin with `x-amz-` become headers, which are signed.
    SIGNATURE.contains(&name) || COPIED_HEADERS.contains(&name) || name.starts_with("x-amz-")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(query: &str) -> Result<bool, &'static str> {
        let mut parts = http::Request::get(format!("/b/k?{query}")).body(()).unwrap().into_parts().0;
        admit(&mut parts).map_err(|refusal| refusal.code)?;
        Ok(parts.extensions.get::<PresignedV2>().is_some())
    }

    #[test]
    fn only_parameters_that_the_signature_covers_are_accepted() {
        let signed = |more: &str| admitted(&format!("AWSAccessKeyId=A&Expires=1&Signature=x{more}"));
        assert_eq!(admitted("retention&AWSAccessKeyId=A"), Ok(false));
        for more in ["", "&uploadId=u&partNumber=1", "&x-amz-acl=private", "&response-content-disposition=a%26b"] {
            assert_eq!(signed(more), Ok(true), "{more}");
        }
        for more in [
            "&retention",
            "&Action=AssumeRole",
            "&prefix=a",
            "&X-Amz-Date=1",
            "&Expires=2",
            "&versionId=1&versionId=1",
            "&response-content-type=a%26versionId%3D1",
        ] {
            assert_eq!(signed(more), Err("AccessDenied"), "{more}");
        }
    }
}
