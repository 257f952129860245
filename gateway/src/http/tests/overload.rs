//! Writes to a real node whose heartbeats report a long backlog.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use holdfast_cluster::admission::{UploadPart, Writer, with_writer};
use holdfast_gateway_protocol::checksum;
use holdfast_test_node::TestNode;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::identity::{AccessKey, IdentityChange, User};
use holdfast_wire::migration::{MigrationOrigin, MigrationStage};
use holdfast_wire::object::ChecksumAlgorithm;
use holdfast_wire::remote::{Remote, RemoteBucket};
use holdfast_wire::seam::OsRandom;
use tokio::time::sleep;

use super::*;
use crate::assembly::{AssembledGateway, GatewaySettings, assemble};
use crate::auth::directory::KEYS;

const INLINE: usize = 20_000;
const BLOB: usize = 100_000;

struct Cluster {
    node: TestNode,
    parts: AssembledGateway,
}

impl Cluster {
    async fn start(queue_limit: u64) -> Self {
        let node = TestNode::start().await;
        let seams = Seams::real();
        let limits = Limits { max_in_flight: 4 * queue_limit, ..Limits::default() };
        let mut settings = GatewaySettings::new(config(limits), &seams);
        settings.identities = Some(Arc::new(node.router()));
        Self { parts: assemble(settings, node.router(), seams).await.unwrap(), node }
    }

    fn address(&self) -> String {
        self.parts.server.local_addr().to_string()
    }

    fn request(&self, method: &str, key: &str, len: usize) -> Request {
        Request::new(method, &format!("/bucket/{key}"), &self.address()).body(&"x".repeat(len))
    }

    async fn begin(&self, request: Request) -> Connection {
        let mut connection = Connection::open(&self.address()).await;
        connection.write(&request.sign().bytes()).await;
        connection
    }

    async fn send(&self, request: Request) -> Response {
        self.begin(request).await.response(false).await.unwrap()
    }

    async fn until_waiting(&self, count: u64) {
        let waiting = || self.node.router().metrics().disk_waiting.load(Ordering::Relaxed);
        until(&format!("{count} writes wait"), || waiting() == count).await;
    }
}

#[tokio::test]
async fn writes_wait_for_the_disk_unless_they_finish_an_upload_and_an_abandoned_one_is_dropped() {
    let cluster = Cluster::start(8).await;
    cluster.send(cluster.request("PUT", "source", BLOB)).await;
    let id = cluster.send(cluster.request("POST", "parts?uploads=", 0)).await.element("UploadId").unwrap();
    let part = cluster.send(cluster.request("PUT", &format!("parts?partNumber=1&uploadId={id}"), BLOB)).await;
    cluster.node.report_overload(true).await;

    // A new checksum makes the copy move its data.
    let copy = cluster.request("PUT", "copy", 0).header("x-amz-copy-source", "/bucket/source");
    let copy = copy.header("x-amz-checksum-algorithm", "SHA1");
    let mut waiting = Vec::new();
    for request in [cluster.request("PUT", "inline", INLINE), cluster.request("PUT", "blob", BLOB), copy] {
        waiting.push(cluster.begin(request).await);
    }
    let abandoned = cluster.begin(cluster.request("PUT", "abandoned", BLOB)).await;
    cluster.until_waiting(4).await;
    drop(abandoned);
    cluster.until_waiting(3).await;

    let listed = format!("<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>", part.header("etag").unwrap());
    let complete = Request::new("POST", &format!("/bucket/parts?uploadId={id}"), &cluster.address());
    let complete = complete.body(&format!("<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>"));
    assert_eq!(cluster.send(complete).await.status, 200);
    assert_eq!(cluster.node.blobs(), 2);

    cluster.node.report_overload(false).await;
    for mut connection in waiting {
        assert_eq!(connection.response(false).await.unwrap().status, 200);
    }
    assert_eq!(cluster.node.keys().await, ["blob", "copy", "inline", "parts", "source"]);
}

#[tokio::test]
async fn a_full_queue_leaves_room_for_reads_and_its_refusal_reaches_a_client_that_keeps_sending() {
    let cluster = Cluster::start(1).await;
    cluster.node.put("key", "value").await;
    cluster.node.report_overload(true).await;
    let mut oldest = cluster.begin(cluster.request("PUT", "first", BLOB)).await;
    cluster.until_waiting(1).await;

    let upload = cluster.request("PUT", "second", 4 << 20).sign().bytes();
    let (beginning, rest) = upload.split_at(3 << 20);
    let mut refused = Connection::open(&cluster.address()).await;
    refused.write(beginning).await;
    until("it is refused", || cluster.parts.metrics.refusals(RefusalCause::DiskBacklog) == 1).await;
    for piece in rest.chunks(40_000) {
        sleep(Duration::from_millis(100)).await;
        refused.try_write(piece).await.unwrap();
    }

    assert_eq!(refused.response(false).await.unwrap().code(), "SlowDown");

    let document = format!("<Delete>{}</Delete>", "<Object><Key>key</Key></Object>".repeat(100));
    let checksum = checksum::encode(&checksum::of(ChecksumAlgorithm::Md5, document.as_bytes()));
    let delete = Request::new("POST", "/bucket?delete=", &cluster.address()).header("content-md5", &checksum);
    // After a refusal, the newest write takes the place of the oldest.
    let _waiting = cluster.begin(delete.body(&document)).await;
    assert_eq!(oldest.response(false).await.unwrap().code(), "SlowDown");
    cluster.until_waiting(1).await;
    assert_eq!(cluster.send(cluster.request("GET", "key", 0)).await.text(), "value");
}

#[tokio::test]
async fn waiting_prolongs_neither_a_key_nor_a_policy() {
    let cluster = Cluster::start(8).await;
    let users = ["kept", "keyless", "powerless"];
    let all = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#;
    let mut changes = vec![IdentityChange::Policy("all".to_owned(), Some(all.to_owned()))];
    for name in users {
        let user = User { enabled: true, policies: ["all".to_owned()].into() };
        let sealed = Seal::new(&ClusterSecret::new(""), KEYS).seal(&OsRandom, name.as_bytes(), SECRET_KEY.as_bytes());
        let key = AccessKey { user: name.to_owned(), sealed, enabled: true, expires_ms: None, created_ms: 0 };
        changes.push(IdentityChange::User(name.to_owned(), Some(user)));
        changes.push(IdentityChange::Key(name.to_owned(), Some(key)));
    }
    cluster.node.change_identities(changes).await;
    cluster.parts.keyring.refresh().await;

    cluster.node.report_overload(true).await;
    let mut waiting = Vec::new();
    for name in users {
        let request = Request { access_key: name.to_owned(), ..cluster.request("PUT", name, BLOB) };
        waiting.push(cluster.begin(request).await);
    }
    cluster.until_waiting(3).await;

    let powerless = IdentityChange::User("powerless".to_owned(), Some(User { enabled: true, policies: [].into() }));
    cluster.node.change_identities(vec![IdentityChange::Key("keyless".to_owned(), None), powerless]).await;
    cluster.parts.keyring.refresh().await;
    cluster.node.report_overload(false).await;

    for (mut connection, status) in waiting.into_iter().zip([200, 503, 503]) {
        assert_eq!(connection.response(false).await.unwrap().status, status);
    }
    assert_eq!(cluster.node.keys().await, ["kept"]);
}

/// A client that finds the queue full.
struct LateWriter;

impl Writer for LateWriter {
    fn tenant(&self) -> Arc<str> {
        "late".into()
    }

    fn is_retry(&self) -> bool {
        false
    }

    fn part(&self) -> Option<UploadPart> {
        None
    }

    fn queue_limit(&self) -> usize {
        0
    }

    fn begin_wait(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { true })
    }

    fn refused(&self) {}
}

#[tokio::test]
async fn a_write_to_a_migrating_bucket_is_refused_without_room_for_the_object_that_it_replaces() {
    let cluster = Cluster::start(8).await;
    let endpoint = format!("http://{}", cluster.address());
    let sealed =
        cluster.parts.remotes.seal().seal(&OsRandom, &Remote::context("old", &endpoint), SECRET_KEY.as_bytes());
    cluster.node.set_remote("old", Remote { endpoint, sealed, ..holdfast_test_node::store() }).await;
    cluster.parts.remotes.confirm().await;

    let at = RemoteBucket { remote: "old".to_owned(), bucket: "source".to_owned() };
    let origin = MigrationOrigin { stage: MigrationStage::Copying, id: 1, versioned: false, at };
    let migrating = cluster.parts.service.stores().migrating(cluster.node.bucket().await, origin);
    cluster.node.report_overload(true).await;

    let preserving = Box::pin(migrating.preserve(vec!["key".parse().unwrap()]));
    let refusal = with_writer(Some(Arc::new(LateWriter)), preserving).await.unwrap_err();
    assert!(refusal.to_string().contains("SlowDown"), "{refusal}");
}
