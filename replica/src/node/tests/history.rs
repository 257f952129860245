//! What a leader finds out before it proposes a write to a bucket with a history.

use holdfast_wire::configuration::{BucketChange, Versioning};
use holdfast_wire::history::{HistoryChange, HistoryWindow};
use holdfast_wire::id::VersionId;
use holdfast_wire::request::Refusal;
use holdfast_wire::usage::Quota;

use super::*;

pub(super) const WINDOW: HistoryWindow = HistoryWindow { days: 1, day_ms: 86_400_000 };
const PAUSE: Duration = Duration::from_secs(2);

pub(super) async fn configure(cluster: &Cluster, bucket: &Bucket, change: BucketChange) {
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
