//! A live trace of the S3 requests that one gateway completes.

pub mod command;
pub mod routes;

use holdfast_gateway::trace::FinishedRequest;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceLine {
    /// As in `x-amz-request-id`.
    pub id: String,
    pub method: String,
    /// The path, without the query.
    pub path: String,
    /// The operation, by its name in the S3 API.
    pub operation: String,
    pub status: u16,
    /// The S3 error code, if the request failed with one. Release 0.2.0 does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// The size of the response body.
    pub sent_bytes: u64,
    /// The time to the response headers, in microseconds.
    pub first_byte_us: u64,
    /// The time to the end of the response, in microseconds.
    pub duration_us: u64,
    /// Whether the response was sent completely.
    pub whole: bool,
}

impl TraceLine {
    fn of(ended: &FinishedRequest) -> Self {
        Self {
            id: ended.id.clone(),
            method: ended.method.to_string(),
            path: ended.path.clone(),
            operation: ended.operation.name().to_owned(),
            status: ended.status.as_u16(),
            code: ended.code.clone(),
            sent_bytes: ended.sent,
            first_byte_us: ended.first_byte_micros,
            duration_us: ended.micros,
            whole: ended.whole,
        }
    }

    pub fn text(&self) -> String {
        let Self { id, method, path, operation, status, code, sent_bytes, first_byte_us, duration_us, whole } = self;
        let broken = if *whole { "" } else { "  incomplete" };
        let (first, all) = (*first_byte_us as f64 / 1e3, *duration_us as f64 / 1e3);
        let measured = format!("{first:9.2} ms {all:9.2} ms {sent_bytes:>11} B");
        let code = code.as_ref().map(|code| format!("  {code}")).unwrap_or_default();
        format!("{status} {operation:24} {measured}  {method} {path}  {id}{broken}{code}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_ends_with_the_error_code_if_the_gateway_reports_one() {
        let of_older_release = r#"{"id":"17","method":"GET","path":"/b/k","operation":"GetObject","status":403,
            "sent_bytes":0,"first_byte_us":1,"duration_us":2,"whole":true}"#;
        let line: TraceLine = serde_json::from_str(of_older_release).unwrap();
        assert!(line.text().ends_with("GET /b/k  17"), "{}", line.text());

        let line = TraceLine { code: Some("AccessDenied".to_owned()), ..line };
        assert!(line.text().ends_with("GET /b/k  17  AccessDenied"), "{}", line.text());
    }
}
