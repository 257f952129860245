//! Nodes that leave groups, and what they had.

use holdfast_wire::id::NodeId;

use super::custody::{SHARD, body};
use super::volumes::Volume;
use super::*;
use crate::blob::BlobWriter;
use crate::custody::survey;
use crate::custody::wanted::RepairOutcome;

fn id(cluster: &Cluster, at: usize) -> NodeId {
    cluster.nodes[at].as_ref().expect("it runs").inner.host().expect("it knows who it is").id()
}

/// The remaining members may lack writes from during the membership change. They fetch those from the leaving node,
/// which keeps them until then.
#[tokio::test(start_paused = true)]
async fn who_leaves_keeps_its_copies_until_nobody_who_stays_lacks_them() {
    let cluster = Cluster::start(4, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    let body = Bytes::from(vec![7; 200_000]);
    let blob = cluster.put_blob(bucket, "d/k", body.clone()).await;
    let shard = cluster.shard_of(bucket, &"d/k".parse().unwrap());
    let host = |at: usize| cluster.nodes[at].as_ref().unwrap().inner.host().unwrap();
    let members: Vec<usize> = (0..4).filter(|at| host(*at).group(shard).is_ok()).collect();
    let leaver = *members.iter().find(|at| !host(**at).group(shard).unwrap().leads()).unwrap();
    let stay: Vec<usize> = (0..4).filter(|at| *at != leaver).collect();
    let request = RootRequest::DrainNode { request: RequestId(1), node: id(&cluster, leaver), drain: true };
    assert!(matches!(cluster.ask(Request::Root(request)).await, Response::Done));
    let gone = |at: usize| {
        let voters = host(at).group(shard).map(|group| group.status().voters).unwrap_or_default();
        !voters.is_empty() && !voters.contains(&id(&cluster, leaver))
    };
    cluster.until("the voters have changed", || stay.iter().all(|at| gone(*at))).await;

    for at in &stay {
        host(*at).blobs().remove(shard, blob).await.unwrap();
        host(*at).handler.custody.repair.rescan(shard);
    }
    cluster.until("it has left", || host(leaver).group(shard).is_err()).await;
    for at in stay {
        assert_eq!(cluster.get(at, bucket, "d/k", ReadMode::Eventual).await, Ok(Some(body.clone())), "node {at}");
    }
}

/// One voter still receives heartbeats from a leader that has lost the others, and forms a majority with them.
#[tokio::test(start_paused = true)]
async fn a_leader_without_a_majority_lets_the_others_elect() {
    let cluster = Cluster::start(4, NodeConfig { replicas: 4, ..NodeConfig::default() }).await;
    let leads = |at: &usize| cluster.group(*at).is_some_and(|group| group.leads());
    let old = (0..4).find(leads).expect("a leader");
    let others: Vec<usize> = (0..4).filter(|at| *at != old).collect();
    for lost in &others[1..] {
        cluster.net.cut(&name(old), &name(*lost));
    }
    let term = cluster.group(old).unwrap().status().term;
    let newer = |at: &usize| leads(at) && cluster.group(*at).unwrap().status().term > term;
    cluster.until("one of the others leads", || others.iter().any(newer)).await;
}

/// Removes one of two nodes from the layout. It remains a voter of [`SHARD`] until the returned writer is dropped,
/// because that keeps the other node from storing a blob.
async fn removed_but_voting(leaver: usize) -> (Cluster, BlobWriter) {
    let mut cluster = Cluster::start(1, NodeConfig::default()).await;
    cluster.add_outside_peers().await;
    cluster.whole_again(2).await;
    let bucket = cluster.create_bucket("photos").await.id;
    let mut keys = (0..).map(|number| format!("d{number}/k"));
    let key = keys.find(|key| cluster.shard_of(bucket, &key.parse().unwrap()) == SHARD).unwrap();
    let blob = cluster.put_blob(bucket, &key, body()).await;
    sleep(Duration::from_secs(1)).await;
    let staying = cluster.host(1 - leaver);
    let writer = staying.blobs().create_copy(SHARD, blob, 0).unwrap();
    staying.blobs().remove(SHARD, blob).await.unwrap();
    staying.handler.custody.repair.rescan(SHARD);
    let request = RootRequest::RemoveNode { request: RequestId(1), node: id(&cluster, leaver) };
    assert_eq!(cluster.ask(Request::Root(request)).await, Response::Done);
    cluster.until("it has left the root group", || cluster.host(leaver).group(GroupId::ROOT).is_err()).await;
    assert_eq!(cluster.group(leaver).unwrap().status().voters.len(), 2);
    (cluster, writer)
}

async fn until_removed(cluster: &Cluster, leaver: usize) {
    let is_alone = |group: Arc<crate::group::RaftGroup>| group.leads() && group.status().voters.len() == 1;
    cluster.until("the other node is the only voter", || cluster.group(1 - leaver).is_some_and(is_alone)).await;
    cluster.until("the removed node runs no group", || cluster.host(leaver).groups().is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_gets_the_vote_of_a_node_that_the_layout_no_longer_lists() {
    let (mut cluster, writer) = removed_but_voting(0).await;
    drop(writer);
    cluster.kill(1);
    cluster.start_node(1).await;
    until_removed(&cluster, 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_voter_that_restarts_without_a_member_in_its_peers_finds_the_cluster() {
    let (mut cluster, writer) = removed_but_voting(1).await;
    cluster.kill(1);
    cluster.config.peers = vec![(name(1), format!("{}:1", name(1)))];
    cluster.start_node(1).await;
    cluster.wait_ready().await;
    drop(writer);
    until_removed(&cluster, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_blob_is_not_called_lost_while_a_removed_voter_is_down() {
    let mut cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    let mut keys = (0..).map(|number| format!("d{number}/k"));
    let mut next_key = || keys.find(|key| cluster.shard_of(bucket, &key.parse().unwrap()) == SHARD).unwrap();
    let blocking = cluster.put_blob(bucket, &next_key(), body()).await;
    let last_copy = cluster.put_blob(bucket, &next_key(), body()).await;
    sleep(Duration::from_secs(10)).await;

    // The voters cannot change while a remaining one is kept from storing a blob.
    let _writer = cluster.host(0).blobs().create_copy(SHARD, blocking, 0).unwrap();
    cluster.host(0).blobs().remove(SHARD, blocking).await.unwrap();
    cluster.host(0).handler.custody.repair.rescan(SHARD);
    let request = RootRequest::RemoveNode { request: RequestId(1), node: id(&cluster, 2) };
    assert_eq!(cluster.ask(Request::Root(request)).await, Response::Done);
    cluster.kill(2);
    sleep(Duration::from_secs(10)).await;
    for at in [0, 1] {
        cluster.host(at).blobs().remove(SHARD, last_copy).await.unwrap();
    }

    let (group, custody) = (cluster.group(1).unwrap(), &cluster.host(1).handler.custody);
    assert_eq!((custody.member.layout().nodes.len(), group.status().voters.len()), (2, 3));
    assert_eq!(survey::judge(custody, &group, last_copy).await, RepairOutcome::Unreachable);
}

#[tokio::test(start_paused = true)]
async fn a_removed_voter_still_receives_uploads_and_is_not_replaced_by_an_empty_volume() {
    let (mut cluster, writer) = removed_but_voting(1).await;
    let len = TrailingField(Some(body().len() as u64));
    let upload = Request::UploadBlob { group: SHARD, blob: BlobId(1), len };
    let uploaded = cluster.running_node(0).service().call(upload, body().into()).await.map(|(response, _)| response);
    assert!(matches!(&uploaded, Ok(Response::Uploaded { holders }) if holders.len() == 2), "{uploaded:?}");

    let old = cluster.mount(1, Volume::empty());
    cluster.start_node(1).await;
    cluster.until("it waits", || cluster.reason(1).contains("keep it running on its old volume")).await;
    assert_eq!(cluster.cluster_of(1), None);
    cluster.mount(1, old);
    cluster.start_node(1).await;
    drop(writer);
    until_removed(&cluster, 1).await;
}
