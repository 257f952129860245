//! Parses a path into the service, a bucket or an object, exactly as s3s does (percent-decoded first).

use holdfast_gateway_protocol::operation::PathKind;
use percent_encoding::percent_decode_str;

/// Classifies `path` (still percent-encoded); `bucket_in_host`: the bucket is the first label of the host.
pub fn kind(path: &str, bucket_in_host: bool) -> PathKind {
    if path.contains('%') {
        decoded(&percent_decode_str(path).decode_utf8_lossy(), bucket_in_host)
    } else {
        decoded(path, bucket_in_host)
    }
}

/// The first segment of a path-style `path` (still percent-encoded).
pub fn bucket(path: &str) -> Option<String> {
    let path = percent_decode_str(path).decode_utf8().ok()?;
    let first = path.strip_prefix('/').unwrap_or(&path).split('/').next()?;
    (!first.is_empty()).then(|| first.to_owned())
}

/// The key that `path` (still percent-encoded) names, if it names one.
pub fn key(path: &str, bucket_in_host: bool) -> Option<String> {
    let path = percent_decode_str(path).decode_utf8_lossy();
    let rest = path.strip_prefix('/').unwrap_or(&path);
    let key = if bucket_in_host { rest } else { rest.split_once('/')?.1 };
    (!key.is_empty()).then(|| key.to_owned())
}

fn decoded(path: &str, bucket_in_host: bool) -> PathKind {
    let rest = path.strip_prefix('/').unwrap_or(path);
    match (rest.is_empty(), bucket_in_host) {
        (true, false) => PathKind::Service,
        (true, true) => PathKind::Bucket,
        (false, true) => PathKind::Object,
        (false, false) => match rest.split_once('/') {
            None | Some((_, "")) => PathKind::Bucket,
            Some(_) => PathKind::Object,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_classified_after_decoding() {
        for (path, in_host, expected) in [
            ("/", false, PathKind::Service),
            ("/", true, PathKind::Bucket),
            ("/b", false, PathKind::Bucket),
            ("/b/", false, PathKind::Bucket),
            ("/b/k", false, PathKind::Object),
            ("/b//", false, PathKind::Object),
            ("/b%2Fk", false, PathKind::Object),
            ("/b%2F", false, PathKind::Bucket),
            ("/b", true, PathKind::Object),
            ("/b/", true, PathKind::Object),
            ("/%2F", false, PathKind::Bucket),
        ] {
            assert_eq!(kind(path, in_host), expected, "{path} {in_host}");
        }
    }

    proptest::proptest! {
        #[test]
        fn our_reading_is_that_of_s3s(path in "/[a-c%2Ff/]{0,12}", in_host: bool) {
            let decoded = percent_decode_str(&path).decode_utf8_lossy().into_owned();
            let bucket = in_host.then_some("bucket");
            if let Ok(theirs) = s3s::path::parse_virtual_hosted_style_with_validation(bucket, &decoded, &AnyName) {
                let their_key = theirs.as_object().map(|(_, key)| key.to_owned());
                proptest::prop_assert_eq!(key(&path, in_host), their_key);
                let expected = match theirs {
                    s3s::path::S3Path::Root => PathKind::Service,
                    s3s::path::S3Path::Bucket { .. } => PathKind::Bucket,
                    s3s::path::S3Path::Object { .. } => PathKind::Object,
                };
                proptest::prop_assert_eq!(kind(&path, in_host), expected);
            }
        }
    }

    struct AnyName;
    impl s3s::validation::NameValidation for AnyName {
        fn validate_bucket_name(&self, _: &str) -> bool {
            true
        }
    }
}
