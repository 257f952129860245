//! A paired bucket, which a directory holds from format 3 on. It began as a standby and was promoted, so it has versions
//! of two eras. Its standby is in the remote store's directory.

use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::Failure;
use holdfast_tests::sites::SETTLES_WITHIN;
use holdfast_tests::wait;
use http::Method;
use serde_json::Value;

use super::{Test, body, client, done, second};
use crate::migrate::versioning;
use crate::remote::{must, works};

pub const PAIRED: &str = "golden-paired";
/// The name of each side's remote for the other.
const SITE: &str = "site";

fn put(key: &str, seed: u8, len: usize) -> Call {
    Call::object(Method::PUT, PAIRED, key).body(body(seed, len))
}

async fn add_remote(cluster: &mut Cluster, other: &Cluster) -> Test {
    let (endpoint, keys) = (other.endpoint(0), other.keys());
    let credentials = ["--access-key", &keys.access, "--secret-key-file", "-"];
    let command = [&["remote", "add", SITE, "--endpoint", &endpoint, "--for", PAIRED], &credentials[..]].concat();
    works(cluster, &command, &keys.secret).await.map(drop)
}

/// Waits until everything has arrived, and returns the status.
async fn drained(cluster: &mut Cluster) -> Result<Value, Failure> {
    let probe = async || match works(cluster, &["replicate", "status", PAIRED], "").await {
        Ok(all) if all[0]["complete"] == true && all[0]["backlog"] == 0 && all[0]["parked"] == 0 => Ok(all[0].clone()),
        other => Err(format!("{other:?}")),
    };
    Ok(wait::until("an empty backlog", SETTLES_WITHIN, probe).await?)
}

pub async fn begin(cluster: &mut Cluster, remote: &mut Cluster) -> Test {
    let (mut ours, mut theirs) = (client(cluster), client(remote));
    done(&mut theirs, Call::bucket(Method::PUT, PAIRED)).await?;
    done(&mut theirs, versioning(PAIRED, "Enabled")).await?;
    done(&mut theirs, put("p/both", 110, 100).header("x-amz-tagging", "a=b")).await?;
    done(&mut theirs, put("q/sealed", 111, 70_000).header("x-amz-server-side-encryption", "AES256")).await?;
    done(&mut theirs, Call::object(Method::DELETE, PAIRED, "r/deleted")).await?;
    add_remote(cluster, remote).await?;
    add_remote(remote, cluster).await?;
    let (primary, key) = (format!("{SITE}/{PAIRED}"), cluster.keys().access.clone());
    works(cluster, &["bucket", "create", PAIRED, "--standby-of", &primary, "--key", &key], "").await?;
    works(remote, &["replicate", "start", PAIRED, "--to", SITE], "").await?;
    drained(remote).await?;
    works(remote, &["replicate", "demote", PAIRED], "").await?;
    works(cluster, &["replicate", "promote", PAIRED], "").await?;
    done(&mut ours, put("p/both", 112, 70_000)).await?;
    drained(cluster).await.map(drop)
}

/// Points the remotes of both sides at an address where nothing can listen.
pub async fn disconnect(cluster: &mut Cluster, remote: &mut Cluster) -> Test {
    second::disconnect(cluster, SITE, remote).await?;
    second::disconnect(remote, SITE, cluster).await
}

/// Checks that the bucket is still the primary of its standby, which gets a new version under the same ID.
pub async fn replicate(cluster: &mut Cluster, remote: &Cluster) -> Test {
    add_remote(cluster, remote).await?;
    let written = done(&mut client(cluster), put("p/both", 113, 100)).await?;
    let status = drained(cluster).await?;
    must(status["role"] == "primary" && status["era"] == 1, status.to_string())?;
    let read = done(&mut client(remote), Call::object(Method::GET, PAIRED, "p/both")).await?;
    assert_eq!(read.header("x-amz-version-id"), written.header("x-amz-version-id"));
    must(read.body == body(113, 100), "the standby has other data")
}
