//! The audit record of a change. It is written even if the client disconnects, because the change may be committed.

use std::net::IpAddr;

use holdfast_gateway::audit::{AuditRecord, AuditSink, INTERRUPTED, result};
use holdfast_gateway::call::CallerIdentity;
use http::{Method, Response, StatusCode};

use super::call::{Call, Reply};
use super::error::McError;

/// A call that is recorded when it is dropped, unless it only reads.
pub struct AuditedCall<'a> {
    pub call: Call<'a>,
    command: &'static str,
    source: IpAddr,
    status: StatusCode,
    code: Option<&'static str>,
    why: Option<String>,
}

impl<'a> AuditedCall<'a> {
    pub fn new(call: Call<'a>, command: &'static str, source: IpAddr) -> Self {
        let why = Some(INTERRUPTED.to_owned());
        Self { call, command, source, status: StatusCode::REQUEST_TIMEOUT, code: None, why }
    }

    /// Records the outcome.
    pub fn finish(mut self, outcome: &Reply) {
        self.status = outcome.as_ref().map_or_else(McError::status, Response::status);
        self.code = outcome.as_ref().err().map(McError::code);
        self.why = outcome.as_ref().err().map(McError::to_string);
    }
}

impl Drop for AuditedCall<'_> {
    fn drop(&mut self) {
        if self.call.parts.method == Method::GET {
            return;
        }
        let (keyring, command) = (&self.call.server.keyring, self.command);
        let root = CallerIdentity::Root { access_key: keyring.root().access_key().into() };
        self.call.admin().audit.record(&AuditRecord {
            time_ms: keyring.now_ms(),
            interface: "admin",
            who: &root.arn(),
            who_id: None,
            access_key: root.access_key(),
            what: &format!("mc {}{command}", if command.starts_with("idp ") { "" } else { "admin " }),
            resource: &self.call.subject,
            result: result(self.status),
            status: self.status.as_u16(),
            code: self.code,
            why: self.why.take(),
            needed: None,
            source: Some(self.source),
            request_id: self.call.request_id,
        });
    }
}
