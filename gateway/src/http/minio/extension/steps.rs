//! Makes ordinary S3 requests on behalf of a caller whose signature has been verified.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_gateway_protocol::error::slow_down;
use holdfast_gateway_protocol::header::{ACK, READ};
use holdfast_gateway_protocol::minio_extension::{self, Place};
use holdfast_gateway_protocol::{error_xml, query, wording, xml};
use holdfast_wire::context;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Request, Response, header};
use s3s::{Body, S3Error, S3ErrorCode, S3Result, s3_error};

use crate::auth::{StandingCaller, sign};
use crate::call::{Call, CallerIdentity, Intent, SignedHead};
use crate::front::Client;
use crate::front::admission::RequestAdmission;
use crate::guard;
use crate::guard::request_id::RequestId;
use crate::http::GatewayShared;
use crate::http::completion::{Completion, ErrorCode};
use crate::s3::ResponseDocument;
use crate::s3::input::{TEXT_HEADERS, Withheld};
use crate::s3s::outcome::Outcome;
use crate::s3s::route;

/// The headers of the caller's request that apply to every step.
const INHERITED: [&str; 5] = ["referer", "traceparent", "user-agent", "x-amz-expected-bucket-owner", ACK];
/// The headers from which condition keys describe the signature.
const OF_SIGNATURE: [&str; 3] = ["authorization", "x-amz-content-sha256", "x-amz-date"];
/// An address is never under one of the S3 domains, so the path names the bucket.
const HOST: HeaderValue = HeaderValue::from_static("0.0.0.0");

/// The request that is carried out in steps.
pub struct Steps<'a> {
    pub shared: &'a Arc<GatewayShared>,
    pub client: &'a Client,
    pub call: &'a Call,
    pub admission: Option<&'a RequestAdmission>,
    pub caller: StandingCaller,
    pub bucket: &'a str,
}

impl Steps<'_> {
    /// The head of a step for `key`, or for the bucket if that is empty.
    pub fn head(&self, method: Method, key: &str, query: &[(&str, &str)]) -> S3Result<Parts> {
        let (mut parts, ()) = Request::new(()).into_parts();
        let target = format!("{}?{}", sign::path(self.bucket, key), query::parameters(query.iter().copied()));
        (parts.method, parts.uri) = (method, target.parse().map_err(|_| s3_error!(KeyTooLongError))?);
        parts.headers.insert(header::HOST, HOST);
        self.inherit(&mut parts.headers, |name| INHERITED.contains(&name));
        Ok(parts)
    }

    /// Copies the selected headers of the caller's request.
    pub fn inherit(&self, headers: &mut HeaderMap, is_selected: impl Fn(&str) -> bool) {
        for (name, value) in self.call.head.headers.iter().filter(|(name, _)| is_selected(name.as_str())) {
            headers.insert(name, value.clone());
        }
    }

    /// Makes a request as the caller, and returns the body of its response. It is authorized, counted and logged like
    /// any other.
    pub async fn send(&self, parts: Parts, body: Body) -> S3Result<Bytes> {
        let who = self.identify().await?;
        let mut completion = Completion::new(self.shared.clone(), self.client, &parts);
        let call = self.call_for(&parts, completion.id, who);
        let mut response = match call {
            Ok(call) => {
                (completion.operation, completion.call) = (call.operation.counted(), Some(call.clone()));
                context::within(completion.context(), self.pass(call, parts, body)).await?
            }
            Err(refusal) => refusal.to_http_response()?,
        };
        let result = result(&mut response);
        if let Err(error) = &result {
            response.extensions_mut().insert(ErrorCode(error.code().as_str().to_owned().into()));
        }
        if let Some(admission) = self.admission {
            admission.count_step(response.status());
        }
        completion.answered(&mut response);
        completion.whole();
        result
    }

    /// Reads the current state of the bucket with the cluster's own authority. The caller must not see the response.
    pub async fn look_up(&self, query: &[(&str, &str)]) -> S3Result<Bytes> {
        let mut parts = self.head(Method::GET, "", query)?;
        parts.headers.insert(READ, HeaderValue::from_static("strong"));
        let root = CallerIdentity::Root { access_key: self.shared.root.access_key().into() };
        let call = self.call_for(&parts, self.call.id, root)?;
        result(&mut self.pass(call, parts, Body::empty()).await?)
    }

    /// Whether the caller may do all of a batch, which is not carried out. A denial is noted for the audit log.
    pub async fn allows(&self, parts: &Parts, intent: Intent) -> S3Result<bool> {
        let call = self.call_for(parts, self.call.id, self.identify().await?)?;
        let allowed = match self.shared.access.authorize(&call, intent).await {
            Ok(permit) => !permit.allowed().contains(&false),
            Err(error) if *error.code() == S3ErrorCode::AccessDenied => false,
            Err(error) => return Err(error),
        };
        self.call.notes().refused = call.notes().refused.take();
        Ok(allowed)
    }

    /// The caller as of now. A client chooses the files of an archive while it sends them, which can take hours.
    pub async fn identify(&self) -> S3Result<CallerIdentity> {
        self.caller.identify(self.call).await
    }

    /// The record of a step that has passed the guard. Policies see the signature of the caller's request in it.
    fn call_for(&self, parts: &Parts, id: RequestId, who: CallerIdentity) -> S3Result<Arc<Call>> {
        let inspected = guard::inspect(parts, &self.shared.domains, &self.shared.limits)?;
        if let Some(nested) = inspected.extension {
            return Err(minio_extension::refusal(Place::Header, nested.header(), "It cannot be nested.").into());
        }
        let mut head = SignedHead::of(parts);
        self.inherit(&mut head.headers, |name| OF_SIGNATURE.contains(&name));
        let mut signed = query::pairs(self.call.head.uri.query().unwrap_or_default());
        if let Some(date) = signed.find(|pair| pair.name == "X-Amz-Date") {
            let target = format!("{}&{}", head.uri, query::parameters([("X-Amz-Date", &*date.value)]));
            head.uri = target.parse().map_err(|_| s3_error!(InvalidURI))?;
        }
        let call = Call::new(id, inspected.operation, self.call.origin, head);
        call.identify(who);
        call.admit();
        Ok(Arc::new(call))
    }

    async fn pass(&self, call: Arc<Call>, mut parts: Parts, body: Body) -> S3Result<Response<Body>> {
        let texts = TEXT_HEADERS.map(|name| route::non_ascii(&parts.headers, &name).map(str::to_owned));
        for (name, _) in TEXT_HEADERS.iter().zip(&texts).filter(|(_, text)| text.is_some()) {
            parts.headers.remove(name);
        }
        parts.extensions.insert(Withheld { texts });
        parts.extensions.insert(call.clone());
        let pass = Box::pin(self.shared.protocol.call(Request::from_parts(parts, body)));
        match Outcome::of(&call, pass).await {
            Ok(Outcome::Local(response) | Outcome::Proxied(response)) => Ok(response),
            Err(error) => {
                tracing::error!(id = %call.id, %error, "s3s failed to produce a response; returning SlowDown");
                Err(slow_down())
            }
        }
    }
}

/// The document of a successful response, or the error of any other.
fn result(response: &mut Response<Body>) -> S3Result<Bytes> {
    let replaced = response.extensions_mut().remove::<ResponseDocument>().map(|document| document.0);
    let body = replaced.or_else(|| response.body().bytes()).unwrap_or_default();
    if response.status().is_success() {
        return Ok(body);
    }
    let mut error = error(error_xml::code(&body).unwrap_or("InternalError"), xml::error_message(&body));
    error.set_status_code(response.status());
    Err(error)
}

/// An error that was read from a document.
pub fn error(code: &str, message: String) -> S3Error {
    S3Error::with_message(S3ErrorCode::from_bytes(code.as_bytes()).unwrap_or(S3ErrorCode::InternalError), message)
}

/// Appends a sentence to the message of an error, which first gets the words of AWS.
pub fn with_sentence(mut error: S3Error, sentence: &str) -> S3Error {
    let message = error.message().unwrap_or_default();
    let reworded = wording::reworded(error.code().as_str(), message, false);
    let message = format!("{}. {sentence}", reworded.as_deref().unwrap_or(message).trim_end_matches('.'));
    error.set_message(message);
    error
}
