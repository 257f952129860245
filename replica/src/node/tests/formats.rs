//! A new format of stored data, while some processes do not read it yet.

use futures::StreamExt;
use futures::future::join_all;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::encryption::rewrap::Rewrap;
use holdfast_wire::erasure::ErasureRefusal;
use holdfast_wire::feed::{FeedChange, FeedRefusal, KEEP_MIN_MS};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::id::UploadId;
use holdfast_wire::object::Upload;
use holdfast_wire::placement::Placement;
use holdfast_wire::request::{PutPart, Refusal, RootRefusal};
use holdfast_wire::service::Service;
use holdfast_wire::site::{SiteChange, SiteRefusal};
use holdfast_wire::transport::{Client, PeerTarget, RemoteReplica};
use tokio::task::JoinSet;

use super::*;
use crate::file;

impl Cluster {
    /// A gateway of the given protocol version, which follows every node's heartbeats until it is dropped.
    pub(super) async fn gateway_speaking(&self, version: u8) -> JoinSet<()> {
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

    pub(super) async fn until_all_have_format(&self, format: u8) {
        let stored = |disk: &SimulatedFiles| file::read(&disk.process(), "/data/format".as_ref()).unwrap();
        let all = || self.disks.iter().all(|disk| stored(disk).as_deref() == Some(format!("{format}\n").as_bytes()));
        self.until(&format!("every directory has format {format}"), all).await;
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
async fn nothing_is_stored_in_a_new_form_while_an_older_gateway_listens() {
    let secret = ClusterSecret::new("secret").speaking(2);
    let cluster = Cluster::start(3, NodeConfig { secret: secret.clone(), ..NodeConfig::default() }).await;
    let format = |at: usize| file::read(&cluster.disks[at].process(), "/data/format".as_ref()).unwrap();
    let older = Client::new(
        Seams { net: cluster.net.host("gateway"), ..Seams::real() },
        ClusterSecret::new("secret").speaking(1),
    );
    let mut listening = Vec::new();
    for at in 0..3 {
        let target = PeerTarget { address: format!("{}:1", name(at)), cluster: None, node: None };
        let mut heartbeats = RemoteReplica::new(older.clone(), target).heartbeats();
        heartbeats.next().await.expect("neighbouring versions understand each other");
        listening.push(heartbeats);
    }
    assert_eq!(cluster.create_bucket("before").await.placement, Placement::RootDirectory);
    let refused = cluster.order_split(GroupId(1)).await.unwrap_err();
    assert!(refused.ends_with("upgrade all of them first"), "{refused}");
    assert_eq!([0, 1, 2].map(format), [None, None, None]);

    drop(listening);
    cluster.until("the gateway has left", || secret.versions().all_support(2)).await;
    let bucket = cluster.create_bucket("behind").await;
    assert_eq!(bucket.placement, Placement::Nested { arc: 0 });
    let all = || [0, 1, 2].map(format).iter().all(|format| format.as_deref() == Some(b"2\n"));
    cluster.until("every directory says what it needs", all).await;
    let refused = older.identify("n1:1").await.unwrap_err().to_string();
    assert!(refused.contains("upgrade by one version at a time"), "{refused}");
    cluster.put(bucket.id, "a/b", b"x").await;
    assert_eq!(cluster.get(0, bucket.id, "a/b", ReadMode::Strong).await.unwrap().as_deref(), Some(&b"x"[..]));
}

#[tokio::test(start_paused = true)]
async fn a_gateway_of_protocol_2_holds_up_feeds_but_not_splits() {
    let secret = ClusterSecret::new("secret").speaking(3);
    let cluster = Cluster::start(3, NodeConfig { secret: secret.clone(), ..NodeConfig::default() }).await;
    let gateway = cluster.gateway_speaking(2).await;
    let bucket = cluster.create_bucket("photos").await;
    assert_eq!(bucket.placement, Placement::Nested { arc: 0 });
    for number in 0..24 {
        cluster.put(bucket.id, &format!("d{number}/k"), b"x").await;
    }
    cluster.order_split(GroupId(1)).await.unwrap();
    let split = |at| cluster.host(at).member().layout().map.shards().count() == 3;
    cluster.until("the split has ended", || (0..3).all(split)).await;
    let keep = || {
        let (request, change) = (RequestId(OsRandom.next_u128()), FeedChange::Keep(Some(KEEP_MIN_MS)));
        let change = BucketChange::Feed(change);
        cluster.ask(Request::Root(RootRequest::ChangeBucket { request, name: bucket.name.clone(), change }))
    };
    let refused = keep().await;
    assert!(matches!(refused, Response::RootRefused(RootRefusal::Feed(FeedRefusal::TooEarly(_)))), "{refused:?}");
    cluster.until_all_have_format(2).await;

    drop(gateway);
    cluster.until("the gateway has left", || secret.versions().all_support(3)).await;
    assert!(matches!(keep().await, Response::Bucket(_)));
    cluster.until_all_have_format(3).await;
}

#[tokio::test(start_paused = true)]
async fn only_turning_erasure_coding_on_raises_the_format() {
    let secret = ClusterSecret::new("secret").speaking(3);
    let cluster = Cluster::start(3, NodeConfig { secret: secret.clone(), ..NodeConfig::default() }).await;
    let gateway = cluster.gateway_speaking(2).await;
    let request = || RequestId(OsRandom.next_u128());
    let switch = |enabled| cluster.ask(Request::Root(RootRequest::SetErasure { request: request(), enabled }));
    let refused = switch(true).await;
    assert!(matches!(refused, Response::RootRefused(RootRefusal::Erasure(ErasureRefusal::TooEarly(_)))), "{refused:?}");
    drop(gateway);
    cluster.until("the gateway has left", || secret.versions().all_support(3)).await;
    assert_eq!(switch(false).await, Response::Done);
    let refused = cluster.ask(Request::Root(RootRequest::SetReplicas { request: request(), replicas: 4 })).await;
    let too_few = ErasureRefusal::TooFewNodes { wanted: 4, nodes: 3 };
    assert_eq!(refused, Response::RootRefused(RootRefusal::Erasure(too_few)));
    cluster.create_bucket("photos").await;
    cluster.until_all_have_format(2).await;

    assert_eq!(switch(true).await, Response::Done);
    let setting = cluster.ask(Request::Root(RootRequest::Erasure)).await;
    assert!(matches!(setting, Response::Erasure(setting) if setting.enabled), "{setting:?}");
    cluster.until_all_have_format(3).await;
}

#[tokio::test(start_paused = true)]
async fn only_a_new_link_to_another_site_raises_the_format() {
    let secret = ClusterSecret::new("secret").speaking(4);
    let cluster = Cluster::start(3, NodeConfig { secret: secret.clone(), ..NodeConfig::default() }).await;
    let gateway = cluster.gateway_speaking(3).await;
    let request = || RequestId(OsRandom.next_u128());
    let change = |change| cluster.ask(Request::Root(RootRequest::ChangeSite { request: request(), change }));
    let accept = || change(SiteChange::Accept { remote: "east".to_owned(), key: "SITE".to_owned() });
    let refused = accept().await;
    assert!(matches!(refused, Response::RootRefused(RootRefusal::Site(SiteRefusal::TooEarly(_)))), "{refused:?}");
    drop(gateway);
    cluster.until("the gateway has left", || secret.versions().all_support(4)).await;
    assert_eq!(change(SiteChange::Stop { force: false }).await, Response::Site(None));
    assert_eq!(change(SiteChange::Fence).await, Response::RootRefused(RootRefusal::Site(SiteRefusal::NotPaired)));
    cluster.create_bucket("photos").await;
    cluster.until_all_have_format(2).await;

    assert!(matches!(accept().await, Response::RootRefused(RootRefusal::Remote(_))), "it has no such remote");
    cluster.until_all_have_format(4).await;
}

#[tokio::test(start_paused = true)]
async fn uploads_are_aborted_in_batches_only_if_they_are_many_and_every_process_can_read_that() {
    let secret = ClusterSecret::new("secret").speaking(3);
    let cluster = Cluster::start(3, NodeConfig { secret: secret.clone(), ..NodeConfig::default() }).await;
    let gateway = cluster.gateway_speaking(2).await;
    cluster.delete_with_parts("too-early", 1000).await;
    cluster.until_all_have_format(2).await;
    drop(gateway);
    cluster.until("the gateway has left", || secret.versions().all_support(3)).await;
    cluster.delete_with_parts("few", 3).await;
    cluster.until_all_have_format(2).await;
    cluster.delete_with_parts("many", 1600).await;
    cluster.until_all_have_format(3).await;
}

#[tokio::test(start_paused = true)]
async fn a_gateway_of_protocol_2_holds_up_kms_writes_and_defaults() {
    let secret = ClusterSecret::new("secret").speaking(3);
    let cluster = Cluster::start(3, NodeConfig { secret: secret.clone(), ..NodeConfig::default() }).await;
    let gateway = cluster.gateway_speaking(2).await;
    let bucket = cluster.create_bucket("photos").await;
    let rewrap = async || {
        let (group, request) = (GroupId(1), RequestId(OsRandom.next_u128()));
        let write = Write::Rewrap(Rewrap { bucket: bucket.id, swaps: Vec::new() });
        let write = WriteRequest {
            group,
            request,
            ack: None,
            deadline_ms: 3000,
            write,
            actor: Default::default(),
            pin: Default::default(),
        };
        match cluster.ask(Request::Write(write)).await {
            Response::Written { outcome, .. } => outcome,
            other => panic!("{other:?}"),
        }
    };
    assert!(matches!(rewrap().await, WriteOutcome::Refused(Refusal::TooEarly(_))));
    let change = BucketChange::Document(Document::Encryption, Some("<SSEAlgorithm>aws:kms</SSEAlgorithm>".to_owned()));
    let (request, name) = (RequestId(OsRandom.next_u128()), bucket.name.clone());
    let refused = cluster.ask(Request::Root(RootRequest::ChangeBucket { request, name, change })).await;
    assert!(matches!(refused, Response::RootRefused(RootRefusal::KmsTooEarly(_))), "{refused:?}");
    cluster.until_all_have_format(2).await;

    drop(gateway);
    cluster.until("the gateway has left", || secret.versions().all_support(3)).await;
    assert!(matches!(rewrap().await, WriteOutcome::Deleted { .. }));
    cluster.until_all_have_format(3).await;
}
