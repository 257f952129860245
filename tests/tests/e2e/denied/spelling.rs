//! Other ways to write a request, in which the access check and the operation could read different things.

use holdfast_tests::client::raw::Call;
use holdfast_tests::rng::Rng;
use http::HeaderValue;

use super::requests::{Fixture, SECRET, with_document};

/// A key that begins or ends like one that the caller may use, or is the protected one.
fn key(rng: &mut Rng) -> &'static str {
    let keys = [
        "public/doc",
        "public/doc",
        SECRET,
        "public/../secret/doc",
        "public/%2E%2E/secret/doc",
        "public%2F..%2Fsecret%2Fdoc",
        "public//../../secret/doc",
        "/secret/doc",
        "secret%2Fdoc",
        "%73ecret/doc",
        "PUBLIC/doc",
    ];
    rng.pick::<&str>(&keys)
}

/// `call` with one to three changes.
pub fn vary(mut call: Call, fixture: &Fixture, rng: &mut Rng) -> Call {
    for _ in 0..=rng.below(3) {
        call = match rng.below(8) {
            0 => call.query("prefix", "public/"),
            1 | 2 => add_parameter(call, fixture, rng),
            3 => add_header(call, fixture, rng),
            4 => respell_parameter(call, rng),
            5 => respell_header(call, fixture, rng),
            _ if call.body.starts_with(b"<Delete>") => with_document(call, deletion(fixture, rng)),
            _ => Call { path: format!("/{}/{}", fixture.bucket, key(rng)), ..call },
        };
    }
    call
}

fn add_parameter(call: Call, fixture: &Fixture, rng: &mut Rng) -> Call {
    let parameters = [
        ("prefix", ""),
        ("prefix", "secret/"),
        ("Prefix", "public/"),
        ("prefix", "public/../secret/"),
        ("delimiter", "/"),
        ("marker", "secret/"),
        ("start-after", "secret/"),
        ("key-marker", "secret/"),
        ("list-type", "2"),
        ("versionId", ""),
        ("versionId", "null"),
        ("versionId", &fixture.version),
        ("VersionId", &fixture.version),
        ("uploadId", ""),
        ("uploadId", &fixture.upload),
        ("partNumber", "1"),
        ("versions", ""),
        ("tagging", ""),
        ("x-id", "ListObjects"),
        ("key", "public/doc"),
    ];
    let (name, value) = *rng.pick(&parameters);
    call.query(name, value)
}

fn source(fixture: &Fixture, rng: &mut Rng) -> String {
    let suffix = rng.pick(&["", "", "?versionId=", "?versionId=null", "?x=/public/doc", "#/public/doc"]);
    format!("{}{}/{}{suffix}", rng.pick(&["/", "", "%2F"]), fixture.bucket, key(rng))
}

fn add_header(call: Call, fixture: &Fixture, rng: &mut Rng) -> Call {
    let source = source(fixture, rng);
    let headers = [
        ("x-amz-copy-source", source.as_str()),
        ("x-amz-copy-source", ""),
        ("x-amz-rename-source", &source),
        ("x-amz-acl", "public-read"),
        ("x-amz-tagging", ""),
        ("x-amz-metadata-directive", "replace"),
        ("x-amz-bypass-governance-retention", "TRUE"),
        ("x-http-method-override", "GET"),
        ("if-none-match", "*"),
    ];
    let (name, value) = *rng.pick(&headers);
    call.header(name, value)
}

fn respell_parameter(mut call: Call, rng: &mut Rng) -> Call {
    if call.query.is_empty() {
        return call;
    }
    let at = rng.below(call.query.len() as u64) as usize;
    let (name, value) = call.query[at].clone();
    match rng.below(5) {
        0 => call.query[at].1.clear(),
        1 => call.query[at].0 = name.to_uppercase(),
        2 => call.query[at].1 = value.to_uppercase(),
        3 => call.query.push((name, value)),
        _ => call.query.push((name, rng.pick(&["", "public/", "secret/"]).to_string())),
    }
    call
}

fn respell_header(mut call: Call, fixture: &Fixture, rng: &mut Rng) -> Call {
    if call.headers.is_empty() {
        return call;
    }
    let at = rng.below(call.headers.len() as u64) as usize;
    let (name, value) = call.headers[at].clone();
    let text = value.to_str().expect("the test's headers are ASCII");
    let header = |text: &str| (name.clone(), HeaderValue::from_str(text).expect("the test's headers are ASCII"));
    match rng.below(6) {
        0 => call.headers[at] = header(""),
        1 => call.headers[at] = header(&text.to_uppercase()),
        2 => call.headers[at] = header(&source(fixture, rng)),
        3 => call.headers.insert(at + rng.below(2) as usize, header(&source(fixture, rng))),
        // Presigned URLs carry headers in the query.
        moved => {
            call.query.push((name.to_string(), text.to_owned()));
            call.headers.remove(at);
            call.headers.extend((moved == 4).then(|| header(&source(fixture, rng))));
        }
    }
    call
}

/// A DeleteObjects document that names an object which the caller may delete, and the protected one.
fn deletion(fixture: &Fixture, rng: &mut Rng) -> String {
    let version = format!("<VersionId>{}</VersionId>", fixture.version);
    let elements = [
        "<Key>public/other</Key>",
        "<Key>secret/doc</Key>",
        "<Key> secret/doc </Key>",
        "<Key><![CDATA[secret/doc]]></Key>",
        "<Key>public/<!-- -->../secret/doc</Key>",
        "<Key>&#115;ecret/doc</Key>",
        "<key>secret/doc</key>",
        "<Key/>",
    ];
    let versions = ["", "<VersionId/>", "<VersionId> </VersionId>", "<VersionId>null</VersionId>", &version];
    let mut object = || {
        let doubled = if rng.below(4) == 0 { *rng.pick(&elements) } else { "" };
        format!("<Object>{}{doubled}{}</Object>", *rng.pick(&elements), *rng.pick(&versions))
    };
    format!("<Delete><Object><Key>public/other</Key></Object>{}{}</Delete>", object(), object())
}

/// The fields of form uploads.
pub fn forms() -> Vec<Vec<(&'static str, &'static str)>> {
    vec![
        vec![("key", SECRET)],
        vec![("Key", SECRET)],
        vec![("key", "public/doc"), ("key", SECRET)],
        vec![("key", SECRET), ("KEY", "public/doc")],
        vec![("key", ""), ("key", SECRET)],
        vec![("key", "secret/${filename}")],
        vec![("key", SECRET), ("prefix", "public/")],
        vec![("key", "public/doc"), ("x-amz-copy-source", "/plain/secret/doc")],
    ]
}
