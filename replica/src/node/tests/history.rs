//! What a leader finds out before it proposes a write to a bucket with a history.

use std::path::PathBuf;

use holdfast_wire::bucket::AckMode;
use holdfast_wire::configuration::{BucketChange, Versioning};
use holdfast_wire::history::{HistoryChange, HistoryWindow};
use holdfast_wire::id::{ClusterId, VersionId};
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{
    Era, ReadPoint, ReplicaContent, ReplicaStep, ReplicaVersion, ReplicaWrite, ReplicationLink, SiteId, SiteRole,
};
use holdfast_wire::request::Refusal;
use holdfast_wire::usage::Quota;

use super::*;
use crate::index::command::Command;

const WINDOW: HistoryWindow = HistoryWindow { days: 1, day_ms: 86_400_000 };
const PAUSE: Duration = Duration::from_secs(2);

async fn configure(cluster: &Cluster, bucket: &Bucket, change: BucketChange) {
    let change = RootRequest::ChangeBucket { request: request_id(), name: bucket.name.clone(), change };
    cluster.ask(Request::Root(change)).await;
    sleep(PAUSE).await;
}

async fn with_history(cluster: &Cluster) -> Bucket {
    let bucket = cluster.create_bucket("photos").await;
    configure(cluster, &bucket, BucketChange::Versioning(Versioning::Enabled)).await;
    configure(cluster, &bucket, BucketChange::History(HistoryChange::Extend(WINDOW))).await;
    bucket
}

fn delete_key(name: &str, version: Option<VersionId>) -> DeleteKey {
    DeleteKey { key: name.parse().unwrap(), version, condition: Default::default() }
}

/// The version that each delete names in its result. All keys must be in the folder `a`.
async fn delete(cluster: &Cluster, bucket: BucketId, keys: &[DeleteKey]) -> Vec<Result<Option<VersionId>, Refusal>> {
    match cluster.write_key("a/", Write::Delete { bucket, keys: keys.to_vec(), bypass_governance: false }).await {
        WriteOutcome::Deleted { keys, .. } => keys.into_iter().map(|result| result.map(|it| it.version)).collect(),
        other => panic!("{other:?}"),
    }
}

/// Writes and deletes an object. Returns the deletes of its marker and of its version.
async fn covered(cluster: &Cluster, bucket: BucketId, name: &str) -> [DeleteKey; 2] {
    let put = put(bucket, name.parse().unwrap(), NewBody::Inline(Bytes::from_static(b"data")));
    let WriteOutcome::Stored { version, .. } = cluster.write_key(name, Write::Put(put)).await else { panic!() };
    let marker = delete(cluster, bucket, &[delete_key(name, None)]).await.remove(0).unwrap();
    [delete_key(name, marker), delete_key(name, version)]
}

#[tokio::test(start_paused = true)]
async fn a_full_quota_refuses_only_the_markers_of_a_batch_that_nothing_pays_for() {
    let cluster = Cluster::start(1, NodeConfig::default()).await;
    let bucket = with_history(&cluster).await;
    let [with_room, _] = covered(&cluster, bucket.id, "a/with-room").await;
    let [lone, _] = covered(&cluster, bucket.id, "a/lone").await;
    let [marker, version] = covered(&cluster, bucket.id, "a/emptied").await;
    let [_, paying] = covered(&cluster, bucket.id, "a/paying").await;
    cluster.put(bucket.id, "a/plain", b"data").await;
    let quota = |bytes| BucketChange::Quota(Some(Quota { bytes: Some(bytes), objects: None }));

    configure(&cluster, &bucket, quota(1 << 20)).await;
    let results = delete(&cluster, bucket.id, &[with_room, delete_key("a/absent", Some(VersionId::Null))]).await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");

    configure(&cluster, &bucket, quota(1)).await;
    let results = delete(&cluster, bucket.id, &[lone.clone(), marker, version, delete_key("a/plain", None)]).await;
    assert_eq!(results[0], Err(Refusal::NoSuchVersion), "gateways report a placeholder as QuotaExceeded");
    assert!(results[1..].iter().all(Result::is_ok), "{results:?}");

    let results = delete(&cluster, bucket.id, &[lone, paying]).await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
}

#[tokio::test(start_paused = true)]
async fn a_standby_replaces_a_version_once_every_voter_has_lost_its_data() {
    let mut cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = with_history(&cluster).await.id;
    let key: ObjectKey = "a/k".parse().unwrap();
    let data = Bytes::from(vec![7; 1000]);
    let blob = cluster.put_blob(bucket, "a/k", data.clone()).await.to_string();
    sleep(PAUSE).await;

    let shard = cluster.shard_of(bucket, &key);
    let leader = cluster.leading(shard).await;
    let group = cluster.host(leader).group(shard).unwrap();
    let from = SiteId { cluster: ClusterId(1), bucket };
    let other = RemoteBucket { remote: "east".to_owned(), bucket: "photos".to_owned() };
    let mut standby = (*group.index().bucket(bucket).unwrap()).clone();
    standby.revision += 1;
    ReplicationLink { partner: Some(from), ..ReplicationLink::new(SiteRole::Standby, other, 0) }.store_in(&mut standby);
    Era(0).store_in(&mut standby);
    group.propose(None, Command::InstallBucket(standby), AckMode::Majority, Instant::now() + PAUSE).await.unwrap();

    let object = group.index().object(bucket, &key).unwrap().unwrap();
    let content = ReplicaContent::Body(NewBody::Inline(data.clone()));
    let step = ReplicaStep::Newest(Some(ReplicaVersion { object, content, damaged: true }));
    let read_ms = cluster.host(leader).member().now_ms();
    let repair = ReplicaWrite { bucket, key, from, as_of: ReadPoint::default(), read_ms, step };
    let held = WriteOutcome::Refused(Refusal::HeldByHistory);
    assert_eq!(replicate(&cluster, shard, &repair).await, held, "the data is intact");

    let follower = (leader + 1) % 3;
    cluster.stop_node(follower).await;
    let path = PathBuf::from(format!("/data/blobs/{shard}/{}/{blob}", &blob[..2]));
    cluster.disks.iter().for_each(|disk| disk.corrupt(&path, |bytes| bytes[100] ^= 1).unwrap());
    assert_eq!(replicate(&cluster, shard, &repair).await, held, "the stopped voter may have a copy");

    cluster.start_node(follower).await;
    cluster.wait_ready().await;
    sleep(PAUSE).await;
    let outcome = replicate(&cluster, shard, &repair).await;
    assert!(matches!(outcome, WriteOutcome::Stored { .. }), "{outcome:?}");

    let leader = cluster.leading(shard).await;
    assert_eq!(cluster.get(leader, bucket, "a/k", ReadMode::default()).await, Ok(Some(data)));
    let unsound = cluster.host(leader).group(shard).unwrap().index().reader().unsound().unwrap();
    assert_eq!(unsound, Vec::<String>::new());
}

async fn replicate(cluster: &Cluster, shard: GroupId, write: &ReplicaWrite) -> WriteOutcome {
    let write = Write::Replicate(Box::new(write.clone()));
    match cluster.ask(Request::Write(write_request(shard, write))).await {
        Response::Written { outcome, .. } | Response::Replicated { outcome, .. } => outcome,
        other => panic!("{other:?}"),
    }
}
