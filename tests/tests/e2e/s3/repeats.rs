//! A request that is sent again with the same `amz-sdk-invocation-id`, through another gateway, is applied once.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_tests::client::raw::{Call, Raw, Reply, Signing};
use holdfast_tests::client::{checked, xml};
use holdfast_tests::cluster::{CHANGE_WITHIN, Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::{body, wait};
use http::Method;

use super::Test;

const BUCKET: &str = "repeats";
const INVOCATION: &str = "amz-sdk-invocation-id";
const SOURCE_VERSION: &str = "x-amz-copy-source-version-id";
const LARGE: usize = 300_000;

/// A client that sends each request through the next gateway.
struct Client {
    gateways: Vec<Raw>,
    sent: usize,
}

impl Client {
    /// Also creates a versioned bucket.
    async fn new(cluster: &Cluster) -> Result<Self, Failure> {
        let raw = |gateway| Raw::new(gateway, cluster.keys().clone(), Duration::from_secs(30));
        let mut client = Self { gateways: cluster.gateways().into_iter().map(raw).collect(), sent: 0 };
        client.done(Call::bucket(Method::PUT, BUCKET)).await?;
        let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        client.done(checked::document(Method::PUT, BUCKET, "versioning", enabled.to_owned())).await?;
        Ok(client)
    }

    async fn send(&mut self, call: Call) -> Result<Reply, Failure> {
        self.sent += 1;
        let at = self.sent % self.gateways.len();
        Ok(self.gateways[at].call(call).await?)
    }

    async fn done(&mut self, call: Call) -> Result<Reply, Failure> {
        let path = call.path.clone();
        let reply = self.send(call).await?;
        assert!(reply.status.is_success(), "{path}: {} {}", reply.status, reply.text());
        Ok(reply)
    }

    /// Sends `call`, then `between`, then `call` again, and expects the first response.
    async fn around(&mut self, call: Call, between: Option<Call>) -> Result<Reply, Failure> {
        let call = call.header(INVOCATION, self.sent);
        let first = self.done(call.clone()).await?;
        if let Some(between) = between {
            self.done(between).await?;
        }
        let again = self.done(call.clone()).await?;
        for name in ["etag", "x-amz-version-id", "x-amz-delete-marker", "x-holdfast-seq"] {
            assert_eq!(first.header(name), again.header(name), "{name} of {}", call.path);
        }
        for name in ["ETag", "LastModified", "UploadId", "DeleteMarkerVersionId"] {
            assert_eq!(xml::texts(&first.text(), name), xml::texts(&again.text(), name), "{name} of {}", call.path);
        }
        if let Some(version) = again.header(SOURCE_VERSION) {
            assert_eq!(first.header(SOURCE_VERSION), Some(version), "the source of {}", call.path);
        }
        Ok(first)
    }

    async fn twice(&mut self, call: Call) -> Result<Reply, Failure> {
        self.around(call, None).await
    }

    /// The number of versions and delete markers under `prefix`.
    async fn versions(&mut self, prefix: &str) -> Result<usize, Failure> {
        let listed = self.done(Call::bucket(Method::GET, BUCKET).query("versions", "").query("prefix", prefix)).await?;
        Ok(xml::texts(&listed.text(), "VersionId").len())
    }
}

fn object(method: Method, key: &str) -> Call {
    Call::object(method, BUCKET, key)
}

fn put(key: &str) -> Call {
    object(Method::PUT, key)
}

fn copy(from: &str, to: &str) -> Call {
    put(to).header("x-amz-copy-source", format!("/{BUCKET}/{from}"))
}

fn tag(key: &str, value: &str) -> Call {
    let tags = format!("<Tagging><TagSet><Tag><Key>k</Key><Value>{value}</Value></Tag></TagSet></Tagging>");
    Call { path: put(key).path, ..checked::document(Method::PUT, BUCKET, "tagging", tags) }
}

fn with_customer_key(call: Call) -> Call {
    call.header("x-amz-server-side-encryption-customer-algorithm", "AES256")
        .header("x-amz-server-side-encryption-customer-key", STANDARD.encode([9; 32]))
        .header("x-amz-server-side-encryption-customer-key-md5", "SCY5xzBvyA28HDOoR/qKFA==")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_write_is_applied_once_and_only_its_own_repeat_gets_its_outcome() {
    on_cluster(Options { shards: 2, ..Options::default() }, async |cluster| -> Test {
        let mut client = Client::new(cluster).await?;
        objects(&mut client).await?;
        copies(&mut client).await?;
        uploads(&mut client).await?;
        other_requests(&mut client).await?;
        other_callers(&mut client).await
    })
    .await;
}

async fn objects(client: &mut Client) -> Test {
    client.around(put("a/plain").body("first"), Some(put("a/plain").body("second"))).await?;
    assert_eq!(client.done(object(Method::GET, "a/plain")).await?.text(), "second");
    let created = client.twice(put("a/once").header("if-none-match", "*").body("x")).await?;
    client.twice(put("a/once").header("if-match", created.header("etag").unwrap_or_default()).body("y")).await?;
    client.around(tag("a/once", "first"), Some(tag("a/once", "second"))).await?;
    client.around(object(Method::DELETE, "a/plain").query("tagging", ""), Some(tag("a/plain", "second"))).await?;
    for key in ["a/once", "a/plain"] {
        assert!(client.done(object(Method::GET, key).query("tagging", "")).await?.text().contains("second"));
    }
    client.twice(object(Method::DELETE, "a/plain")).await?;
    let rename = put("a/new").query("renameObject", "").header("x-amz-rename-source", format!("/{BUCKET}/a/once"));
    client.twice(rename).await?;
    assert_eq!(client.versions("a/").await?, 7);

    let keys: String = (0..8).map(|number| format!("<Object><Key>many{number}/k</Key></Object>")).collect();
    client.twice(checked::document(Method::POST, BUCKET, "delete", format!("<Delete>{keys}</Delete>"))).await?;
    assert_eq!(client.versions("many").await?, 8);
    Ok(())
}

/// Eight directories include one in each shard, so some copies move data and some do not.
async fn copies(client: &mut Client) -> Test {
    for number in 0..8 {
        let target = format!("copy{number}/k");
        client.done(put("copy0/source").body("source")).await?;
        let between = if number % 2 == 0 { put("copy0/source") } else { object(Method::DELETE, "copy0/source") };
        let first = client.around(copy("copy0/source", &target).header("if-none-match", "*"), Some(between)).await?;
        assert!(first.header(SOURCE_VERSION).is_some());
        assert_eq!(client.done(object(Method::GET, &target)).await?.text(), "source");
        assert_eq!(client.versions(&target).await?, 1);
    }
    // After the first attempt, this copy changes nothing and would be invalid.
    client.twice(copy("copy1/k", "copy1/k").header("x-amz-storage-class", "STANDARD_IA")).await?;
    assert_eq!(client.send(copy("missing", "copy1/k").header(INVOCATION, "new")).await?.status, 404);
    assert_eq!(client.versions("copy1/k").await?, 2);
    Ok(())
}

async fn uploads(client: &mut Client) -> Test {
    let create = || object(Method::POST, "parts/k").query("uploads", "");
    let id = |created: Reply| xml::text(&created.text(), "UploadId").unwrap_or_default();
    let (aborted, upload) = (id(client.twice(create()).await?), id(client.twice(create()).await?));
    client.twice(object(Method::DELETE, "parts/k").query("uploadId", aborted)).await?;
    let open = client.done(Call::bucket(Method::GET, BUCKET).query("uploads", "")).await?;
    assert_eq!(xml::texts(&open.text(), "UploadId"), [upload.as_str()]);

    let part = |call: Call| call.query("uploadId", &upload).query("partNumber", 1);
    client.around(part(copy("copy2/k", "parts/k")), Some(object(Method::DELETE, "copy2/k"))).await?;
    client.around(part(put("parts/k")).body("first"), Some(part(put("parts/k")).body("second"))).await?;
    let parts = client.done(object(Method::GET, "parts/k").query("uploadId", &upload)).await?;
    let etag = xml::escape(&xml::text(&parts.text(), "ETag").unwrap_or_default());
    let parts = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    );
    client.twice(object(Method::POST, "parts/k").query("uploadId", &upload).body(parts)).await?;
    assert_eq!(client.done(object(Method::GET, "parts/k")).await?.text(), "second");
    assert_eq!(client.versions("parts/").await?, 1);
    Ok(())
}

async fn other_requests(client: &mut Client) -> Test {
    let unsigned = |text: &'static str| Call { sign_body: false, ..put("other/k").body(text) };
    let writes = [
        unsigned("a"),
        unsigned("b"),
        unsigned("b").header("x-amz-meta-a", "1"),
        unsigned("b").header("content-type", "text/plain"),
        Call { path: put("other/j").path, ..unsigned("b") },
        object(Method::DELETE, "other/j"),
    ];
    for (before, write) in writes.into_iter().enumerate() {
        client.done(write.header(INVOCATION, "same")).await?;
        assert_eq!(client.versions("other/").await?, before + 1);
    }
    assert_eq!(client.send(unsigned("b").header("if-none-match", "*").header(INVOCATION, "same")).await?.status, 412);
    for value in ["one", "two"] {
        client.done(tag("other/k", value).header(INVOCATION, "same")).await?;
        assert!(client.done(object(Method::GET, "other/k").query("tagging", "")).await?.text().contains(value));
    }
    Ok(())
}

async fn other_callers(client: &mut Client) -> Test {
    let policy = serde_json::json!({ "Version": "2012-10-17", "Statement": [
        { "Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": format!("arn:aws:s3:::{BUCKET}/*") },
    ] });
    client.done(Call::bucket(Method::DELETE, BUCKET).query("publicAccessBlock", "")).await?;
    client.done(checked::document(Method::PUT, BUCKET, "policy", policy.to_string())).await?;
    let root = put("callers/k").header(INVOCATION, "same").body("x");
    let anonymous = Call { signing: Signing::Anonymous, ..root.clone() };
    client.done(root).await?;
    let mut until_status = async |before: Option<Call>, status: u16| -> Test {
        if let Some(before) = before {
            client.done(before).await?;
        }
        wait::until("the policy is in force", CHANGE_WITHIN, async || {
            let reply = client.send(anonymous.clone()).await.map_err(|error| error.to_string())?;
            if reply.status == status { Ok(()) } else { Err(reply.text()) }
        })
        .await?;
        Ok(())
    };
    until_status(None, 200).await?;
    until_status(Some(Call::bucket(Method::DELETE, BUCKET).query("policy", "")), 403).await?;
    assert_eq!(client.versions("callers/").await?, 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_upload_keeps_the_first_blob_and_frees_the_second() {
    let ring = format!("now:{}", STANDARD.encode([7; 32]));
    let env =
        [("HOLDFAST_CUSTOMER_KEYS_OVER", "any"), ("HOLDFAST_ENCRYPTION_KEYS", &ring), ("HOLDFAST_ERASURE_DELAY", "0")];
    let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    on_cluster(Options { shards: 1, env, ..Options::default() }, async |cluster| -> Test {
        let mut client = Client::new(cluster).await?;
        let (code, said) = cluster.holdfast(0, &["cluster", "erasure", "on", "--yes"]).await?;
        assert_eq!(code, Some(0), "{said}");
        cluster.settled(Some("2+1"), CHANGE_WITHIN).await?;
        let content = body::make(1, LARGE);
        let large = |call: Call| call.header("x-holdfast-ack", "all").body(content.clone());
        client.twice(large(put("plain"))).await?;
        client.twice(large(put("managed").header("x-amz-server-side-encryption", "AES256"))).await?;
        client.twice(large(with_customer_key(put("customer")))).await?;
        wait::until("only the first blobs are left", CHANGE_WITHIN, async || {
            let counts = [0, 1, 2].map(|at| cluster.blobs(at).len());
            if counts == [3; 3] { Ok(()) } else { Err(format!("{counts:?}")) }
        })
        .await?;
        let get = |key| object(Method::GET, key);
        for call in [get("plain"), get("managed"), with_customer_key(get("customer"))] {
            assert!(client.done(call).await?.body == content);
        }
        assert_eq!(client.versions("").await?, 3);
        Ok(())
    })
    .await;
}

/// Lets everybody delete exactly these of the keys `a`, `b` and `c`, and waits until that is in force.
async fn allow_deletes(client: &mut Client, keys: &[&str], probe: &str) -> Test {
    let arns: Vec<String> = keys.iter().chain([&probe]).map(|key| format!("arn:aws:s3:::{BUCKET}/{key}")).collect();
    let statement =
        serde_json::json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:DeleteObject", "Resource": arns });
    let policy = serde_json::json!({ "Version": "2012-10-17", "Statement": [statement] });
    client.done(checked::document(Method::PUT, BUCKET, "policy", policy.to_string())).await?;

    let delete = Call { signing: Signing::Anonymous, ..object(Method::DELETE, probe) };
    let is_allowed = async || {
        let reply = client.send(delete.clone()).await.map_err(|error| error.to_string())?;
        if reply.status.is_success() { Ok(()) } else { Err(reply.text()) }
    };
    Ok(wait::until("the policy is in force", CHANGE_WITHIN, is_allowed).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_with_other_permissions_deletes_each_key_once() {
    on_cluster(Options { nodes: 1, shards: 1, ..Options::default() }, async |cluster| -> Test {
        let mut client = Client::new(cluster).await?;
        client.done(Call::bucket(Method::DELETE, BUCKET).query("publicAccessBlock", "")).await?;
        let objects = ["a", "b", "c"].map(|key| format!("<Object><Key>{key}</Key></Object>")).concat();
        let delete = checked::document(Method::POST, BUCKET, "delete", format!("<Delete>{objects}</Delete>"));
        let delete = Call { signing: Signing::Anonymous, ..delete.header(INVOCATION, "same") };

        let mut markers = Vec::new();
        for (keys, probe) in [(&["a", "b"][..], "probe1"), (&["b", "c"], "probe2"), (&["a", "b", "c"], "probe3")] {
            allow_deletes(&mut client, keys, probe).await?;
            let reply = client.done(delete.clone()).await?.text();
            markers.push(xml::texts(&reply, "DeleteMarkerVersionId"));
        }

        assert_eq!(markers[2].len(), 3);
        assert_eq!(markers[0], markers[2][..2]);
        assert_eq!(markers[1], markers[2][1..]);
        for key in ["a", "b", "c"] {
            assert_eq!(client.versions(key).await?, 1, "{key}");
        }
        Ok(())
    })
    .await;
}
