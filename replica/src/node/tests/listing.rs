//! A listing of a folder that splits have divided.

use holdfast_cluster::router::{RequestModes, Router};
use holdfast_wire::placement::range_of_prefix;
use holdfast_wire::request::{ListFrom, ListObjects, ListPage};

use super::*;

const FOLDER: &str = "docker/";

fn shards_of_folder(cluster: &Cluster, bucket: &Bucket) -> Vec<GroupId> {
    let folder = range_of_prefix(bucket.id, bucket.placement, FOLDER);
    let layout = cluster.host(0).member().layout();
    let shards = layout.map.shards().filter(|place| place.range.is_some_and(|range| range.meets(&folder)));
    shards.map(|place| place.group).collect()
}

fn shard_reads(cluster: &Cluster) -> u64 {
    let groups = (0..3).flat_map(|at| cluster.host(at).groups());
    groups.filter(|group| group.id() != GroupId::ROOT).map(|group| group.reads()).sum()
}

async fn list(router: &Router, bucket: &Bucket, delimiter: Option<&str>, limit: u32) -> ListPage {
    let delimiter = delimiter.map(str::to_owned);
    let list = ListObjects { bucket: bucket.id, prefix: FOLDER.to_owned(), delimiter, after: ListFrom::Start, limit };
    router.list(bucket, RequestModes::default(), list).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn sixteen_shards_give_the_pages_of_one_with_a_request_to_each_node() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("registry").await;
    for number in 0..64 {
        cluster.put(bucket.id, &format!("{FOLDER}{}/{number}", number % 5), b"layer").await;
    }
    let router = cluster.router();
    let pages = [(None, 1000), (None, 7), (Some("/"), 1000), (Some("/"), 3)];
    let mut undivided = Vec::new();
    for (delimiter, limit) in pages {
        undivided.push(list(&router, &bucket, delimiter, limit).await);
    }
    assert_eq!((undivided[0].objects.len(), undivided[2].prefixes.len()), (64, 5));

    for shards in [2, 4, 8, 16] {
        for shard in shards_of_folder(&cluster, &bucket) {
            cluster.order_split(shard).await.unwrap();
        }
        cluster.until("all are split", || shards_of_folder(&cluster, &bucket).len() == shards).await;
        sleep(Duration::from_secs(1)).await;
    }

    let requests = || router.metrics().reads.load(Ordering::Relaxed);
    for ((delimiter, limit), expected) in pages.into_iter().zip(undivided) {
        let requests_before = requests();
        let reads_before = shard_reads(&cluster);
        assert_eq!(list(&router, &bucket, delimiter, limit).await, expected);
        assert!(requests() - requests_before <= 3, "{} requests", requests() - requests_before);
        assert_eq!(shard_reads(&cluster) - reads_before, 16);
    }
}
