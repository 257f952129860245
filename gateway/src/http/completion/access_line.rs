//! The line of the access log. Of the query and the headers, which may hold signatures, tokens and encryption keys, it
//! takes only the names of objects.

use std::time::Duration;

use holdfast_gateway_protocol::query;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Request, Response, header};

use super::Completion;
use crate::call::{Call, CallerIdentity, ObjectName};
use crate::guard::{self, head};

const VERSION: HeaderName = HeaderName::from_static("x-amz-version-id");
const SOURCE_VERSION: HeaderName = HeaderName::from_static("x-amz-copy-source-version-id");

/// What the line needs of the request's and the response's head. Most requests are not logged, so it is parsed later.
#[derive(Default)]
pub struct AccessFacts {
    host: Option<HeaderValue>,
    request_bytes: Option<u64>,
    /// The caller of a request that S3 has not handled, from the extensions of the response.
    caller: Option<CallerIdentity>,
    version: Option<HeaderValue>,
    source_version: Option<HeaderValue>,
}

impl AccessFacts {
    pub fn of(parts: &Parts) -> Self {
        let host = parts.headers.get(header::HOST).cloned();
        Self { host, request_bytes: head::length(&parts.headers), ..Self::default() }
    }

    pub fn answered<B>(&mut self, response: &mut Response<B>) {
        self.caller = response.extensions_mut().remove();
        self.version = response.headers().get(VERSION).cloned();
        self.source_version = response.headers().get(SOURCE_VERSION).cloned();
    }
}

impl Completion {
    /// What the access check has allowed, or else what the request names.
    fn target(&self) -> ObjectName {
        let call = self.call.as_deref();
        if let Some(permit) = call.and_then(|call| call.permit().ok()) {
            return permit.intent().target.clone();
        }
        let (mut parts, ()) = Request::new(()).into_parts();
        parts.uri = self.uri.clone();
        let host = self.access.host.clone().or_else(|| self.uri.authority()?.as_str().parse().ok());
        parts.headers.extend(host.map(|host| (header::HOST, host)));
        let in_form = || Some(call?.form()?.get("key")?.to_owned());
        let version = query::pairs(self.uri.query().unwrap_or_default()).find(|pair| pair.name == "versionId");
        ObjectName {
            bucket: guard::bucket(&parts, &self.shared.domains).unwrap_or_default(),
            key: guard::key(&parts, &self.shared.domains).or_else(in_form).unwrap_or_default(),
            version: version.map(|pair| pair.value.into_owned()),
        }
    }

    pub(super) fn log(&self, took: Duration) {
        let who = self.call.as_deref().and_then(Call::who).or(self.access.caller.as_ref());
        macro_rules! log {
            ($level:ident, $name:ident) => {
                if tracing::enabled!(target: "holdfast_gateway::access", tracing::Level::$name) {
                    let target = self.target();
                    let source = self.call.as_ref().and_then(|call| call.notes().source.clone());
                    let source = source.as_ref();
                    tracing::$level!(
                        target: "holdfast_gateway::access",
                        id = %self.id,
                        method = %self.method,
                        path = self.uri.path(),
                        operation = self.operation.name(),
                        status = self.status.as_u16(),
                        bytes = self.sent,
                        micros = took.as_micros() as u64,
                        whole = self.whole,
                        who = who.map_or_else(|| "unknown".to_owned(), CallerIdentity::arn),
                        access_key = who.and_then(CallerIdentity::access_key).unwrap_or_default(),
                        assumed_by = who.and_then(CallerIdentity::assumed_by),
                        source = %self.origin.address,
                        bucket = target.bucket,
                        key = target.key,
                        version = version(self.access.version.as_ref(), &target),
                        request_bytes = self.access.request_bytes,
                        copy_source_bucket = source.map(|source| source.bucket.as_str()),
                        copy_source_key = source.map(|source| source.key.as_str()),
                        copy_source_version = source.map(|source| version(self.access.source_version.as_ref(), source)),
                        "request"
                    );
                }
            };
        }
        if self.shared.access_log.takes(self.status) { log!(info, INFO) } else { log!(debug, DEBUG) }
    }
}

/// The version that the response names, or else the one that was requested. Empty if there is neither.
fn version<'a>(answered: Option<&'a HeaderValue>, requested: &'a ObjectName) -> &'a str {
    answered.and_then(|value| value.to_str().ok()).or(requested.version.as_deref()).unwrap_or_default()
}
