//! The idle HTTP/1.1 connections to peers. A new connection costs a TLS handshake and the cluster's own, so a connection
//! returns here even if its caller has stopped shortly before the end of a response.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use http_body::Body as _;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;

use super::{PeerTarget, unknown};
use crate::error::CallError;
use crate::service::Body;

/// Idle connections kept per target.
const IDLE_MAX: usize = 64;
/// An idle connection older than this is not used again.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a request waits for a connection whose task has not yet finished the previous one.
const READY_TIMEOUT: Duration = Duration::from_millis(20);
/// The most bytes of a dropped response that are read to keep its connection.
const DRAIN_MAX: u64 = 256 << 10;
/// How long that may take, and so the longest delay of a cancellation.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(250);

/// The handle of a connection, which carries one request at a time.
pub(super) struct Sender {
    pub requests: SendRequest<UnsyncBoxBody<Bytes, CallError>>,
    /// The newest protocol version of the peer.
    pub peer_version: u8,
}

#[derive(Default)]
pub(super) struct Pool {
    /// The connections of each target, oldest first.
    idle: Mutex<HashMap<PeerTarget, Vec<IdleConnection>>>,
    /// Owns the tasks that read the rest of dropped responses.
    draining: TaskTracker,
}

struct IdleConnection {
    sender: Sender,
    since: Instant,
}

impl Pool {
    /// Takes a connection that is ready for a request. `is_stale` rejects one by the time when it became idle.
    pub async fn take(&self, target: &PeerTarget, is_stale: impl Fn(Instant) -> bool) -> Option<Sender> {
        let mut sender = self.pop(target, is_stale)?;
        if !sender.requests.is_ready() {
            timeout(READY_TIMEOUT, sender.requests.ready()).await.ok()?.ok()?;
        }
        Some(sender)
    }

    /// Removes the newest connection that is ready, or else the newest of all. The caller of a response can see its end
    /// before the connection's task has made the connection ready.
    fn pop(&self, target: &PeerTarget, is_stale: impl Fn(Instant) -> bool) -> Option<Sender> {
        let mut idle = self.idle.lock();
        let connections = idle.get_mut(target)?;

        let expired = connections.partition_point(|idle| idle.since.elapsed() >= IDLE_TIMEOUT || is_stale(idle.since));
        connections.drain(..expired);
        connections.retain(|idle| !idle.sender.requests.is_closed());

        let newest = connections.len().checked_sub(1)?;
        let chosen = connections.iter().rposition(|idle| idle.sender.requests.is_ready()).unwrap_or(newest);
        Some(connections.remove(chosen).sender)
    }

    /// The body of a response that has arrived through `sender`, which returns to this pool afterwards.
    pub fn body(self: &Arc<Self>, target: &PeerTarget, sender: Sender, incoming: Incoming) -> Body {
        let len = incoming.size_hint().exact();
        let response = OpenResponse { incoming, sender, pool: self.clone(), target: target.clone() };
        Body { len, stream: PooledBody(Some(response)).boxed() }
    }
}

/// A response whose end has not been read, and its connection.
struct OpenResponse {
    incoming: Incoming,
    sender: Sender,
    pool: Arc<Pool>,
    target: PeerTarget,
}

impl OpenResponse {
    fn give_back(self) {
        let mut idle = self.pool.idle.lock();
        let connections = idle.entry(self.target).or_default();
        if connections.len() < IDLE_MAX {
            connections.push(IdleConnection { sender: self.sender, since: Instant::now() });
        }
    }

    /// Reads and discards the rest. A response of unknown length may be endless, so it must have no more data.
    async fn drain(mut self) {
        let has_len = self.incoming.size_hint().exact().is_some();
        while let Some(frame) = self.incoming.frame().await {
            if frame.is_err() || !has_len {
                return;
            }
        }
        self.give_back();
    }
}

/// A response body that returns its connection to the pool. It is empty once the response has ended.
struct PooledBody(Option<OpenResponse>);

impl Stream for PooledBody {
    type Item = Result<Bytes, CallError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while let Some(response) = &mut self.0 {
            let frame = match ready!(Pin::new(&mut response.incoming).poll_frame(cx)).transpose() {
                Ok(frame) => frame,
                Err(error) => {
                    self.0 = None;
                    return Poll::Ready(Some(Err(unknown(&error))));
                }
            };

            if let Some(ended) = self.0.take_if(|response| frame.is_none() || response.incoming.is_end_stream()) {
                ended.give_back();
            }
            if let Some(data) = frame.and_then(|frame| frame.into_data().ok()) {
                return Poll::Ready(Some(Ok(data)));
            }
        }
        Poll::Ready(None)
    }
}

impl Drop for PooledBody {
    fn drop(&mut self) {
        let Some(response) = self.0.take() else { return };
        let Ok(runtime) = Handle::try_current() else { return };

        if response.incoming.size_hint().lower() <= DRAIN_MAX {
            let tasks = response.pool.draining.clone();
            tasks.spawn_on(async move { timeout(DRAIN_TIMEOUT, response.drain()).await.ok() }, &runtime);
        }
    }
}

#[cfg(test)]
mod tests;
