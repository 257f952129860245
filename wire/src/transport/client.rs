//! The client side. Each target has one multiplexed connection for small requests and a pool of keep-alive connections
//! for everything else. Timeouts do not count the [stalls](crate::awake) of this process.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use http::{Request, StatusCode};
use http_body::Frame;
use http_body_util::StreamBody;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::dial::PeerDialer;
use super::pool::{Pool, Sender};
use super::shared::{SHARED_MAX, SharedConnection, SharedResponse};
use super::{DEDICATED, SHARED, decode, is_urgent, join, split, unknown};
use crate::awake::{timeout, timeout_at};
use crate::endpoint::{Endpoint, Route};
use crate::error::CallError;
use crate::handshake::{ClusterSecret, ConnectedPeer, PeerIdentity};
use crate::id::{ClusterId, NodeId};
use crate::seam::{Connection, Seams};
use crate::service::Body;

/// The timeout for connecting and completing the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The least time for a shared connection's dial. More would delay the next attempt after a lost first packet.
const DIAL_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// The connection that a target's small requests share, and when it was opened. It is locked while connecting.
type SharedSlot = Arc<tokio::sync::Mutex<Option<(Arc<SharedConnection>, Instant)>>>;

/// The destination of a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PeerTarget {
    /// The peer address, as `host:port`.
    pub address: String,
    /// The expected cluster, if known.
    pub cluster: Option<ClusterId>,
    /// The expected node, if known.
    pub node: Option<NodeId>,
}

/// Makes requests to other nodes. Cheap to clone; connections are shared.
#[derive(Clone)]
pub struct Client {
    shared: Arc<ClientShared>,
}

struct ClientShared {
    dialer: Arc<PeerDialer>,
    /// Two pools: one for throttled connections that carry large bodies, and one for urgent requests.
    idle: [Arc<Pool>; 2],
    in_common: Mutex<HashMap<PeerTarget, SharedSlot>>,
    /// Owns the tasks that drive connections; each ends with its connection.
    tasks: TaskTracker,
}

impl Client {
    /// A client that proves its membership with `secret`.
    pub fn new(seams: Seams, secret: ClusterSecret) -> Self {
        Self::with_dialer(Arc::new(PeerDialer::new(seams, secret)))
    }

    /// A client whose requests never queue behind those of this one.
    pub fn with_own_connections(&self) -> Self {
        Self::with_dialer(self.shared.dialer.clone())
    }

    fn with_dialer(dialer: Arc<PeerDialer>) -> Self {
        Self {
            shared: Arc::new(ClientShared {
                dialer,
                idle: Default::default(),
                in_common: Mutex::default(),
                tasks: TaskTracker::new(),
            }),
        }
    }

    /// Returns the identity of the process at `address`, if it knows the cluster secret.
    pub async fn identify(&self, address: &str) -> Result<PeerIdentity, CallError> {
        let target = PeerTarget { address: address.to_owned(), cluster: None, node: None };
        self.open(&target, DEDICATED).await.map(|(_, peer)| peer.identity)
    }

    /// Sends a request with an in-memory payload. A small one uses the shared connection to `target`; any other goes
    /// through [`exchange`](Self::exchange).
    ///
    /// # Errors
    /// As [`exchange`](Self::exchange).
    pub async fn ask(
        &self,
        target: &PeerTarget,
        route: Route,
        head: Bytes,
        payload: Bytes,
        within: Duration,
    ) -> Result<(Bytes, Body), CallError> {
        let deadline = Instant::now() + within;
        while head.len() + payload.len() <= SHARED_MAX {
            let connection = timeout_at(deadline, pin!(self.in_common(target, within))).await;
            let connection = connection.map_err(|_| no_connection(target, within))??;
            route.check(connection.peer_version)?;
            match connection.ask(route.path, head.clone(), payload.clone(), deadline).await {
                Some(Ok(SharedResponse::Here(head, payload))) => return Ok((head, payload.into())),
                Some(Ok(SharedResponse::TooLong)) => break,
                Some(Err(error)) => return Err(error),
                // The connection has just closed, and nothing was sent.
                None => {}
            }
        }
        self.exchange(target, route, head, payload.into(), deadline.saturating_duration_since(Instant::now())).await
    }

    /// Makes a call that has no payloads, through [`ask`](Self::ask).
    pub async fn call<Q, A>(
        &self,
        target: &PeerTarget,
        endpoint: Endpoint<Q, A>,
        request: &Q,
        within: Duration,
    ) -> Result<A, CallError> {
        let head = (endpoint.request.encode)(request);
        let (head, _) = self.ask(target, endpoint.route, head, Bytes::new(), within).await?;
        (endpoint.response.decode)(&head)
    }

    /// Like [`call`](Self::call), through [`exchange`](Self::exchange). A long response does not repeat the request.
    pub async fn call_dedicated<Q, A>(
        &self,
        target: &PeerTarget,
        endpoint: Endpoint<Q, A>,
        request: &Q,
        within: Duration,
    ) -> Result<A, CallError> {
        let head = (endpoint.request.encode)(request);
        let (head, _) = self.exchange(target, endpoint.route, head, Body::empty(), within).await?;
        (endpoint.response.decode)(&head)
    }

    /// Sends one request. `within` is the timeout for the response head; the payload that follows has no deadline.
    ///
    /// # Errors
    /// [`CallError::Unreachable`] and [`CallError::OlderPeer`]: nothing was sent. [`CallError::Unknown`]: no answer, or
    /// time ran out. Everything else was returned by the peer.
    pub async fn exchange(
        &self,
        target: &PeerTarget,
        route: Route,
        head: Bytes,
        payload: Body,
        within: Duration,
    ) -> Result<(Bytes, Body), CallError> {
        let deadline = Instant::now() + within;
        let body = join(&head, payload);
        let mut request = Request::post(route.path);
        if let Some(len) = body.len {
            request = request.header(http::header::CONTENT_LENGTH, len);
        }
        let frames = body.stream.map(|chunk| chunk.map(Frame::data));
        let mut request = request
            .header(http::header::HOST, "replica")
            .body(UnsyncBoxBody::new(StreamBody::new(frames)))
            .expect("a request of constant parts is well formed");
        let urgent = is_urgent(route.path);
        let exchanged = pin!(async {
            let (sender, response) = loop {
                let mut sender = self.dedicated(target, urgent).await?;
                // A refusal closes the connection, so the next attempt learns whether the peer has been upgraded.
                route.check(sender.peer_version)?;
                match sender.requests.try_send_request(request).await {
                    Ok(response) => break (sender, response),
                    // The peer had closed this keep-alive connection, so nothing was sent.
                    Err(mut failed) => match failed.take_message() {
                        Some(unsent) => request = unsent,
                        None => return Err(unknown(failed.error())),
                    },
                }
            };
            let status = response.status();
            let body = self.pool(urgent).body(target, sender, response.into_body());
            Ok((status, split(body).await?))
        });
        let (status, (head, payload)) = timeout_at(deadline, exchanged)
            .await
            .map_err(|_| CallError::Unknown { reason: format!("timed out after {within:?}") })??;
        match status {
            StatusCode::OK => Ok((head, payload)),
            _ => Err(decode::<CallError>(&head)?),
        }
    }

    /// An idle connection to `target`, or else a new one.
    async fn dedicated(&self, target: &PeerTarget, urgent: bool) -> Result<Sender, CallError> {
        match self.pool(urgent).take(target, |since| self.has_restarted(target, since)).await {
            Some(sender) => Ok(sender),
            None => self.connect(target, urgent).await,
        }
    }

    fn pool(&self, urgent: bool) -> &Arc<Pool> {
        &self.shared.idle[usize::from(urgent)]
    }

    /// Whether `target` has announced itself after `since`. A connection from before may lead to an address that no
    /// longer answers, and would then block its next request until a timeout.
    fn has_restarted(&self, target: &PeerTarget, since: Instant) -> bool {
        self.shared.dialer.seams.addresses.get(&target.address).is_some_and(|known| known.learned > since)
    }

    /// The connection that small requests to `target` share.
    ///
    /// A dial outlives its caller. The handshake may take longer than a vote waits, and would then never be completed.
    async fn in_common(&self, target: &PeerTarget, within: Duration) -> Result<Arc<SharedConnection>, CallError> {
        let in_common = self.shared.in_common.lock().entry(target.clone()).or_default().clone();
        let mut connection = in_common.lock_owned().await;
        if let Some((connection, opened)) = connection.as_ref().filter(|(connection, _)| connection.is_open()) {
            if !self.has_restarted(target, *opened) {
                return Ok(connection.clone());
            }
            connection.retire();
        }
        *connection = None;
        let (client, peer) = (self.clone(), target.clone());
        let dialing = self.shared.tasks.spawn(async move {
            let within = within.max(DIAL_TIMEOUT_MIN);
            let opened = timeout(within, pin!(client.open(&peer, SHARED))).await;
            let (stream, connected) = opened.map_err(|_| no_connection(&peer, within))??;
            let (new, driving) = SharedConnection::new(stream, connected.version);
            client.shared.tasks.spawn(driving);
            *connection = Some((new.clone(), Instant::now()));
            Ok(new)
        });
        dialing.await.map_err(|error| CallError::Unreachable { reason: format!("{}: {error}", target.address) })?
    }

    /// Opens an HTTP/1.1 connection, which carries one request at a time.
    async fn connect(&self, target: &PeerTarget, urgent: bool) -> Result<Sender, CallError> {
        // The caller may wait seconds for each of its turns among large bodies, and the peer would end the handshake.
        let client = self.clone();
        let peer = target.clone();
        let dialing = self.shared.tasks.spawn(async move { client.open(&peer, DEDICATED).await });
        let dialed =
            dialing.await.map_err(|error| CallError::Unreachable { reason: format!("{}: {error}", target.address) });
        let (stream, connected) = dialed??;

        let (requests, connection) = http1::Builder::new()
            .max_buf_size(256 << 10)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(|error| CallError::Unreachable { reason: format!("{}: {error}", target.address) })?;
        let driving = async move {
            if let Err(error) = connection.await {
                tracing::trace!(%error, "a peer connection ended");
            }
        };
        let turns = &self.shared.dialer.seams.turns;
        self.shared.tasks.spawn(if urgent { turns.light(driving) } else { turns.heavy(driving) });
        Ok(Sender { requests, peer_version: connected.version })
    }

    /// Connects, performs the handshake and announces the connection's `mode`.
    async fn open(&self, target: &PeerTarget, mode: u8) -> Result<(Box<dyn Connection>, ConnectedPeer), CallError> {
        let connecting = pin!(async {
            let (mut stream, peer) = Box::pin(self.shared.dialer.dial(target)).await?;
            stream.write_u8(mode).await.map_err(|error| error.to_string())?;
            Ok::<_, String>((stream, peer))
        });
        match timeout(CONNECT_TIMEOUT, connecting).await {
            Ok(Ok(opened)) => Ok(opened),
            Ok(Err(reason)) => Err(CallError::Unreachable { reason: format!("{}: {reason}", target.address) }),
            Err(_) => Err(no_connection(target, CONNECT_TIMEOUT)),
        }
    }
}

fn no_connection(target: &PeerTarget, within: Duration) -> CallError {
    CallError::Unreachable { reason: format!("{}: no connection within {within:?}", target.address) }
}
