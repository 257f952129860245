//! Completes a request, whatever its outcome: updates the metrics, writes the logs and the audit record, and releases
//! its place.

mod access_line;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::query;
use holdfast_wire::context::{self, RequestContext, RequestTag, Trace};
use http::request::Parts;
use http::{HeaderName, Method, Response, StatusCode, Uri};
use tokio::time::Instant;

use self::access_line::AccessFacts;
use super::GatewayShared;
use crate::admission::Pacer;
use crate::audit::{self, AuditRecord, RequiredPermission};
use crate::call::{Call, CallerIdentity, ClientOrigin};
use crate::front::Client;
use crate::front::activity::ActiveRequest;
use crate::front::admission::RequestAdmission;
use crate::guard::request_id::RequestId;
use crate::trace::FinishedRequest;

const BYPASS_RETENTION: HeaderName = HeaderName::from_static("x-amz-bypass-governance-retention");

/// The error code, in the extensions of the response.
#[derive(Clone, Debug)]
pub struct ErrorCode(pub Cow<'static, str>);

/// Tracks a request. When it ends, with any outcome, it is counted and logged and its place is released.
pub struct Completion {
    pub(super) shared: Arc<GatewayShared>,
    pub(super) id: RequestId,
    pub(super) method: Method,
    pub(super) uri: Uri,
    started: Instant,
    /// The operation, as metrics count it.
    pub(super) operation: Operation,
    status: StatusCode,
    /// The error code of the response.
    code: Option<ErrorCode>,
    first_byte: Duration,
    sent: u64,
    whole: bool,
    is_answered: bool,
    pub(super) origin: ClientOrigin,
    /// The request's state, if it passed the guard.
    pub(super) call: Option<Arc<Call>>,
    /// The request's span and its parent span, if it is traced.
    trace: Option<(Trace, u64)>,
    /// Whether the request asks to bypass a retention.
    bypasses: bool,
    access: AccessFacts,
    pub(super) admission: Option<Arc<RequestAdmission>>,
    pub(super) active: ActiveRequest,
}

impl Completion {
    /// Starts tracking a request whose head has arrived.
    pub fn new(shared: Arc<GatewayShared>, client: &Client, parts: &Parts) -> Self {
        shared.metrics.begun();
        let id = shared.ids.next();
        Self {
            id,
            trace: shared.sampling.trace(&parts.headers, shared.ids.seed(), id.number()),
            method: parts.method.clone(),
            uri: parts.uri.clone(),
            started: Instant::now(),
            operation: Operation::Unknown,
            // This status remains if the client disconnects before the response.
            status: StatusCode::REQUEST_TIMEOUT,
            code: None,
            first_byte: Duration::ZERO,
            sent: 0,
            whole: false,
            is_answered: false,
            origin: client.origin,
            call: None,
            bypasses: parts.headers.contains_key(BYPASS_RETENTION),
            access: AccessFacts::of(parts),
            admission: None,
            active: client.pulse.begin(),
            shared,
        }
    }

    /// The path, with the subresource and the version.
    fn resource(&self) -> String {
        let pairs = || query::pairs(self.uri.query().unwrap_or_default());
        let version = pairs().find(|pair| pair.name == "versionId");
        let version = version.map(|pair| format!("versionId={}", pair.value));
        let selector = pairs().find(|pair| pair.name != "versionId").map(|pair| pair.name.into_owned());
        let selector = selector.filter(|_| self.operation.name().ends_with("Configuration"));
        let named: Vec<_> = selector.into_iter().chain(version).collect();
        match named.is_empty() {
            true => self.uri.path().to_owned(),
            false => format!("{}?{}", self.uri.path(), named.join("&")),
        }
    }

    /// Writes an audit record if the request requires one.
    fn audit(&self) {
        let Some(sink) = &self.shared.audit.0 else { return };
        let found = self.call.as_deref().and_then(Call::who);
        let code = self.code.as_ref().map(|ErrorCode(code)| &**code);
        let notes = self.call.as_deref().map(Call::notes);
        let iam = notes.as_deref().and_then(|notes| notes.iam.as_ref());
        let record =
            |resource: &str, status: StatusCode, why: Option<String>, needed: Option<RequiredPermission<'_>>| {
                sink.record(&AuditRecord {
                    time_ms: self.shared.clock.unix_millis(),
                    interface: if self.operation == Operation::IdentityManagement { "iam" } else { "s3" },
                    who: &found.map_or_else(|| "unknown".to_owned(), CallerIdentity::arn),
                    who_id: found.and_then(CallerIdentity::distinct_id),
                    access_key: found.and_then(CallerIdentity::access_key),
                    what: iam.map_or(self.operation.name(), |iam| iam.action.as_str()),
                    resource,
                    result: audit::result(status),
                    status: status.as_u16(),
                    code,
                    why,
                    needed,
                    source: Some(self.origin.address),
                    request_id: self.id.as_str(),
                });
            };
        let keys = |keys: &[String], status: StatusCode| {
            let bucket = self.uri.path().trim_end_matches('/');
            keys.iter().for_each(|key| record(&format!("{bucket}/{key}"), status, None, None));
        };
        if let Some(notes) = &notes {
            keys(&notes.refused_keys, StatusCode::FORBIDDEN);
            keys(&notes.bypassed_keys, self.status);
            if let Some((name, is_refused)) = notes.site_call {
                record(
                    &format!("/?site={name}"),
                    if is_refused { StatusCode::CONFLICT } else { self.status },
                    None,
                    None,
                );
            }
        }
        if audit::concerns(self.operation, self.bypasses, self.status) && iam.is_none_or(|iam| iam.is_audited) {
            let (why, needed) = (notes.as_deref().and_then(audit::why), notes.as_deref().and_then(audit::needed));
            let resource = iam.map_or_else(|| self.resource(), |iam| iam.subject.clone());
            record(&resource, self.status, why.or_else(|| iam?.why.clone()), needed);
        }
    }

    /// The request context that is passed to everything that works on the request.
    pub fn context(&self) -> RequestContext {
        RequestContext { request: Some(RequestTag(self.id.number())), trace: self.trace.map(|(own, _)| own) }
    }

    /// Records that the response is ready to be sent.
    pub fn answered<B>(&mut self, response: &mut Response<B>) {
        (self.status, self.code) = (response.status(), response.extensions_mut().remove());
        self.access.answered(response);
        self.is_answered = true;
        self.audit();
        self.first_byte = self.started.elapsed();
        self.shared.metrics.answered(self.operation, self.first_byte);
    }

    /// Applies the tenant's bandwidth to the response. Errors are not delayed.
    pub fn pacer(&self) -> Option<Pacer> {
        self.admission.as_ref().filter(|_| self.status.is_success())?.pacer()
    }

    /// Records response bytes that were sent.
    pub fn sent(&mut self, bytes: u64) {
        self.sent += bytes;
        if let Some(admission) = &self.admission {
            admission.sent(bytes);
        }
    }

    /// Records that the response was sent completely.
    pub fn whole(&mut self) {
        self.whole = true;
    }

    /// Records that the response was interrupted.
    pub fn failed(&mut self, error: &s3s::StdError) {
        tracing::warn!(id = %self.id, operation = self.operation.name(), %error, "the response was interrupted");
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        // A change of identities may be committed although its client has not waited for the response.
        if !self.is_answered && self.operation == Operation::IdentityManagement {
            self.audit();
        }
        let late_failure = self.call.as_ref().and_then(|call| call.notes().late_failure.take());
        if let Some(failure) = late_failure {
            self.status = failure.status;
            self.code = Some(ErrorCode(failure.code.into()));
            self.audit();
        }
        if let Some(admission) = &self.admission {
            // A request can be authorized for a name that no bucket has.
            let lacks_bucket = match &self.code {
                Some(ErrorCode(code)) if code == "NoSuchBucket" => true,
                _ => {
                    matches!(self.operation, Operation::HeadBucket | Operation::CreateBucket)
                        && !self.status.is_success()
                }
            };
            admission.finish(self.status, self.sent, !lacks_bucket);
        }
        let took = self.started.elapsed();
        self.shared.metrics.ended(self.operation, self.status, took, self.sent, self.whole);
        if let Some((own, parent)) = self.trace {
            let (name, side, began) = (self.operation.name(), context::SpanSide::Server, self.started);
            let (failed, status) = (self.status.is_server_error(), Some(self.status.as_u16()));
            let request = self.context().request;
            context::FinishedSpan { own, parent, name, side, began, failed, request, status, node: None }.tell();
        }
        self.shared.metrics.tap().tell(|| FinishedRequest {
            id: self.id.to_string(),
            method: self.method.clone(),
            path: self.uri.path().to_owned(),
            operation: self.operation,
            status: self.status,
            code: self.code.as_ref().map(|ErrorCode(code)| code.to_string()),
            sent: self.sent,
            first_byte_micros: self.first_byte.as_micros() as u64,
            micros: took.as_micros() as u64,
            whole: self.whole,
        });
        self.log(took);
    }
}
