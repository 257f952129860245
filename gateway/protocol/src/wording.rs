//! The words with which AWS reports errors. Pure.
//!
//! Tools such as `mc` print the message without the code, so scripts look for these words. The default messages of s3s
//! are the descriptions in the API reference instead, which AWS does not send.

use std::borrow::Cow;

use s3s::S3ErrorCode;

use crate::xml::MALFORMED;

/// Codes that have one message in AWS. A more specific message follows it.
const ALWAYS: [(&str, &str); 8] = [
    ("BucketAlreadyOwnedByYou", "Your previous request to create the named bucket succeeded and you already own it."),
    (
        "BucketAlreadyExists",
        "The requested bucket name is not available. The bucket namespace is shared by all users of the system. Please \
         select a different name and try again.",
    ),
    ("BucketNotEmpty", "The bucket you tried to delete is not empty"),
    ("EntityTooLarge", "Your proposed upload exceeds the maximum allowed size"),
    ("InvalidBucketName", "The specified bucket is not valid."),
    ("KeyTooLongError", "Your key is too long"),
    ("MissingContentLength", "You must provide the Content-Length HTTP header."),
    (
        "SignatureDoesNotMatch",
        "The request signature we calculated does not match the signature you provided. Check your key and signing \
         method.",
    ),
];

/// The messages that replace the defaults of s3s.
const BY_DEFAULT: [(&str, &str); 20] = [
    ("AccessControlListNotSupported", "The bucket does not allow ACLs"),
    ("EntityTooSmall", "Your proposed upload is smaller than the minimum allowed size"),
    ("InvalidDigest", "The Content-MD5 you specified was invalid."),
    ("InvalidLocationConstraint", "The specified location-constraint is not valid"),
    (
        "InvalidPart",
        "One or more of the specified parts could not be found.  The part may not have been uploaded, or the specified \
         entity tag may not match the part's entity tag.",
    ),
    ("InvalidPartOrder", "The list of parts was not in ascending order. Parts must be ordered by part number."),
    ("InvalidRange", "The requested range is not satisfiable"),
    ("InvalidStorageClass", "The storage class you specified is not valid"),
    ("MalformedACLError", MALFORMED),
    ("MalformedXML", MALFORMED),
    ("NoSuchBucket", "The specified bucket does not exist"),
    ("NoSuchKey", "The specified key does not exist."),
    ("NoSuchLifecycleConfiguration", "The lifecycle configuration does not exist"),
    (
        "NoSuchUpload",
        "The specified upload does not exist. The upload ID may be invalid, or the upload may have been aborted or \
         completed.",
    ),
    ("NoSuchVersion", "The specified version does not exist."),
    ("OwnershipControlsNotFoundError", "The bucket ownership controls were not found"),
    ("PreconditionFailed", "At least one of the pre-conditions you specified did not hold"),
    ("ReplicationConfigurationNotFoundError", "The replication configuration was not found"),
    ("ServerSideEncryptionConfigurationNotFoundError", "The server side encryption configuration was not found"),
    ("UnresolvableGrantByEmailAddress", "The e-mail address you provided does not match any account on record."),
];

/// Messages of s3s, and what AWS sends in the same situation.
const INSTEAD: [(&str, &str); 3] = [
    ("missing header: x-amz-content-sha256", "Missing required header for this request: x-amz-content-sha256"),
    ("missing header: x-amz-date", "AWS authentication requires a valid Date or x-amz-date header. Send x-amz-date."),
    ("Your proposed upload exceeds the maximum allowed object size.", ALWAYS[3].1),
];

const ACCESS_DENIED: &str = "Access Denied";
/// How the other messages of `AccessDenied` begin in AWS.
const DENIALS: [&str; 4] =
    ["User: ", "Request has expired", "There were headers present", "Invalid according to Policy"];

/// The message to send instead of `message`; `None` if it has AWS's words already. With `as_minio`, every denial of a
/// permission begins with "Access Denied", as in MinIO.
pub fn reworded(code: &str, message: &str, as_minio: bool) -> Option<Cow<'static, str>> {
    let find = |table: &[(&str, &'static str)], name: &str| table.iter().find(|row| row.0 == name).map(|row| row.1);
    let default = S3ErrorCode::from_bytes(code.as_bytes()).and_then(|code| code.default_message());
    if message.is_empty() || message == code || Some(message) == default {
        return find(&ALWAYS, code).or_else(|| find(&BY_DEFAULT, code)).map(Cow::Borrowed);
    }
    if let Some(words) = find(&INSTEAD, message) {
        return Some(words.into());
    }
    let denials = &DENIALS[usize::from(as_minio)..];
    let words = match code {
        "AccessDenied" if denials.iter().any(|start| message.starts_with(start)) => return None,
        "AccessDenied" => ACCESS_DENIED,
        _ => find(&ALWAYS, code)?,
    };
    if words.starts_with(message) {
        return Some(words.into());
    }
    (!message.starts_with(words)).then(|| format!("{}. {message}", words.trim_end_matches('.')).into())
}

#[cfg(test)]
mod tests {
    use s3s::{S3Error, s3_error};

    use super::*;

    fn sent(error: &S3Error, as_minio: bool) -> String {
        let message = error.message().unwrap_or_default();
        reworded(error.code().as_str(), message, as_minio).map_or_else(|| message.to_owned(), Cow::into_owned)
    }

    #[test]
    fn every_default_is_replaced() {
        for (code, words) in ALWAYS.into_iter().chain(BY_DEFAULT) {
            let code = S3ErrorCode::from_bytes(code.as_bytes()).unwrap();
            assert!(!matches!(code, S3ErrorCode::Custom(_)), "{code:?} is not a code of S3");
            assert_eq!(sent(&S3Error::new(code), false), words);
        }
    }

    #[test]
    fn advice_follows_the_words_of_aws() {
        let denied = s3_error!(AccessDenied, "User: ann is not authorized");
        for (error, as_minio, expected) in [
            (
                &s3_error!(InvalidBucketName, "It is reserved."),
                false,
                "The specified bucket is not valid. It is reserved.",
            ),
            (&s3_error!(AccessDenied, "It is a standby."), false, "Access Denied. It is a standby."),
            (&s3_error!(AccessDenied, "Access Denied because of a lock."), true, "Access Denied because of a lock."),
            (&s3_error!(AccessDenied, "Request has expired"), true, "Request has expired"),
            (&s3_error!(InvalidPart, "Another situation"), false, "Another situation"),
            (&denied, false, "User: ann is not authorized"),
            (&denied, true, "Access Denied. User: ann is not authorized"),
        ] {
            assert_eq!(sent(error, as_minio), expected);
        }
    }
}
