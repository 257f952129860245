//! A whole gateway in this thread: the real server, operations and router over a real node in memory. A request is
//! delivered in pieces, as by a network, and the response is read to its end. Randomness is deterministic, and timers
//! advance only while every task is waiting.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use holdfast_gateway::assembly::{GatewaySettings, assemble};
use holdfast_gateway::auth::RootKey;
use holdfast_gateway::http::{Gateway, GatewayConfig};
use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_test_node::TestNode;
use holdfast_wire::seam::{Clock, Connection, Listener, Net, Random, Scheduler, Seams, SystemClock};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Notify, mpsc};

/// The gateway's root key.
pub const ACCESS_KEY: &str = "AKIAHOLDFASTROOT";
pub const SECRET_KEY: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
/// The domain for virtual-hosted buckets.
pub const DOMAIN: &str = "s3.test";
/// How long a client waits before it gives up an invalid or incomplete request.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(50);
/// No response takes this long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// A node keeps deleted objects and request IDs for minutes, so it is replaced after this many inputs.
const INPUTS_PER_NODE: u32 = 2000;

/// Unix seconds. The library that verifies signatures uses only the system clock.
pub fn now() -> i64 {
    (SystemClock.unix_millis() / 1000) as i64
}

pub struct FuzzGateway {
    runtime: Runtime,
    door: mpsc::UnboundedSender<Line>,
    node: TestNode,
    _gateway: Gateway,
    inputs: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// The status, or 0 if there was no response.
    pub status: u16,
    /// Its headers, names in lower case.
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Answer {
    /// A header's value.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Its body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The text of the first element of that name.
    pub fn element(&self, name: &str) -> Option<String> {
        let text = self.text();
        let (_, rest) = text.split_once(&format!("<{name}>"))?;
        rest.split_once(&format!("</{name}>")).map(|(value, _)| value.to_owned())
    }

    /// The error's code.
    pub fn code(&self) -> String {
        self.element("Code").unwrap_or_default()
    }
}

thread_local!(static GATEWAY: RefCell<FuzzGateway> = RefCell::new(FuzzGateway::start()));

impl FuzzGateway {
    /// Runs `work` with this thread's gateway, whose node has only an empty bucket.
    pub fn with<T>(work: impl FnOnce(&Self) -> T) -> T {
        GATEWAY.with_borrow_mut(|gateway| {
            gateway.inputs += 1;
            if gateway.inputs > INPUTS_PER_NODE {
                *gateway = Self::start();
            }
            gateway.reset();
        });
        Self::resume(work)
    }

    /// Runs `work` with this thread's gateway, in the state in which it was left.
    pub fn resume<T>(work: impl FnOnce(&Self) -> T) -> T {
        GATEWAY.with_borrow(work)
    }

    fn start() -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime");
        let (door, callers) = mpsc::unbounded_channel();
        let (node, gateway) = runtime.block_on(start(callers));
        Self { runtime, door, node, _gateway: gateway, inputs: 0 }
    }

    /// Prepares or inspects the state of the node.
    pub fn on_node<T>(&self, work: impl AsyncFnOnce(&TestNode) -> T) -> T {
        self.runtime.block_on(work(&self.node))
    }

    /// See [`TestNode::reset`].
    pub fn reset(&self) {
        self.runtime.block_on(self.node.reset());
    }

    /// See [`TestNode::put`].
    pub fn put(&self, key: &str, text: &'static str) -> u64 {
        self.runtime.block_on(self.node.put(key, text))
    }

    /// See [`TestNode::keys`].
    pub fn keys(&self) -> Vec<String> {
        self.runtime.block_on(self.node.keys())
    }

    /// See [`TestNode::stored`].
    pub fn stored(&self, key: &str) -> Bytes {
        self.runtime.block_on(self.node.stored(key))
    }

    /// Sends a request in these pieces and returns the response. The request must make the gateway close the
    /// connection.
    pub fn ask(&self, pieces: impl IntoIterator<Item = Bytes>) -> Answer {
        self.send(pieces, None)
    }

    /// The same for an invalid or incomplete request. The client disconnects after the gateway has had time to respond.
    pub fn ask_whatever(&self, pieces: impl IntoIterator<Item = Bytes>) -> Answer {
        self.send(pieces, Some(CLIENT_TIMEOUT))
    }

    fn send(&self, pieces: impl IntoIterator<Item = Bytes>, client_timeout: Option<Duration>) -> Answer {
        let shared = Arc::new(Wire::default());
        let line = Line { pieces: pieces.into_iter().collect(), paused: false, shared: shared.clone() };
        assert!(self.door.send(line).is_ok(), "the gateway listens");
        let serving = async {
            match client_timeout {
                None => shared.until(Side::Done).await,
                Some(limit) => tokio::time::timeout(limit, shared.until(Side::Done)).await.unwrap_or_default(),
            }
            shared.hang_up();
            shared.until(Side::Gone).await;
        };
        let closed = self.runtime.block_on(async { tokio::time::timeout(RESPONSE_TIMEOUT, serving).await });
        assert!(closed.is_ok(), "the gateway neither answers nor hangs up");
        let written = std::mem::take(&mut *shared.written.lock());
        answer(&written)
    }
}

async fn start(callers: mpsc::UnboundedReceiver<Line>) -> (TestNode, Gateway) {
    let root = RootKey::new(ACCESS_KEY, SigningSecret::new(SECRET_KEY)).expect("a sound key");
    let net = Arc::new(QueueListener(Mutex::new(Some(callers))));
    let seams = Seams {
        net,
        addresses: Arc::default(),
        clock: Arc::new(SystemClock),
        random: Arc::new(Counted::default()),
        turns: Scheduler::default(),
    };
    let node = TestNode::start_with(seams.clone()).await;
    let config = GatewayConfig { domains: vec![DOMAIN.to_owned()], ..GatewayConfig::new("stand", root) };
    let gateway = assemble(GatewaySettings::new(config, &seams), node.router(), seams).await.expect("a gateway");
    (node, gateway.server)
}

/// Parses the last response, skipping interim ones.
fn answer(mut bytes: &[u8]) -> Answer {
    loop {
        let Some(end) = bytes.windows(4).position(|window| window == b"\r\n\r\n") else { return Answer::default() };
        let head = String::from_utf8_lossy(&bytes[..end]).into_owned();
        bytes = &bytes[end + 4..];
        let mut lines = head.split("\r\n");
        let status = lines.next().and_then(|line| line.split(' ').nth(1)?.parse().ok()).unwrap_or(0);
        if (100..200).contains(&status) {
            continue;
        }
        let headers = lines.filter_map(|line| line.split_once(':'));
        let headers: Vec<_> =
            headers.map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned())).collect();
        let mut answer = Answer { status, headers, body: bytes.to_vec() };
        if answer.header("transfer-encoding") == Some("chunked") {
            answer.body = unchunked(bytes);
        }
        return answer;
    }
}

fn unchunked(mut bytes: &[u8]) -> Vec<u8> {
    let mut body = Vec::new();
    while let Some(end) = bytes.windows(2).position(|window| window == b"\r\n") {
        let size = std::str::from_utf8(&bytes[..end]).ok().and_then(|text| usize::from_str_radix(text, 16).ok());
        let size = size.expect("the gateway's own chunks are sound");
        body.extend_from_slice(&bytes[end + 2..end + 2 + size]);
        bytes = &bytes[end + 4 + size..];
    }
    body
}

/// The gateway's listener, which receives connections from a queue.
struct QueueListener(Mutex<Option<mpsc::UnboundedReceiver<Line>>>);

impl Net for QueueListener {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
    }

    fn listen<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        let callers = self.0.lock().take().expect("one gateway listens, once");
        Box::pin(async { Ok(Box::new(Callers(tokio::sync::Mutex::new(callers))) as Box<dyn Listener>) })
    }
}

struct Callers(tokio::sync::Mutex<mpsc::UnboundedReceiver<Line>>);

impl Listener for Callers {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Connection>, SocketAddr)>> {
        Box::pin(async {
            match self.0.lock().await.recv().await {
                Some(line) => Ok((Box::new(line) as Box<dyn Connection>, SocketAddr::from((Ipv4Addr::LOCALHOST, 1)))),
                None => std::future::pending().await,
            }
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, 9000)))
    }
}

/// The state that both sides of a connection share.
#[derive(Default)]
struct Wire {
    written: Mutex<Vec<u8>>,
    side: Mutex<Side>,
    moved: Notify,
    /// Whether the client has disconnected, and the waker of a pending read.
    ended: Mutex<(bool, Option<Waker>)>,
}

/// The state of the gateway's side of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    #[default]
    Open,
    /// It has shut down writing.
    Done,
    /// It has dropped the connection.
    Gone,
}

impl Wire {
    async fn until(&self, side: Side) {
        while *self.side.lock() < side {
            self.moved.notified().await;
        }
    }

    fn moves(&self, side: Side) {
        *self.side.lock() = side;
        self.moved.notify_one();
    }

    fn hang_up(&self) {
        let mut ended = self.ended.lock();
        ended.0 = true;
        ended.1.take().into_iter().for_each(Waker::wake);
    }
}

/// The gateway's side of a connection. Each read returns one piece, and nothing follows the last.
struct Line {
    pieces: VecDeque<Bytes>,
    /// Between two pieces the reader has to wait once.
    paused: bool,
    shared: Arc<Wire>,
}

impl AsyncRead for Line {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.pieces.is_empty() {
            let mut ended = self.shared.ended.lock();
            ended.1 = Some(cx.waker().clone());
            return if ended.0 { Poll::Ready(Ok(())) } else { Poll::Pending };
        }
        self.paused = !self.paused;
        if self.paused {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let mut piece = self.pieces.pop_front().unwrap_or_default();
        into.put_slice(&piece.split_to(piece.len().min(into.remaining())));
        if !piece.is_empty() {
            self.pieces.push_front(piece);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Line {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.shared.written.lock().extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.shared.moves(Side::Done);
        Poll::Ready(Ok(()))
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        self.shared.moves(Side::Gone);
    }
}

/// Deterministic randomness.
#[derive(Default)]
struct Counted(AtomicU64);

impl Random for Counted {
    fn fill(&self, buffer: &mut [u8]) {
        for chunk in buffer.chunks_mut(8) {
            let count = self.0.fetch_add(1, Ordering::Relaxed).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            chunk.copy_from_slice(&count.to_le_bytes()[..chunk.len()]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_read_behind_an_interim_one() {
        let read = answer(b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nETag: \"a\"\r\n\r\nbody");
        assert_eq!((read.status, read.header("etag"), &*read.body), (200, Some("\"a\""), &b"body"[..]));
        let chunked = answer(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n");
        assert_eq!(chunked.body, b"abc");
    }
}
