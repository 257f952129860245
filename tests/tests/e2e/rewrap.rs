//! After a rotation of the key ring and a rewrap, the old key can be removed and every object stays readable. The
//! cluster is the golden directory of format 2, so an earlier release has encrypted some of the objects, a shard was
//! split and a migration is under way.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use holdfast_tests::client::raw::{Call, Raw, Reply};
use holdfast_tests::client::xml;
use holdfast_tests::cluster::{Cluster, Options, READY_WITHIN};
use holdfast_tests::failure::Failure;
use http::Method;
use serde_json::{Value, json};

const OLD: &str = "golden:AwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwM=";
const NEW: &str = "next:AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=";
const KEYS: &str = "HOLDFAST_ENCRYPTION_KEYS";
const SSE: &str = "x-amz-server-side-encryption";
const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const PLAIN: &str = "golden-plain";
const LOCKED: &str = "golden-locked";

/// Starts or restarts the node with this key ring.
async fn start_with(cluster: &mut Cluster, ring: &[&str]) -> Result<Raw, Failure> {
    let node = cluster.node(0);
    node.kill();
    node.env.retain(|(name, _)| name != KEYS);
    node.env.push((KEYS.to_owned(), ring.join(",")));
    node.start()?;
    cluster.node_ready(0).await?;
    for group in cluster.status(0).await?.groups {
        cluster.leader(group.id, READY_WITHIN).await?;
    }
    Ok(Raw::new(&cluster.gateways()[0], cluster.keys().clone(), Duration::from_secs(30)))
}

async fn done(s3: &mut Raw, call: Call) -> Result<Reply, Failure> {
    let what = format!("{} {}", call.method, call.path);
    let reply = s3.call(call).await?;
    assert!(reply.status.is_success(), "{what}: {} {}", reply.status, reply.text());
    Ok(reply)
}

/// Runs `holdfast encryption`, which must succeed, and returns its JSON.
async fn encryption(cluster: &Cluster, args: &[&str]) -> Result<Value, Failure> {
    let (code, printed) = cluster.holdfast(0, &[&["encryption"], args, &["--json"]].concat()).await?;
    assert_eq!(code, Some(0), "{args:?}: {printed}");
    Ok(serde_json::from_str(&printed)?)
}

fn old_key_verdict(status: &Value) -> &Value {
    let verdict = status["verdicts"].as_array().into_iter().flatten().find(|verdict| verdict["name"] == "golden");
    &verdict.unwrap_or_else(|| panic!("{status}"))["needed_because"]
}

/// Everything that a client sees of the encrypted versions.
async fn read(s3: &mut Raw, versions: &[String]) -> Result<Vec<Value>, Failure> {
    let locked = versions.iter().map(|id| Call::object(Method::GET, LOCKED, "locked").query("versionId", id));
    let earlier = ["d3/sealed", "d4/sealed-large"].map(|key| Call::object(Method::GET, PLAIN, key));
    let mut seen = Vec::new();
    for call in earlier.into_iter().chain(locked) {
        let reply = done(s3, call).await?;
        let headers = ["etag", "last-modified", "x-amz-version-id", "x-amz-object-lock-mode", SSE];
        seen.push(json!([headers.map(|name| reply.header(name)), hex::encode(&reply.body)]));
    }
    Ok(seen)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_old_ring_key_can_be_removed_after_a_rewrap() -> Result<(), Failure> {
    let mut cluster = Cluster::lay_out(Options { nodes: 1, shards: 2, ..Options::default() })?;
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden/2/data.tar.gz");
    assert!(Command::new("tar").arg("-xzf").arg(archive).current_dir(cluster.dir()).status()?.success());
    let mut s3 = start_with(&mut cluster, &[OLD]).await?;
    let put = |bucket: &str, key: &str, text: &'static str| Call::object(Method::PUT, bucket, key).body(text);
    let mut versions = Vec::new();
    for (text, method) in [("first", "AES256"), ("second", "aws:kms")] {
        let call = put(LOCKED, "locked", text).header(SSE, method).header("x-amz-object-lock-mode", "COMPLIANCE");
        let reply = done(&mut s3, call.header("x-amz-object-lock-retain-until-date", "2040-01-01T00:00:00Z")).await?;
        versions.extend(reply.header("x-amz-version-id").map(str::to_owned));
    }
    done(&mut s3, put(PLAIN, "named", "named").header(SSE, "aws:kms").header(KEY_ID, "golden")).await?;
    done(&mut s3, put(PLAIN, "deleted", "deleted").header(SSE, "AES256")).await?;
    done(&mut s3, Call::object(Method::DELETE, PLAIN, "deleted")).await?;
    let create = Call::object(Method::POST, PLAIN, "upload").query("uploads", "").header(SSE, "AES256");
    let upload = xml::text(&done(&mut s3, create).await?.text(), "UploadId").unwrap_or_default();
    let part = done(&mut s3, put(PLAIN, "upload", "upload").query("partNumber", 1).query("uploadId", &upload)).await?;
    let before = read(&mut s3, &versions).await?;

    // Without the old key, every object is named and none is damaged.
    start_with(&mut cluster, &[NEW]).await?;
    let (code, printed) = cluster.holdfast(0, &["encryption", "rewrap", PLAIN]).await?;
    assert!(code == Some(1) && printed.contains("\"d3/sealed\"") && printed.contains("5 objects cannot"), "{printed}");

    start_with(&mut cluster, &[NEW, OLD]).await?;
    assert_eq!(encryption(&cluster, &["rewrap", "--all", "--dry-run"]).await?["rewrapped"], 6);
    for (from, to, wrong) in [("goldn", "next", "`from`"), ("golden", "nxt", "`to`")] {
        let (code, printed) = cluster.holdfast(0, &["encryption", "rewrap", PLAIN, "--from", from, "--to", to]).await?;
        assert!(code != Some(0) && printed.contains(&format!("{wrong} is not a usable key")), "{printed}");
    }
    let report = encryption(&cluster, &["rewrap", PLAIN, "--from", "golden", "--to", "next"]).await?;
    assert_eq!(report["rewrapped"], 5, "{report}");
    assert_eq!(old_key_verdict(&report["status"]), "stored objects use it", "another bucket has it: {report}");
    assert_eq!(encryption(&cluster, &["rewrap", "--all"]).await?["rewrapped"], 2);
    let status = encryption(&cluster, &["status", "--wait"]).await?;
    assert!(old_key_verdict(&status).is_null(), "{status}");

    let mut s3 = start_with(&mut cluster, &[NEW]).await?;
    assert_eq!(read(&mut s3, &versions).await?, before);
    let (code, printed) = cluster.holdfast(0, &["undelete", PLAIN, "deleted"]).await?;
    assert_eq!(code, Some(0), "{printed}");
    let part = format!("<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>", part.header("etag").unwrap_or(""));
    let parts = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
    done(&mut s3, Call::object(Method::POST, PLAIN, "upload").query("uploadId", &upload).body(parts)).await?;
    for key in ["named", "deleted", "upload"] {
        let reply = done(&mut s3, Call::object(Method::GET, PLAIN, key)).await?;
        assert_eq!((reply.text().as_str(), reply.header(KEY_ID)), (key, (key == "named").then_some("next")));
    }
    Ok(())
}
