//! Counts the connections that requests open, for each way in which a request can end.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::{BoxFuture, join_all};
use futures::{FutureExt, stream};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::*;
use crate::endpoint::Route;
use crate::handshake::{ClusterSecret, PeerIdentity};
use crate::seam::{MemoryNet, Seams};
use crate::transport::{Client, IdentityProvider, PeerHandler, decode, encode, serve};

const PAUSE: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Peer {
    connections: AtomicUsize,
}

impl IdentityProvider for Peer {
    /// Each handshake calls this once.
    fn identity(&self) -> PeerIdentity {
        self.connections.fetch_add(1, Ordering::SeqCst);
        PeerIdentity::default()
    }
}

impl PeerHandler for Peer {
    /// Sends one byte, and after a pause as many as the head says.
    fn handle(&self, path: &str, head: Bytes, payload: Body) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
        let rest: usize = decode(&head).unwrap();
        let pause = if path == "/stalled" { DRAIN_TIMEOUT + PAUSE } else { PAUSE };
        let late = stream::once(async move {
            sleep(pause).await;
            Ok(Bytes::from(vec![7; rest]))
        });

        let len = (path != "/chunked").then_some(1 + rest as u64);
        let body = Body { len, stream: stream::iter([Ok(Bytes::from_static(b"x"))]).chain(late).boxed() };
        drop(payload);
        sleep(2 * PAUSE).map(|()| Ok((head, body))).boxed()
    }
}

struct Link {
    client: Client,
    peer: Arc<Peer>,
    _serving: AbortOnDropHandle<()>,
}

fn target() -> PeerTarget {
    PeerTarget { address: "far:1".to_owned(), cluster: None, node: None }
}

impl Link {
    async fn new() -> Self {
        let net = MemoryNet::default();
        let seams = |host: &str| Seams { net: net.host(host), ..Seams::real() };
        let secret = ClusterSecret::new("secret");
        let peer = Arc::new(Peer::default());

        let listener = net.host("far").listen("far:1").await.unwrap();
        let stop = CancellationToken::new();
        let serving = serve(listener, seams("far"), secret.clone(), peer.clone(), peer.clone(), stop);
        let client = Client::new(seams("near"), secret);
        Self { client, peer, _serving: AbortOnDropHandle::new(tokio::spawn(serving)) }
    }

    async fn request(&self, path: &'static str, rest: usize, payload: Body) -> Body {
        let route = Route::since(1, path);
        self.client.exchange(&target(), route, encode(&rest), payload, Duration::from_secs(1)).await.unwrap().1
    }

    async fn download(&self, rest: usize) {
        let bytes = self.request("/sized", rest, Body::empty()).await.collect(usize::MAX).await.unwrap();
        assert_eq!(bytes.len(), 1 + rest);
    }

    fn connections(&self) -> usize {
        self.peer.connections.load(Ordering::SeqCst)
    }
}

#[tokio::test(start_paused = true)]
async fn parallel_downloads_open_one_connection_each_until_those_expire() {
    let link = Link::new().await;
    for _ in 0..5 {
        join_all((0..10).map(|_| link.download(300_000))).await;
    }
    assert_eq!(link.connections(), 10);

    sleep(IDLE_TIMEOUT).await;
    link.download(1).await;
    assert_eq!(link.connections(), 11);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_response_keeps_its_connection_only_if_little_is_left() {
    let most = DRAIN_MAX as usize;
    let cases =
        [("/sized", most, 1), ("/chunked", 0, 1), ("/sized", most + 1, 2), ("/chunked", 1, 2), ("/stalled", 1, 2)];
    for (path, rest, connections) in cases {
        let link = Link::new().await;
        drop(link.request(path, rest, Body::empty()).await);
        sleep(2 * DRAIN_TIMEOUT).await;

        link.download(10).await;
        assert_eq!(link.connections(), connections, "{path} with {rest} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_body_that_ends_after_the_handler_has_dropped_it_keeps_the_connection() {
    let link = Link::new().await;
    for _ in 0..3 {
        let late_end = stream::once(sleep(PAUSE)).filter_map(|()| async { None });
        let payload = Body::streamed(stream::iter([Ok(Bytes::from_static(b"frames"))]).chain(late_end));
        link.request("/sized", 1, payload).await.collect(2).await.unwrap();
    }
    assert_eq!(link.connections(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_is_about_to_be_ready_is_taken() {
    for (delay, is_taken) in [(READY_TIMEOUT / 2, true), (READY_TIMEOUT * 2, false)] {
        let (near, mut far) = tokio::io::duplex(1024);
        let (requests, connection) = http1::handshake(TokioIo::new(near)).await.unwrap();
        let mut sender = Sender { requests, peer_version: 1 };
        let _driving = AbortOnDropHandle::new(tokio::spawn(connection));

        // The connection is not ready until this request has its response.
        let _response = sender.requests.send_request(http::Request::new(UnsyncBoxBody::default()));
        let responding = async {
            far.read_u8().await.unwrap();
            sleep(delay).await;
            far.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        };

        let pool = Pool::default();
        let target = target();
        pool.idle.lock().insert(target.clone(), vec![IdleConnection { sender, since: Instant::now() }]);
        let (taken, ()) = tokio::join!(pool.take(&target, |_| false), responding);
        assert_eq!(taken.map(|sender| sender.requests.is_ready()), is_taken.then_some(true));
    }
}

#[tokio::test(start_paused = true)]
async fn a_handshake_does_not_wait_for_its_callers_turn() {
    let link = Link::new().await;
    let target = target();
    let within = Duration::from_secs(60);
    let route = Route::since(1, "/sized");
    let mut request = Box::pin(link.client.exchange(&target, route, encode(&1_usize), Body::empty(), within));
    assert!(futures::poll!(&mut request).is_pending());

    sleep(Duration::from_secs(5)).await;
    assert_eq!(request.await.err(), None);
}
