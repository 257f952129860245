//! Parses `x-amz-copy-source` and `x-amz-rename-source`. They are parsed only here, so that the access check, the copy
//! itself and error messages all refer to the same object.

use http::HeaderMap;
use percent_encoding::percent_decode_str;
use s3s::dto::CopySource;

/// The source of a copy, if the header is valid. The header is URL-encoded, and clients that use form encoding write a
/// space as `+`.
pub fn source(headers: &HeaderMap) -> Option<CopySource> {
    let text = std::str::from_utf8(headers.get("x-amz-copy-source")?.as_bytes()).ok()?;
    CopySource::parse(&text.replace('+', "%20")).ok()
}

/// Bucket, key and version of an object.
pub type SourceObject = (String, String, Option<String>);

/// The source of a copy, if it is an object in a bucket.
pub fn object(headers: &HeaderMap) -> Option<SourceObject> {
    match source(headers)? {
        CopySource::Bucket { bucket, key, version_id } => {
            Some((bucket.into(), key.into(), version_id.map(String::from)))
        }
        CopySource::AccessPoint { .. } | CopySource::Outpost { .. } => None,
    }
}

/// The source key in `x-amz-rename-source`, which is URL-encoded like a copy source and may start with `/BUCKET/`.
/// `None` if it is not UTF-8.
pub fn renamed(text: &str, bucket: &str) -> Option<String> {
    let spaced = text.replace('+', " ");
    let decoded = percent_decode_str(&spaced).decode_utf8().ok()?;
    let own = decoded.strip_prefix('/').and_then(|path| path.strip_prefix(bucket));
    Some(own.and_then(|path| path.strip_prefix('/')).unwrap_or(&decoded).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_decoded_once_and_a_plus_is_a_space() {
        for (text, key, version) in [
            ("/bucket/a+b%2Bc", "a b+c", None),
            ("bucket/a%252Bb", "a%2Bb", None),
            ("bucket/K\u{f6}ln?versionId=v", "K\u{f6}ln", Some("v")),
        ] {
            let headers =
                [("x-amz-copy-source".parse().unwrap(), http::HeaderValue::from_bytes(text.as_bytes()).unwrap())];
            let (bucket, found, named) = object(&headers.into_iter().collect()).unwrap();
            assert_eq!((&*bucket, &*found, named.as_deref()), ("bucket", key, version));
        }
    }
}
