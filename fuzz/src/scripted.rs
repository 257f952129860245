//! A target of events whose server follows a script. The network is in memory, and timers advance only while the
//! client is waiting.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use holdfast_gateway_protocol::limits::Limits;
use holdfast_gateway_store::remote::{PlainNets, RemoteShared};
use holdfast_gateway_sync::feed::event::{Event, EventFormat, EventSource};
use holdfast_gateway_sync::feed::targets::{SEND_TIMEOUT, TargetConfig, TargetError, TargetInput};
use holdfast_wire::feed::target::TargetKind;
use holdfast_wire::id::ClusterId;
use holdfast_wire::seam::{Connection, Listener, Net, Random, Seams};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;

use crate::bounds::measured;
use crate::samples::{bucket, written};

/// The topic or subject of the target.
pub const TOPIC: &str = "s3";
/// The events of two calls. The second call may reuse the connections of the first.
pub static CALLS: LazyLock<[Vec<Event>; 2]> = LazyLock::new(|| [events(&["a", "b"]), events(&["c"])]);

/// The memory that a client may take, in addition to an allowance for each byte that its server has sent.
const MEMORY: usize = 256 << 10;
const MEMORY_EACH: usize = 32;

thread_local!(static RUNTIME: Runtime =
    Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime"));

/// What a server sends next.
#[derive(Default)]
pub struct Reply {
    pub bytes: Vec<u8>,
    /// Whether it then closes the connection. Otherwise it stays silent.
    pub closes: bool,
}

/// Everything that crossed one connection.
#[derive(Default)]
pub struct Transcript {
    /// The client's writes.
    pub requests: Vec<Vec<u8>>,
    /// The server's bytes.
    pub responses: Vec<u8>,
}

pub struct Outcome {
    /// The result of each of the [`CALLS`].
    pub results: Vec<Result<(), TargetError>>,
    /// In the order in which the connections were opened.
    pub transcripts: Vec<Transcript>,
}

/// Makes the [`CALLS`], and checks their time and memory. `server` is called with `None` for each new connection, and
/// with each write of the client. A read returns at most `piece` bytes.
pub fn send(
    kind: TargetKind,
    input: TargetInput,
    piece: usize,
    server: impl FnMut(Option<&[u8]>) -> Reply + Send + 'static,
) -> Outcome {
    let script = Arc::new(Mutex::new(Script { server: Box::new(server), piece, transcripts: Vec::new() }));
    let seams = Seams { net: Arc::new(ScriptedNet(script.clone())), random: Arc::new(Zeros), ..Seams::real() };
    let nets = Arc::new(PlainNets(seams.net.clone()));
    let shared = RemoteShared::new(nets, seams.clock.clone(), seams.turns.clone(), Limits::default());
    let input = TargetInput { buckets: "*".to_owned(), topic: Some(TOPIC.to_owned()), ..input };
    let target = TargetConfig::parse(kind, &input).expect("valid settings").open(&shared, &seams).expect("no TLS");

    let calls = async {
        let mut results = Vec::new();
        for events in &*CALLS {
            let start = Instant::now();
            results.push(target.send(events).await);
            assert!(start.elapsed().as_secs() <= SEND_TIMEOUT.as_secs(), "a call took {:?}", start.elapsed());
        }
        results
    };
    let (results, held) = RUNTIME.with(|runtime| measured(|| runtime.block_on(calls)));

    let transcripts = std::mem::take(&mut script.lock().transcripts);
    let received: usize = transcripts.iter().map(|transcript| transcript.responses.len()).sum();
    assert!(held <= MEMORY + MEMORY_EACH * received, "{held} bytes of memory for responses of {received} bytes");
    Outcome { results, transcripts }
}

fn events(keys: &[&str]) -> Vec<Event> {
    let bucket = bucket();
    let source = EventSource { bucket: &bucket, region: "us-east-1", cluster: ClusterId(1), target: "queue" };
    let event = |key: &&str| {
        let mut event = Event::of_change(&source, &written(key), "rule", EventFormat::Aws).expect("a PUT is an event");
        event.id = format!("event-{key}");
        event
    };
    keys.iter().map(event).collect()
}

type Server = dyn FnMut(Option<&[u8]>) -> Reply + Send;

struct Script {
    server: Box<Server>,
    piece: usize,
    transcripts: Vec<Transcript>,
}

/// Every address leads to the script.
struct ScriptedNet(Arc<Mutex<Script>>);

impl Net for ScriptedNet {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        let number = self.0.lock().transcripts.len();
        self.0.lock().transcripts.push(Transcript::default());

        let mut connection =
            ScriptedConnection { script: self.0.clone(), number, unread: VecDeque::new(), closes: false };
        connection.exchange(None);
        Box::pin(async { Ok(Box::new(connection) as Box<dyn Connection>) })
    }

    fn listen<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }
}

struct ScriptedConnection {
    script: Arc<Mutex<Script>>,
    /// The position of its transcript.
    number: usize,
    unread: VecDeque<u8>,
    closes: bool,
}

impl ScriptedConnection {
    fn exchange(&mut self, request: Option<&[u8]>) {
        let mut script = self.script.lock();
        let reply = if self.closes { Reply::default() } else { (script.server)(request) };

        let transcript = &mut script.transcripts[self.number];
        transcript.requests.extend(request.map(<[u8]>::to_vec));
        transcript.responses.extend_from_slice(&reply.bytes);
        self.unread.extend(reply.bytes);
        self.closes |= reply.closes;
    }
}

impl AsyncRead for ScriptedConnection {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        // Only a write of the client brings more bytes, so only its timeout can end this wait.
        if self.unread.is_empty() && !self.closes {
            return Poll::Pending;
        }
        let piece = self.script.lock().piece;
        let count = piece.min(into.remaining()).min(self.unread.len());
        into.put_slice(&self.unread.make_contiguous()[..count]);
        self.unread.drain(..count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ScriptedConnection {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.exchange(Some(bytes));
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Makes the client's inbox and nonce known to the script: both are 32 zeros.
struct Zeros;

impl Random for Zeros {
    fn fill(&self, buffer: &mut [u8]) {
        buffer.fill(0);
    }
}
