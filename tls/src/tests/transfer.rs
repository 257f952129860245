//! Large transfers: their system calls, the memory between reads, and their end.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_wire::seam::Accepted;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf, duplex};

use super::*;
use crate::read_ahead::BatchedTls;
use crate::{CLIENT_WRITE_MAX, WRITE_MAX};

const MIB: usize = 1 << 20;
/// The largest read buffer of hyper.
const PIECE: usize = 256 << 10;
const RECORD: usize = 16 << 10;

/// The reads and writes of both ends of a connection.
#[derive(Default)]
struct Calls {
    reads: AtomicUsize,
    writes: AtomicUsize,
}

struct CountingSocket(DuplexStream, Arc<Calls>);

impl AsyncRead for CountingSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = ready!(Pin::new(&mut self.0).poll_read(cx, into));
        self.1.reads.fetch_add(1, Ordering::Relaxed);
        Poll::Ready(read)
    }
}

impl AsyncWrite for CountingSocket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.0).poll_write_vectored(cx, slices));
        self.1.writes.fetch_add(1, Ordering::Relaxed);
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

struct OneConnection(Mutex<Option<CountingSocket>>);

impl Listener for OneConnection {
    fn accept(&self) -> BoxFuture<'_, io::Result<Accepted>> {
        let socket: Box<dyn Connection> = Box::new(self.0.lock().take().unwrap());
        futures::future::ready(self.local_addr().map(|from| (socket, from))).boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(SocketAddr::from(([127, 0, 0, 1], 1)))
    }
}

/// The client and server of an S3 connection that can hold `in_flight` bytes. The handshake is not counted.
async fn connect(in_flight: usize) -> (BatchedTls, Box<dyn Connection>, Arc<Calls>) {
    let ca = Ca::new();
    let config = TlsConfig { server: Some(ca.issue("s3", "localhost", 2100, Vec::new())), ..TlsConfig::default() };
    let acceptor = Tls::load(&config, sources()).unwrap().server(Port::S3).unwrap();
    let dialer = Dialer::from_bundles(&sources(), &[ca.path("ca.crt")]).unwrap();

    let calls = Arc::new(Calls::default());
    let (near, far) = duplex(in_flight);
    let inner = Box::new(OneConnection(Mutex::new(Some(CountingSocket(far, calls.clone())))));
    let listener = TlsListener { inner, acceptor };
    let (mut server, _) = listener.accept().await.unwrap();

    let dialling = async {
        let socket = Box::new(CountingSocket(near, calls.clone()));
        let mut client = dialer.handshake("localhost".try_into().unwrap(), socket).await.unwrap();
        client.read_u8().await.unwrap();
        client
    };
    let (client, ()) = tokio::join!(dialling, send(&mut *server, b"x"));

    calls.reads.store(0, Ordering::Relaxed);
    calls.writes.store(0, Ordering::Relaxed);
    (client, server, calls)
}

fn pattern(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at % 251) as u8).collect()
}

async fn send(to: &mut dyn Connection, bytes: &[u8]) {
    to.write_all(bytes).await.unwrap();
    to.flush().await.unwrap();
}

/// Sends a MiB, and returns the numbers of writes and reads.
async fn count_calls(from: &mut dyn Connection, to: &mut dyn Connection, calls: &Calls) -> (usize, usize) {
    let sent = pattern(MIB);
    send(from, &sent).await;

    let mut received = vec![0; MIB];
    for piece in received.chunks_mut(PIECE) {
        to.read_exact(piece).await.unwrap();
    }
    assert!(received == sent);
    (calls.writes.swap(0, Ordering::Relaxed), calls.reads.swap(0, Ordering::Relaxed))
}

#[tokio::test]
async fn a_mib_of_64_records_takes_few_system_calls() {
    let (mut client, mut server, calls) = connect(2 * MIB).await;

    let (writes, reads) = count_calls(&mut client, &mut *server, &calls).await;
    assert!(writes <= 9 && reads <= 16, "an upload took {writes} writes and {reads} reads");

    let (writes, reads) = count_calls(&mut *server, &mut client, &calls).await;
    assert!(writes <= 17 && reads <= 16, "a download took {writes} writes and {reads} reads");
}

#[tokio::test]
async fn blocks_and_their_framing_take_one_write_and_one_read() {
    let (mut client, mut server, calls) = connect(MIB).await;
    let sent = pattern(WRITE_MAX + 60);
    let (framing, blocks) = sent.split_at(60);

    let slices = [io::IoSlice::new(framing), io::IoSlice::new(blocks)];
    assert_eq!(client.write_vectored(&slices).await.unwrap(), sent.len());
    assert_eq!(calls.writes.load(Ordering::Relaxed), 1);

    let mut received = vec![0; PIECE];
    let count = server.read(&mut received).await.unwrap();
    assert!(received[..count] == sent[..]);
    assert_eq!(calls.reads.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_long_write_is_cut_between_blocks() {
    let (mut client, mut server, _) = connect(MIB).await;
    let sent = pattern(PIECE);
    let slices = [io::IoSlice::new(&sent)];

    assert_eq!(client.write_vectored(&slices).await.unwrap(), WRITE_MAX);
    assert_eq!(server.write_vectored(&slices).await.unwrap(), CLIENT_WRITE_MAX);
}

#[tokio::test]
async fn reads_of_any_size_return_the_bytes_and_hold_little_memory() {
    for in_flight in [5000, 100_000, 2 * MIB] {
        let (mut client, mut server, _) = connect(in_flight).await;
        let sent = pattern(MIB);

        let receiving = async {
            let mut received = Vec::new();
            let mut sizes = [PIECE, 1, 70_000, 5000, RECORD + 1, 100, 131_073].into_iter().cycle();
            while received.len() < MIB {
                let mut piece = vec![0; sizes.next().unwrap()];
                let count = client.read(&mut piece).await.unwrap();
                assert!(count > 0 && client.held() <= 3 * RECORD, "read {count}, holding {}", client.held());
                received.extend_from_slice(&piece[..count]);
            }
            received
        };
        let (received, ()) = tokio::join!(receiving, send(&mut *server, &sent));
        assert!(received == sent);

        assert!(client.read(&mut vec![0; PIECE]).now_or_never().is_none());
        assert_eq!(client.held(), 0, "an idle connection holds nothing");
    }
}

#[tokio::test]
async fn a_client_gets_all_bytes_and_then_tells_a_close_from_a_truncation() {
    for is_closed in [true, false] {
        let (mut client, mut server, _) = connect(MIB).await;
        let sent = pattern(100_000);
        send(&mut *server, &sent).await;
        if is_closed {
            server.shutdown().await.unwrap();
        }
        drop(server);

        let mut received = Vec::with_capacity(PIECE);
        let ended = client.read_to_end(&mut received).await.map_err(|error| error.kind());
        assert!(received == sent);
        assert_eq!(ended, if is_closed { Ok(sent.len()) } else { Err(io::ErrorKind::UnexpectedEof) });
    }
}
