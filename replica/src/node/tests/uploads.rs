//! Tests large uploads that arrive at any voter, whichever node leads.

use super::*;

impl Cluster {
    /// The node that leads the key's shard, and the others.
    fn roles(&self, bucket: BucketId, key: &str) -> (usize, Vec<usize>) {
        let group = self.shard_of(bucket, &key.parse().expect("a key"));
        let leads = |at: &usize| self.nodes[*at].as_ref().unwrap().inner.host().unwrap().group(group).unwrap().leads();
        let (leaders, others): (Vec<_>, Vec<_>) = (0..3).partition(leads);
        (leaders[0], others)
    }
}

#[tokio::test(start_paused = true)]
async fn every_voter_takes_uploads_and_the_leader_commits_them() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    for at in 0..3 {
        let (key, bytes) = (format!("a/{at}"), Bytes::from(vec![at as u8; 300_000]));
        let blob = cluster.upload_at(at, bucket, &key, &bytes).await.expect("it votes and its disk is sound");
        cluster.commit(bucket, &key, blob, bytes.len() as u64).await;
        for reader in 0..3 {
            let found = cluster.get(reader, bucket, &key, ReadMode::Strong).await;
            assert_eq!(found.expect("it has a copy"), Some(bytes.clone()), "from {at} to {reader}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_commits_what_a_majority_without_it_holds_and_fetches_it() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    let (leader, others) = cluster.roles(bucket, "a/k");
    let bytes = Bytes::from(vec![7; 300_000]);
    let blob = cluster.upload_at(others[0], bucket, "a/k", &bytes).await.unwrap();
    let group = cluster.shard_of(bucket, &"a/k".parse().unwrap());
    let host = cluster.nodes[leader].as_ref().unwrap().inner.host().unwrap();
    host.blobs().remove(group, blob).await.unwrap();
    cluster.commit(bucket, "a/k", blob, bytes.len() as u64).await;
    let deadline = Instant::now() + Duration::from_secs(20);
    while cluster.get(leader, bucket, "a/k", ReadMode::Strong).await != Ok(Some(bytes.clone())) {
        assert!(Instant::now() < deadline, "the leader does not fetch what it lacks");
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_misstates_a_length_or_names_what_too_few_hold_is_refused() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    let (leader, others) = cluster.roles(bucket, "a/k");
    let group = cluster.shard_of(bucket, &"a/k".parse().unwrap());
    let host = |at: usize| cluster.nodes[at].as_ref().unwrap().inner.host().unwrap();
    for receiver in [leader, others[0]] {
        let bytes = Bytes::from(vec![7; 300_000]);
        let blob = cluster.upload_at(receiver, bucket, "a/k", &bytes).await.unwrap();
        let name = async |len: u64| {
            let body = NewBody::Blob { id: blob, len };
            let write = write_request(group, Write::Put(put(bucket, "a/k".parse().unwrap(), body)));
            let service = cluster.nodes[leader].as_ref().unwrap().service();
            service.call(Request::Write(write), Body::empty()).await.map(|(response, _)| response)
        };
        assert!(matches!(name(299_999).await, Err(CallError::Malformed { .. })));
        if receiver != leader {
            for at in 0..3 {
                host(at).blobs().remove(group, blob).await.unwrap();
            }
            assert!(matches!(name(300_000).await, Err(CallError::Unavailable { .. })), "no copy is left");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_disk_is_full_names_the_leader() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    let (leader, others) = cluster.roles(bucket, "a/k");
    let full = &cluster.disks[others[0]];
    full.set_capacity(full.used() + 1000);
    // Space is looked at now and then.
    sleep(Duration::from_secs(2)).await;
    let refused = cluster.upload_at(others[0], bucket, "a/k", &Bytes::from(vec![7; 300_000])).await;
    let id = cluster.nodes[leader].as_ref().unwrap().inner.host().unwrap().id();
    assert_eq!(refused, Err(CallError::NotLeader { leader: Some(id) }));
}
