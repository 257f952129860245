//! Builds the request to a remote from what was authorized, so that nothing is forwarded that could mean something else
//! there. Pure.

use holdfast_gateway_iam::policy::keys::ActionKey;
use holdfast_gateway_protocol::operation::{Operation, OperationGroup, PathKind};
use holdfast_gateway_protocol::query;
use holdfast_gateway_store::remote::request::{OutgoingRequest, check_key};
use holdfast_gateway_store::tagging_header;
use holdfast_wire::remote::RemoteBucket;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use s3s::{S3Result, s3_error};

use super::letter_case;
use crate::call::{Call, DecisionSubject, FormFields, Intent, ObjectFingerprint};
use crate::s3::request::content_encoding;

/// The forwarded headers that do not start with `x-amz-`.
const PLAIN: [&str; 13] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
    "expires",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-range",
    "if-unmodified-since",
    "range",
];

/// The forwarded `x-amz-` headers. Those about identity, ownership, signing and framing are not forwarded.
const FORWARDED_AMZ_HEADERS: [&str; 19] = [
    "x-amz-checksum-algorithm",
    "x-amz-checksum-mode",
    "x-amz-checksum-type",
    "x-amz-if-match-initiated-time",
    "x-amz-if-match-last-modified-time",
    "x-amz-if-match-size",
    "x-amz-max-parts",
    "x-amz-mp-object-size",
    "x-amz-object-attributes",
    "x-amz-optional-object-attributes",
    "x-amz-part-number-marker",
    "x-amz-server-side-encryption-bucket-key-enabled",
    "x-amz-server-side-encryption-context",
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-server-side-encryption-customer-key-md5",
    "x-amz-tagging-directive",
    "x-amz-transition-default-minimum-object-size",
    "x-amz-write-offset-bytes",
];

/// Headers that policies decide about. They are written from the intent that was authorized, never copied from the
/// client.
const AUTHORIZED: [(&str, ActionKey); 8] = [
    ("x-amz-metadata-directive", ActionKey::MetadataDirective),
    ("x-amz-object-lock-legal-hold", ActionKey::LegalHold),
    ("x-amz-object-lock-mode", ActionKey::LockMode),
    ("x-amz-object-lock-retain-until-date", ActionKey::RetainUntil),
    ("x-amz-server-side-encryption", ActionKey::Encryption),
    ("x-amz-server-side-encryption-aws-kms-key-id", ActionKey::KmsKeyId),
    ("x-amz-storage-class", ActionKey::StorageClass),
    ("x-amz-website-redirect-location", ActionKey::RedirectLocation),
];

fn add_authorized(operation: Operation, intent: &Intent, headers: &mut HeaderMap) -> S3Result<()> {
    let params = &intent.params;
    let mut values = Vec::new();
    // Retention, legal hold and tags of other operations are in their documents.
    if matches!(
        operation,
        Operation::PutObject | Operation::PostObject | Operation::CopyObject | Operation::CreateMultipartUpload
    ) {
        values.extend(AUTHORIZED.into_iter().filter_map(|(name, key)| Some((name, params.get(key)?.to_owned()))));
        values.extend((!params.tags.is_empty()).then(|| ("x-amz-tagging", tagging_header(&params.tags))));
    }
    values.extend(params.bypass_governance.then(|| ("x-amz-bypass-governance-retention", "true".to_owned())));
    for (name, value) in values {
        headers.insert(
            name,
            value.try_into().map_err(|_| s3_error!(InvalidArgument, "{name} cannot be sent to a remote store"))?,
        );
    }
    Ok(())
}

fn is_forwarded(operation: Operation, name: &HeaderName) -> bool {
    let text = name.as_str();
    if text.starts_with("x-amz-copy-source-") {
        return true;
    }
    // A document is rewritten, so its checksum no longer applies. That of `CompleteMultipartUpload` is the object's.
    if text.starts_with("x-amz-checksum-") && !FORWARDED_AMZ_HEADERS.contains(&text) || text == "content-md5" {
        return operation.streams() || operation == Operation::CompleteMultipartUpload && text != "content-md5";
    }
    text.starts_with("x-amz-meta-") || FORWARDED_AMZ_HEADERS.contains(&text) || PLAIN.contains(&text)
}

/// Builds the request that executes `intent` on the remote. `secure` says whether the remote uses TLS.
pub fn of(call: &Call, intent: &Intent, at: &RemoteBucket, secure: bool) -> S3Result<OutgoingRequest> {
    let key = intent.target.key.as_str();
    check_key(key)?;
    let (operation, head) = (call.operation, &call.head);
    let mut outgoing = OutgoingRequest::new(head.method.clone(), &at.bucket, key);
    outgoing.query = parameters(operation, head.method.as_str(), head.uri.query().unwrap_or_default(), key);
    outgoing.query.extend(intent.target.version.clone().map(|version| ("versionId".to_owned(), version)));
    let listing =
        [("delimiter", ActionKey::Delimiter), ("max-keys", ActionKey::MaxKeys), ("prefix", ActionKey::Prefix)];
    for (name, value) in listing.into_iter().filter_map(|(name, key)| Some((name, intent.params.get(key)?))) {
        outgoing.query.iter_mut().filter(|(sent, _)| sent == name).for_each(|(_, sent)| value.clone_into(sent));
    }
    add_authorized(operation, intent, &mut outgoing.headers)?;
    // A form has fields instead of headers.
    let fields = call.form().filter(|_| operation == Operation::PostObject);
    let headers = match fields {
        Some(fields) => {
            outgoing.method = Method::PUT;
            headers_of(fields)
        }
        None => head.headers.clone(),
    };
    for (name, value) in headers.iter().filter(|(name, _)| is_forwarded(operation, name)) {
        let customers = name.as_str().ends_with("encryption-customer-key");
        if customers && !secure {
            return Err(s3_error!(
                InvalidRequest,
                "SSE-C is not available, because the remote store of this bucket does not use TLS"
            ));
        }
        outgoing.headers.append(name, value.clone());
    }
    if let Some(value) = outgoing.headers.remove(header::CONTENT_ENCODING) {
        // `aws-chunked` describes only the client's transfer.
        let kept = content_encoding(value.to_str().ok().map(str::to_owned));
        if let Some(kept) = kept.and_then(|kept| HeaderValue::try_from(kept).ok()) {
            outgoing.headers.insert(header::CONTENT_ENCODING, kept);
        }
    }
    letter_case::normalize(&mut outgoing.headers)?;
    Ok(outgoing)
}

fn headers_of(fields: &FormFields) -> HeaderMap {
    let header = |(name, value): (&str, &str)| {
        Some((HeaderName::from_bytes(name.as_bytes()).ok()?, HeaderValue::try_from(value).ok()?))
    };
    fields.iter().filter_map(header).collect()
}

/// Returns the operation's own query parameters. The version comes from the intent instead.
fn parameters(operation: Operation, method: &str, query: &str, key: &str) -> Vec<(String, String)> {
    let kind = if key.is_empty() { PathKind::Bucket } else { PathKind::Object };
    let row = operation.row();
    let modifiers = OperationGroup::of(method, kind).map_or(&[][..], |group| group.modifiers);
    let has = |name: &str| row.selector == Some(name) || row.with == Some(name) || modifiers.contains(&name);
    let pairs = query::pairs(query).filter(|pair| has(&pair.name) && !matches!(&*pair.name, "x-id" | "versionId"));
    pairs.map(|pair| (pair.name.into_owned(), pair.value.into_owned())).collect()
}

/// Makes a read conditional on the object that was authorized. Returns whether a failed precondition can only be due to
/// that.
pub fn as_authorized(subject: &DecisionSubject, outgoing: &mut OutgoingRequest) -> S3Result<bool> {
    let DecisionSubject(Some(ObjectFingerprint::Etag(etag)), _) = subject else { return Ok(false) };
    let etag = HeaderValue::from_str(etag).map_err(|_| s3_error!(PreconditionFailed))?;
    let asked = outgoing.headers.insert(header::IF_MATCH, etag.clone());
    let asked = asked.as_ref().map(|asked| String::from_utf8_lossy(asked.as_bytes()).into_owned());
    let own = String::from_utf8_lossy(etag.as_bytes()).into_owned();
    match asked.as_deref() {
        None | Some("*") => Ok(true),
        Some(asked) if asked.split(',').any(|one| one.trim().trim_matches('"') == own.trim_matches('"')) => Ok(true),
        Some(_) => Err(s3_error!(PreconditionFailed)),
    }
}

/// Like [`as_authorized`], for the source of a copy.
pub fn copied_as_authorized(subject: &DecisionSubject, outgoing: &mut OutgoingRequest) -> S3Result<()> {
    const IF_MATCH: HeaderName = HeaderName::from_static("x-amz-copy-source-if-match");
    let mut source = OutgoingRequest::new(Method::GET, "", "");
    source.headers.extend(outgoing.headers.remove(IF_MATCH).map(|asked| (header::IF_MATCH, asked)));
    as_authorized(subject, &mut source)?;
    outgoing.headers.extend(source.headers.remove(header::IF_MATCH).map(|asked| (IF_MATCH, asked)));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;
    use crate::call::{ClientOrigin, ObjectName, SignedHead};
    use crate::guard::request_id::RequestIds;

    fn call(operation: Operation, method: &str, uri: &str, headers: &[(&'static str, &str)]) -> Call {
        let mut request = http::Request::builder().method(method).uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let parts = request.body(()).unwrap().into_parts().0;
        let origin = ClientOrigin { address: IpAddr::V4(Ipv4Addr::LOCALHOST), secure: false };
        let id = RequestIds::new(&holdfast_wire::seam::OsRandom).next();
        Call::new(id, operation, origin, SignedHead::of(&parts))
    }

    /// For an intent that names `key` and nothing else.
    fn of(call: &Call, at: &RemoteBucket, key: &str, secure: bool) -> S3Result<OutgoingRequest> {
        super::of(call, &Intent { target: ObjectName::new("ours", key), ..Intent::default() }, at, secure)
    }

    #[test]
    fn what_policies_decide_about_is_sent_as_it_was_authorized() {
        let headers = [
            ("x-amz-tagging", "a=b;secret=1"),
            ("x-amz-server-side-encryption", ""),
            ("x-amz-object-lock-legal-hold", "ON"),
            ("x-amz-bypass-governance-retention", "TRUE"),
        ];
        let put = call(Operation::PutObject, "PUT", "/ours/k?versionId=other", &headers);
        let mut intent = Intent { target: ObjectName::new("ours", "k"), ..Intent::default() };
        intent.params.tags = vec![("a".to_owned(), "b;secret=1".to_owned())];
        let outgoing = super::of(&put, &intent, &there(), false).unwrap();
        assert_eq!(target(outgoing.clone()), "/theirs/k");
        let tags = (HeaderName::from_static("x-amz-tagging"), HeaderValue::from_static("a=b%3Bsecret%3D1"));
        assert_eq!(outgoing.headers, HeaderMap::from_iter([tags]));
    }

    fn target(outgoing: OutgoingRequest) -> String {
        format!("{}{}", outgoing.path, outgoing.query_string())
    }

    fn there() -> RemoteBucket {
        RemoteBucket { remote: "old".to_owned(), bucket: "theirs".to_owned() }
    }

    #[test]
    fn what_means_something_here_alone_stays_here() {
        let headers = [
            ("authorization", "AWS4-HMAC-SHA256 Credential=ours"),
            ("x-amz-security-token", "t"),
            ("x-amz-acl", "public-read"),
            ("x-amz-expected-bucket-owner", "me"),
            ("x-amz-date", "20300101T000000Z"),
            ("x-amz-decoded-content-length", "5"),
            ("x-holdfast-ack", "all"),
            ("cookie", "c"),
            ("content-encoding", "aws-chunked,gzip"),
            ("content-type", "text/x"),
            ("x-amz-meta-a", "1"),
            ("x-amz-tagging", "k=v"),
            ("x-amz-checksum-crc32", "AAAAAA=="),
            ("if-none-match", "*"),
        ];
        let uri =
            "/ours/a%20b%2Bc?X-Amz-Signature=s&X-Amz-Credential=c&x-id=PutObject&versionId=v%20w&x-amz-acl=private";
        let outgoing = of(&call(Operation::PutObject, "PUT", uri, &headers), &there(), "a b+c", false).unwrap();
        assert_eq!(target(outgoing.clone()), "/theirs/a%20b%2Bc");
        let mut names: Vec<_> = outgoing.headers.keys().map(HeaderName::as_str).collect();
        names.sort_unstable();
        let expected = ["content-encoding", "content-type", "if-none-match", "x-amz-checksum-crc32", "x-amz-meta-a"];
        assert_eq!(names, expected);
        assert_eq!(outgoing.headers["content-encoding"], "gzip");
    }

    #[test]
    fn sub_resources_and_parameters_of_the_operation_go_along() {
        let listing = call(Operation::ListObjectsV2, "GET", "/ours?list-type=2&prefix=a/%26&max-keys=5&x-id=x", &[]);
        assert_eq!(target(of(&listing, &there(), "", false).unwrap()), "/theirs?list-type=2&prefix=a%2F%26&max-keys=5");
        let part = call(Operation::UploadPart, "PUT", "/ours/k?partNumber=1&uploadId=u", &[]);
        assert_eq!(target(of(&part, &there(), "k", false).unwrap()), "/theirs/k?partNumber=1&uploadId=u");
        let begin = call(Operation::CreateMultipartUpload, "POST", "/ours/k?uploads", &[]);
        assert_eq!(target(of(&begin, &there(), "k", false).unwrap()), "/theirs/k?uploads=");
    }

    #[test]
    fn no_key_leads_out_of_the_bucket() {
        for key in ["..", "../other/k", "a/../../other", "a/./b", "."] {
            let get = call(Operation::GetObject, "GET", "/ours/k", &[]);
            assert!(of(&get, &there(), key, true).is_err(), "{key}");
        }
        for key in ["a..b", "...", "a/.hidden", "/a", "a//b"] {
            let get = call(Operation::GetObject, "GET", "/ours/k", &[]);
            assert!(of(&get, &there(), key, true).is_ok(), "{key}");
        }
    }

    #[test]
    fn customers_keys_go_over_tls_alone() {
        let key = [("x-amz-server-side-encryption-customer-key", "QUFB")];
        let get = call(Operation::GetObject, "GET", "/ours/k", &key);
        assert!(of(&get, &there(), "k", false).is_err());
        assert_eq!(of(&get, &there(), "k", true).unwrap().headers.len(), 1);
    }

    #[test]
    fn what_is_read_is_what_was_judged() {
        let subject = DecisionSubject(Some(ObjectFingerprint::Etag("\"e\"".to_owned())), None);
        let asked = |value: Option<&str>| {
            let mut outgoing = OutgoingRequest::new(Method::GET, "b", "k");
            outgoing.headers.extend(value.map(|value| (header::IF_MATCH, HeaderValue::from_str(value).unwrap())));
            as_authorized(&subject, &mut outgoing).map(|ours| (ours, outgoing.headers[header::IF_MATCH].clone())).ok()
        };
        for value in [None, Some("*"), Some("\"e\""), Some("\"d\", \"e\"")] {
            assert_eq!(asked(value), Some((true, HeaderValue::from_static("\"e\""))), "{value:?}");
        }
        assert_eq!(asked(Some("\"d\"")), None);
        let mut copy = OutgoingRequest::new(Method::PUT, "b", "k");
        copied_as_authorized(&subject, &mut copy).unwrap();
        assert_eq!(copy.headers["x-amz-copy-source-if-match"], "\"e\"");
    }
}
