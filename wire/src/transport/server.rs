//! The server side of connections between nodes.

use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use http::{Request, Response, StatusCode};
use http_body::{Body as _, Frame};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyDataStream, StreamBody};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, copy, sink};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::shared::serve_shared;
use super::{DEDICATED, SHARED, Seat, WaitingRoom, encode, is_urgent, join, split};
use crate::awake;
use crate::error::CallError;
use crate::handshake::{self, ClusterSecret, PeerIdentity};
use crate::id::ClusterId;
use crate::seam::{Connection, Listener, Seams, scheduler};
use crate::service::Body;

/// The timeout for a client to complete the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// Connections that have not authenticated yet. Without a limit, they could take the descriptors that storage needs.
const HANDSHAKES_MAX: usize = 128;
/// How long requests in flight may take to finish at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// How long to keep reading from a closed connection, so that a sender whose body was rejected gets the error instead
/// of a reset.
const LINGER: Duration = Duration::from_secs(2);

/// Serves requests from other nodes.
pub trait PeerHandler: Send + Sync + 'static {
    /// Serves one request. The future is dropped if the peer disconnects.
    fn handle(&self, path: &str, head: Bytes, payload: Body) -> BoxFuture<'static, Result<(Bytes, Body), CallError>>;
}

/// Provides the current identity of this process. A new node learns it only after its first requests.
pub trait IdentityProvider: Send + Sync + 'static {
    /// This process's identity.
    fn identity(&self) -> PeerIdentity;

    /// Called when a process of `cluster` has connected and proved that it knows the cluster secret.
    fn called_by(&self, _cluster: ClusterId) {}
}

/// Serves connections until `stop` is cancelled, then waits up to ten seconds for requests in flight.
pub async fn serve(
    listener: Box<dyn Listener>,
    seams: Seams,
    secret: ClusterSecret,
    own: Arc<dyn IdentityProvider>,
    handler: Arc<dyn PeerHandler>,
    stop: CancellationToken,
) {
    let (tasks, handshakes) = (TaskTracker::new(), WaitingRoom::new(HANDSHAKES_MAX));
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, from)) => {
                let Some(seat) = stop.run_until_cancelled(handshakes.enter()).await else { break };
                let (seams, secret, own) = (seams.clone(), secret.clone(), own.clone());
                let (handler, stop) = (handler.clone(), stop.clone());
                tasks.spawn(async move {
                    let caller = Caller { stream, address: from.ip(), seat };
                    if let Err(error) = connection(caller, seams, secret, own, handler, stop).await {
                        tracing::debug!(%from, error, "a peer connection was rejected or failed");
                    }
                });
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a peer connection; will retry");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
    // Refuse new connections immediately instead of leaving them waiting for a handshake.
    drop(listener);
    tasks.close();
    if timeout(DRAIN_TIMEOUT, tasks.wait()).await.is_err() {
        tracing::warn!("timed out waiting for peer requests to finish; shutting down anyway");
    }
}

/// An incoming connection before its handshake.
struct Caller {
    stream: Box<dyn Connection>,
    address: IpAddr,
    seat: Seat,
}

async fn connection(
    Caller { mut stream, address, seat }: Caller,
    seams: Seams,
    secret: ClusterSecret,
    own: Arc<dyn IdentityProvider>,
    handler: Arc<dyn PeerHandler>,
    stop: CancellationToken,
) -> Result<(), String> {
    let shaking = async {
        let accepted = handshake::accept(&mut *stream, &secret, &*seams.random, own.identity()).await;
        let accepted = accepted.map_err(|error| error.to_string())?;
        if let Some(cluster) = accepted.cluster {
            own.called_by(cluster);
        }
        Ok::<_, String>((accepted, stream.read_u8().await.map_err(|error| error.to_string())?))
    };
    let shaken = awake::timeout(HANDSHAKE_TIMEOUT, pin!(seat.unless_evicted(shaking))).await;
    let (accepted, purpose) = shaken.ok().flatten().ok_or("the handshake timed out")??;
    drop(seat);

    let mut stream = secret.versions().track(stream, accepted.version, Some(address));
    match purpose {
        SHARED => return serve_shared(stream, handler, stop).await.map_err(|error| error.to_string()),
        DEDICATED => {}
        other => return Err(format!("unknown connection mode {other:#x}")),
    }
    let service = service_fn(move |request| answer(handler.clone(), request));
    let serving = async move {
        {
            let socket = TokioIo::new(&mut stream);
            let mut serving = pin!(http1::Builder::new().max_buf_size(256 << 10).serve_connection(socket, service));
            tokio::select! {
                ended = serving.as_mut() => ended?,
                () = stop.cancelled() => {
                    serving.as_mut().graceful_shutdown();
                    return serving.await;
                }
            }
        }
        stop.run_until_cancelled(timeout(LINGER, copy(&mut stream, &mut sink()))).await;
        Ok(())
    };
    seams.turns.light(serving).await.map_err(|error| error.to_string())
}

async fn answer(
    handler: Arc<dyn PeerHandler>,
    request: Request<Incoming>,
) -> Result<Response<UnsyncBoxBody<Bytes, CallError>>, Infallible> {
    let (parts, incoming) = request.into_parts();
    if !is_urgent(parts.uri.path()) {
        scheduler::heavy();
    }

    // A handler drops a framed body after its end frame. If hyper had not yet received the end of the HTTP body by
    // then, it would close the connection, so the body stays alive until the response.
    let len = incoming.size_hint().exact();
    let kept = Arc::new(Mutex::new(BodyDataStream::new(incoming)));
    let chunks = kept.clone();
    let chunks = stream::poll_fn(move |cx| chunks.lock().poll_next_unpin(cx));
    let body = Body { len, stream: chunks.map(|chunk| chunk.map_err(|_| CallError::Aborted)).boxed() };
    let answered = match split(body).await {
        Ok((head, payload)) => handler.handle(parts.uri.path(), head, payload).await,
        Err(error) => Err(error),
    };
    drop(kept);

    let (status, body) = match answered {
        Ok((head, payload)) => (StatusCode::OK, join(&head, payload)),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, join(&encode(&error), Body::empty())),
    };
    let mut response = Response::builder().status(status);
    if let Some(len) = body.len {
        response = response.header(http::header::CONTENT_LENGTH, len);
    }
    let frames = body.stream.map(|chunk| chunk.map(Frame::data));
    Ok(response.body(UnsyncBoxBody::new(StreamBody::new(frames))).expect("a response of constant parts is well formed"))
}
