//! Targets against scripted servers on an in-memory network, with paused time.

mod config;
mod kafka;
mod queues;
mod registry;
mod webhook;

use std::sync::Arc;

use holdfast_gateway_protocol::fixtures::{bucket, change};
use holdfast_gateway_protocol::limits::Limits;
use holdfast_gateway_store::remote::{PlainNets, RemoteShared};
use holdfast_wire::feed::ChangeKind;
use holdfast_wire::feed::target::TargetKind;
use holdfast_wire::id::ClusterId;
use holdfast_wire::seam::{Connection, Listener, MemoryNet, Seams};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Target, TargetConfig, TargetInput};
use crate::feed::event::{Event, EventFormat, EventSource};

fn shared(net: &MemoryNet) -> RemoteShared {
    let seams = Seams::real();
    RemoteShared::new(Arc::new(PlainNets(net.host("gateway"))), seams.clock, seams.turns, Limits::default())
}

fn input(kind: TargetKind, url: &str) -> TargetInput {
    let topic = (kind != TargetKind::Webhook).then(|| "s3".to_owned());
    TargetInput { url: url.to_owned(), buckets: "*".to_owned(), topic, ..TargetInput::default() }
}

fn events(keys: &[&str]) -> Vec<Event> {
    let bucket = bucket();
    let source = EventSource { bucket: &bucket, region: "us-east-1", cluster: ClusterId(1), target: "queue" };
    keys.iter()
        .map(|key| Event::of_change(&source, &change(ChangeKind::Put, key), "r", EventFormat::Aws).unwrap())
        .collect()
}

/// Opens a target, and listens at `server:1`.
async fn open(kind: TargetKind, input: &TargetInput) -> (Arc<dyn Target>, Server) {
    let net = MemoryNet::default();
    let target = TargetConfig::parse(kind, input).unwrap().open(&shared(&net), &Seams::real()).unwrap();
    (target, Server(net.host("server").listen("server:1").await.unwrap()))
}

struct Server(Box<dyn Listener>);

impl Server {
    async fn accept(&self) -> Peer {
        Peer(self.0.accept().await.unwrap().0)
    }
}

/// The server's end of a connection.
struct Peer(Box<dyn Connection>);

impl Peer {
    /// Reads up to and including `end`.
    async fn until(&mut self, end: &str) -> String {
        let mut bytes = Vec::new();
        while !bytes.ends_with(end.as_bytes()) {
            bytes.push(self.0.read_u8().await.unwrap());
        }
        String::from_utf8(bytes).unwrap()
    }

    async fn write(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).await.unwrap();
    }
}
