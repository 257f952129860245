//! Whole nodes in one thread, on a network, disks and time that are simulated.

mod balancing;
mod barrier;
mod basics;
mod blob_disk;
mod bootstrap;
mod catching_up;
mod clocks;
mod cold_index;
mod collecting;
mod custody;
mod decay;
mod disk_faults;
mod documents;
mod erasure;
mod feeds;
mod formats;
mod handing_over;
mod handover;
mod hazards;
mod healing;
mod history;
mod identities;
mod joining;
mod leaving;
mod life;
mod listing;
mod long_appends;
mod lost_files;
mod missed_split;
mod modes;
mod progress;
mod quiescing;
mod reads;
mod rebuilding;
mod relief;
mod repeats;
mod replacing;
mod restore;
mod returning;
mod rollback;
mod routine;
mod salvaged_entries;
mod salvaged_fragments;
mod salvaged_shards;
mod salvaging;
mod scale;
mod scrubbing;
mod seeding;
mod slow_node;
mod slow_syncs;
mod splitting;
mod stranded_split;
mod uploads;
mod volumes;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::bucket::{Bucket, ReadMode};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, BucketId, GroupId, ObjectKey, RequestId};
use holdfast_wire::object::{Attributes, NewBody};
use holdfast_wire::placement::{Placement, hash};
use holdfast_wire::request::{
    DeleteKey, Freshness, GetObject, PutObject, RangeSpec, Read, ReadRequest, Request, Response, RootRequest,
    TrailingField, Write, WriteOutcome, WriteRequest,
};
use holdfast_wire::seam::{Clock, MemoryNet, OsRandom, Random, Seams};
use holdfast_wire::service::{Body, ServiceResponse};
use tokio::time::{Instant, sleep};

use super::{Node, NodeConfig};
use crate::file::{PowerCut, SimulatedFiles};
use crate::group::Timings;
use crate::index::engine::MemoryEngine;
use life::Life;
use seeding::{clock, random};

/// Nodes n1, n2, … of one cluster.
struct Cluster {
    net: MemoryNet,
    config: NodeConfig,
    /// The wall clock of the processes that start next.
    clock: Arc<dyn Clock>,
    nodes: Vec<Option<Node>>,
    disks: Vec<SimulatedFiles>,
    engines: Vec<Arc<MemoryEngine>>,
    /// Set when the life of a node is over.
    over: Vec<Arc<AtomicBool>>,
}

fn name(at: usize) -> String {
    format!("n{}", at + 1)
}

impl Cluster {
    async fn start(count: usize, config: NodeConfig) -> Self {
        let mut cluster = Self::prepare(count, config);
        for at in 0..count {
            cluster.start_node(at).await;
        }
        cluster.wait_ready().await;
        cluster
    }

    /// Nodes that have not been started yet.
    fn prepare(count: usize, config: NodeConfig) -> Self {
        let peers = (0..count).map(|at| (name(at), format!("{}:1", name(at)))).collect();
        let timings = Timings { heartbeat_ms: 50, election_min_ms: 150, election_max_ms: 300 };
        let mut cluster = Self {
            net: MemoryNet::default(),
            config: NodeConfig { peers, timings, shards: 2, ..config },
            clock: clock(),
            nodes: Vec::new(),
            disks: Vec::new(),
            engines: Vec::new(),
            over: Vec::new(),
        };
        for at in 0..count {
            cluster.nodes.push(None);
            cluster.disks.push(SimulatedFiles::new(at as u64));
            cluster.engines.push(Arc::new(MemoryEngine::with_power_cuts()));
            cluster.over.push(Arc::default());
        }
        cluster
    }

    /// The seams of a process on `host`.
    fn seams(&self, host: &str) -> Seams {
        Seams { net: self.net.host(host), clock: self.clock.clone(), random: random(), ..Seams::real() }
    }

    async fn start_node(&mut self, at: usize) {
        self.nodes[at] = Some(self.starting(at).await.expect("the node starts"));
    }

    fn starting(&mut self, at: usize) -> futures::future::BoxFuture<'static, Result<Node, super::NodeError>> {
        self.starting_on(at, Arc::new(self.disks[at].process()))
    }

    fn starting_on(
        &mut self,
        at: usize,
        files: Arc<dyn crate::file::Files>,
    ) -> futures::future::BoxFuture<'static, Result<Node, super::NodeError>> {
        let config = NodeConfig {
            name: name(at),
            data: "/data".into(),
            listen: format!("{}:1", name(at)),
            address: format!("{}:1", name(at)),
            ..self.config.clone()
        };
        self.over[at] = Arc::default();
        let engine = Arc::new(Life::new(self.engines[at].clone(), self.over[at].clone()));
        let seams = self.seams(&name(at));
        Node::start(config, seams, files, engine)
    }

    async fn stop_node(&mut self, at: usize) {
        self.nodes[at].take().expect("it runs").stop().await;
        self.net.kill(&name(at));
    }

    /// The node dies; its disk loses what was not synced, its index nothing.
    fn kill(&mut self, at: usize) {
        drop(self.nodes[at].take().expect("it runs"));
        self.over[at].store(true, Ordering::Relaxed);
        self.net.kill(&name(at));
        self.disks[at].power_cut(PowerCut::Clean);
    }

    /// The node dies and loses what it had not synced.
    fn cut_power(&mut self, at: usize) {
        self.kill(at);
        self.engines[at].cut_power(0);
    }

    /// The first shard's member on a node, once it runs.
    fn group(&self, at: usize) -> Option<Arc<crate::group::RaftGroup>> {
        self.nodes[at].as_ref()?.inner.host().ok()?.group(GroupId(1)).ok()
    }

    fn host(&self, at: usize) -> Arc<super::Host> {
        self.nodes[at].as_ref().expect("it runs").inner.host().expect("it has an identity")
    }

    /// Which node leads a group, once one does.
    async fn leading(&self, group: GroupId) -> usize {
        let leads = |node: &Node| node.inner.host().and_then(|host| host.group(group)).is_ok_and(|group| group.leads());
        let find = || self.nodes.iter().position(|node| node.as_ref().is_some_and(leads));
        self.until("somebody leads", || find().is_some()).await;
        find().expect("it was just found")
    }

    fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().flatten()
    }

    async fn wait_ready(&self) {
        self.until("every node is ready", || self.running().all(|node| node.not_ready().is_none())).await;
    }

    /// Until every node votes in its groups, and has their blobs. One that has joined is ready before that: it can ask
    /// others.
    async fn whole_again(&self, voters: usize) {
        let whole = |host: Arc<super::Host>| {
            let groups = host.groups();
            let everywhere = self.running().count() == voters;
            let least = if everywhere { host.member().layout().map.groups.len() } else { 0 };
            groups.len() >= least.max(1)
                && groups.iter().all(|group| {
                    let voting = group.status().voters;
                    voting.len() == voters
                        && voting.contains(&host.id())
                        && host.handler.custody.repair.missing(group.id()) == 0
                })
        };
        self.until("all hold everything", || self.running().all(|node| node.inner.host().is_ok_and(whole))).await;
        self.wait_ready().await;
    }

    async fn until(&self, what: &str, condition: impl Fn() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(20);
        while !condition() {
            assert!(Instant::now() < deadline, "waited in vain until {what}: {:?}", self.complaints());
            sleep(Duration::from_millis(10)).await;
        }
    }

    fn complaints(&self) -> Vec<Option<String>> {
        self.running().map(Node::not_ready).collect()
    }

    /// Asks node after node until one answers otherwise than "not me" or "not now".
    async fn ask(&self, request: Request) -> Response {
        let deadline = Instant::now() + Duration::from_secs(20);
        loop {
            for node in self.running() {
                match node.service().call(request.clone(), Body::empty()).await {
                    Ok((response, _)) => return response,
                    Err(error) => assert!(Instant::now() < deadline, "{request:?}: {error}"),
                }
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    async fn create_bucket(&self, name: &str) -> Bucket {
        let request = RootRequest::CreateBucket {
            request: request_id(),
            name: name.parse().expect("a bucket name"),
            owner: "owner".to_owned(),
            placement: Placement::RootDirectory,
            tags: Vec::new(),
            lock: false,
            documents: Vec::new(),
        };
        match self.ask(Request::Root(request)).await {
            Response::Bucket(bucket) => *bucket,
            other => panic!("{other:?}"),
        }
    }

    fn shard_of(&self, bucket: BucketId, key: &ObjectKey) -> GroupId {
        let hosts: Vec<_> = self.running().filter_map(|node| node.inner.host().ok()).collect();
        let groups = hosts.iter().flat_map(|host| host.groups());
        let placement = groups.filter_map(|group| group.index().bucket(bucket)).next().expect("a bucket").placement;
        let layout = hosts[0].member().layout();
        layout.map.shard_of(hash(bucket, placement, key)).expect("the ranges tile the space").group
    }

    /// Streams a body to a replica, as a gateway does, and commits it.
    async fn put_blob(&self, bucket: BucketId, key: &str, bytes: Bytes) -> BlobId {
        let blob = self.upload(bucket, key, bytes.clone()).await;
        self.commit(bucket, key, blob, bytes.len() as u64).await;
        blob
    }

    /// Streams a body to whichever replica takes it.
    async fn upload(&self, bucket: BucketId, key: &str, bytes: Bytes) -> BlobId {
        let deadline = Instant::now() + Duration::from_secs(20);
        loop {
            for at in (0..self.nodes.len()).filter(|at| self.nodes[*at].is_some()) {
                match self.upload_at(at, bucket, key, &bytes).await {
                    Ok(blob) => return blob,
                    Err(error) => assert!(Instant::now() < deadline, "{error}"),
                }
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Streams a body to one node.
    async fn upload_at(&self, at: usize, bucket: BucketId, key: &str, bytes: &Bytes) -> Result<BlobId, CallError> {
        let group = self.shard_of(bucket, &key.parse().expect("a key"));
        let blob = BlobId(random().next_u128());
        let chunks: Vec<_> = bytes.chunks(100_000).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
        let body = Body::streamed(futures::stream::iter(chunks));
        let service = self.nodes[at].as_ref().expect("it runs").service();
        let len = TrailingField(Some(bytes.len() as u64));
        service.call(Request::UploadBlob { group, blob, len }, body).await.map(|_| blob)
    }

    /// Sends a write to the shard of `key`, and returns its outcome.
    async fn write_key(&self, key: &str, write: Write) -> WriteOutcome {
        let group = self.shard_of(write.bucket(), &key.parse().expect("a key"));
        match self.ask(Request::Write(write_request(group, write))).await {
            Response::Written { outcome, .. } => outcome,
            other => panic!("{other:?}"),
        }
    }

    /// Stores an object, and returns its log index.
    async fn put_body(&self, bucket: BucketId, key: &str, body: NewBody) -> u64 {
        match self.write_key(key, Write::Put(put(bucket, key.parse().expect("a key"), body))).await {
            WriteOutcome::Stored { seq, .. } => seq.index,
            other => panic!("{other:?}"),
        }
    }

    /// Writes the object that names a blob.
    async fn commit(&self, bucket: BucketId, key: &str, blob: BlobId, len: u64) {
        self.put_body(bucket, key, NewBody::Blob { id: blob, len }).await;
    }

    async fn put(&self, bucket: BucketId, key: &str, bytes: &[u8]) -> u64 {
        self.put_body(bucket, key, NewBody::Inline(Bytes::copy_from_slice(bytes))).await
    }

    async fn delete(&self, bucket: BucketId, key: &str) {
        let keys = vec![DeleteKey::current(key.parse().expect("a key"), Default::default())];
        self.write_key(key, Write::Delete { bucket, keys, bypass_governance: false }).await;
    }

    async fn get(&self, at: usize, bucket: BucketId, key: &str, mode: ReadMode) -> Result<Option<Bytes>, CallError> {
        let key: ObjectKey = key.parse().expect("a key");
        let read = ReadRequest {
            group: self.shard_of(bucket, &key),
            freshness: Freshness::Mode(mode),
            deadline_ms: 2000,
            read: Read::Get(GetObject {
                bucket,
                key,
                head: false,
                range: RangeSpec::All,
                condition: Default::default(),
                version: None,
                seq: None,
            }),
            range: Default::default(),
        };
        let answer: ServiceResponse =
            self.nodes[at].as_ref().expect("it runs").service().call(Request::Read(read), Body::empty()).await;
        match answer? {
            (Response::Object { .. }, body) => body.collect(1 << 30).await.map(Some),
            (Response::Absent(_), _) => Ok(None),
            (other, _) => panic!("{other:?}"),
        }
    }
}

fn request_id() -> RequestId {
    RequestId(random().next_u128())
}

/// A write with a new request ID and the bucket's acknowledgement mode.
fn write_request(group: GroupId, write: Write) -> WriteRequest {
    WriteRequest {
        group,
        request: request_id(),
        ack: None,
        deadline_ms: 3000,
        write,
        actor: Default::default(),
        pin: Default::default(),
    }
}

fn put(bucket: BucketId, key: ObjectKey, body: NewBody) -> PutObject {
    PutObject {
        bucket,
        key,
        condition: Default::default(),
        owner: "owner".to_owned(),
        attributes: Attributes::default(),
        etag: "etag".to_owned(),
        checksum: None,
        body,
    }
}
