//! XML documents: typical ones, malformed ones and bombs. Every response takes bounded time and memory and is not an
//! internal error. A document that references its own entity is rejected, and deletions and tags match those of a
//! reference parser.

use arbitrary::Unstructured;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use holdfast_gateway_protocol::checksum;
use holdfast_wire::object::ChecksumAlgorithm;

use super::sigv4::{scope, sign};
use super::{Edit, one, word};
use crate::bounds::{cpu_micros, measured};
use crate::second::http::Request;
use crate::second::reading::texts;
use crate::second::sigv4::sha256;
use crate::stand::FuzzGateway;

/// A method, a target, and the element names that are valid for it, starting with the root.
type Kind = (&'static str, &'static str, &'static [&'static str]);

const KINDS: [Kind; 18] = [
    ("POST", "/bucket?delete", &["Delete", "Object", "Key", "VersionId", "Quiet", "ETag", "Size", "LastModifiedTime"]),
    ("POST", "/bucket/k?uploadId=", &["CompleteMultipartUpload", "Part", "PartNumber", "ETag", "ChecksumCRC32"]),
    ("PUT", "/new-bucket", &["CreateBucketConfiguration", "LocationConstraint", "Location", "Bucket", "Type", "Tags"]),
    ("PUT", "/bucket?tagging", &["Tagging", "TagSet", "Tag", "Key", "Value"]),
    ("PUT", "/bucket/a?tagging", &["Tagging", "TagSet", "Tag", "Key", "Value"]),
    (
        "PUT",
        "/bucket?lifecycle",
        &[
            "LifecycleConfiguration",
            "Rule",
            "ID",
            "Status",
            "Filter",
            "And",
            "Prefix",
            "Tag",
            "Key",
            "Value",
            "ObjectSizeGreaterThan",
            "ObjectSizeLessThan",
            "Expiration",
            "Days",
            "Date",
            "ExpiredObjectDeleteMarker",
            "NoncurrentVersionExpiration",
            "NoncurrentDays",
            "NewerNoncurrentVersions",
            "AbortIncompleteMultipartUpload",
            "DaysAfterInitiation",
            "Transition",
        ],
    ),
    (
        "PUT",
        "/bucket?cors",
        &["CORSConfiguration", "CORSRule", "AllowedOrigin", "AllowedMethod", "AllowedHeader", "MaxAgeSeconds"],
    ),
    ("PUT", "/bucket?versioning", &["VersioningConfiguration", "Status", "MfaDelete"]),
    (
        "PUT",
        "/bucket?encryption",
        &[
            "ServerSideEncryptionConfiguration",
            "Rule",
            "ApplyServerSideEncryptionByDefault",
            "SSEAlgorithm",
            "BucketKeyEnabled",
        ],
    ),
    (
        "PUT",
        "/bucket?publicAccessBlock",
        &["PublicAccessBlockConfiguration", "BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy"],
    ),
    ("PUT", "/bucket?ownershipControls", &["OwnershipControls", "Rule", "ObjectOwnership"]),
    (
        "PUT",
        "/bucket?object-lock",
        &["ObjectLockConfiguration", "ObjectLockEnabled", "Rule", "DefaultRetention", "Mode", "Days", "Years"],
    ),
    (
        "PUT",
        "/bucket?website",
        &["WebsiteConfiguration", "IndexDocument", "Suffix", "ErrorDocument", "Key", "RoutingRules", "RoutingRule"],
    ),
    (
        "PUT",
        "/bucket?acl",
        &["AccessControlPolicy", "Owner", "ID", "AccessControlList", "Grant", "Grantee", "URI", "Permission"],
    ),
    (
        "PUT",
        "/bucket/a?acl",
        &["AccessControlPolicy", "Owner", "ID", "AccessControlList", "Grant", "Grantee", "URI", "Permission"],
    ),
    ("PUT", "/bucket/a?retention", &["Retention", "Mode", "RetainUntilDate"]),
    ("PUT", "/bucket/a?legal-hold", &["LegalHold", "Status"]),
    ("PUT", "/bucket?notification", &["NotificationConfiguration", "TopicConfiguration", "Topic", "Event"]),
];
const TEXTS: [&str; 20] = [
    "a",
    "b",
    "c",
    "",
    "1",
    "2",
    "7",
    "Enabled",
    "Suspended",
    "Disabled",
    "true",
    "false",
    "GOVERNANCE",
    "AES256",
    "GET",
    "*",
    "BucketOwnerEnforced",
    "2030-01-01T00:00:00Z",
    "us-east-1",
    "\"0\"",
];
/// CPU time that a document may take, in microseconds. Code that is not optimised has ten times as much.
const CPU: u64 = if cfg!(debug_assertions) { 500_000 } else { 50_000 };
/// The further microseconds for each KiB of the request, which instrumented code has to hash and parse.
const CPU_EACH_KIB: u64 = 100;
/// The fixed memory allowance of a request, in addition to an allowance per byte.
const MEMORY: usize = 4 << 20;
const MEMORY_EACH: usize = 64;

fn text(u: &mut Unstructured<'_>) -> arbitrary::Result<String> {
    Ok(match u.int_in_range(0..=9)? {
        0..=5 => (*one(u, &TEXTS)?).to_owned(),
        6 => word(u, 12, "")?,
        7 => "<![CDATA[a]]>".to_owned(),
        8 => (*one(u, &["&amp;", "&#97;", "&#0;", "&lol;", "&lt;b&gt;", "&#xfffe;", "\r\n"])?).to_owned(),
        _ => format!("<!-- {} -->", word(u, 6, "-")?),
    })
}

fn element(
    u: &mut Unstructured<'_>,
    name: &str,
    names: &[&str],
    depth: usize,
    xml: &mut String,
) -> arbitrary::Result<()> {
    *xml += &format!(
        "<{name}{}>",
        one(u, &["", "", "", " a=\"b\"", " xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\""])?
    );
    let children = if depth < 6 && xml.len() < 8192 { u.int_in_range(0..=3)? } else { 0 };
    for _ in 0..children {
        let child = if u.ratio(1, 30)? { "Other" } else { one(u, names)? };
        let from = xml.len();
        element(u, child, names, depth + 1, xml)?;
        if u.ratio(1, 12)? {
            // Repeat the same content many times.
            let times = *one(u, &[2, 10, 1001])?;
            let piece = xml[from..].to_owned();
            *xml += &piece.repeat(if piece.len() * times < 256 << 10 { times } else { 2 });
        }
    }
    if children == 0 {
        *xml += &text(u)?;
    }
    *xml += &format!("</{name}>");
    Ok(())
}

fn document(u: &mut Unstructured<'_>, names: &[&str]) -> arbitrary::Result<Vec<u8>> {
    let root = names[0];
    let xml = match u.int_in_range(0..=19)? {
        0 => return Ok(u.bytes(u.len().min(4096))?.to_vec()),
        1 => format!("<{root}>").repeat(u.int_in_range(1..=10_000)?),
        2 => format!("<!DOCTYPE lolz [<!ENTITY a \"ha\"><!ENTITY b \"{}\">]><{root}>&b;</{root}>", "&a;".repeat(1000)),
        3 => format!("<!DOCTYPE x [<!ENTITY a SYSTEM \"file:///etc/passwd\">]><{root}>&a;</{root}>"),
        4 => format!("<{root}{}/>", " a=\"b\"".repeat(u.int_in_range(1..=5000)?)),
        5 => format!("<{root}>{}</{root}>", "x".repeat(u.int_in_range(1..=200_000)?)),
        _ => {
            let mut xml = (*one(u, &["", "<?xml version=\"1.0\" encoding=\"UTF-8\"?>", "\u{feff}", " \n"])?).to_owned();
            element(u, root, names, 0, &mut xml)?;
            xml
        }
    };
    let mut xml = xml.into_bytes();
    if u.ratio(1, 4)? {
        Edit::of(u, xml.len())?.apply(&mut xml);
    }
    Ok(xml)
}

/// A request of the root key. It asks that no test event be sent, because there is no network.
pub fn signed(method: &str, target: &str, body: Vec<u8>) -> Bytes {
    let mut request = Request { method: method.to_owned(), target: target.to_owned(), body, ..Request::default() };
    request.add("host", "stand");
    if method == "PUT" && target.ends_with("?notification") {
        request.add("x-amz-skip-destination-validation", "true");
    }
    if !request.body.is_empty() {
        let md5 = STANDARD.encode(checksum::of(ChecksumAlgorithm::Md5, &request.body));
        request.add("content-md5", &md5);
    }
    let hash = sha256(&request.body);
    sign(&mut request, &scope(0), &hash);
    request.bytes().into()
}

pub fn run(data: &[u8]) {
    let mut u = Unstructured::new(data);
    let Ok(&(method, target, names)) = one(&mut u, &KINDS) else { return };
    let Ok(xml) = document(&mut u, names) else { return };
    FuzzGateway::with(|stand| {
        for key in ["a", "b", "c"] {
            stand.put(key, "text");
        }
        let mut target = target.to_owned();
        if target.ends_with("uploadId=") {
            let made = stand.ask([signed("POST", "/bucket/k?uploads", Vec::new())]);
            let upload = made.element("UploadId").expect("an upload is begun");
            target += &upload;
            let part = format!("/bucket/k?uploadId={upload}&partNumber=1");
            assert_eq!(stand.ask([signed("PUT", &part, b"part".to_vec())]).status, 200);
        }
        let bytes = signed(method, &target, xml.clone());
        let before = cpu_micros();
        let (answer, held) = measured(|| stand.ask([bytes.clone()]));
        let took = cpu_micros() - before;
        let shown = || format!("{answer:?}\n{}", String::from_utf8_lossy(&bytes));
        let allowed = CPU + CPU_EACH_KIB * (bytes.len() as u64 / 1024);
        assert!(took <= allowed, "{took} µs of CPU: {}", shown());
        assert!(held <= MEMORY + MEMORY_EACH * bytes.len(), "{held} bytes: {}", shown());
        let ours = answer.status >= 500 && answer.status != 501;
        assert!(answer.status >= 200 && !ours, "an error of ours: {}", shown());
        let declares = [&b"<!DOCTYPE"[..], b"<!ENTITY"].iter().any(|mark| xml.starts_with(mark));
        // Both parsers ignore an unreferenced declaration.
        let refers = texts(&xml, &[]).is_none();
        assert!(!declares || !refers || answer.status >= 400, "a declaration was taken: {}", shown());
        if answer.status >= 300 {
            assert!(!answer.code().is_empty(), "a refusal without a code: {}", shown());
            assert_eq!(stand.keys(), ["a", "b", "c"], "refused, and changed something: {}", shown());
            return;
        }
        match names[0] {
            "Delete" => {
                let mut named = texts(&xml, &["Delete", "Object", "Key"]).expect("what was taken can be read");
                let result = |of| texts(&answer.body, &["DeleteResult", of, "Key"]).expect("an answer is a document");
                let (deleted, refused) = (result("Deleted"), result("Error"));
                let quiet = deleted.is_empty();
                let mut told = [deleted.clone(), refused].concat();
                named.sort();
                told.sort();
                assert!(quiet || told == named, "told of others than were named: {}", shown());
                let left = ["a", "b", "c"].iter().filter(|key| !named.iter().any(|name| name == *key));
                let kept = stand.keys();
                assert!(left.clone().all(|key| kept.iter().any(|kept| kept == key)), "deleted another: {}", shown());
            }
            "Tagging" => {
                let told = stand.ask([signed("GET", &target, Vec::new())]);
                for name in ["Key", "Value"] {
                    let path = ["Tagging", "TagSet", "Tag", name];
                    let (mut sent, mut kept) =
                        (texts(&xml, &path).expect("it was taken"), texts(&told.body, &path).unwrap_or_default());
                    sent.sort();
                    kept.sort();
                    assert_eq!(sent, kept, "other tags than were sent: {} {told:?}", shown());
                }
            }
            _ => {}
        }
    });
}
