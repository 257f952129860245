//! Forged, altered, replayed and badly placed credentials: none reaches a handler.

use super::client::hex_sha256;
use super::*;

fn put(harness: &Harness) -> Request {
    harness
        .request("PUT", "/bucket/key?x-id=PutObject")
        .header("content-type", "text/plain")
        .header("x-amz-meta-colour", "green")
        .body("hello")
}

type Change = fn(&mut Request);

/// Changes to a signed request; each one must make it fail.
const AFTER: &[(&str, Change)] = &[
    ("method", |r| r.method = "DELETE".into()),
    ("key", |r| r.target = "/bucket/kez?x-id=PutObject".into()),
    ("bucket", |r| r.target = "/buckes/key?x-id=PutObject".into()),
    ("key's case", |r| r.target = "/bucket/Key?x-id=PutObject".into()),
    ("added slash", |r| r.target = "/bucket//key?x-id=PutObject".into()),
    ("query dropped", |r| r.target = "/bucket/key".into()),
    ("query's value", |r| r.target = "/bucket/key?x-id=PutObjecu".into()),
    ("query added", |r| r.target += "&trace=1"),
    ("tagging added", |r| r.target += "&tagging"),
    ("acl added", |r| r.target += "&acl"),
    ("version added", |r| r.target += "&versionId=x"),
    ("body", |r| r.body = b"hellp".to_vec()),
    ("body cut", |r| {
        r.body.pop();
    }),
    ("body grown", |r| r.body.push(b'!')),
    ("body and its hash", |r| {
        r.body = b"hellp".to_vec();
        let hash = hex_sha256(&r.body);
        r.set("x-amz-content-sha256", &hash);
    }),
    ("hash unsigned", |r| r.set("x-amz-content-sha256", "UNSIGNED-PAYLOAD")),
    ("hash streaming", |r| r.set("x-amz-content-sha256", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD")),
    ("hash unknown", |r| r.set("x-amz-content-sha256", "TRUST-ME")),
    ("hash empty", |r| r.set("x-amz-content-sha256", "")),
    ("hash dropped", |r| r.drop("x-amz-content-sha256")),
    ("hash twice", |r| {
        let hash = r.value("x-amz-content-sha256");
        r.headers.push(("x-amz-content-sha256".into(), hash));
    }),
    ("signed header", |r| r.set("x-amz-meta-colour", "red")),
    ("signed header dropped", |r| r.drop("x-amz-meta-colour")),
    ("signed header twice", |r| r.headers.push(("x-amz-meta-colour".into(), "green".into()))),
    ("content type", |r| r.set("content-type", "text/html")),
    ("unsigned metadata", |r| r.set("x-amz-meta-size", "1")),
    ("unsigned copy source", |r| r.set("x-amz-copy-source", "/bucket/other")),
    ("unsigned acl", |r| r.set("x-amz-acl", "public-read")),
    ("unsigned token", |r| r.set("x-amz-security-token", "t")),
    ("host", |r| r.set("host", "elsewhere.example")),
    ("host dropped", |r| r.drop("host")),
    ("host twice", |r| {
        let host = r.value("host");
        r.headers.push(("host".into(), host));
    }),
    ("date", |r| r.set("x-amz-date", "20200101T000000Z")),
    ("date dropped", |r| r.drop("x-amz-date")),
    ("date malformed", |r| r.set("x-amz-date", "yesterday")),
    ("date twice", |r| {
        let date = r.value("x-amz-date");
        r.headers.push(("x-amz-date".into(), date));
    }),
    ("signature", |r| flip(r, "Signature=", 0)),
    ("signature's end", |r| flip(r, "Signature=", 63)),
    ("signature's case", |r| {
        let value = r.value("authorization");
        let (front, end) = value.split_at(value.len() - 64);
        let upper = format!("{front}{}", end.to_uppercase());
        r.set("authorization", &upper);
    }),
    ("signature cut", |r| {
        let mut value = r.value("authorization");
        value.pop();
        r.set("authorization", &value);
    }),
    ("signature empty", |r| {
        edit(r, |value| value.split("Signature=").next().map(|front| format!("{front}Signature=")).unwrap_or_default())
    }),
    ("signature absent", |r| edit(r, |value| value.split(", Signature=").next().unwrap_or_default().to_owned())),
    ("access key", |r| edit(r, |value| value.replace("AKIAHOLDFASTROOT", "AKIAHOLDFASTROOS"))),
    ("access key empty", |r| edit(r, |value| value.replace("AKIAHOLDFASTROOT", ""))),
    ("region", |r| edit(r, |value| value.replace("us-east-1", "eu-west-1"))),
    ("region empty", |r| edit(r, |value| value.replace("us-east-1", ""))),
    ("service", |r| edit(r, |value| value.replace("/s3/", "/sts/"))),
    ("terminator", |r| edit(r, |value| value.replace("aws4_request", "aws5_request"))),
    ("algorithm", |r| edit(r, |value| value.replace("AWS4-HMAC-SHA256", "AWS4-HMAC-SHA1"))),
    ("other algorithm", |r| edit(r, |value| value.replace("AWS4-HMAC-SHA256", "AWS4-ECDSA-P256-SHA256"))),
    ("scheme", |r| edit(r, |value| value.replace("AWS4-HMAC-SHA256", "Bearer"))),
    ("host not signed", |r| edit(r, |value| value.replace("host;", ""))),
    ("fewer signed headers", |r| edit(r, |value| value.replace(";x-amz-meta-colour", ""))),
    ("more signed headers", |r| edit(r, |value| value.replace("SignedHeaders=", "SignedHeaders=accept;"))),
    ("no signed headers", |r| edit(r, |value| value.replace("SignedHeaders=", "Headers="))),
    ("authorization empty", |r| r.set("authorization", "")),
    ("authorization dropped", |r| r.drop("authorization")),
    ("authorization twice", |r| {
        let value = r.value("authorization");
        r.headers.push(("authorization".into(), value));
    }),
    ("version 2 header", |r| r.set("authorization", "AWS AKIAHOLDFASTROOT:frJIUN8DYpKDtOLCwo//yllqDzg=")),
    ("query credentials too", |r| r.target += "&X-Amz-Signature=00"),
    ("version 2 query too", |r| r.target += "&Signature=00&AWSAccessKeyId=AKIAHOLDFASTROOT&Expires=9999999999"),
    ("form", |r| r.set("content-type", "multipart/form-data; boundary=x")),
];

fn edit(request: &mut Request, change: impl Fn(&str) -> String) {
    let value = change(&request.value("authorization"));
    request.set("authorization", &value);
}

fn flip(request: &mut Request, marker: &str, place: usize) {
    edit(request, |value| {
        let start = value.find(marker).expect("the marker is there") + marker.len() + place;
        let other = if value.as_bytes()[start] == b'0' { "1" } else { "0" };
        format!("{}{other}{}", &value[..start], &value[start + 1..])
    });
}

/// Requests that have a valid signature, but not of the required kind.
const BEFORE: &[(&str, Change)] = &[
    ("other secret", |r| r.secret_key = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEZ".into()),
    ("other access key", |r| r.access_key = "AKIAHOLDFASTROO".into()),
    ("other region", |r| r.region = "eu-west-1".into()),
    ("other service", |r| r.service = "sts".into()),
    ("too old", |r| r.time -= 16 * 60),
    ("too new", |r| r.time += 16 * 60),
    ("token", |r| r.set("x-amz-security-token", "t")),
    ("token in the query", |r| r.target += "&X-Amz-Security-Token=t"),
];

#[tokio::test]
async fn no_altered_request_is_accepted() {
    let harness = Harness::plain().await;
    let accepted = harness.send(&put(&harness).sign()).await;
    assert_eq!(accepted.status, 200, "{accepted:?}");
    assert_eq!(harness.fake.object("key").as_deref(), Some(&b"hello"[..]));
    assert!(AFTER.len() + BEFORE.len() >= 60);
    harness.fake.put("key", "untouched");

    let after = AFTER.iter().map(|(name, change)| {
        let mut request = put(&harness).sign();
        change(&mut request);
        (name, request)
    });
    let before = BEFORE.iter().map(|(name, change)| {
        let mut request = put(&harness);
        change(&mut request);
        (name, request.sign())
    });
    for (name, request) in after.chain(before) {
        let answer = harness.send(&request).await;
        assert!((400..500).contains(&answer.status) || answer.status == 501, "{name}: {answer:?}");
        assert!(answer.element("RequestId").is_some(), "{name}: {answer:?}");
    }
    assert_eq!(harness.fake.object("key").as_deref(), Some(&b"untouched"[..]));
}

#[tokio::test]
async fn a_signature_must_cover_the_host() {
    let harness = Harness::plain().await;
    let without = |request: &Request| request.names().into_iter().filter(|name| name != "host").collect();
    let answer = harness.send(&put(&harness).sign_with(without)).await;
    assert_eq!((answer.status, answer.element("HeadersNotSigned").as_deref()), (403, Some("host")));
    assert_eq!(harness.fake.calls(), 0);
}

#[tokio::test]
async fn a_mismatch_shows_what_was_expected_to_be_signed() {
    let harness = Harness::plain().await;
    let mut request = put(&harness);
    request.secret_key = "another secret".to_owned();
    let request = request.sign();
    let names = request.names().into_iter().filter(|name| name != "authorization").collect::<Vec<_>>();
    let canonical = request.canonical(&names, &request.value("x-amz-content-sha256"));
    let answer = harness.send(&request).await;
    assert_eq!((answer.status, answer.code().as_str()), (403, "SignatureDoesNotMatch"));
    let unescape = |text: Option<String>| text.unwrap_or_default().replace("&amp;", "&").replace("&quot;", "\"");
    assert_eq!(unescape(answer.element("CanonicalRequest")), canonical);
    assert_eq!(unescape(answer.element("StringToSign")), request.to_sign(&canonical));
    assert_eq!(answer.element("AWSAccessKeyId").as_deref(), Some(ACCESS_KEY));
    assert!(!answer.text().contains(SECRET_KEY));

    let mut url = harness.request("GET", "/bucket/key").presign(60);
    url.target.pop();
    url.target.push('x');
    // The signature is not even hexadecimal: there is nothing to explain, and it must not cause an internal error.
    assert_eq!(harness.send(&url).await.status, 400);
}

#[tokio::test]
async fn a_presigned_url_works_for_what_it_was_made_for() {
    let harness = Harness::plain().await;
    harness.fake.put("key", "value");
    let fresh = || harness.request("GET", "/bucket/key").presign(60);
    assert_eq!(harness.send(&fresh()).await.text(), "value");
    assert_eq!(harness.send(&harness.request("GET", "/bucket/key").presign(604_800)).await.status, 200);
    let upload = harness.request("PUT", "/bucket/new").body("given").presign(60);
    assert_eq!(harness.send(&upload).await.status, 200);
    assert_eq!(harness.fake.object("new").as_deref(), Some(&b"given"[..]));
    // SDKs move headers into the query.
    let hoisted = harness.request("PUT", "/bucket/new?x-amz-meta-colour=light%20green").body("given").presign(60);
    assert_eq!(harness.send(&hoisted).await.status, 200);
    assert_eq!(harness.fake.metadata().get("colour").map(String::as_str), Some("light green"));
    let calls = harness.fake.calls();

    let replace = |from: &'static str, to: &'static str| {
        let mut request = fresh();
        assert!(request.target.contains(from));
        request.target = request.target.replace(from, to);
        request
    };
    let with = |change: Change| {
        let mut request = fresh();
        change(&mut request);
        request
    };
    let made = |change: Change| {
        let mut request = harness.request("GET", "/bucket/key");
        change(&mut request);
        request.presign(60)
    };
    for (name, request) in [
        ("key", replace("/bucket/key", "/bucket/kez")),
        ("method", with(|r| r.method = "DELETE".into())),
        ("head instead of get", with(|r| r.method = "HEAD".into())),
        ("longer", replace("X-Amz-Expires=60", "X-Amz-Expires=600")),
        ("too long", harness.request("GET", "/bucket/key").presign(604_801)),
        ("negative", replace("X-Amz-Expires=60", "X-Amz-Expires=-1")),
        ("no expiry", replace("&X-Amz-Expires=60", "")),
        ("expired", made(|r| r.time -= 61)),
        ("from the future", made(|r| r.time += 16 * 60)),
        ("region", replace("us-east-1", "eu-west-1")),
        ("service", replace("%2Fs3%2F", "%2Fsts%2F")),
        ("host", with(|r| r.set("host", "elsewhere.example"))),
        ("host not signed", replace("SignedHeaders=host", "SignedHeaders=range")),
        ("no signed headers", replace("&X-Amz-SignedHeaders=host", "")),
        (
            "signature twice",
            with(|r| {
                let copy = r.target.clone();
                let (_, signature) = copy.split_once("&X-Amz-Signature").expect("signed");
                r.target += &format!("&X-Amz-Signature{signature}");
            }),
        ),
        (
            "no signature",
            with(|r| {
                let (front, _) = r.target.split_once("&X-Amz-Signature").expect("signed");
                r.target = front.to_owned();
            }),
        ),
        ("no algorithm", replace("X-Amz-Algorithm=AWS4-HMAC-SHA256&", "")),
        ("other algorithm", replace("AWS4-HMAC-SHA256", "AWS4-HMAC-SHA1")),
        ("sub-resource", with(|r| r.target += "&tagging")),
        ("override", with(|r| r.target += "&response-content-type=text/html")),
        ("unsigned header", with(|r| r.set("x-amz-meta-a", "1"))),
        (
            "unsigned copy",
            with(|r| {
                r.method = "PUT".into();
                r.set("x-amz-copy-source", "/bucket/key");
            }),
        ),
        ("token", with(|r| r.target += "&X-Amz-Security-Token=t")),
        (
            "header too",
            with(|r| {
                r.set(
                    "authorization",
                    "AWS4-HMAC-SHA256 Credential=A/B/C/s3/aws4_request, SignedHeaders=host, Signature=0",
                )
            }),
        ),
        ("streaming", with(|r| r.set("x-amz-content-sha256", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"))),
    ] {
        let answer = harness.send(&request).await;
        assert!((400..500).contains(&answer.status) || answer.status == 501, "{name}: {answer:?}");
    }
    assert_eq!(harness.fake.calls(), calls);
}
