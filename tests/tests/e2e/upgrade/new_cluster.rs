//! The format of a new cluster, and the releases that may join it.

use holdfast_tests::client::raw::Call;
use holdfast_tests::cluster::{Cluster, Options, READY_WITHIN, SECRET};
use holdfast_tests::failure::on_cluster;
use holdfast_tests::sites::Site;
use holdfast_tests::wait;
use holdfast_wire::handshake::{self, ClusterSecret, PeerIdentity, VERSION};
use holdfast_wire::seam::{Net, OsRandom, TcpNet};
use http::Method;

use super::rollout::{NEW_FORMAT, Programs, has_format, replace_nodes, stop};
use super::{finalize, three_nodes};
use crate::remote::{Test, client, done, must, one};
use crate::replication::kms::{is_encrypted, under_key, with_keys};
use crate::replication::{get, put};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_has_the_newest_format_and_accepts_its_first_sse_kms_put_with_a_node_down() {
    on_cluster(Options { nodes: 3, ..with_keys('A', &["red"]) }, async |cluster| -> Test {
        has_format(cluster, NEW_FORMAT).await?;
        let mut s3 = client(cluster);
        done(&mut s3, Call::bucket(Method::PUT, "secrets")).await?;

        stop(cluster.node(2)).await?;
        let is_down = async || match cluster.status(0).await {
            Ok(status) if status.nodes.iter().any(|node| !node.alive) => Ok(()),
            other => Err(format!("{other:?}")),
        };
        wait::until("the node to count as down", READY_WITHIN, is_down).await?;

        done(&mut s3, under_key(put("secrets", "first", "data"), "red")).await?;
        is_encrypted(&mut s3, get("secrets", "first"), "data", "aws:kms red").await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_skips_a_release_is_refused_with_advice() {
    on_cluster(one(), async |cluster| -> Test {
        let node = cluster.node(0);
        let mut connection = TcpNet.connect(&node.at(node.ports.peer)).await?;
        let secret = ClusterSecret::new(SECRET).speaking(VERSION + 2);

        let outcome = handshake::connect(&mut *connection, &secret, &OsRandom, PeerIdentity::default()).await;
        let refusal = outcome.err().map(|error| error.to_string()).unwrap_or_default();
        must(refusal.contains("upgrade by one version at a time"), format!("the handshake ended with {refusal:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make suite NAME=upgrade` runs it: it needs the previous release"]
async fn a_founder_of_the_previous_release_keeps_it_at_the_old_format() -> Test {
    let programs = Programs::find()?;
    let mut cluster = Cluster::lay_out(three_nodes())?;
    cluster.node(2).becomes(&programs.previous);
    for at in 0..cluster.len() {
        cluster.node(at).start()?;
    }
    for at in 0..cluster.len() {
        cluster.node_ready(at).await?;
    }

    let mut site = Site::of("east", cluster).await?;
    done(&mut site.client(), Call::bucket(Method::PUT, "first")).await?;
    replace_nodes(&mut site, &programs.current).await?;
    programs.can_roll_back(&site).await?;
    finalize::succeeds(&site).await
}
