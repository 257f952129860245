//! Tests which blobs garbage collection may delete.

use super::*;
use crate::index::command::Command;
use crate::protocol::PURGED;
use holdfast_wire::bucket::AckMode;
use holdfast_wire::deleted::{PurgedQuery, Undelete};
use holdfast_wire::request::Refusal;

/// A collector that hardly rests.
fn busy() -> NodeConfig {
    let (gc_every, orphan_search_every) = (Duration::from_millis(50), Duration::from_secs(1));
    NodeConfig { gc_every, orphan_search_every, gc_grace: Duration::ZERO, ..NodeConfig::default() }
}

async fn undelete(cluster: &Cluster, bucket: BucketId, key: &str) -> WriteOutcome {
    let undelete = Undelete { bucket, key: key.parse().unwrap(), seq: None, replace: false };
    cluster.write_key(key, Write::Undelete(undelete)).await
}

#[tokio::test(start_paused = true)]
async fn what_is_gone_is_kept_until_its_time_is_over_and_then_its_bytes_go_everywhere() {
    let cluster = Cluster::start(3, busy()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    let bytes = Bytes::from(vec![7; 300_000]);
    cluster.put_blob(bucket, "a/k", bytes.clone()).await;
    let group = cluster.shard_of(bucket, &"a/k".parse().unwrap());
    cluster.delete(bucket, "a/k").await;
    let back = undelete(&cluster, bucket, "a/k").await;
    assert!(matches!(back, WriteOutcome::Stored { .. }), "{back:?}");
    let found = cluster.get(0, bucket, "a/k", ReadMode::Strong).await;
    assert!(found.is_ok_and(|found| found == Some(bytes)), "its bytes are there");

    cluster.delete(bucket, "a/k").await;
    let used = |at: usize| cluster.disks[at].used();
    let before: Vec<u64> = (0..3).map(used).collect();
    // Its time is over, as the leader's collector would say.
    for node in &cluster.nodes {
        let Ok(member) = node.as_ref().expect("it runs").inner.host().and_then(|host| host.group(group)) else {
            continue;
        };
        if member.leads() {
            let deadline = Instant::now() + Duration::from_secs(5);
            let forget = Command::Forget { before_ms: u64::MAX };
            member.propose(None, forget, AckMode::Majority, deadline).await.unwrap();
        }
    }
    let gone = || (0..3).all(|at| used(at) + 250_000 < before[at]);
    cluster.until("its bytes are gone from every disk", gone).await;
    assert_eq!(undelete(&cluster, bucket, "a/k").await, WriteOutcome::Refused(Refusal::NotKept));
}

#[tokio::test(start_paused = true)]
async fn what_can_be_brought_back_takes_a_bounded_part_of_the_disk_and_the_oldest_goes_first() {
    const LEN: usize = 300_000;
    let cluster = Cluster::start(3, busy()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    let key = |number: u32| format!("a/{number}");
    let group = cluster.shard_of(bucket, &key(0).parse().unwrap());
    // A follower's disk has room for five and a little, which one shard may use up.
    let follower = (0..3).find(|at| !cluster.host(*at).group(group).unwrap().leads()).unwrap();
    cluster.disks[follower].set_capacity((5 * LEN as u64 + 1000) * 20);
    for number in 0..9 {
        cluster.put_blob(bucket, &key(number), Bytes::from(vec![number as u8; LEN])).await;
        cluster.delete(bucket, &key(number)).await;
        sleep(Duration::from_millis(5)).await;
    }
    let member = |at: usize| cluster.nodes[at].as_ref()?.inner.host().ok()?.group(group).ok();
    let kept = || (0..3).all(|at| member(at).is_some_and(|member| member.index().kept().bytes == 5 * LEN as u64));
    cluster.until("five are kept", kept).await;
    // Many rounds later, too.
    sleep(Duration::from_secs(3)).await;
    assert!(kept());
    cluster.put_blob(bucket, &key(0), Bytes::from(vec![0; LEN])).await;
    sleep(Duration::from_secs(1)).await;
    let query = PurgedQuery { bucket, prefix: "a/".to_owned() };
    let report =
        cluster.host(0).member().call(cluster.host(1).id(), PURGED, &query, Duration::from_secs(3)).await.unwrap();
    let purged: Vec<_> = report.keys.into_iter().map(|keys| (keys.first, keys.covered)).collect();
    assert_eq!(purged, [(key(0), true), (key(1), false), (key(2), false), (key(3), false)]);
    for (number, expected) in [(3, false), (4, true), (8, true)] {
        let outcome = undelete(&cluster, bucket, &key(number)).await;
        assert_eq!(matches!(outcome, WriteOutcome::Stored { .. }), expected, "object {number}: {outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_is_nobodys_orphan_before_its_entry_comes() {
    let cluster = Cluster::start(3, busy()).await;
    for disk in &cluster.disks {
        drop(disk.clone().with_clock(clock()));
    }
    let bucket = cluster.create_bucket("photos").await.id;
    let bytes = Bytes::from(vec![7; 300_000]);
    let blob = cluster.upload(bucket, "a/k", bytes.clone()).await;
    let group = cluster.shard_of(bucket, &"a/k".parse().unwrap());
    let held = async || {
        let mut held = 0;
        for node in cluster.running() {
            let host = node.inner.host().expect("it runs");
            held += usize::from(host.blobs().all_names(group).await.contains(&blob));
        }
        held
    };
    let before = held().await;
    assert!(before >= 2, "a majority has it: {before}");
    // Long enough for three looks at what nothing names.
    sleep(Duration::from_secs(4)).await;
    assert_eq!(held().await, before, "no copy may go");
    cluster.commit(bucket, "a/k", blob, bytes.len() as u64).await;
    let found = cluster.get(0, bucket, "a/k", ReadMode::Strong).await;
    assert!(found.is_ok_and(|found| found == Some(bytes)), "its bytes are there");
}
