//! What a directory holds from format 2 on: a split shard, a remote bucket and a migration under way. The remote store
//! is a second Holdfast, whose directory is kept as `remote.tar.gz`.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::Cluster;
use holdfast_tests::failure::Failure;
use holdfast_tests::wait;
use http::Method;

use super::{BUCKETS, Test, body, client, done, node, start, unpack};
use crate::migrate::front::Front;
use crate::remote::{add, must, works};

pub const REMOTE: &str = "golden-remote";
pub const MIGRATING: &str = "golden-migrating";
/// The stored endpoint of the remote. Nothing can listen there, so a node that opens the directory reaches no stranger.
pub const NOWHERE: &str = "http://127.0.0.1:0";
/// Larger than what the index holds inline.
const LARGE: usize = 70_000;

fn put(bucket: &str, key: &str, seed: u8, len: usize) -> Call {
    Call::object(Method::PUT, bucket, key).body(body(seed, len))
}

/// Splits shard 1, with large objects, versions and locked versions written before and after.
pub async fn split(cluster: &Cluster) -> Test {
    let mut s3 = client(cluster);
    let [plain, versions, locked] = BUCKETS;
    let mut write = async |round: u8| -> Test {
        for directory in 0..8 {
            let (key, seed) = (format!("s{directory}/large"), 50 + 10 * round + directory);
            done(&mut s3, put(plain, &format!("{key}-{round}"), seed, LARGE)).await?;
            done(&mut s3, put(versions, &key, seed, LARGE + 1)).await?;
            done(&mut s3, put(locked, &key, seed, 100).header("x-amz-object-lock-legal-hold", "ON")).await?;
        }
        Ok(())
    };
    write(0).await?;
    let (code, said) = cluster.holdfast(0, &["cluster", "split", "1"]).await?;
    must(code == Some(0), said)?;
    write(1).await
}

/// Creates the remote bucket and starts the migration, whose background copy the returned front holds up.
pub async fn begin_migration(cluster: &mut Cluster, remote: &Cluster) -> Result<Front, Failure> {
    let (mut ours, mut theirs) = (client(cluster), client(remote));
    let front = Front::before(&remote.endpoint(0)).await?;
    add(cluster, &front.endpoint, remote.keys()).await?;
    works(cluster, &["bucket", "create", REMOTE, "--on", "old"], "").await?;
    done(&mut ours, put(REMOTE, "r/small", 80, 100)).await?;

    done(&mut theirs, Call::bucket(Method::PUT, MIGRATING)).await?;
    for (seed, key) in (90..).zip(["a/pending", "b/copied", "c/replaced", "d/deleted"]) {
        done(&mut theirs, put(MIGRATING, key, seed, LARGE)).await?;
    }
    works(cluster, &["migrate", MIGRATING, "--from", "old", "--no-wait"], "").await?;
    let copying = async || match works(cluster, &["migrate", "status", MIGRATING], "").await {
        Ok(report) if report["stage"] == "copying" => Ok(()),
        other => Err(format!("{other:?}")),
    };
    wait::until("the migration to copy", Duration::from_secs(60), copying).await?;
    // Tagging an object copies it first.
    let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
    done(&mut ours, Call::object(Method::PUT, MIGRATING, "b/copied").query("tagging", "").body(tags)).await?;
    done(&mut ours, put(MIGRATING, "c/replaced", 95, 100)).await?;
    done(&mut ours, put(MIGRATING, "e/new", 96, LARGE)).await?;
    done(&mut ours, Call::object(Method::DELETE, MIGRATING, "d/deleted")).await?;
    Ok(front)
}

/// Points the remote `name` at [`NOWHERE`]. Unlike `remote add`, a provision file does not test the endpoint.
pub async fn disconnect(cluster: &mut Cluster, name: &str, remote: &Cluster) -> Test {
    let (file, keys) = (cluster.dir().join("provision.toml"), remote.keys());
    std::fs::write(cluster.dir().join("old.secret"), &keys.secret)?;
    let text = format!(
        "[[remotes]]\nname = \"{name}\"\nendpoint = \"{NOWHERE}\"\naccess_key = \"{}\"\nsecret_key_file = \"old.secret\"\n",
        keys.access
    );
    std::fs::write(&file, text)?;
    works(cluster, &["provision", &file.display().to_string()], "").await.map(drop)
}

/// Checks that an unpacked directory has format 2 and large objects on both sides of the split.
pub fn check_files(cluster: &mut Cluster) -> Test {
    let node = cluster.node(0);
    let format: u32 = std::fs::read_to_string(node.data.join("format"))?.trim().parse().unwrap_or_default();
    must(format >= 2, format!("format {format}"))?;
    let blobs = |shard: &str| -> BTreeSet<_> {
        let files = node.files().into_iter().filter(|(path, _)| path.starts_with(node.data.join("blobs").join(shard)));
        files.filter_map(|(path, _)| path.file_name().map(ToOwned::to_owned)).collect()
    };
    let (parent, child) = (blobs("1"), blobs("3"));
    let counts =
        [parent.difference(&child).count(), parent.intersection(&child).count(), child.difference(&parent).count()];
    must(!counts.contains(&0), format!("blobs of the parent, of both and of the child: {counts:?}"))
}

/// Checks the stored split, remote and migration, then starts the remote store from `golden` and connects the node to
/// it.
pub async fn reconnect(cluster: &mut Cluster, golden: &Path) -> Result<Cluster, Failure> {
    must(cluster.status(0).await?.groups.len() == 4, "root and three shards")?;
    let remotes = works(cluster, &["remote", "list"], "").await?;
    must(remotes[0]["endpoint"] == NOWHERE, remotes.to_string())?;
    must(remotes[0]["buckets"] == serde_json::json!([MIGRATING, REMOTE]), remotes.to_string())?;
    // It tries to connect only after it has decrypted the stored key.
    let (_, check) = cluster.holdfast(0, &["remote", "check", "old"]).await?;
    must(check.contains("cannot connect"), check)?;
    let report = works(cluster, &["migrate", "status", MIGRATING], "").await?;
    must(report["stage"] == "copying" && report["keys"] == 0, report.to_string())?;

    let mut remote = node().await?;
    unpack(&golden.join("remote.tar.gz"), &remote)?;
    start(&mut remote).await?;
    add(cluster, &remote.endpoint(0), remote.keys()).await?;
    let mut s3 = client(cluster);
    let reached = async || done(&mut s3, Call::bucket(Method::GET, REMOTE)).await.map_err(|error| error.to_string());
    wait::until("the gateway to use the new endpoint", Duration::from_secs(30), reached).await?;
    Ok(remote)
}
