//! Uploads to a slow or dead remote on an in-memory network, with paused time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use holdfast_gateway_protocol::body::Intake;
use holdfast_gateway_protocol::checksum::claim::ChecksumClaim;
use holdfast_gateway_protocol::limits::Limits;
use holdfast_wire::remote::Remote;
use holdfast_wire::seam::{Connection, MemoryNet, Seams};
use http::Method;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::request::OutgoingRequest;
use super::{PlainNets, RemoteSecret, RemoteShared, RemoteStore, upload};
use crate::{RemoteError, RemoteRequestError, StoreError};

const BUFFERED: usize = 1000;
const STREAMED: usize = 300_000;
const NEVER: u64 = 100_000;

#[derive(Clone, Copy)]
struct Destination {
    /// The seconds for which it leaves a body unread.
    stores_after: u64,
    /// The seconds after which it stops answering other requests.
    dies_after: u64,
}

enum Uploader {
    Client,
    Background,
}

impl Destination {
    async fn respond(self, mut connection: Box<dyn Connection>, len: usize, began: Instant) -> std::io::Result<()> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(connection.read_u8().await?);
        }

        let status = if head.starts_with(b"PUT") {
            sleep(Duration::from_secs(self.stores_after)).await;
            let mut body = vec![0; len];
            connection.read_exact(&mut body).await?;
            "200 OK"
        } else {
            if began.elapsed().as_secs() >= self.dies_after {
                sleep(Duration::from_secs(NEVER)).await;
            }
            "403 Forbidden"
        };
        let response = format!("HTTP/1.1 {status}\r\netag: opaque\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
        connection.write_all(response.as_bytes()).await
    }

    /// Returns whether the body was stored before a timeout, and the seconds until either.
    async fn receive(self, uploader: Uploader, len: usize) -> (bool, u64) {
        let (net, seams, began) = (MemoryNet::default(), Seams::real(), Instant::now());
        let listener = net.host("west").listen("west:9000").await.unwrap();
        let mut server = JoinSet::new();
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((connection, _)) = listener.accept().await {
                connections.spawn(self.respond(connection, len, began));
            }
        });

        let remote = Remote {
            endpoint: "http://west:9000".to_owned(),
            region: "us-east-1".to_owned(),
            access_key: "key".to_owned(),
            sealed: Vec::new(),
            settings: Default::default(),
        };
        let nets = Arc::new(PlainNets(net.host("gateway")));
        let shared = Arc::new(RemoteShared::new(nets, seams.clock.clone(), seams.turns.clone(), Limits::default()));
        let store = RemoteStore::new("west", &remote, RemoteSecret::parse("secret").unwrap(), shared).unwrap();

        let request = OutgoingRequest::new(Method::PUT, "photos", "key");
        let data = stream::iter([Ok(Bytes::from(vec![7; len]))]).boxed();
        let body = Intake::of_source(data, len as u64, ChecksumClaim::NONE);
        let result = match uploader {
            Uploader::Client => upload::put(&store, request, body, false).await.map(drop),
            Uploader::Background => upload::put_plain(&store, request, body).await.map(drop),
        };
        match result {
            Ok(()) => (true, began.elapsed().as_secs()),
            Err(StoreError::Remote(RemoteRequestError::Failed(RemoteError::Timeout))) => {
                (false, began.elapsed().as_secs())
            }
            Err(error) => panic!("{error}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn background_work_waits_for_a_slow_remote() {
    for (len, stores_after) in [(BUFFERED, 150), (STREAMED, 400)] {
        let slow = Destination { stores_after, dies_after: NEVER };
        assert_eq!(slow.receive(Uploader::Background, len).await, (true, stores_after));
    }
}

#[tokio::test(start_paused = true)]
async fn background_work_gives_up_on_a_dead_remote_and_on_a_stuck_request() {
    for (len, dies_after, expected) in
        [(BUFFERED, 0, 30..35), (STREAMED, 100, 110..140), (BUFFERED, NEVER, 160..165), (STREAMED, NEVER, 600..605)]
    {
        let stuck = Destination { stores_after: NEVER, dies_after };
        let (stored, seconds) = stuck.receive(Uploader::Background, len).await;
        assert!(!stored && expected.contains(&seconds), "{len} bytes, dead after {dies_after} s: {seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_waits_only_30_seconds_for_a_slow_remote() {
    let slow = Destination { stores_after: 40, dies_after: NEVER };
    assert_eq!(slow.receive(Uploader::Client, BUFFERED).await, (false, 30));
}
