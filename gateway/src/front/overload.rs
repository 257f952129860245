//! Rejects a connection over the limit: it gets a 503 with `Retry-After` and is closed.

use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_wire::seam::Connection;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::OwnedSemaphorePermit;

use super::FrontShared;

/// The number of connections that get a 503 concurrently. Any more are closed without a response.
pub const CONCURRENCY: usize = 64;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Reads what the client sent first (otherwise a reset would overtake the response), responds, and waits for the client
/// to disconnect.
pub async fn reject_overloaded(
    shared: Arc<FrontShared>,
    mut stream: Box<dyn Connection>,
    _place: OwnedSemaphorePermit,
) {
    let id = shared.ids.next();
    let body = GuardRefusal::slow_down(RefusalCause::Connections).xml("/", id.as_str(), shared.ids.host());
    let head = format!(
        "HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/xml\r\ncontent-length: {}\r\nretry-after: 1\r\n\
         x-amz-request-id: {id}\r\nx-amz-id-2: {}\r\nconnection: close\r\n\r\n",
        body.len(),
        shared.ids.host()
    );
    let answer = async {
        let mut scratch = [0; 4096];
        if stream.read(&mut scratch).await? == 0 {
            return std::io::Result::Ok(());
        }
        stream.write_all(head.as_bytes()).await?;
        stream.write_all(&body).await?;
        stream.shutdown().await?;
        while stream.read(&mut scratch).await? > 0 {}
        Ok(())
    };
    tokio::select! {
        biased;
        () = shared.stop.cancelled() => {}
        // The connection ends here, whatever the outcome.
        _ = tokio::time::timeout(TIMEOUT, answer) => {}
    }
}
