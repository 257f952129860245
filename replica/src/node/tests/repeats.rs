//! Retries of a client, whose request IDs are the same in every attempt.

use super::*;
use crate::index::command::Command;
use holdfast_wire::bucket::{AckMode, BucketState};
use holdfast_wire::request::Refusal;

/// Returns the outcome, and whether the write's blob is unused.
async fn attempt(cluster: &Cluster, bucket: BucketId, body: NewBody) -> (WriteOutcome, bool) {
    let key: ObjectKey = "a/k".parse().unwrap();
    let group = cluster.shard_of(bucket, &key);
    let request = RequestId::of_client(&[1; 32]);
    let write = WriteRequest { request, ..write_request(group, Write::Put(put(bucket, key, body))) };
    match cluster.ask(Request::Write(write)).await {
        Response::WrittenOnce { outcome, unused_blob, .. } => (outcome, unused_blob),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_after_a_temporary_refusal_is_decided_again_and_applied_once() {
    let cluster = Cluster::start(1, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    cluster.put(bucket, "a/k", b"old").await;
    let group = cluster.host(0).group(cluster.shard_of(bucket, &"a/k".parse().unwrap())).unwrap();
    let become_state = async |state| {
        let known = group.index().bucket(bucket).unwrap();
        let change = Command::InstallBucket(Bucket { state, revision: known.revision + 1, ..(*known).clone() });
        group.propose(None, change, AckMode::Majority, Instant::now() + Duration::from_secs(3)).await.unwrap();
    };
    let body = || NewBody::Inline(Bytes::from_static(b"x"));
    become_state(BucketState::Deleting).await;
    for _ in 0..2 {
        assert_eq!(attempt(&cluster, bucket, body()).await.0, WriteOutcome::Refused(Refusal::BucketFrozen));
    }
    become_state(BucketState::Active).await;
    let first = attempt(&cluster, bucket, body()).await;
    assert!(matches!(first.0, WriteOutcome::Stored { .. }), "{first:?}");
    assert_eq!(attempt(&cluster, bucket, body()).await, first);
}

#[tokio::test(start_paused = true)]
async fn only_the_blob_of_another_attempt_is_unused() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    let upload = async || NewBody::Blob { id: cluster.upload(bucket, "a/k", vec![1; 9].into()).await, len: 9 };
    let own = upload().await;
    let (first, _) = attempt(&cluster, bucket, own.clone()).await;
    // The first blob is now in the trash, where readers may still need it.
    cluster.put(bucket, "a/k", b"newer").await;
    assert_eq!(attempt(&cluster, bucket, own).await, (first.clone(), false));
    assert_eq!(attempt(&cluster, bucket, upload().await).await, (first, true));
}
