//! What the audit log is told: every refusal (of a bulk delete that of each key), every change of a bucket or its configuration, every delete that goes past
//! a retention. Who, what, on what, with what result, from where, by which request.

use std::net::IpAddr;

use http::StatusCode;
use serde::Serialize;

use crate::call::CallNotes;
use crate::operation::Operation;
use crate::policy::{Decision, StatementSource};

/// One line of the log.
#[derive(Clone, Debug, Serialize)]
pub struct AuditRecord<'a> {
    /// Unix milliseconds.
    pub time_ms: u64,
    /// `s3`, `sts` or `admin`.
    pub interface: &'static str,
    /// The caller's ARN, or what is known of it.
    pub who: &'a str,
    /// The key that signed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_key: Option<&'a str>,
    /// What was asked for.
    pub what: &'a str,
    /// On what.
    pub resource: &'a str,
    /// `done`, `refused` or `failed`.
    pub result: &'static str,
    /// The status of the answer.
    pub status: u16,
    /// The code of S3's error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<&'a str>,
    /// Why it was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// The right that was missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub needed: Option<RequiredPermission<'a>>,
    /// The client's address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<IpAddr>,
    /// The request.
    pub request_id: &'a str,
}

/// A right, as policies name it.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct RequiredPermission<'a> {
    /// The action.
    pub action: &'a str,
    /// The resource's ARN.
    pub resource: &'a str,
}

/// Where records go. Must not block for long.
pub trait AuditSink: Send + Sync + 'static {
    /// Takes a record.
    fn record(&self, record: &AuditRecord<'_>);
}

/// A sink, or none.
#[derive(Clone, Default)]
pub struct Auditor(pub Option<std::sync::Arc<dyn AuditSink>>);

impl std::fmt::Debug for Auditor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.is_some() { "Auditor(…)" } else { "Auditor(none)" })
    }
}

/// Whether the answer to a request of S3 belongs into the log.
pub fn concerns(operation: Operation, bypasses: bool, status: StatusCode) -> bool {
    use Operation as Op;
    let refused = matches!(status, StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED);
    let administrative = matches!(
        operation,
        Op::CreateBucket
            | Op::DeleteBucket
            | Op::PutBucketTagging
            | Op::DeleteBucketTagging
            | Op::PutBucketConfiguration
            | Op::DeleteBucketConfiguration
    );
    // Whatever asks to go past a retention, and whatever sets or lifts one.
    let locked = bypasses || operation == Op::PutObjectConfiguration;
    let administrative = administrative || operation == Op::SecurityToken;
    operation != Op::Health && (refused || administrative || locked)
}

/// The result that a status stands for.
pub fn result(status: StatusCode) -> &'static str {
    match status {
        StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED => "refused",
        status if status.is_client_error() || status.is_server_error() => "failed",
        _ => "done",
    }
}

/// The right that was missing.
pub fn needed(notes: &CallNotes) -> Option<RequiredPermission<'_>> {
    let refused = notes.refused.as_ref().filter(|refused| !refused.action.is_empty())?;
    Some(RequiredPermission { action: &refused.action, resource: &refused.resource })
}

/// Why the access check refused, for operators.
pub fn why(notes: &CallNotes) -> Option<String> {
    let refused = notes.refused.as_ref()?;
    let reason = match &refused.decision {
        Decision::Denied(source) => format!("denied by {}", place(source)),
        Decision::NotAllowed => "no policy allows the action".to_owned(),
        Decision::NotInSession => "the session or key policy does not allow it".to_owned(),
        Decision::Allowed(source) => format!("allowed by {}", place(source)),
    };
    Some(format!("{} on {}: {reason}", refused.action, refused.resource))
}

/// A statement, in words.
pub fn place(source: &StatementSource) -> String {
    let named = |statement: &usize, sid: &Option<String>| match sid {
        Some(sid) => format!("statement {statement} ({sid})"),
        None => format!("statement {statement}"),
    };
    match source {
        StatementSource::Identity { policy, statement, sid } => format!("{} of policy {policy}", named(statement, sid)),
        StatementSource::Session { statement, sid } => {
            format!("{} of the session or key policy", named(statement, sid))
        }
        StatementSource::Bucket { statement, sid } => format!("{} of the bucket's policy", named(statement, sid)),
        StatementSource::Ownership => "bucket ownership".to_owned(),
        StatementSource::List => "an access control list (ACL)".to_owned(),
    }
}
