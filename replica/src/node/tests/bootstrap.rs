//! Empty nodes must not create a second cluster, and a second cluster must not stop the first.

use super::volumes::Volume;
use super::*;
use crate::node::Bootstrap;

/// A cluster of `founders`, which are its `peers`, and `added` more nodes. Every node holds every group.
async fn grown(founders: usize, added: usize) -> Cluster {
    let count = founders + added;
    let mut cluster = Cluster::start(founders, NodeConfig { replicas: count as u8, ..NodeConfig::default() }).await;
    for _ in 0..added {
        cluster.add_outside_peers().await;
    }
    cluster.whole_again(count).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn wiped_founders_join_the_cluster_that_has_outgrown_them() {
    for (founders, added) in [(1, 2), (2, 3)] {
        let mut cluster = grown(founders, added).await;
        let (id, bucket) = (cluster.cluster_of(0), cluster.create_bucket("photos").await.id);
        cluster.put(bucket, "a/b", b"one").await;
        (0..founders).for_each(|at| drop(cluster.mount(at, Volume::empty())));
        for at in 0..founders {
            cluster.start_node(at).await;
        }
        cluster.wait_ready().await;
        assert!((0..founders).all(|at| cluster.cluster_of(at) == id), "a second cluster was bootstrapped");
        cluster.whole_again(founders + added).await;
        assert_eq!(cluster.read(0, bucket, "a/b").await.as_deref(), Some(&b"one"[..]));
    }
}

/// Members of an older release call but send no invitation.
#[tokio::test(start_paused = true)]
async fn one_authenticated_call_to_any_peer_prevents_a_bootstrap() {
    use holdfast_wire::handshake::{ClusterSecret, PeerIdentity, connect};
    for (called, secret, bootstraps) in [(0, "", false), (1, "", false), (0, "wrong", true)] {
        let mut cluster = Cluster::prepare(2, NodeConfig::default());
        cluster.start_node(0).await;
        cluster.start_node(1).await;
        sleep(Duration::from_millis(2500)).await;
        let mut stream = cluster.net.host("member").connect(&format!("{}:1", name(called))).await.unwrap();
        let own = PeerIdentity { cluster: Some(holdfast_wire::id::ClusterId(7)), node: None };
        let _ = connect(&mut *stream, &ClusterSecret::new(secret), &OsRandom, own).await;
        drop(stream);
        sleep(Duration::from_secs(10)).await;
        assert_eq!([0, 1].map(|at| cluster.cluster_of(at).is_some()), [bootstraps; 2], "{}", cluster.reason(0));
        assert!(bootstraps || cluster.reason(0).contains("existing cluster"), "{}", cluster.reason(0));
    }
}

#[tokio::test(start_paused = true)]
async fn with_bootstrap_never_a_wiped_founder_waits_until_members_return() {
    let mut cluster = grown(1, 2).await;
    let id = cluster.cluster_of(0);
    assert_eq!([0, 1].map(|at| cluster.host(at).reporter().heartbeat().may_bootstrap), [true, false]);
    cluster.stop_node(1).await;
    cluster.stop_node(2).await;
    cluster.mount(0, Volume::empty());
    cluster.config.bootstrap = Bootstrap::Never;
    cluster.start_node(0).await;
    sleep(Duration::from_secs(10)).await;
    assert!(cluster.reason(0).contains("`bootstrap = never`"), "{}", cluster.reason(0));
    cluster.start_node(1).await;
    cluster.start_node(2).await;
    cluster.whole_again(3).await;
    assert_eq!(cluster.cluster_of(0), id);
    assert!(!cluster.host(0).reporter().heartbeat().may_bootstrap);
}

#[tokio::test(start_paused = true)]
async fn members_keep_running_beside_a_second_cluster() {
    let mut cluster = grown(1, 2).await;
    let bucket = cluster.create_bucket("photos").await.id;
    cluster.put(bucket, "a/b", b"one").await;
    cluster.stop_node(1).await;
    cluster.stop_node(2).await;
    // With every member down and `bootstrap = auto`, an empty founder cannot know.
    cluster.mount(0, Volume::empty());
    cluster.start_node(0).await;
    cluster.wait_ready().await;

    let alone = cluster.starting(1).await.err().expect("no member of its own cluster answers").to_string();
    assert!(alone.contains("Keep this data directory") && !alone.contains("empty"), "{alone}");
    cluster.net.kill(&name(1));

    let (first, second) = (cluster.starting(1), cluster.starting(2));
    let (first, second) = tokio::join!(first, async {
        sleep(Duration::from_secs(20)).await;
        second.await
    });
    (cluster.nodes[1], cluster.nodes[2]) = (Some(first.unwrap()), Some(second.unwrap()));
    sleep(Duration::from_secs(15)).await;
    assert!(cluster.running().all(|node| node.inner.failed.borrow().is_none()));
    cluster.kill(0);
    assert_eq!(cluster.read(1, bucket, "a/b").await.as_deref(), Some(&b"one"[..]));
}

#[tokio::test(start_paused = true)]
async fn a_node_without_root_finds_the_cluster_while_its_peers_are_down() {
    let mut cluster = grown(1, 2).await;
    cluster.add_outside_peers().await;
    cluster.wait_ready().await;
    assert!(cluster.host(3).group(GroupId::ROOT).is_err());
    cluster.kill(0);
    cluster.kill(3);
    cluster.start_node(3).await;
    cluster.wait_ready().await;
}
