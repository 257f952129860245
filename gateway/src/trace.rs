//! Live request tracing. Completed requests are published to subscribers, and cost nothing while there are none.

use std::sync::Arc;

use holdfast_gateway_protocol::operation::Operation;
use http::{Method, StatusCode};
use tokio::sync::broadcast;

/// The number of requests that a subscriber may lag behind. Older ones are skipped.
const BACKLOG_MAX: usize = 4096;

/// A request that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinishedRequest {
    /// The request ID, as returned in `x-amz-request-id`.
    pub id: String,
    pub method: Method,
    /// The path. The query (which may contain a signature) and the headers are not included.
    pub path: String,
    pub operation: Operation,
    pub status: StatusCode,
    /// The S3 error code, if the request failed with one.
    pub code: Option<String>,
    /// The number of response body bytes that were sent.
    pub sent: u64,
    /// Microseconds from the request headers to the response headers.
    pub first_byte_micros: u64,
    /// Microseconds from the request headers to the end of the response.
    pub micros: u64,
    /// Whether the response was sent completely.
    pub whole: bool,
}

/// The channel on which completed requests are published.
#[derive(Debug)]
pub struct RequestTap(broadcast::Sender<Arc<FinishedRequest>>);

impl Default for RequestTap {
    fn default() -> Self {
        Self(broadcast::channel(BACKLOG_MAX).0)
    }
}

impl RequestTap {
    /// Publishes a request if there is a subscriber.
    pub fn tell(&self, ended: impl FnOnce() -> FinishedRequest) {
        if self.0.receiver_count() > 0 {
            // The last subscriber may have left in the meantime.
            let _ = self.0.send(Arc::new(ended()));
        }
    }

    /// Subscribes to requests that complete from now on.
    pub fn subscribe_to_requests(&self) -> broadcast::Receiver<Arc<FinishedRequest>> {
        self.0.subscribe()
    }
}
