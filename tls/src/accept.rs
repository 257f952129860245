//! The server side of TLS. The handshake runs on first use of the connection, so a slow client cannot block the accept
//! loop. It times out after ten seconds.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use holdfast_wire::seam::{Accepted, Connection, Listener};
use holdfast_wire::transport::LogThrottle;
use parking_lot::RwLock;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;

use super::algorithms::ServerConfigs;
use super::explain::explain;
use super::read_ahead::{BatchedTls, ReadAhead};
use super::{CLIENT_WRITE_MAX, WRITE_MAX};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of every TLS connection (RFC 8446, section 5.1). The peer protocol starts with a letter.
const HANDSHAKE_RECORD: u8 = 22;

/// A listener's TLS configuration. It can be replaced at run time without affecting open connections.
pub struct Acceptor {
    purpose: &'static str,
    /// Whether to log failed handshakes as warnings: useful for peers, but noise on public ports.
    loud: bool,
    explain: fn(&io::Error) -> Option<String>,
    /// Whether connections that do not start with a TLS handshake are served as they are.
    allows_plaintext: bool,
    /// The most bytes that a connection encrypts for one system call.
    write_max: usize,
    current: RwLock<ServerConfigs>,
    complaints: LogThrottle,
}

impl Acceptor {
    /// The acceptor of a port for clients.
    pub(super) fn for_clients(configs: ServerConfigs) -> Self {
        Self {
            purpose: "clients",
            loud: false,
            write_max: CLIENT_WRITE_MAX,
            ..Self::for_peers(configs, explain, false)
        }
    }

    /// The acceptor of the peer port, which logs failed handshakes as `explain` describes them.
    pub(super) fn for_peers(
        configs: ServerConfigs,
        explain: fn(&io::Error) -> Option<String>,
        allows_plaintext: bool,
    ) -> Self {
        let current = RwLock::new(configs);
        let complaints = LogThrottle::default();
        Self { purpose: "peers", loud: true, explain, allows_plaintext, write_max: WRITE_MAX, current, complaints }
    }

    /// Uses `configs` for new connections.
    pub(super) fn replace(&self, configs: ServerConfigs) {
        *self.current.write() = configs;
    }

    async fn handshake(self: Arc<Self>, mut stream: Stream) -> io::Result<Stream> {
        let socket = if self.allows_plaintext {
            let first = stream.read_u8().await?;
            let socket = ReadAhead::starting_with(vec![first], stream);
            if first != HANDSHAKE_RECORD {
                return Ok(Box::new(socket));
            }
            socket
        } else {
            ReadAhead::new(stream)
        };

        let started = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), socket).await?;
        let config = self.current.read().for_client(&started.client_hello());
        let stream = started.into_stream(config).await?;
        Ok(Box::new(BatchedTls::new(stream.into(), self.write_max)))
    }

    fn failed(&self, from: SocketAddr, error: &io::Error) {
        let explained = (self.explain)(error);
        let (purpose, reason) = (self.purpose, explained.clone().unwrap_or_else(|| error.to_string()));
        if self.loud && explained.is_some() && self.complaints.is_news(&from.ip().to_string(), &reason) {
            tracing::warn!(purpose, from = %from.ip(), reason, "rejected a TLS connection");
        } else {
            tracing::debug!(purpose, %from, reason, "a TLS handshake failed");
        }
    }
}

/// A listener that speaks TLS.
pub struct TlsListener {
    pub inner: Box<dyn Listener>,
    pub acceptor: Arc<Acceptor>,
}

impl TlsListener {
    fn start_handshake(&self, (stream, from): Accepted) -> Accepted {
        let shaking = timeout(HANDSHAKE_TIMEOUT, self.acceptor.clone().handshake(stream));
        let state = HandshakeState::Shaking(shaking.map(|shaken| shaken?).boxed());
        (Box::new(IncomingTls { state, from, acceptor: self.acceptor.clone() }), from)
    }
}

impl Listener for TlsListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<Accepted>> {
        self.inner.accept().map_ok(|plain| self.start_handshake(plain)).boxed()
    }

    fn accepted(&self) -> Option<io::Result<Accepted>> {
        Some(self.inner.accepted()?.map(|plain| self.start_handshake(plain)))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }
}

type Stream = Box<dyn Connection>;

enum HandshakeState {
    Shaking(BoxFuture<'static, io::Result<Stream>>),
    Open(Stream),
    Failed,
}

/// A connection whose handshake may not have begun.
struct IncomingTls {
    state: HandshakeState,
    from: SocketAddr,
    acceptor: Arc<Acceptor>,
}

impl IncomingTls {
    fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut Stream>>> {
        if let HandshakeState::Shaking(shaking) = &mut self.state {
            match ready!(shaking.poll_unpin(cx)) {
                Ok(stream) => {
                    if self.acceptor.loud {
                        self.acceptor.complaints.settle(&self.from.ip().to_string());
                    }
                    self.state = HandshakeState::Open(stream);
                }
                Err(error) => {
                    self.acceptor.failed(self.from, &error);
                    self.state = HandshakeState::Failed;
                    return Poll::Ready(Err(error));
                }
            }
        }
        match &mut self.state {
            HandshakeState::Open(stream) => Poll::Ready(Ok(Pin::new(stream))),
            _ => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl AsyncRead for IncomingTls {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = ready!(self.poll_open(cx)?).poll_read(cx, buffer);
        match read {
            // Many clients close without `close_notify`. HTTP framing detects truncation anyway.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            read => read,
        }
    }
}

impl AsyncWrite for IncomingTls {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_open(cx)?).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_open(cx)?).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.state {
            HandshakeState::Open(stream) => Pin::new(stream).poll_flush(cx),
            // Nothing has been written.
            HandshakeState::Shaking(..) | HandshakeState::Failed => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.state {
            HandshakeState::Open(stream) => Pin::new(stream).poll_shutdown(cx),
            HandshakeState::Shaking(..) | HandshakeState::Failed => {
                self.state = HandshakeState::Failed;
                Poll::Ready(Ok(()))
            }
        }
    }
}
