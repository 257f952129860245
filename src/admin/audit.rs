//! What the audit log is told of the admin API: every request that changes something, and every one that is turned away.

use std::net::IpAddr;

use bytes::Bytes;
use holdfast_gateway::audit::{AuditRecord, AuditSink, result};
use http::{Method, Response};
use serde_json::Value;

use super::route::{Route, RouteRequest};
use crate::access::Access;
use crate::http::HttpBody;

/// Asked by POST, and changes nothing.
const READ_ONLY_POSTS: [&str; 1] = ["explain"];
/// Fields of bodies that name what a request is about.
const NAMES: [&str; 5] = ["node", "access_key", "bucket", "name", "user"];

/// Who asks from where, on which request.
#[derive(Clone, Debug)]
pub struct AdminCaller {
    /// Their ARN; `admin` for whoever has the token.
    pub who: String,
    /// The key that they signed in with.
    pub access_key: Option<String>,
    /// The client's address.
    pub source: Option<IpAddr>,
    /// Drawn for this request.
    pub id: String,
}

/// Whether a route's requests belong into the log.
pub fn concerns(route: &Route) -> bool {
    route.method != Method::GET && !READ_ONLY_POSTS.contains(&route.command)
}

/// What a request is about: what its path names, or its body.
pub fn resource(ask: &RouteRequest) -> String {
    let named = ask.parameter(0);
    if !named.is_empty() {
        return named.to_owned();
    }
    let body: Value = ask.body().unwrap_or_default();
    NAMES.iter().find_map(|name| Some(body.get(name)?.as_str()?.to_owned())).unwrap_or_default()
}

/// Writes down what became of a request.
pub fn record(access: &Access, asker: &AdminCaller, what: &str, resource: &str, response: &Response<HttpBody>) {
    let status = response.status();
    let body = match response.body() {
        HttpBody::Whole(bytes) => said(bytes),
        HttpBody::Streamed(_) => Value::Null,
    };
    let why = if status.is_success() { None } else { body["error"].as_str().map(str::to_owned) };
    let write = |resource: &str| {
        access.audit().record(&AuditRecord {
            time_ms: access.seams().clock.unix_millis(),
            interface: "admin",
            who: &asker.who,
            access_key: asker.access_key.as_deref(),
            what,
            resource,
            result: result(status),
            status: status.as_u16(),
            code: None,
            why: why.clone(),
            needed: None,
            source: asker.source,
            request_id: &asker.id,
        });
    };
    // One line for each thing that a whole file changed.
    match body["changed"].as_array() {
        Some(changed) => changed.iter().filter_map(Value::as_str).for_each(write),
        None => write(resource),
    }
}

fn said(bytes: &Bytes) -> Value {
    serde_json::from_slice(bytes).unwrap_or_default()
}
