//! A JSON response that can take minutes. Newlines precede the document, so that nobody takes the connection for dead.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use http::Response;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::client::{AdminClient, ClientError};
use crate::http::{HttpBody, streamed};

pub const CONTENT_TYPE: &str = "application/json";
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// The work ends when the caller disconnects.
pub fn respond<T: Serialize + Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> Response<HttpBody> {
    let chunks = stream::unfold(Some(work.boxed()), |work| async move {
        let mut work = work?;
        let finished = timeout(KEEP_ALIVE, &mut work).await;
        Some(match finished {
            Ok(document) => (serde_json::to_vec(&document).map(Bytes::from).map_err(io::Error::other), None),
            Err(_) => (Ok(Bytes::from_static(b"\n")), Some(work)),
        })
    });
    streamed(CONTENT_TYPE, chunks.boxed())
}

pub async fn read<T: DeserializeOwned>(
    client: &AdminClient,
    mut chunks: BoxStream<'static, Result<Bytes, ClientError>>,
) -> Result<T, ClientError> {
    let stalled = |_| client.unreachable("it has stopped responding");
    let mut document = Vec::new();
    while let Some(chunk) = timeout(6 * KEEP_ALIVE, chunks.next()).await.map_err(stalled)?.transpose()? {
        document.extend_from_slice(&chunk);
    }
    serde_json::from_slice(&document).map_err(|_| client.unexpected_response())
}
