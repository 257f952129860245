//! Records admin API requests in the audit log: every change, and every request that fails authentication.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::Shared;
use holdfast_gateway::audit::{AuditRecord, AuditSink, INTERRUPTED, result};
use http::{Method, Response, StatusCode};
use serde_json::Value;

use super::context::Admin;
use super::route::{RouteRequest, RouteSpec};
use crate::http::{HttpBody, error, json};

/// Routes that use POST but change nothing.
const READ_ONLY_POSTS: [&str; 2] = ["/v1/explain", "/v1/provision/dry-run"];
/// Fields of a request body that identify its subject.
const NAMES: [&str; 5] = ["node", "access_key", "bucket", "name", "user"];

/// The origin of a request.
#[derive(Clone, Debug)]
pub struct AdminCaller {
    /// The caller's ARN, or `admin` for the holder of the admin token.
    pub who: String,
    /// Distinguishes the caller from others with the same ARN.
    pub who_id: Option<String>,
    /// The access key with which the caller signed in to the console.
    pub access_key: Option<String>,
    /// The client's address.
    pub source: Option<IpAddr>,
    /// A random request id.
    pub id: String,
}

/// An extension of a response whose status is sent before its work ends. The audit record then waits for the work.
#[derive(Clone)]
pub struct LateOutcome(Shared<oneshot::Receiver<Option<String>>>);

impl LateOutcome {
    /// When the work ends, it sends its error, if it has one.
    pub fn channel() -> (oneshot::Sender<Option<String>>, Self) {
        let (sender, receiver) = oneshot::channel();
        (sender, Self(receiver.shared()))
    }

    /// The response that the request would have got if it had waited.
    pub(super) async fn response(self) -> Response<HttpBody> {
        match self.0.await {
            Ok(None) => json(StatusCode::OK, &Value::Null),
            Ok(Some(why)) => error(StatusCode::SERVICE_UNAVAILABLE, &why),
            Err(oneshot::Canceled) => error(StatusCode::REQUEST_TIMEOUT, INTERRUPTED),
        }
    }
}

/// Whether requests to this route are audited.
pub fn concerns(spec: &RouteSpec) -> bool {
    spec.method != Method::GET && !READ_ONLY_POSTS.contains(&spec.path)
}

/// The subject of a request, from its path or else from its body.
pub fn resource(request: &RouteRequest) -> String {
    let named = request.parameter(0);
    if !named.is_empty() {
        return named.to_owned();
    }
    let body: Value = request.body().unwrap_or_default();
    if let Some(patterns) = body["patterns"].as_array() {
        return patterns.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",");
    }
    let subject = body.get("partner").unwrap_or(&body);
    NAMES.iter().find_map(|name| Some(subject.get(name)?.as_str()?.to_owned())).unwrap_or_default()
}

/// Records a change even if its client disconnects, because it may be committed all the same.
pub struct PendingRecord {
    pub admin: Arc<Admin>,
    pub caller: AdminCaller,
    pub what: &'static str,
    pub resource: String,
    pub is_recorded: bool,
}

impl PendingRecord {
    pub fn finish(&mut self, response: &Response<HttpBody>) {
        self.is_recorded = true;
        record(&self.admin, &self.caller, self.what, &self.resource, response);
    }
}

impl Drop for PendingRecord {
    fn drop(&mut self) {
        if !self.is_recorded {
            self.finish(&error(StatusCode::REQUEST_TIMEOUT, INTERRUPTED));
        }
    }
}

/// Records the outcome of a request.
pub fn record(admin: &Admin, caller: &AdminCaller, what: &str, resource: &str, response: &Response<HttpBody>) {
    let status = response.status();
    let body = match response.body() {
        HttpBody::Whole(bytes) => said(bytes),
        HttpBody::Streamed(_) => Value::Null,
    };
    let why = match body["outcome"].as_str() {
        _ if !status.is_success() => body["error"].as_str().map(str::to_owned),
        outcome if outcome == Some("dry_run") || body["dry_run"] == true => {
            Some("it was a dry run; nothing was changed".to_owned())
        }
        Some("refused") => Some("there were conflicts; nothing was changed".to_owned()),
        _ => None,
    };
    let write = |resource: &str| {
        admin.audit.record(&AuditRecord {
            time_ms: admin.seams.clock.unix_millis(),
            interface: "admin",
            who: &caller.who,
            who_id: caller.who_id.clone(),
            access_key: caller.access_key.as_deref(),
            what,
            resource,
            result: result(status),
            status: status.as_u16(),
            code: None,
            why: why.clone(),
            needed: None,
            source: caller.source,
            request_id: &caller.id,
        });
    };
    // A provision file gets one record for each change.
    match body["changed"].as_array() {
        Some(changed) => changed.iter().filter_map(Value::as_str).for_each(write),
        None => write(resource),
    }
}

fn said(bytes: &Bytes) -> Value {
    serde_json::from_slice(bytes).unwrap_or_default()
}
