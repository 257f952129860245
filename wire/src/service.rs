//! The trait for a replica, whether it runs in this process or on another node.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};

use crate::endpoint::{PeerResponse, Route};
use crate::error::CallError;
use crate::heartbeat::Heartbeat;
use crate::request::{Request, Response};

/// Raw bytes that follow a request or a response.
pub struct Body {
    /// The length in bytes, if it is known in advance.
    pub len: Option<u64>,
    /// The bytes. An error ends the stream; ending short of `len` is reported as one.
    pub stream: BoxStream<'static, Result<Bytes, CallError>>,
}

impl Body {
    pub fn empty() -> Self {
        Self { len: Some(0), stream: futures::stream::empty().boxed() }
    }

    /// A stream of unknown length.
    pub fn streamed(stream: impl futures::Stream<Item = Result<Bytes, CallError>> + Send + 'static) -> Self {
        Self { len: None, stream: stream.boxed() }
    }

    /// Reads the rest of the body. Fails with [`CallError::Malformed`] if it exceeds `limit` bytes.
    pub async fn collect(mut self, limit: usize) -> Result<Bytes, CallError> {
        let Some(first) = self.stream.next().await.transpose()? else { return Ok(Bytes::new()) };
        let Some(second) = self.stream.next().await.transpose()? else {
            return if first.len() <= limit { Ok(first) } else { Err(too_long(limit)) };
        };
        let mut all = bytes::BytesMut::with_capacity(self.len.unwrap_or(0).min(limit as u64) as usize);
        all.extend_from_slice(&first);
        all.extend_from_slice(&second);
        while let Some(chunk) = self.stream.next().await.transpose()? {
            if all.len() + chunk.len() > limit {
                return Err(too_long(limit));
            }
            all.extend_from_slice(&chunk);
        }
        if all.len() > limit { Err(too_long(limit)) } else { Ok(all.freeze()) }
    }
}

fn too_long(limit: usize) -> CallError {
    CallError::Malformed { reason: format!("the body exceeds the limit of {limit} bytes") }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        if bytes.is_empty() {
            return Self::empty();
        }
        let len = Some(bytes.len() as u64);
        Self { len, stream: futures::stream::once(async move { Ok(bytes) }).boxed() }
    }
}

/// A response and the bytes that follow it.
pub type ServiceResponse = Result<(Response, Body), CallError>;

/// A local or remote replica.
pub trait Service: Send + Sync + 'static {
    /// Serves one request. Dropping the future or the response body cancels the request.
    fn call(&self, request: Request, body: Body) -> BoxFuture<'static, ServiceResponse>;

    /// Serves a request to one of the paths that nodes use among themselves, such as those for fragments. `within` is
    /// the timeout for the head of a response from another process. By default there are no such paths.
    fn exchange(
        &self,
        route: Route,
        _head: Bytes,
        _payload: Body,
        _within: Duration,
    ) -> BoxFuture<'static, PeerResponse> {
        let reason = format!("no such path: {}", route.path);
        Box::pin(futures::future::ready(Err(CallError::Malformed { reason })))
    }

    /// Streams the replica's heartbeats. The stream ends when the replica becomes unreachable.
    fn heartbeats(&self) -> BoxStream<'static, Heartbeat>;
}
