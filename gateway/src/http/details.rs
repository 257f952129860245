//! Adds details to the error documents that s3s writes: S3's messages where those of s3s differ, and the key, version,
//! range, argument or header that caused the error. All of it comes from the request or response headers. Pure.

use std::borrow::Cow;

use holdfast_gateway_protocol::error::BadArgument;
use holdfast_gateway_protocol::error_xml::iso_8601;
use holdfast_gateway_protocol::{query, wording, xml};
use http::request::Parts;
use http::{HeaderMap, Method, header};

use crate::call::SignedHead;
use crate::guard::host::Domains;
use crate::guard::{self, copied};

/// The maximum clock skew of a client, which is the default of s3s.
const MAX_SKEW_MS: u64 = 900_000;

/// An error that s3s wrote.
pub struct S3sError<'a> {
    pub code: &'a str,
    /// The error document.
    pub text: &'a [u8],
    /// The argument that caused the error, if the code does not identify it.
    pub argument: Option<BadArgument>,
    /// The response headers.
    pub answer: &'a HeaderMap,
    pub head: &'a SignedHead,
    /// The domains for virtual-hosted-style requests.
    pub domains: &'a Domains,
    /// The region that signatures must name.
    pub region: &'a str,
}

/// The additions to an error document.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ErrorDetails {
    /// Replaces the existing message.
    pub message: Option<Cow<'static, str>>,
    /// Elements to append.
    pub elements: Vec<(&'static str, String)>,
}

impl From<&'static str> for ErrorDetails {
    fn from(message: &'static str) -> Self {
        Self { message: Some(message.into()), elements: Vec::new() }
    }
}

impl<const N: usize> From<[(&'static str, Option<String>); N]> for ErrorDetails {
    fn from(elements: [(&'static str, Option<String>); N]) -> Self {
        let elements = elements.into_iter().filter_map(|(name, value)| Some((name, value?)));
        Self { message: None, elements: elements.collect() }
    }
}

impl S3sError<'_> {
    /// The details for this error. `document` returns the request's XML body, if it had one.
    pub fn details(&self, document: impl FnOnce() -> Option<Vec<u8>>, now_ms: u64) -> ErrorDetails {
        match self.code {
            "SignatureDoesNotMatch" => self.signature(),
            "AuthorizationHeaderMalformed" => self.region(),
            "RequestTimeTooSkewed" => self.skew(now_ms),
            "AuthorizationQueryParametersError" => self.lifetime(),
            "MissingRequestBodyError" => "Request Body is empty".into(),
            "MalformedXML" => {
                let element = document().and_then(|text| xml::malformed::element(xml::text(&text).as_bytes()));
                // A message that begins like that of S3 goes on to name a limit.
                let message =
                    (!xml::error_message(self.text).starts_with(xml::MALFORMED)).then(|| xml::MALFORMED.into());
                ErrorDetails { message, ..[("Element", element)].into() }
            }
            _ => self.subject(),
        }
    }

    /// Adds what was verified, and names the signed headers that have not arrived.
    fn signature(&self) -> ErrorDetails {
        let missing = self.head.missing_headers().join(", ");
        let elements = self.head.explain();
        if missing.is_empty() {
            return ErrorDetails { message: None, elements };
        }

        let advice = format!("These signed headers are missing, perhaps because a proxy removed them: {missing}");
        ErrorDetails { message: wording::reworded(self.code, &advice, false), elements }
    }

    /// Adds the expected region. Clients without a configured region take it from here.
    fn region(&self) -> ErrorDetails {
        let expected = self.region;
        let message = self.head.region().map(|wrong| {
            format!("The authorization header is malformed; the region '{wrong}' is wrong; expecting '{expected}'")
                .into()
        });
        let mut elements = vec![("Region", expected.to_owned())];
        elements.extend(self.head.explain());
        ErrorDetails { message, elements }
    }

    fn lifetime(&self) -> ErrorDetails {
        match parameter(&self.head.parts(), "X-Amz-Expires").map(|text| text.parse::<i64>()) {
            Some(Ok(604_801..)) => "X-Amz-Expires must be less than a week (in seconds) that is 604800".into(),
            Some(Ok(..0)) => "X-Amz-Expires must be non-negative".into(),
            Some(Err(_)) => "X-Amz-Expires should be a number".into(),
            Some(Ok(_)) | None => ErrorDetails::default(),
        }
    }

    fn skew(&self, now_ms: u64) -> ErrorDetails {
        let elements = [
            ("RequestTime", self.head.time()),
            ("ServerTime", iso_8601(now_ms)),
            ("MaxAllowedSkewMilliseconds", Some(MAX_SKEW_MS.to_string())),
        ];
        let message = "The difference between the request time and the current time is too large.";
        ErrorDetails { message: Some(message.into()), ..elements.into() }
    }

    /// Adds the resource that the request was for.
    fn subject(&self) -> ErrorDetails {
        let head = self.head.parts();
        let text = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
        match self.code {
            "NoSuchBucket" => [("BucketName", self.bucket(&head))].into(),
            "NoSuchKey" => [("Key", self.object(&head).map(|(key, _)| key))].into(),
            "NoSuchVersion" => match self.object(&head) {
                Some((key, version)) => [("Key", Some(key)), ("VersionId", version)].into(),
                None => ErrorDetails::default(),
            },
            "PreconditionFailed" => [("Condition", condition(&head).map(str::to_owned))].into(),
            "InvalidRange" => {
                let range = text("range").or_else(|| text("x-amz-copy-source-range"));
                let content = self.answer.get(header::CONTENT_RANGE).and_then(|value| value.to_str().ok());
                let size = content.and_then(|range| range.strip_prefix("bytes */")).map(str::to_owned);
                [("RangeRequested", range), ("ActualObjectSize", size)].into()
            }
            "MethodNotAllowed" if self.answer.contains_key("x-amz-delete-marker") => {
                [("Method", Some(head.method.to_string())), ("ResourceType", Some("DeleteMarker".to_owned()))].into()
            }
            _ => match self.argument {
                Some(BadArgument::Version) => argument(named_version(&head)),
                Some(BadArgument::CannedAcl) => argument(text("x-amz-acl").map(|value| ("x-amz-acl", value))),
                None => ErrorDetails::default(),
            },
        }
    }

    /// The bucket; `None` if it could be either the target's or the source's.
    fn bucket(&self, head: &Parts) -> Option<String> {
        let named = guard::bucket(head, self.domains)?;
        match copied::object(&head.headers) {
            Some((bucket, ..)) if bucket != named => None,
            Some(_) | None => Some(named),
        }
    }

    /// The key and version; `None` if they could be either the target's or the source's.
    fn object(&self, head: &Parts) -> Option<(String, Option<String>)> {
        // If the target has a precondition, the missing object may be the target.
        let certain = !head.headers.contains_key(header::IF_MATCH);
        if let Some((_, key, version)) = copied::object(&head.headers) {
            return certain.then_some((key, version));
        }
        if let Some(source) = head.headers.get("x-amz-rename-source") {
            let source = copied::renamed(source.to_str().ok()?, &guard::bucket(head, self.domains)?)?;
            return certain.then_some((source, None));
        }
        Some((guard::key(head, self.domains)?, parameter(head, "versionId")))
    }
}

fn argument(argument: Option<(&'static str, String)>) -> ErrorDetails {
    let (name, value) = argument.unzip();
    [("ArgumentName", name.map(str::to_owned)), ("ArgumentValue", value)].into()
}

/// The name and value of the parameter that specifies a version.
fn named_version(head: &Parts) -> Option<(&'static str, String)> {
    if let Some(marker) = parameter(head, "version-id-marker") {
        return Some(("version-id-marker", marker));
    }
    let source = || copied::object(&head.headers).and_then(|(.., version)| version);
    Some(("versionId", parameter(head, "versionId").or_else(source)?))
}

fn parameter(head: &Parts, name: &str) -> Option<String> {
    let mut pairs = query::pairs(head.uri.query().unwrap_or_default());
    pairs.find(|pair| pair.name == name).map(|pair| pair.value.into_owned())
}

/// The headers that can cause a 412, as S3 names them, each with the header that overrides it (RFC 9110 §13.2.2).
const CONDITIONS: [(&str, &str, &str); 13] = [
    ("if-match", "If-Match", ""),
    ("if-none-match", "If-None-Match", ""),
    ("if-unmodified-since", "If-Unmodified-Since", "if-match"),
    ("x-amz-if-match-last-modified-time", "x-amz-if-match-last-modified-time", ""),
    ("x-amz-if-match-size", "x-amz-if-match-size", ""),
    ("x-amz-copy-source-if-match", "x-amz-copy-source-If-Match", ""),
    ("x-amz-copy-source-if-none-match", "x-amz-copy-source-If-None-Match", ""),
    ("x-amz-copy-source-if-modified-since", "x-amz-copy-source-If-Modified-Since", "x-amz-copy-source-if-none-match"),
    ("x-amz-copy-source-if-unmodified-since", "x-amz-copy-source-If-Unmodified-Since", "x-amz-copy-source-if-match"),
    ("x-amz-rename-source-if-match", "x-amz-rename-source-If-Match", ""),
    ("x-amz-rename-source-if-none-match", "x-amz-rename-source-If-None-Match", ""),
    (
        "x-amz-rename-source-if-modified-since",
        "x-amz-rename-source-If-Modified-Since",
        "x-amz-rename-source-if-none-match",
    ),
    (
        "x-amz-rename-source-if-unmodified-since",
        "x-amz-rename-source-If-Unmodified-Since",
        "x-amz-rename-source-if-match",
    ),
];

/// The condition that failed; `None` if there are several candidates.
fn condition(head: &Parts) -> Option<&'static str> {
    let reads = matches!(head.method, Method::GET | Method::HEAD);
    let counts = |(name, _, beside): &&(&str, &str, &str)| {
        let there = head.headers.contains_key(*name) && !head.headers.contains_key(*beside);
        // For a read, "not modified" is a 304, not a 412.
        there && !(reads && *name == "if-none-match")
    };
    let mut counting = CONDITIONS.iter().filter(counts);
    let (_, name, _) = counting.next()?;
    counting.next().is_none().then_some(*name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(
        code: &str,
        argument: Option<BadArgument>,
        request: http::request::Builder,
        answer: &[(&'static str, &'static str)],
    ) -> String {
        let parts = request.header("host", "s3.test").body(()).unwrap().into_parts().0;
        let answer = answer.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        let domains = Domains::new(&[]).unwrap();
        let failed = S3sError {
            text: b"",
            code,
            argument,
            answer: &answer,
            head: &SignedHead::of(&parts),
            domains: &domains,
            region: "us-east-1",
        };
        let details = failed.details(|| Some(b"<Delete><Object/></Delete>".to_vec()), 1_000_000_000_000);
        let elements = details.elements.iter().map(|(name, value)| format!("{name}={value}"));
        elements.collect::<Vec<_>>().join(" ")
    }

    fn get(uri: &str) -> http::request::Builder {
        http::Request::get(uri)
    }

    fn put(uri: &str) -> http::request::Builder {
        http::Request::put(uri)
    }

    #[test]
    fn an_error_names_what_it_is_about() {
        let source = "x-amz-copy-source";
        for (code, request, expected) in [
            ("NoSuchKey", get("/b/d/k%20k"), "Key=d/k k"),
            ("NoSuchKey", put("/b/to").header(source, "other/from%2B"), "Key=from+"),
            ("NoSuchKey", put("/b/to").header(source, "other/from").header("if-match", "*"), ""),
            ("NoSuchKey", put("/b/to?renameObject").header("x-amz-rename-source", "/b/from"), "Key=from"),
            ("NoSuchBucket", get("/b/k"), "BucketName=b"),
            ("NoSuchBucket", put("/b/to").header(source, "other/from"), ""),
            ("NoSuchBucket", put("/bucket/to").header(source, "bucket/from"), "BucketName=bucket"),
            ("NoSuchVersion", get("/b/k?versionId=v"), "Key=k VersionId=v"),
            ("NoSuchVersion", put("/b/to").header(source, "other/from?versionId=v"), "Key=from VersionId=v"),
            ("MalformedXML", put("/b?tagging"), "Element=Delete/Object"),
            ("AccessDenied", get("/b/k"), ""),
        ] {
            assert_eq!(of(code, None, request, &[]), expected, "{code}");
        }
    }

    #[test]
    fn a_condition_is_named_where_it_is_certain() {
        for (request, expected) in [
            (get("/b/k").header("if-match", "a"), "Condition=If-Match"),
            (get("/b/k").header("if-match", "a").header("if-none-match", "b"), "Condition=If-Match"),
            (get("/b/k").header("if-match", "a").header("if-unmodified-since", "b"), "Condition=If-Match"),
            (put("/b/k").header("if-none-match", "*"), "Condition=If-None-Match"),
            (put("/b/k").header("if-match", "a").header("x-amz-copy-source-if-match", "b"), ""),
            (
                put("/b/k").header("x-amz-copy-source-if-unmodified-since", "a"),
                "Condition=x-amz-copy-source-If-Unmodified-Since",
            ),
        ] {
            assert_eq!(of("PreconditionFailed", None, request, &[]), expected);
        }
    }

    #[test]
    fn answers_tell_sizes_and_markers() {
        let range = get("/b/k").header("range", "bytes=9-");
        let expected = "RangeRequested=bytes=9- ActualObjectSize=8";
        assert_eq!(of("InvalidRange", None, range, &[("content-range", "bytes */8")]), expected);
        let marker = [("x-amz-delete-marker", "true")];
        assert_eq!(of("MethodNotAllowed", None, get("/b/k"), &marker), "Method=GET ResourceType=DeleteMarker");
        assert_eq!(of("MethodNotAllowed", None, get("/b/k"), &[]), "");
    }

    #[test]
    fn arguments_that_cannot_be_are_named() {
        let version = |request| of("InvalidArgument", Some(BadArgument::Version), request, &[]);
        assert_eq!(version(get("/b/k?versionId=nope")), "ArgumentName=versionId ArgumentValue=nope");
        let copy = put("/b/k").header("x-amz-copy-source", "bucket/from?versionId=nope");
        assert_eq!(version(copy), "ArgumentName=versionId ArgumentValue=nope");
        let listing = get("/b?versions&key-marker=k&version-id-marker=nope");
        assert_eq!(version(listing), "ArgumentName=version-id-marker ArgumentValue=nope");
        let acl = put("/b/k").header("x-amz-acl", "x");
        assert_eq!(
            of("InvalidArgument", Some(BadArgument::CannedAcl), acl, &[]),
            "ArgumentName=x-amz-acl ArgumentValue=x"
        );
        assert_eq!(of("InvalidArgument", None, get("/b/k?versionId=nope"), &[]), "");
    }
}
