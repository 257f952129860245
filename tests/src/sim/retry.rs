//! Requests under faults: what became of a write, and the repetition of idempotent requests until no fault interferes.
//! The run's deadlines catch one that never succeeds.

use std::time::Duration;

use http::StatusCode;
use tokio::time::sleep;

use crate::client::raw::{Call, NoReply, Raw, Reply};

pub const RETRY_DELAY: Duration = Duration::from_millis(100);

/// What became of a write.
pub enum SimOutcome {
    Acknowledged(Reply),
    Refused,
    NotSent,
    Unknown,
}

impl SimOutcome {
    /// Any other error than 503 and the expected `refusal` is a violation.
    pub fn of(reply: Result<Reply, NoReply>, refusal: Option<StatusCode>) -> Result<Self, String> {
        Ok(match reply {
            Ok(reply) if reply.status.is_success() && !reply.text().contains("<Error>") => Self::Acknowledged(reply),
            Ok(reply) if Some(reply.status) == refusal => Self::Refused,
            Ok(reply) if !reply.status.is_success() && reply.status != StatusCode::SERVICE_UNAVAILABLE => {
                return Err(format!("availability: a write got {}: {}", reply.status, reply.text()));
            }
            Err(NoReply::NotSent(_)) => Self::NotSent,
            Ok(_) | Err(NoReply::Lost(_)) => Self::Unknown,
        })
    }
}

pub async fn persist<T, E, F: Future<Output = Result<T, E>>>(request: impl Fn() -> F) -> T {
    loop {
        if let Ok(value) = request().await {
            return value;
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Like [`persist`], for an S3 request.
pub async fn call(raw: &mut Raw, call: Call) -> Reply {
    loop {
        match raw.call(call.clone()).await {
            Ok(reply) if reply.status.is_success() => return reply,
            Ok(_) | Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}
