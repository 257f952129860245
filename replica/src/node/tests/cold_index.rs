//! A mass delete of keys that are not cached. Reads of the index take real time, so the clock runs too.

use futures::future::{join, join_all};
use parking_lot::Mutex;

use super::*;
use crate::index::engine::cold::{Cache, ColdEngine};

async fn start_cold(cluster: &mut Cluster, at: usize) -> Arc<Mutex<Cache>> {
    let address = format!("{}:1", name(at));
    let config =
        NodeConfig { name: name(at), data: "/data".into(), listen: address.clone(), address, ..cluster.config.clone() };
    let engine = Arc::new(ColdEngine { rows: cluster.engines[at].clone(), cache: Arc::default() });
    let files = Arc::new(cluster.disks[at].process());

    cluster.nodes[at] = Some(Node::start(config, cluster.seams(&name(at)), files, engine.clone()).await.unwrap());
    engine.cache.clone()
}

#[tokio::test]
async fn a_shard_serves_reads_while_a_delete_waits_for_the_disk() {
    let mut cluster = Cluster::prepare(3, NodeConfig::default());
    cluster.config.shards = 1;
    cluster.config.timings = Timings { heartbeat_ms: 100, election_min_ms: 1000, election_max_ms: 2000 };
    let mut caches = Vec::new();
    for at in 0..3 {
        caches.push(start_cold(&mut cluster, at).await);
    }
    cluster.wait_ready().await;

    let bucket = cluster.create_bucket("photos").await.id;
    let names: Vec<String> = (0..32).map(|number| format!("k{number}")).collect();
    join_all(names.iter().map(|name| cluster.put(bucket, name, b"x"))).await;
    let all_have = |objects: u64| (0..3).all(|at| cluster.group(at).unwrap().index().usage(bucket).objects == objects);
    cluster.until("all members have the objects", || all_have(32)).await;
    for cache in &caches {
        let held_by = Some(std::thread::current().id());
        *cache.lock() = Cache { miss_time: Duration::from_millis(5), held_by, ..Cache::default() };
    }

    let keys = names.iter().map(|name| DeleteKey::current(name.parse().unwrap(), Default::default())).collect();
    let deleting = cluster.write_key("k0", Write::Delete { bucket, keys, bypass_governance: false });
    let reading = async {
        // First the leader waits before its proposal, and then each follower before its apply.
        for turn in 0..3 {
            let is_waiting = |at: &usize| {
                let cache = caches[*at].lock();
                cache.held_by.is_some() && cache.waiting > 1
            };
            cluster.until("a member loads keys in parallel", || (0..3).any(|at| is_waiting(&at))).await;
            let waiting = (0..3).find(is_waiting).unwrap();

            if turn == 0 {
                assert!(cluster.get(waiting, bucket, "k0", ReadMode::Strong).await.unwrap().is_some());
            }
            caches[waiting].lock().held_by = None;
        }
    };
    join(deleting, reading).await;
    cluster.until("all members have deleted the objects", || all_have(0)).await;
}
