//! The cluster's format: where it begins, and that only finalizing raises it.

use futures::StreamExt;
use futures::future::join_all;
use holdfast_wire::bucket::AckMode;
use holdfast_wire::format::{BASELINE, NEWEST};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::id::{NodeId, UploadId};
use holdfast_wire::object::Upload;
use holdfast_wire::request::{PutPart, RootRefusal};
use holdfast_wire::service::Service;
use holdfast_wire::transport::{Client, PeerTarget, RemoteReplica};
use tokio::task::JoinSet;

use super::*;
use crate::file;
use crate::index::command::Command;
use crate::protocol::{APPEND_PROGRESS, WORKERS};

impl Cluster {
    /// A gateway of the given protocol version, which follows every node's heartbeats until it is dropped.
    async fn gateway_speaking(&self, version: u8) -> JoinSet<()> {
        let seams = Seams { net: self.net.host("gateway"), ..Seams::real() };
        let client = Client::new(seams, self.config.secret.clone().speaking(version));
        let mut gateway = JoinSet::new();
        for at in 0..self.nodes.len() {
            let target = PeerTarget { address: format!("{}:1", name(at)), cluster: None, node: None };
            let mut heartbeats = RemoteReplica::new(client.clone(), target).heartbeats();
            heartbeats.next().await.expect("neighbouring versions understand each other");
            gateway.spawn(async move { while heartbeats.next().await.is_some() {} });
        }
        gateway
    }

    /// Starts three nodes, each with the protocol version of its release.
    async fn of_releases(versions: [u8; 3]) -> Self {
        let mut cluster = Self::prepare(3, NodeConfig::default());
        for (at, version) in versions.into_iter().enumerate() {
            cluster.start_release(at, version).await;
        }
        cluster.wait_ready().await;
        cluster
    }

    /// A cluster that the previous release has created, and whose nodes all run this one.
    async fn upgraded() -> Self {
        let mut cluster = Self::of_releases([BASELINE; 3]).await;
        for at in 0..3 {
            cluster.stop_node(at).await;
            cluster.start_release(at, NEWEST).await;
            cluster.wait_ready().await;
        }
        cluster
    }

    async fn start_release(&mut self, at: usize, version: u8) {
        self.config.secret = ClusterSecret::new("secret").speaking(version);
        self.start_node(at).await;
    }

    async fn finalize(&self, checked: &[u64]) -> Response {
        let checked = checked.iter().copied().map(NodeId).collect();
        self.ask(Request::Root(RootRequest::Finalize { format: NEWEST, checked })).await
    }

    async fn until_all_have_format(&self, format: u8) {
        let stored = |disk: &SimulatedFiles| file::read(&disk.process(), "/data/format".as_ref()).unwrap();
        let directories = || self.disks.iter().all(|disk| stored(disk) == Some(format!("{format}\n").into()));
        self.until(&format!("every directory has format {format}"), directories).await;

        let groups = || (0..3).flat_map(|at| self.host(at).groups()).all(|group| group.index().format() == format);
        self.until(&format!("every group has format {format}"), groups).await;
    }

    /// Creates a bucket with one open upload of so many parts, and deletes it.
    async fn delete_with_parts(&self, name: &str, parts: u16) {
        let (bucket, key, id) = (self.create_bucket(name).await.id, "k".parse::<ObjectKey>().unwrap(), UploadId(1));
        let group = self.shard_of(bucket, &key);
        let write = async |write| {
            let request = RequestId(OsRandom.next_u128());
            let write = WriteRequest {
                group,
                request,
                ack: None,
                deadline_ms: 3000,
                write,
                actor: Default::default(),
                pin: Default::default(),
            };
            let response = self.ask(Request::Write(write)).await;
            assert!(matches!(response, Response::Written { outcome: WriteOutcome::Stored { .. }, .. }), "{response:?}");
        };
        let (owner, attributes) = ("owner".to_owned(), Attributes::default());
        let upload = Upload { key: key.clone(), id, initiated_ms: 0, owner, attributes, checksum: None };
        write(Write::CreateUpload { bucket, upload }).await;
        let part = |&number: &u16| {
            let (key, etag, body) = (key.clone(), "etag".to_owned(), NewBody::Inline(Bytes::from_static(b"x")));
            write(Write::PutPart(PutPart { bucket, key, upload: id, number, etag, checksum: None, body, salt: None }))
        };
        for numbers in Vec::from_iter(1..=parts).chunks(100) {
            join_all(numbers.iter().map(part)).await;
        }
        let delete =
            RootRequest::DeleteBucket { request: RequestId(OsRandom.next_u128()), name: name.parse().unwrap() };
        assert_eq!(self.ask(Request::Root(delete)).await, Response::Done);
        let gone = |at| self.host(at).group(group).unwrap().index().bucket(bucket).is_none();
        self.until("every replica has removed the bucket", || (0..self.nodes.len()).all(gone)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_has_the_newest_format_that_all_founders_read() {
    Cluster::of_releases([NEWEST; 3]).await.until_all_have_format(NEWEST).await;

    for versions in [[BASELINE, NEWEST, NEWEST], [NEWEST, NEWEST, BASELINE]] {
        let cluster = Cluster::of_releases(versions).await;
        sleep(Duration::from_secs(5)).await;
        cluster.until_all_have_format(BASELINE).await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_shard_of_a_new_cluster_gets_a_bucket_in_an_older_format() {
    let mut cluster = Cluster::prepare(3, NodeConfig::default());
    cluster.config.shards = 6;
    for at in 0..3 {
        cluster.start_node(at).await;
    }
    let bucket = cluster.create_bucket("first").await.id;

    for group in (0..3).flat_map(|at| cluster.host(at).groups()) {
        assert!(group.index().bucket(bucket).is_none() || group.index().format() == NEWEST, "group {}", group.id());
    }
}

#[tokio::test(start_paused = true)]
async fn no_retired_request_raises_the_format() {
    let cluster = Cluster::upgraded().await;
    cluster.delete_with_parts("many", 1600).await;
    for raise in [RootRequest::RaiseKmsFormat, RootRequest::RaiseFormat { format: NEWEST }] {
        let root = cluster.running_node(cluster.leading(GroupId::ROOT).await).service();
        assert_eq!(root.call(Request::Root(raise), Body::empty()).await.err(), Some(CallError::retired()));
    }

    sleep(Duration::from_secs(5)).await;
    cluster.until_all_have_format(BASELINE).await;
}

#[tokio::test(start_paused = true)]
async fn a_command_of_a_newer_format_is_refused_until_the_cluster_is_finalized() {
    let cluster = Cluster::upgraded().await;
    let propose = async || {
        let shard = cluster.group(cluster.leading(GroupId(1)).await).unwrap();
        let deadline = Instant::now() + Duration::from_secs(3);
        shard.propose(None, Command::Finalize { format: NEWEST }, AckMode::Majority, deadline).await
    };

    let refused = propose().await.unwrap_err().to_string();
    assert!(
        refused.contains(&format!("needs data format {NEWEST}")) && refused.contains("holdfast cluster finalize"),
        "{refused}"
    );
    assert_eq!(cluster.finalize(&[1, 2]).await, Response::RootRefused(RootRefusal::UncheckedNode("n3".to_owned())));
    cluster.until_all_have_format(BASELINE).await;

    assert_eq!(cluster.finalize(&[1, 2, 3]).await, Response::Done);
    cluster.until_all_have_format(NEWEST).await;
    propose().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_of_the_previous_release_gets_no_call_or_request_that_it_does_not_know() {
    holdfast_wire::needed_for_protocol!(5);
    let cluster = Cluster::of_releases([NEWEST, BASELINE, BASELINE]).await;
    let (host, older) = (cluster.host(0), cluster.host(1).id());
    let refusal = Some(CallError::OlderPeer { needed: 6 });

    let within = Duration::from_secs(3);
    assert_eq!(host.member().call(older, APPEND_PROGRESS, &GroupId::ROOT, within).await.err(), refusal);
    assert!(host.member().call(older, WORKERS, &(), within).await.is_ok());

    let remote = RemoteReplica::new(host.member().client().clone(), host.member().peers().target(older).unwrap());
    assert_eq!(remote.call(Request::Root(RootRequest::Expiry), Body::empty()).await.err(), refusal);
    assert!(remote.call(Request::View, Body::empty()).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn finalizing_disconnects_and_refuses_an_older_gateway() {
    let cluster = Cluster::upgraded().await;
    let mut gateway = cluster.gateway_speaking(BASELINE).await;
    assert_eq!(cluster.host(0).handler.coordinator.format.older_callers().len(), 1);

    assert_eq!(cluster.finalize(&[1, 2, 3]).await, Response::Done);
    let disconnected = async { while gateway.join_next().await.is_some() {} };
    tokio::time::timeout(Duration::from_secs(3), disconnected).await.expect("its heartbeat streams end");

    let seams = Seams { net: cluster.net.host("gateway"), ..Seams::real() };
    let older = Client::new(seams, ClusterSecret::new("secret").speaking(BASELINE));
    let refused = older.identify("n1:1").await.unwrap_err().to_string();
    assert!(refused.contains("upgrade by one version at a time"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_split_and_a_node_that_was_down_follow_a_finalization_whose_leader_dies() {
    let mut cluster = Cluster::upgraded().await;
    let bucket = cluster.create_bucket("photos").await;
    for number in 0..24 {
        cluster.put(bucket.id, &format!("d{number}/k"), b"x").await;
    }
    cluster.order_split(GroupId(1)).await.unwrap();

    assert_eq!(cluster.finalize(&[1, 2, 3]).await, Response::Done);
    let leader = cluster.leading(GroupId::ROOT).await;
    cluster.kill(leader);
    sleep(Duration::from_secs(5)).await;
    cluster.start_release(leader, NEWEST).await;
    cluster.wait_ready().await;

    let split = |at| cluster.host(at).groups().len() == 4;
    cluster.until("the split has ended", || (0..3).all(split)).await;
    cluster.until_all_have_format(NEWEST).await;
    cluster.until_reached(leader).await;
    for number in 0..24 {
        let found = cluster.get(leader, bucket.id, &format!("d{number}/k"), ReadMode::Strong).await.unwrap();
        assert_eq!(found.as_deref(), Some(&b"x"[..]));
    }
}
