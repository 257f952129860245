//! Nodes that leave groups, and what they had.

use holdfast_wire::id::NodeId;

use super::*;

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
