//! Presigned URLs with Signature Version 2, which a gateway accepts only as far as its [`Version2Support`] says.
//!
//! s3s verifies the signature and the expiry. The signature covers only a fixed list of query parameters, however, so
//! the holder of a URL could add others: `?retention` to an upload, or `?Action=AssumeRole` to a listing. This module
//! rejects every parameter that is not covered.

use std::collections::BTreeSet;

use holdfast_gateway_protocol::query::{self, QueryPair};
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_wire::seam::Clock;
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

const PAYLOAD_HASH: &str = "x-amz-content-sha256";

/// The longest lifetime of a version 4 signature, and the 15 minutes by which a client's clock may be ahead.
const LIFETIME_MAX_MS: i128 = (7 * 24 * 60 + 15) * 60 * 1000;

/// Whether presigned URLs and forms may use version 2. The `Authorization` header never may.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version2Support {
    Off,
    /// A signature lasts no longer than one of version 4, and cannot declare a payload hash.
    Limited,
    /// Without those limits, under [MinIO's defaults](crate::minio).
    Unlimited,
}

impl Version2Support {
    /// Checks the expiry of a URL or form, in Unix milliseconds. Version 2 does not sign when it was issued, so the time
    /// that remains is limited instead.
    pub fn check_lifetime(self, expires_ms: i128, now_ms: u64) -> Result<(), GuardRefusal> {
        if self == Self::Limited && expires_ms > i128::from(now_ms) + LIFETIME_MAX_MS {
            let message = "A presigned URL or form must expire within a week.";
            return Err(GuardRefusal::access_denied(message, RefusalCause::Credentials));
        }
        Ok(())
    }
}

/// A request extension: the request has a version 2 signature in its query, which covers all of the query.
#[derive(Clone, Copy, Debug)]
pub struct PresignedV2;

/// Marks a request that is presigned with version 2. Other requests pass unchanged.
pub fn admit(parts: &mut Parts, support: Version2Support, clock: &dyn Clock) -> Result<(), GuardRefusal> {
    if support == Version2Support::Off {
        return Ok(());
    }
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
    // s3s rejects a URL whose expiry is missing or not a number.
    let expires = query::pairs(query).find(|pair| pair.name == "Expires");
    if let Some(seconds) = expires.and_then(|pair| pair.value.parse::<i64>().ok()) {
        support.check_lifetime(i128::from(seconds) * 1000, clock.unix_millis())?;
    }
    // With version 2, s3s neither verifies the hash nor decodes chunks.
    if support == Version2Support::Limited && declares_payload(parts) {
        let message = "Signature Version 2 cannot be combined with x-amz-content-sha256. Use AWS4-HMAC-SHA256 (s3v4).";
        return Err(GuardRefusal::invalid_request(message, RefusalCause::Credentials));
    }
    parts.extensions.insert(PresignedV2);
    Ok(())
}

/// Whether a header or a parameter declares the hash or the encoding of the body.
fn declares_payload(parts: &Parts) -> bool {
    const UNSIGNED: &str = "UNSIGNED-PAYLOAD";
    let mut pairs = query::pairs(parts.uri.query().unwrap_or_default());
    pairs.any(|pair| pair.name.eq_ignore_ascii_case(PAYLOAD_HASH) && pair.value != UNSIGNED)
        || parts.headers.get_all(PAYLOAD_HASH).iter().any(|value| value.as_bytes() != UNSIGNED.as_bytes())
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
    use holdfast_wire::seam::SystemClock;

    use super::*;

    fn admitted(query: &str) -> Result<bool, &'static str> {
        let mut parts = http::Request::get(format!("/b/k?{query}")).body(()).unwrap().into_parts().0;
        admit(&mut parts, Version2Support::Limited, &SystemClock).map_err(|refusal| refusal.code)?;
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
