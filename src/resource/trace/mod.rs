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
            sent_bytes: ended.sent,
            first_byte_us: ended.first_byte_micros,
            duration_us: ended.micros,
            whole: ended.whole,
        }
    }

    pub fn text(&self) -> String {
        let Self { id, method, path, operation, status, sent_bytes, first_byte_us, duration_us, whole } = self;
        let broken = if *whole { "" } else { "  incomplete" };
        let (first, all) = (*first_byte_us as f64 / 1e3, *duration_us as f64 / 1e3);
        format!("{status} {operation:24} {first:9.2} ms {all:9.2} ms {sent_bytes:>11} B  {method} {path}  {id}{broken}")
    }
}
