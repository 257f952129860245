//! Repeats idempotent requests until no fault interferes. The run's deadlines catch one that never succeeds.

use std::time::Duration;

use tokio::time::sleep;

use crate::client::raw::{Call, Raw, Reply};

pub const RETRY_DELAY: Duration = Duration::from_millis(100);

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
