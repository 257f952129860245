//! Signature Version 2 in a cluster: off by default, and never good for more than what it signs.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use holdfast_gateway_protocol::error_xml::iso_8601;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use sha1::Sha1;

use super::forged::Stand;
use super::meaning::{ask, request};
use super::*;

const EIGHT_DAYS: i64 = 8 * 24 * 60 * 60;

async fn enabled() -> Stand {
    let stand = Stand::with(GatewayConfig { signature_v2: true, ..config(Limits::default()) }).await;
    stand.node.put("k", "data").await;
    stand
}

fn signature(request: &Request, text: &str) -> String {
    let mut mac = Hmac::<Sha1>::new_from_slice(request.secret_key.as_bytes()).unwrap();
    mac.update(text.as_bytes());
    STANDARD.encode(mac.finalize().into_bytes())
}

/// Signs a request without a query, whose `x-amz-` headers are sorted.
fn presigned(mut request: Request, seconds: i64) -> Request {
    let expires = request.time.saturating_add_signed(seconds);
    let mut text = format!("{}\n\n{}\n{expires}\n", request.method, request.value("content-type"));
    for (name, value) in request.headers.iter().filter(|(name, _)| name.starts_with("x-amz-")) {
        text += &format!("{name}:{value}\n");
    }
    let signature = signature(&request, &format!("{text}{}", request.target));
    let signature = utf8_percent_encode(&signature, NON_ALPHANUMERIC);
    request.target += &format!("?AWSAccessKeyId={}&Expires={expires}&Signature={signature}", request.access_key);
    request
}

fn form(stand: &Stand, seconds: i64) -> Request {
    let request = request(stand, "POST", "/bucket").header("content-type", "multipart/form-data; boundary=x");
    let expiration = iso_8601(request.time.saturating_add_signed(seconds) * 1000).unwrap();
    let policy = format!(r#"{{"expiration":"{expiration}","conditions":[{{"bucket":"bucket"}},{{"key":"posted"}}]}}"#);
    let policy = STANDARD.encode(policy);
    let signature = signature(&request, &policy);

    let mut body = String::new();
    for (name, value) in [
        ("key", "posted"),
        ("AWSAccessKeyId", ACCESS_KEY),
        ("policy", policy.as_str()),
        ("signature", signature.as_str()),
    ] {
        body += &format!("--x\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
    }
    body += "--x\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\n\r\nbytes\r\n--x--\r\n";
    request.body(&body)
}

#[tokio::test]
async fn it_is_refused_by_default_with_the_name_of_the_setting() {
    let stand = Stand::start().await;
    for (request, status) in [(presigned(request(&stand, "GET", "/bucket/k"), 60), 400), (form(&stand, 60), 403)] {
        let answer = stand.send(&request).await;
        assert!(answer.status == status && answer.text().contains("signature-v2"), "{}", answer.text());
    }
}

#[tokio::test]
async fn a_url_or_form_is_good_for_what_it_signs_and_for_at_most_a_week() {
    let stand = enabled().await;
    let get = || request(&stand, "GET", "/bucket/k");
    let put = || request(&stand, "PUT", "/bucket/k").body("other");
    let link = presigned(get(), 60);
    assert_eq!(stand.send(&link).await.text(), "data");

    let with_parameter = |mut request: Request, parameter: &str| {
        request.target += &format!("&{parameter}");
        request
    };
    let service = presigned(request(&stand, "GET", "/"), 60);
    let sts = request(&stand, "POST", "/").header("content-type", "application/x-www-form-urlencoded");
    for (what, request, status) in [
        ("another key", Request { target: link.target.replace("/k?", "/j?"), ..link.clone() }, 403),
        ("another method", Request { method: "DELETE".to_owned(), ..link.clone() }, 403),
        ("expired", presigned(get(), -60), 403),
        ("too long", presigned(get(), EIGHT_DAYS), 403),
        ("expired form", form(&stand, -60), 403),
        ("too long a form", form(&stand, EIGHT_DAYS), 403),
        ("signed subresource", with_parameter(link.clone(), "acl"), 403),
        ("unsigned subresource", with_parameter(presigned(put(), 60), "legal-hold"), 403),
        ("added header", presigned(put(), 60).header("x-amz-copy-source", "bucket/secret"), 403),
        ("extension", presigned(put(), 60).header("x-amz-meta-snowball-auto-extract", "true"), 403),
        ("payload hash", presigned(put().header("x-amz-content-sha256", &"0".repeat(64)), 60), 400),
        ("STS in the query", with_parameter(service, "Action=GetCallerIdentity"), 403),
        ("STS in the body", presigned(sts.body("Action=GetCallerIdentity"), 60), 403),
        ("header", get().header("authorization", "AWS A:b"), 400),
    ] {
        let answer = stand.send(&request).await;
        assert_eq!(answer.status, status, "{what}: {}", answer.text());
    }
    assert_eq!(stand.node.writes(), 0);

    assert_eq!(stand.send(&presigned(put(), 60)).await.status, 200);
    assert_eq!(stand.send(&form(&stand, 60)).await.status, 204);
}

#[tokio::test]
async fn a_session_needs_its_token_and_obeys_policies_about_the_signature() {
    let stand = enabled().await;
    let link = |expires_ms: u64, has_token: bool| {
        let key = stand.session(expires_ms);
        let mut request = request(&stand, "GET", "/bucket/k");
        request.access_key.clone_from(&key.access_key);
        request.secret_key = key.secret.expose().to_owned();
        if has_token {
            request.set("x-amz-security-token", &key.token);
        }
        presigned(request, 60)
    };
    assert_eq!(stand.send(&link(u64::MAX, true)).await.status, 200);
    assert!(matches!(stand.send(&link(u64::MAX, false)).await.status, 400 | 403));
    assert_eq!(stand.send(&link(1, true)).await.code(), "ExpiredToken");

    for condition in [
        r#"{"StringNotEquals":{"s3:signatureversion":"AWS4-HMAC-SHA256"}}"#,
        r#"{"NumericGreaterThan":{"s3:signatureAge":"600000"}}"#,
    ] {
        let deny = r#""Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/*""#;
        let policy = format!(r#"{{"Version":"2012-10-17","Statement":[{{{deny},"Condition":{condition}}}]}}"#);
        ask(&stand, request(&stand, "PUT", "/bucket?policy=").body(&policy), 204).await;
        assert_eq!(stand.send(&link(u64::MAX, true)).await.code(), "AccessDenied", "{condition}");
    }
}
