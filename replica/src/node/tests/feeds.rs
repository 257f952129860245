//! Requests that wait for the changes of a bucket.

use holdfast_wire::configuration::BucketChange;
use holdfast_wire::feed::{FeedChange, FeedRequest, Pull};
use holdfast_wire::request::TrailingField;

use super::*;

/// An empty page would make the gateway ask again at once, for as long as the lease lasts.
#[tokio::test(start_paused = true)]
async fn a_pull_that_waits_fails_when_its_group_stops() {
    let cluster = Cluster::start(1, NodeConfig::default()).await;
    let Bucket { id: bucket, name, .. } = cluster.create_bucket("photos").await;
    let change = BucketChange::Feed(FeedChange::Keep(Some(60_000)));
    cluster.ask(Request::Root(RootRequest::ChangeBucket { request: request_id(), name, change })).await;

    let shard = cluster.group(0).unwrap();
    let range = shard.index().range().unwrap();
    let after = Some(shard.applied());
    let pull =
        Pull { bucket, range, prefix: String::new(), after, limit: 10, wait_ms: 5000, reader: TrailingField(None) };
    let request = Request::Feed(FeedRequest::Pull { group: shard.id(), pull });
    let service = cluster.nodes[0].as_ref().unwrap().service();
    let stop = async {
        sleep(Duration::from_secs(1)).await;
        shard.stop().await;
    };
    let (response, ()) = tokio::join!(service.call(request, Body::empty()), stop);

    let response = response.map(|(response, _)| response);
    assert!(response.is_err(), "{response:?}");
}
