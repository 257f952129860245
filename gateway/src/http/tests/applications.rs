//! Unusual requests that released SDKs and applications send. The real operations run against an in-memory node.

use super::forged::Stand;
use super::meaning::{ask, request};
use super::*;

#[tokio::test]
async fn the_checksum_headers_are_read_in_any_case() {
    let stand = Stand::start().await;
    let put = ask(&stand, request(&stand, "PUT", "/bucket/k").body("data"), 200).await;
    let checksum = put.header("x-amz-checksum-crc64nvme").unwrap();
    for method in ["GET", "HEAD"] {
        let read =
            ask(&stand, request(&stand, method, "/bucket/k").header("x-amz-checksum-mode", "enabled"), 200).await;
        assert_eq!(read.header("x-amz-checksum-crc64nvme"), Some(checksum), "{method}");
    }

    let create = request(&stand, "POST", "/bucket/k?uploads=")
        .header("x-amz-checksum-algorithm", "crc32")
        .header("x-amz-checksum-type", "full_object");
    let created = ask(&stand, create, 200).await;
    assert_eq!(created.header("x-amz-checksum-algorithm"), Some("CRC32"));
    assert_eq!(created.header("x-amz-checksum-type"), Some("FULL_OBJECT"));
}

#[tokio::test]
async fn other_enumerated_values_in_another_case_are_refused_and_not_ignored() {
    let stand = Stand::start().await;
    stand.node.put("source", "data").await;
    let put = || request(&stand, "PUT", "/bucket/k");
    let copy = || put().header("x-amz-copy-source", "bucket/source");
    let create_bucket = || request(&stand, "PUT", "/another");
    for (request, name, value) in [
        (put(), "x-amz-acl", "Private"),
        (put(), "x-amz-storage-class", "standard_ia"),
        (put(), "x-amz-server-side-encryption", "aes256"),
        (put(), "x-amz-object-lock-legal-hold", "on"),
        (put(), "x-holdfast-ack", "ALL"),
        (copy(), "x-amz-metadata-directive", "replace"),
        (copy(), "x-amz-tagging-directive", "replace"),
        (create_bucket(), "x-amz-object-ownership", "objectwriter"),
        (create_bucket(), "x-amz-bucket-object-lock-enabled", "TRUE"),
        (create_bucket(), "x-holdfast-placement", "KEY"),
        (request(&stand, "DELETE", "/bucket/source"), "x-amz-bypass-governance-retention", "TRUE"),
        (request(&stand, "GET", "/bucket/source?attributes="), "x-amz-object-attributes", "etag"),
    ] {
        ask(&stand, request.header(name, value), 400).await;
    }
    assert_eq!(stand.node.writes(), 0);
}

#[tokio::test]
async fn an_empty_session_token_counts_as_none() {
    let stand = Stand::start().await;
    stand.node.put("k", "data").await;
    for (token, status) in [("", 200), ("wrong", 400)] {
        ask(&stand, request(&stand, "GET", "/bucket/k").header("x-amz-security-token", token), status).await;
        let link = request(&stand, "GET", &format!("/bucket/k?X-Amz-Security-Token={token}")).presign(60);
        assert_eq!(stand.send(&link).await.status, status, "{token:?} in the query");
    }
}

/// Uploads `body` as the only part of the upload at `target`, and returns the elements that list it.
async fn upload_part(stand: &Stand, target: &str, body: &str) -> String {
    let part = ask(stand, request(stand, "PUT", &format!("{target}&partNumber=1")).body(body), 200).await;
    format!("<PartNumber>1</PartNumber><ETag>{}</ETag>", part.header("etag").unwrap())
}

#[tokio::test]
async fn the_completions_of_old_sdks_are_understood() {
    let stand = Stand::start().await;
    for (root, more, status) in [
        ("CompleteMultipartUpload", "<ChecksumCRC32></ChecksumCRC32><ChecksumSHA1/>", 200),
        ("CompletedMultipartUpload", "", 200),
        ("Completion", "", 400),
    ] {
        let created = ask(&stand, request(&stand, "POST", &format!("/bucket/{root}?uploads=")), 200).await;
        let target = format!("/bucket/{root}?uploadId={}", created.element("UploadId").unwrap());
        let part = upload_part(&stand, &target, "data").await;
        let document = format!("<{root}><Part>{part}{more}</Part></{root}>");
        ask(&stand, request(&stand, "POST", &target).body(&document), status).await;
    }
    for key in ["CompleteMultipartUpload", "CompletedMultipartUpload"] {
        assert_eq!(ask(&stand, request(&stand, "GET", &format!("/bucket/{key}")), 200).await.text(), "data");
    }
}

/// Begins an upload of `k` with a condition, and returns the request that would complete it.
async fn conditional_upload(stand: &Stand, (name, value): (&str, &str), body: &str) -> Request {
    let created = ask(stand, request(stand, "POST", "/bucket/k?uploads=").header(name, value), 200).await;
    let target = format!("/bucket/k?uploadId={}", created.element("UploadId").unwrap());
    let part = upload_part(stand, &target, body).await;
    let document = format!("<CompleteMultipartUpload><Part>{part}</Part></CompleteMultipartUpload>");
    request(stand, "POST", &target).body(&document)
}

/// The same completion with the ID that ListMultipartUploads shows.
fn with_listed_id(completion: &Request) -> Request {
    let (target, _) = completion.target.split_once('.').unwrap();
    Request { target: target.to_owned(), ..completion.clone() }
}

#[tokio::test]
async fn a_condition_at_the_start_of_an_upload_is_evaluated_at_its_completion() {
    let stand = Stand::start().await;
    let first = conditional_upload(&stand, ("if-none-match", "*"), "first").await;
    let second = conditional_upload(&stand, ("if-none-match", "*"), "second").await;
    ask(&stand, first, 200).await;
    ask(&stand, with_listed_id(&second), 412).await;
    ask(&stand, second.clone().header("if-none-match", "\"other\""), 400).await;
    ask(&stand, second.clone(), 412).await;
    ask(&stand, request(&stand, "DELETE", &second.target), 204).await;
    let stored = ask(&stand, request(&stand, "GET", "/bucket/k"), 200).await;
    assert_eq!(stored.text(), "first");

    let condition = ("if-match", stored.header("etag").unwrap());
    let third = conditional_upload(&stand, condition, "third").await;
    let fourth = conditional_upload(&stand, condition, "fourth").await;
    ask(&stand, third, 200).await;
    ask(&stand, with_listed_id(&fourth), 400).await;
    ask(&stand, fourth, 412).await;
    assert_eq!(ask(&stand, request(&stand, "GET", "/bucket/k"), 200).await.text(), "third");
}

#[tokio::test]
async fn the_region_can_be_looked_up_with_a_signature_for_us_east_1() {
    let stand = Stand::with(GatewayConfig { region: "dc-1".to_owned(), ..config(Limits::default()) }).await;
    let location = ask(&stand, request(&stand, "GET", "/bucket?location="), 200).await;
    assert!(location.text().contains(">dc-1<"), "{}", location.text());
    ask(&stand, request(&stand, "GET", "/"), 200).await;

    let listing = ask(&stand, request(&stand, "GET", "/bucket"), 400).await;
    assert_eq!(listing.code(), "AuthorizationHeaderMalformed");
    let forged = Request { secret_key: "wrong".to_owned(), ..request(&stand, "GET", "/bucket?location=") };
    ask(&stand, forged, 403).await;
}

#[tokio::test]
async fn a_host_style_request_without_its_domain_is_told_the_cause() {
    let stand = Stand::start().await;
    stand.node.put("k", "data").await;
    for (method, host, target, status, is_explained) in [
        ("GET", "bucket.other.test:9000", "/?list-type=2", 400, true),
        ("GET", "bucket.other.test", "/directory/key", 404, true),
        ("PUT", "future.other.test", "/", 400, true),
        // The name of an endpoint may begin with that of a bucket.
        ("GET", "bucket.other.test", "/bucket/k", 200, false),
        ("GET", "bucket.other.test", "/bucket/missing", 404, false),
        ("GET", "bucket.other.test", "/", 200, false),
        ("GET", "endpoint.other.test", "/directory/key", 404, false),
        ("PUT", "s3.test", "/", 405, false),
        ("PUT", "127.0.0.1:9000", "/", 405, false),
    ] {
        let answer = ask(&stand, Request::new(method, target, host), status).await.text();
        let names_cause = answer.contains("but other.test is not in the setting s3-domains");
        assert_eq!(names_cause, is_explained, "{method} {host}{target}: {answer}");
    }
}

#[tokio::test]
async fn other_regions_are_accepted_as_far_as_they_are_configured() {
    for (other_regions, accepts_unlisted) in
        [(OtherRegions(vec!["minio".to_owned()]), false), (OtherRegions::any(), true)]
    {
        let stand = Stand::with(GatewayConfig { other_regions, ..config(Limits::default()) }).await;
        for (region, is_accepted) in [("us-east-1", true), ("minio", true), ("eu-west-1", accepts_unlisted)] {
            let status = if is_accepted { 200 } else { 400 };
            let put = Request { region: region.to_owned(), ..request(&stand, "PUT", "/bucket/k").body("data") };
            ask(&stand, put.clone(), status).await;
            assert_eq!(stand.send(&put.presign(60)).await.status, status, "presigned for {region}");

            let location = format!("<LocationConstraint>{region}</LocationConstraint>");
            let document = format!("<CreateBucketConfiguration>{location}</CreateBucketConfiguration>");
            ask(&stand, request(&stand, "PUT", &format!("/in-{region}")).body(&document), status).await;
        }
        let head = ask(&stand, request(&stand, "HEAD", "/in-minio"), 200).await;
        assert_eq!(head.header("x-amz-bucket-region"), Some("us-east-1"));
    }
}
