//! Tables of requests and their routes.

use holdfast_gateway_protocol::fixtures::website::{INDEX, rules, website};

use super::*;

fn url(key: &str) -> RequestedUrl<'_> {
    RequestedUrl { secure: false, host: "site.test:81", key, query: None }
}

fn shown(redirection: Redirection) -> String {
    format!("{} {}", redirection.status.as_u16(), redirection.location)
}

fn routed(website: &WebsiteConfiguration, url: RequestedUrl<'_>) -> String {
    match route(website, url) {
        Route::Redirect(redirection) => shown(redirection),
        Route::Object(key) => key,
    }
}

fn prefix(prefix: &str) -> String {
    format!("<KeyPrefixEquals>{prefix}</KeyPrefixEquals>")
}

#[test]
fn the_first_matching_rule_applies_and_folders_get_their_index() {
    let site = website(&rules(&[
        (&prefix("docs/old"), "<ReplaceKeyWith>gone page.html</ReplaceKeyWith>"),
        (&prefix("docs/"), "<ReplaceKeyPrefixWith>documents/</ReplaceKeyPrefixWith>"),
        (&prefix("strip/"), "<ReplaceKeyPrefixWith></ReplaceKeyPrefixWith>"),
        (&prefix("app/"), "<ReplaceKeyPrefixWith>#!/</ReplaceKeyPrefixWith>"),
        (&prefix("away"), "<HostName>b.test</HostName><HttpRedirectCode>307</HttpRedirectCode>"),
        (&prefix("safe"), "<Protocol>https</Protocol>"),
        (&prefix("bad"), "<HostName>/</HostName><HttpRedirectCode>200</HttpRedirectCode><Protocol>x</Protocol>"),
    ]));
    for (key, expected) in [
        ("", "index.html"),
        ("a/", "a/index.html"),
        ("a", "a"),
        ("docs", "docs"),
        ("docs/old/1", "301 http://site.test:81/gone%20page.html"),
        ("docs/", "301 http://site.test:81/documents/"),
        ("docs/a?b#\r\n", "301 http://site.test:81/documents/a%3Fb%23%0D%0A"),
        ("strip//evil.example", "301 http://site.test:81//evil.example"),
        ("strip/@evil.example", "301 http://site.test:81/%40evil.example"),
        ("app/x", "301 http://site.test:81/#!/x"),
        ("away/é", "307 http://b.test/away/%C3%A9"),
        ("safe", "301 https://site.test:81/safe"),
        ("bad", "301 http://site.test:81/bad"),
    ] {
        assert_eq!(routed(&site, url(key)), expected, "{key}");
    }
    assert_eq!(routed(&website(&rules(&[("", "<HostName>b.test</HostName>")])), url("")), "301 http://b.test/");
}

#[test]
fn a_rule_for_an_error_needs_the_error_and_the_prefix() {
    let code = |code: &str| format!("<HttpErrorCodeReturnedEquals>{code}</HttpErrorCodeReturnedEquals>");
    let site = website(&rules(&[
        (&code("many"), "<HostName>never.test</HostName>"),
        (&(code("404") + prefix("img/").as_str()), "<ReplaceKeyPrefixWith>make/</ReplaceKeyPrefixWith>"),
        (&code("403"), "<ReplaceKeyPrefixWith>denied/</ReplaceKeyPrefixWith>"),
    ]));
    assert_eq!(routed(&site, url("img/a")), "img/a");
    for (key, status, expected) in [
        ("img/a", StatusCode::NOT_FOUND, Some("301 http://site.test:81/make/a")),
        ("img/a", StatusCode::FORBIDDEN, Some("301 http://site.test:81/denied/img/a")),
        ("a", StatusCode::NOT_FOUND, None),
    ] {
        assert_eq!(rule(&site, url(key), Some(status)).map(shown).as_deref(), expected, "{key} {status}");
    }
}

#[test]
fn redirecting_everything_keeps_the_protocol_path_and_query() {
    let site = website("<RedirectAllRequestsTo><HostName>b.test</HostName></RedirectAllRequestsTo>");
    let requested = RequestedUrl { secure: true, query: Some("a=%20&b=\\"), ..url("x y/") };
    assert_eq!(routed(&site, requested), "301 https://b.test/x%20y/?a=%20&b=%5C");
}

#[test]
fn a_folder_without_its_slash_redirects_within_the_site() {
    let site = website(INDEX);
    for (key, expected) in
        [("a/b", "302 /a/b/"), ("/evil.example", "302 /%2Fevil.example/"), ("\\evil.example", "302 /%5Cevil.example/")]
    {
        let (index, redirection) = folder(&site, url(key), StatusCode::FORBIDDEN).unwrap();
        assert_eq!((index, shown(redirection).as_str()), (format!("{key}/index.html"), expected));
    }
    assert_eq!(folder(&site, url("a/"), StatusCode::NOT_FOUND), None);
    assert_eq!(folder(&site, url("a"), StatusCode::SERVICE_UNAVAILABLE), None);
}

#[test]
fn the_error_document_is_for_client_errors() {
    let site = website(&format!("{INDEX}<ErrorDocument><Key>e.html</Key></ErrorDocument>"));
    for (status, expected) in [(403, Some("e.html")), (404, Some("e.html")), (412, None), (416, None), (503, None)] {
        assert_eq!(error_document(&site, StatusCode::from_u16(status).unwrap()), expected, "{status}");
    }
    let empty = website(&format!("{INDEX}<ErrorDocument><Key></Key></ErrorDocument>"));
    assert_eq!(error_document(&empty, StatusCode::NOT_FOUND), None);
}
