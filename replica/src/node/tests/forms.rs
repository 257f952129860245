//! A new form of stored data, while some processes do not read it yet.

use futures::StreamExt;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::placement::Placement;
use holdfast_wire::service::Service;
use holdfast_wire::transport::{Client, PeerTarget, RemoteReplica};

use super::*;
use crate::file;

#[tokio::test(start_paused = true)]
async fn nothing_is_stored_in_a_new_form_while_an_older_gateway_listens() {
    let secret = ClusterSecret::new("secret");
    let cluster = Cluster::start(3, NodeConfig { secret: secret.clone(), ..NodeConfig::default() }).await;
    let form = |at: usize| file::read(&cluster.disks[at].process(), "/data/format".as_ref()).unwrap();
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
    assert_eq!([0, 1, 2].map(form), [None, None, None]);

    drop(listening);
    cluster.until("the gateway has left", || secret.versions().older() == 0).await;
    let bucket = cluster.create_bucket("behind").await;
    assert_eq!(bucket.placement, Placement::Nested { arc: 0 });
    let all = || [0, 1, 2].map(form).iter().all(|form| form.as_deref() == Some(b"2\n"));
    cluster.until("every directory says what it needs", all).await;
    let refused = older.identify("n1:1").await.unwrap_err().to_string();
    assert!(refused.contains("upgrade by one version at a time"), "{refused}");
    cluster.put(bucket.id, "a/b", b"x").await;
    assert_eq!(cluster.get(0, bucket.id, "a/b", ReadMode::Strong).await.unwrap().as_deref(), Some(&b"x"[..]));
}
