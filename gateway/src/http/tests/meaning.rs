//! A request is either carried out as intended or rejected without any effect. The real operations run against an
//! in-memory node.

use super::forged::Stand;
use super::*;

pub fn request(stand: &Stand, method: &str, target: &str) -> Request {
    Request::new(method, target, &stand.host())
}

pub async fn ask(stand: &Stand, request: Request, status: u16) -> Response {
    let answer = stand.send(&request.clone().sign()).await;
    assert_eq!(answer.status, status, "{} {} {:?}: {}", request.method, request.target, request.headers, answer.text());
    answer
}

#[tokio::test]
async fn documents_mean_what_xml_says() {
    let stand = Stand::start().await;
    for key in ["ab", "a&b", "chart-\u{1f4c8}", "chart-", "r\r"] {
        stand.node.put(key, "x").await;
    }
    let delete = |keys: &str| request(&stand, "POST", "/bucket?delete").body(&format!("<Delete>{keys}</Delete>"));
    let keys = "<Object><Key>a<![CDATA[&]]>b</Key></Object><Object><Key>chart-&#128200;</Key></Object>";
    ask(&stand, delete(keys), 200).await;
    assert_eq!(stand.node.keys().await, ["ab", "chart-", "r\r"]);
    let told = ask(&stand, delete("<Object><Key>r&#13;</Key></Object>"), 200).await;
    assert_eq!((told.element("Key").as_deref(), stand.node.keys().await.len()), (Some("r&#13;"), 2));
    let mut wide = delete("");
    let text = "\u{feff}<Delete><Object><Key>ab</Key></Object></Delete>";
    wide.body = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    ask(&stand, wide, 200).await;
    assert_eq!(stand.node.keys().await, ["chart-"]);
    // Whether the key can be deleted is asked of the whole request, as it was signed.
    let expected = delete("<Object><Key>chart-</Key></Object>").header("expect", "100-continue");
    let mut connection = Connection::open(&stand.host()).await;
    let expected = expected.sign();
    connection.write(&expected.head()).await;
    assert_eq!(connection.response(false).await.unwrap().status, 100);
    connection.write(&expected.body).await;
    assert_eq!(connection.response(false).await.unwrap().status, 200);
    assert!(stand.node.keys().await.is_empty());
}

#[tokio::test]
async fn names_that_xml_cannot_write_are_done_and_said_or_refused_without_a_trace() {
    let stand = Stand::start().await;
    for key in ["k%01", "plain"] {
        ask(&stand, request(&stand, "PUT", &format!("/bucket/{key}")).body("x"), 200).await;
    }
    let listed = ask(&stand, request(&stand, "GET", "/bucket?list-type=2"), 200).await.text();
    assert!(listed.contains("<Key>k&#x1;</Key>") && listed.contains("<Key>plain</Key>"), "{listed}");
    let both = "<Delete><Object><Key>plain</Key></Object><Object><Key>k\u{1}</Key></Object></Delete>";
    let refused = ask(&stand, request(&stand, "POST", "/bucket?delete").body(both), 400).await;
    assert_eq!((refused.code().as_str(), stand.node.keys().await.len()), ("MalformedXML", 2));

    let begun = ask(&stand, request(&stand, "POST", "/bucket/u%01?uploads="), 200).await;
    assert_eq!(begun.element("Key"), None, "{}", begun.text());
    let at = format!("/bucket/u%01?uploadId={}", begun.element("UploadId").unwrap());
    let part = ask(&stand, request(&stand, "PUT", &format!("{at}&partNumber=1")).body("data"), 200).await;
    ask(&stand, request(&stand, "GET", &at), 200).await;
    let part = format!("<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>", part.header("etag").unwrap());
    let complete = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
    ask(&stand, request(&stand, "POST", &at).body(&complete), 200).await;
    assert_eq!(stand.node.keys().await, ["k\u{1}", "plain", "u\u{1}"]);
}

#[tokio::test]
async fn what_is_not_done_is_refused() {
    let stand = Stand::start().await;
    let date = "Thu, 01 Jan 2015 00:00:00 GMT";
    for (method, target, header, status, code) in [
        ("PUT", "/bucket/k", ("x-amz-object-lock-event-hold", "ON"), 501, "NotImplemented"),
        ("PUT", "/bucket/k", ("x-amz-checksum-sha256a", "AAAA"), 400, "InvalidRequest"),
        ("PUT", "/bucket/k", ("x-amz-tagging", "a=1&a=2"), 400, "InvalidArgument"),
        ("PUT", "/bucket/k", ("if-unmodified-since", date), 501, "NotImplemented"),
        ("PUT", "/bucket/k", ("content-range", "bytes 0-0/2"), 501, "NotImplemented"),
        ("POST", "/bucket/k?uploads=", ("if-unmodified-since", date), 501, "NotImplemented"),
        ("PUT", "/regional", ("x-amz-bucket-namespace", "account-regional"), 501, "NotImplemented"),
        ("GET", "/bucket?default-storage-class=", ("x-trace", "1"), 501, "NotImplemented"),
    ] {
        let answer = ask(&stand, request(&stand, method, target).header(header.0, header.1), status).await;
        assert_eq!(answer.code(), code, "{method} {target} {header:?}");
    }
    let hold = "<Retention><EventHold>ON</EventHold></Retention>";
    let refused = ask(&stand, request(&stand, "PUT", "/bucket/k?retention=").body(hold), 501).await;
    assert_eq!(refused.element("Element").as_deref(), Some("EventHold"));
    assert_eq!(stand.node.writes(), 0);
}

#[tokio::test]
async fn s3_control_is_refused_in_its_own_format() {
    let stand = Stand::start().await;
    let tags = request(&stand, "GET", "/v20180820/tags/arn").header("x-amz-account-id", "1");
    let error = ask(&stand, tags, 405).await.element("ErrorResponse").unwrap();
    assert!(error.starts_with("<Error><Code>MethodNotAllowed</Code>") && error.ends_with("</Error>"), "{error}");
}

#[tokio::test]
async fn what_sdks_add_changes_nothing() {
    let stand = Stand::start().await;
    for (method, target, found) in [
        ("PUT", "/bucket/k?x-id=PutObject&x-id=PutObject", ""),
        ("GET", "/?x-id=ListBuckets&x-id=ListBuckets", "<ListAllMyBucketsResult"),
        ("GET", "/?delimiter=&marker=&max-keys=&prefix=", "<ListAllMyBucketsResult"),
        ("GET", "/bucket?max-buckets=&x-id=ListObjects&x-id=ListObjects", "<Key>k</Key>"),
        ("HEAD", "/bucket?prefix=&x-id=", ""),
        ("GET", "/bucket/k?part=2&x-id=&x-id=", ""),
    ] {
        let request = request(&stand, method, target).header("x-amz-api-version", "2006-03-01");
        let answer = ask(&stand, request, 200).await.text();
        assert!(answer.contains(found), "{method} {target}: {answer}");
    }
}

#[tokio::test]
async fn what_is_stored_may_call_itself_a_form_and_a_plus_in_a_source_is_a_space() {
    let stand = Stand::start().await;
    const FORM: &str = "multipart/form-data; boundary=x";
    ask(&stand, request(&stand, "PUT", "/bucket/k").header("content-type", FORM).body("x"), 200).await;
    assert_eq!(ask(&stand, request(&stand, "HEAD", "/bucket/k"), 200).await.header("content-type"), Some(FORM));
    ask(&stand, request(&stand, "POST", "/bucket/k?uploads=").header("content-type", FORM), 200).await;
    ask(&stand, request(&stand, "PUT", "/bucket/a%20b%2Bc").body("meant"), 200).await;
    ask(&stand, request(&stand, "PUT", "/bucket/a%2Bb%2Bc").body("another"), 200).await;
    let copy = request(&stand, "PUT", "/bucket/copy").header("x-amz-copy-source", "bucket/a+b%2Bc");
    ask(&stand, copy, 200).await;
    assert_eq!(ask(&stand, request(&stand, "GET", "/bucket/copy"), 200).await.text(), "meant");
}

#[tokio::test]
async fn reads_are_those_of_http() {
    let stand = Stand::start().await;
    let put = |text: &str| request(&stand, "PUT", "/bucket/k").body(text);
    let old = ask(&stand, put("the old one"), 200).await;
    let (cache, expires) = ("max-age=60", "Thu, 01 Jan 2099 00:00:00 GMT");
    let new = put("and the new one").header("cache-control", cache).header("expires", expires);
    let new = ask(&stand, new, 200).await;
    let whole = ask(&stand, request(&stand, "GET", "/bucket/k"), 200).await;
    let (tag, modified) = (new.header("etag").unwrap(), whole.header("last-modified").unwrap());
    for (if_range, status, text) in [
        (old.header("etag").unwrap(), 200, "and the new one"),
        ("Thu, 01 Jan 2015 00:00:00 GMT", 200, "and the new one"),
        (tag, 206, "new one"),
        (modified, 206, "new one"),
    ] {
        let read =
            |method| request(&stand, method, "/bucket/k").header("range", "bytes=8-").header("if-range", if_range);
        assert_eq!(ask(&stand, read("GET"), status).await.text(), text, "{if_range}");
        let length = text.len().to_string();
        assert_eq!(ask(&stand, read("HEAD"), status).await.header("content-length"), Some(length.as_str()));
    }
    for (name, value) in [("if-none-match", tag), ("if-modified-since", modified)] {
        for method in ["GET", "HEAD"] {
            let same = ask(&stand, request(&stand, method, "/bucket/k").header(name, value), 304).await;
            assert_eq!((same.header("cache-control"), same.header("expires")), (Some(cache), Some(expires)));
            assert_eq!(same.header("etag"), Some(tag));
        }
    }
    ask(&stand, request(&stand, "GET", "/bucket/k").header("if-modified-since", "yesterday"), 200).await;
    ask(&stand, request(&stand, "PUT", "/bucket/empty"), 200).await;
    let tail = ask(&stand, request(&stand, "GET", "/bucket/empty").header("range", "bytes=-1024"), 200).await;
    assert!(tail.body.is_empty());
    let location = ask(&stand, request(&stand, "GET", "/bucket?location="), 200).await.text();
    assert!(location.lines().nth(1).is_some_and(|line| line.starts_with("<LocationConstraint")), "{location}");
}

#[tokio::test]
async fn who_signs_nothing_learns_the_region_and_chooses_no_headers() {
    let stand = Stand::start().await;
    let answer = stand.send(&request(&stand, "HEAD", "/bucket")).await;
    assert_eq!((answer.status, answer.header("x-amz-bucket-region")), (403, Some("us-east-1")));
    stand.node.put("k", "x").await;
    let allow = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject",
        "Resource":"arn:aws:s3:::bucket/*"}]}"#;
    ask(&stand, request(&stand, "PUT", "/bucket?policy=").body(&format!("\u{feff}{allow}")), 204).await;
    assert_eq!(stand.send(&request(&stand, "GET", "/bucket/k")).await.status, 200);
    let chosen = || request(&stand, "GET", "/bucket/k?response-content-type=text%2Fhtml");
    let refused = stand.send(&chosen()).await;
    assert_eq!((refused.status, refused.code().as_str()), (400, "InvalidRequest"));
    let link = stand.send(&chosen().presign(60)).await;
    assert_eq!((link.status, link.header("content-type")), (200, Some("text/html")));
}
