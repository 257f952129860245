//! A request as it goes to the other store: made anew from what is known of it, so that nothing travels along that means something else there.
//! Pure.

use holdfast_wire::elsewhere::RemoteBucket;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::{S3Result, s3_error};

use crate::call::{Call, DecisionSubject, FormFields, Intent, ObjectFingerprint};
use crate::guard::query;
use crate::operation::{Operation, OperationGroup, PathKind};
use crate::policy::keys::ActionKey;
use crate::s3::request::content_encoding;
use crate::s3::tags;

const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

/// A request that is to be signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutgoingRequest {
    /// The method.
    pub method: Method,
    /// The path, percent-encoded.
    pub path: String,
    /// Parameters, not encoded.
    pub query: Vec<(String, String)>,
    /// Headers, without host, length and signature.
    pub headers: HeaderMap,
}

impl OutgoingRequest {
    /// For a bucket, or an object in it, there.
    pub fn new(method: Method, bucket: &str, key: &str) -> Self {
        let path = if key.is_empty() { format!("/{bucket}") } else { format!("/{bucket}/{key}") };
        let path = utf8_percent_encode(&path, IN_PATH).to_string();
        Self { method, path, query: Vec::new(), headers: HeaderMap::new() }
    }

    /// With a parameter.
    pub fn with(mut self, name: &str, value: &str) -> Self {
        self.query.push((name.to_owned(), value.to_owned()));
        self
    }

    /// With a header.
    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.insert(name, value);
        self
    }

    /// Path and query, encoded.
    pub fn target(&self) -> String {
        let mut target = self.path.clone();
        for (at, (name, value)) in self.query.iter().enumerate() {
            target.push(if at == 0 { '?' } else { '&' });
            target.extend(utf8_percent_encode(name, IN_QUERY));
            target.push('=');
            target.extend(utf8_percent_encode(value, IN_QUERY));
        }
        target
    }
}

/// Headers that go along, of those that do not begin with `x-amz-`.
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

/// The others: what describes objects, and how they are read and written. Who asks, whose something is and how the request was signed or cut up is
/// between the client and us.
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

/// Headers that policies decide about. They are written from the intent that was authorized, never copied from the client.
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
        values.extend((!params.tags.is_empty()).then(|| ("x-amz-tagging", tags::encode_header(&params.tags))));
    }
    values.extend(params.bypass_governance.then(|| ("x-amz-bypass-governance-retention", "true".to_owned())));
    for (name, value) in values {
        headers.insert(
            name,
            value.try_into().map_err(|_| s3_error!(InvalidArgument, "{name} cannot be sent to another store"))?,
        );
    }
    Ok(())
}

fn goes_along(operation: Operation, name: &HeaderName) -> bool {
    let text = name.as_str();
    if text.starts_with("x-amz-copy-source-") {
        return true;
    }
    // Of a document, which is written anew; of Complete it is the object's.
    if text.starts_with("x-amz-checksum-") && !FORWARDED_AMZ_HEADERS.contains(&text) || text == "content-md5" {
        return operation.streams() || operation == Operation::CompleteMultipartUpload && text != "content-md5";
    }
    text.starts_with("x-amz-meta-") || FORWARDED_AMZ_HEADERS.contains(&text) || PLAIN.contains(&text)
}

/// Whether something between here and there may resolve a key into another bucket, which our key opens.
pub fn leads_out(key: &str) -> bool {
    key.split('/').any(|part| matches!(part, "." | ".."))
}

/// Refuses such a key.
pub fn check_key(key: &str) -> S3Result<()> {
    if leads_out(key) {
        return Err(s3_error!(InvalidArgument, "Keys with . or .. between slashes cannot be used in this bucket"));
    }
    Ok(())
}

/// The request that carries out `intent` where the bucket is; `secure`: whether that store speaks TLS.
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
    // A form says in its fields what others say in headers.
    let fields = call.form().filter(|_| operation == Operation::PostObject);
    let headers = match fields {
        Some(fields) => {
            outgoing.method = Method::PUT;
            headers_of(fields)
        }
        None => head.headers.clone(),
    };
    for (name, value) in headers.iter().filter(|(name, _)| goes_along(operation, name)) {
        let customers = name.as_str().ends_with("encryption-customer-key");
        if customers && !secure {
            return Err(s3_error!(
                InvalidRequest,
                "The store that has this bucket is asked over plain HTTP, which no encryption key may go over"
            ));
        }
        outgoing.headers.append(name, value.clone());
    }
    if let Some(value) = outgoing.headers.remove(header::CONTENT_ENCODING) {
        // How the client cut its body up ends here.
        let kept = content_encoding(value.to_str().ok().map(str::to_owned));
        if let Some(kept) = kept.and_then(|kept| HeaderValue::try_from(kept).ok()) {
            outgoing.headers.insert(header::CONTENT_ENCODING, kept);
        }
    }
    Ok(outgoing)
}

fn headers_of(fields: &FormFields) -> HeaderMap {
    let header = |(name, value): (&str, &str)| {
        Some((HeaderName::from_bytes(name.as_bytes()).ok()?, HeaderValue::try_from(value).ok()?))
    };
    fields.iter().filter_map(header).collect()
}

/// The parameters that the operation has. A signature and headers in the query are none of them, and the version comes from the intent.
fn parameters(operation: Operation, method: &str, query: &str, key: &str) -> Vec<(String, String)> {
    let kind = if key.is_empty() { PathKind::Bucket } else { PathKind::Object };
    let row = operation.row();
    let modifiers = OperationGroup::of(method, kind).map_or(&[][..], |group| group.modifiers);
    let has = |name: &str| row.selector == Some(name) || row.with == Some(name) || modifiers.contains(&name);
    let pairs = query::pairs(query).filter(|pair| has(&pair.name) && !matches!(&*pair.name, "x-id" | "versionId"));
    pairs.map(|pair| (pair.name.into_owned(), pair.value.into_owned())).collect()
}

/// Asks for the object that a decision was made about, and no other. Says whether only that is why it could fail.
pub fn as_authorized(judged: &DecisionSubject, outgoing: &mut OutgoingRequest) -> S3Result<bool> {
    let DecisionSubject(Some(ObjectFingerprint::Etag(etag))) = judged else { return Ok(false) };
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

/// The same for the source of a copy.
pub fn copied_as_authorized(judged: &DecisionSubject, outgoing: &mut OutgoingRequest) -> S3Result<()> {
    const IF_MATCH: HeaderName = HeaderName::from_static("x-amz-copy-source-if-match");
    let mut source = OutgoingRequest::new(Method::GET, "", "");
    source.headers.extend(outgoing.headers.remove(IF_MATCH).map(|asked| (header::IF_MATCH, asked)));
    as_authorized(judged, &mut source)?;
    outgoing.headers.extend(source.headers.remove(header::IF_MATCH).map(|asked| (IF_MATCH, asked)));
    Ok(())
}

/// The header that names an object there as the source of a copy.
pub fn copy_source(bucket: &str, key: &str, version: Option<&str>) -> HeaderValue {
    let mut text = utf8_percent_encode(&format!("{bucket}/{key}"), IN_PATH).to_string();
    if let Some(version) = version {
        text.push_str("?versionId=");
        text.extend(utf8_percent_encode(version, IN_QUERY));
    }
    HeaderValue::try_from(text).expect("percent-encoded text makes a header")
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
        assert_eq!(outgoing.target(), "/theirs/k");
        let tags = (HeaderName::from_static("x-amz-tagging"), HeaderValue::from_static("a=b%3Bsecret%3D1"));
        assert_eq!(outgoing.headers, HeaderMap::from_iter([tags]));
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
        assert_eq!(outgoing.target(), "/theirs/a%20b%2Bc");
        let mut names: Vec<_> = outgoing.headers.keys().map(HeaderName::as_str).collect();
        names.sort_unstable();
        let expected = ["content-encoding", "content-type", "if-none-match", "x-amz-checksum-crc32", "x-amz-meta-a"];
        assert_eq!(names, expected);
        assert_eq!(outgoing.headers["content-encoding"], "gzip");
    }

    #[test]
    fn sub_resources_and_parameters_of_the_operation_go_along() {
        let listing = call(Operation::ListObjectsV2, "GET", "/ours?list-type=2&prefix=a/%26&max-keys=5&x-id=x", &[]);
        assert_eq!(
            of(&listing, &there(), "", false).unwrap().target(),
            "/theirs?list-type=2&prefix=a%2F%26&max-keys=5"
        );
        let part = call(Operation::UploadPart, "PUT", "/ours/k?partNumber=1&uploadId=u", &[]);
        assert_eq!(of(&part, &there(), "k", false).unwrap().target(), "/theirs/k?partNumber=1&uploadId=u");
        let begin = call(Operation::CreateMultipartUpload, "POST", "/ours/k?uploads", &[]);
        assert_eq!(of(&begin, &there(), "k", false).unwrap().target(), "/theirs/k?uploads=");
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
        let judged = DecisionSubject(Some(ObjectFingerprint::Etag("\"e\"".to_owned())));
        let asked = |value: Option<&str>| {
            let mut outgoing = OutgoingRequest::new(Method::GET, "b", "k");
            outgoing.headers.extend(value.map(|value| (header::IF_MATCH, HeaderValue::from_str(value).unwrap())));
            as_authorized(&judged, &mut outgoing).map(|ours| (ours, outgoing.headers[header::IF_MATCH].clone())).ok()
        };
        for value in [None, Some("*"), Some("\"e\""), Some("\"d\", \"e\"")] {
            assert_eq!(asked(value), Some((true, HeaderValue::from_static("\"e\""))), "{value:?}");
        }
        assert_eq!(asked(Some("\"d\"")), None);
        let mut copy = OutgoingRequest::new(Method::PUT, "b", "k");
        copied_as_authorized(&judged, &mut copy).unwrap();
        assert_eq!(copy.headers["x-amz-copy-source-if-match"], "\"e\"");
    }

    #[test]
    fn a_source_is_encoded_once() {
        assert_eq!(copy_source("b", "a b/ü?+", Some("v=1")), "b/a%20b/%C3%BC%3F%2B?versionId=v%3D1");
    }
}
