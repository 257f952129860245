//! The letter case of enumerated header values in a request to a remote. Stores differ in whether they accept, ignore
//! or refuse another case, so a remote gets only S3's spelling, and its buckets behave like local ones. Pure.

use holdfast_gateway_store::STORAGE_CLASSES;
use http::{HeaderMap, HeaderValue};
use s3s::{S3Result, s3_error};

/// The headers whose values are accepted in any case. S3 spells all of them in capitals.
const ANY_CASE: [&str; 3] = ["x-amz-checksum-algorithm", "x-amz-checksum-mode", "x-amz-checksum-type"];

/// The headers whose values the access check compares exactly. A remote that accepted `glacier` would evade a policy
/// that denies `GLACIER`.
const EXACT: [(&str, &[&str]); 7] = [
    ("x-amz-metadata-directive", &["COPY", "REPLACE"]),
    ("x-amz-object-lock-legal-hold", &["ON", "OFF"]),
    ("x-amz-object-lock-mode", &["COMPLIANCE", "GOVERNANCE"]),
    ("x-amz-server-side-encryption", &["AES256", "aws:kms", "aws:kms:dsse"]),
    ("x-amz-server-side-encryption-customer-algorithm", &["AES256"]),
    ("x-amz-storage-class", &STORAGE_CLASSES),
    ("x-amz-tagging-directive", &["COPY", "REPLACE"]),
];

/// Corrects or refuses the values that differ from S3's only in their case. Unknown values are left to the remote.
pub fn normalize(headers: &mut HeaderMap) -> S3Result<()> {
    for name in ANY_CASE {
        if let Some(value) = headers.get_mut(name)
            && let Ok(capitals) = HeaderValue::from_bytes(&value.as_bytes().to_ascii_uppercase())
        {
            *value = capitals;
        }
    }

    for (name, spellings) in EXACT {
        let sent = headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        if let Some(spelling) = spellings.iter().find(|known| known.eq_ignore_ascii_case(sent) && **known != sent) {
            return Err(s3_error!(InvalidArgument, "The value of {name} is case-sensitive. Use {spelling}."));
        }
    }
    Ok(())
}
