//! Uploads are stored as fragments at once, and fall back to copies if a voter fails in the middle of one.

use std::io;

use bytes::Bytes;
use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::{CHANGE_WITHIN, Cluster, Options};
use holdfast_tests::failure::{Failure, on_cluster};
use holdfast_tests::{body, fault, wait};
use http::Method;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::load::{KnownObjects, client, put};
use super::{Test, run};

/// So much of an interrupted upload is sent before the fault. The gateway cannot resend that much.
const SENT_FIRST: usize = 5 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_put_stores_fragments_and_hides_a_voter_that_fails_during_it() {
    // With the default delay, background coding begins only after a minute.
    on_cluster(Options { shards: 1, ..Options::default() }, async |cluster| -> Test {
        let objects = KnownObjects::create(&mut client(cluster, 0)).await?;
        run(cluster, "cluster erasure on --yes").await?;
        let victim = if cluster.leader(1, CHANGE_WITHIN).await? == 1 { 2 } else { 1 };
        let (paused, killed) = (body::make(100, 6 << 20), body::make(101, (6 << 20) + 1));

        until_put_as_fragments(cluster, &objects, 0).await?;
        interrupt(cluster, (0, victim), "paused", &paused, |cluster| cluster.node(victim).pause()).await?;
        cluster.node(victim).resume()?;
        until_put_as_fragments(cluster, &objects, 3 - victim).await?;
        let kill = |cluster: &mut Cluster| {
            cluster.node(victim).kill();
            Ok(())
        };
        interrupt(cluster, (3 - victim, victim), "killed", &killed, kill).await?;

        cluster.node(victim).start()?;
        cluster.node_ready(victim).await?;
        let repaired = || async {
            let lens: Vec<u64> = cluster.blobs(victim).iter().map(|blob| blob.len).collect();
            let has_both = [&paused, &killed].iter().all(|content| lens.contains(&(content.len() as u64)));
            if has_both { Ok(()) } else { Err(format!("{lens:?}")) }
        };
        wait::until("the voter to fetch both blobs", CHANGE_WITHIN, repaired).await?;
        cluster.node(0).kill();
        let files = cluster.blobs(0).len() as u64;
        cluster.node(0).wipe()?;
        fault::counted("disk-loss", "a disk wiped after two fallbacks", files, "files")?;

        let mut raw = client(cluster, victim);
        for (key, content) in [("paused", paused), ("killed", killed)] {
            let reply = raw.call(Call { method: Method::GET, ..put(key) }).await?;
            assert!(reply.status.is_success() && reply.body == content, "{key}: {}", reply.status);
        }
        objects.read_all(&mut raw).await
    })
    .await;
}

/// Uploads through node `at` until every node has a fragment at the moment of the response. The first uploads may come
/// before the shard has seats. Each blob is recognized by its length.
async fn until_put_as_fragments(cluster: &Cluster, objects: &KnownObjects, at: usize) -> Test {
    let (mut raw, mut len) = (client(cluster, at), 70_000 + 10_000 * at);
    let probe = async || {
        len += 1;
        if let Err(failure) = objects.add(&mut raw, put(&format!("direct-{len}")), len).await {
            return Ok(Err(failure));
        }
        let has_fragment = |node| cluster.blobs(node).iter().any(|blob| blob.len == len as u64 && blob.is_fragment);
        match [0, 1, 2].map(has_fragment) {
            [true, true, true] => Ok(Ok(())),
            fragments => Err(format!("these nodes have fragments: {fragments:?}")),
        }
    };
    wait::until("a PUT that stores fragments", CHANGE_WITHIN, probe).await?
}

/// Sends a PUT through node `at`, and calls `fail` while `victim` is writing its fragment. The PUT must succeed, and
/// leave copies on the other two nodes.
async fn interrupt(
    cluster: &mut Cluster,
    (at, victim): (usize, usize),
    key: &str,
    content: &Bytes,
    fail: impl FnOnce(&mut Cluster) -> io::Result<()>,
) -> Test {
    let head = client(cluster, at).head(put(key), content.len() as u64);
    let mut stream = TcpStream::connect(cluster.gateways()[at].clone()).await?;
    stream.write_all(head.as_bytes()).await?;
    stream.write_all(&content[..SENT_FIRST]).await?;
    let staging = cluster.node(victim).data.join("blobs/staging");
    let is_writing = || async {
        let mut files = std::fs::read_dir(&staging).into_iter().flatten().flatten();
        let found = files.any(|file| file.metadata().is_ok_and(|metadata| metadata.len() >= 1 << 20));
        if found { Ok(()) } else { Err("it has no large staged file".to_owned()) }
    };
    wait::until("the voter to write its fragment", CHANGE_WITHIN, is_writing).await?;
    fail(cluster)?;

    let mut status = [0; 12];
    let rest = async {
        stream.write_all(&content[SENT_FIRST..]).await?;
        stream.read_exact(&mut status).await
    };
    timeout(CHANGE_WITHIN, rest).await.map_err(|_| Failure::new(format!("{key}: the PUT got no response")))??;
    assert_eq!(String::from_utf8_lossy(&status), "HTTP/1.1 200", "{key}");
    assert!(cluster.metric(at, "holdfast_blob_fragment_fallbacks_total").await? >= Some(1.0), "{key}: no fallback");
    for node in (0..3).filter(|node| *node != victim) {
        let has_copy = cluster.blobs(node).iter().any(|blob| blob.len == content.len() as u64 && !blob.is_fragment);
        assert!(has_copy, "{key}: node {node} has no copy");
    }
    Ok(())
}
