//! Disks that hang, return errors or are nearly full.

use holdfast_wire::heartbeat::DISK_ERROR;

use super::*;
use crate::file::{DiskHang, IoFault};
use crate::protocol::WORKERS;

const HUNG_AFTER: Duration = Duration::from_secs(6);

fn config() -> NodeConfig {
    NodeConfig { disk_hung_after: HUNG_AFTER, ..NodeConfig::default() }
}

/// Whether the next node counts node `at` as alive.
fn is_alive(cluster: &Cluster, at: usize) -> bool {
    cluster.host((at + 1) % cluster.nodes.len()).member().peer(cluster.host(at).id()).is_some()
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_with_a_hung_disk_counts_as_down_until_it_thaws() {
    for hang in [DiskHang::Reads, DiskHang::Writes] {
        let cluster = Cluster::start(3, config()).await;
        let bucket = cluster.create_bucket("photos").await.id;
        let hung = cluster.leading(cluster.shard_of(bucket, &"key".parse().unwrap())).await;

        cluster.disks[hung].hang(hang);
        sleep(HUNG_AFTER * 9 / 10).await;
        assert!(is_alive(&cluster, hung), "so far it is only slow");
        cluster.until("it counts as down", || !is_alive(&cluster, hung)).await;
        assert_eq!(cluster.reason(hung), "hung disk: data directory /data has not responded for 6 s");
        let body = Bytes::from(vec![7; 100_000]);
        cluster.put_blob(bucket, "key", body.clone()).await;
        assert!(cluster.get(hung, bucket, "key", ReadMode::Eventual).await.is_err());

        cluster.disks[hung].thaw();
        cluster.until("it is back", || is_alive(&cluster, hung)).await;
        sleep(Duration::from_secs(3)).await;
        cluster.whole_again(3).await;
        assert_eq!(cluster.get(hung, bucket, "key", ReadMode::Strong).await, Ok(Some(body)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_hung_disk_calls_only_itself() {
    let cluster = Cluster::start(3, config()).await;
    let (hung, other) = (cluster.host(0), cluster.host(1).id());
    cluster.disks[0].hang(DiskHang::Writes);
    cluster.until("it counts as down", || !is_alive(&cluster, 0)).await;

    let workers = hung.member().call(hung.id(), WORKERS, &(), Duration::ZERO).await;
    assert!(!workers.unwrap().is_empty());
    let refused = hung.member().call(other, WORKERS, &(), HUNG_AFTER).await;
    assert!(matches!(refused, Err(CallError::Unreachable { .. })), "{refused:?}");
    cluster.disks[0].thaw();
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_hung_disk_is_replaced_and_can_be_stopped() {
    let mut cluster = Cluster::start(4, NodeConfig { replace_after: Duration::from_secs(2), ..config() }).await;
    let hung = cluster.leading(GroupId::ROOT).await;
    cluster.disks[hung].hang(DiskHang::All);
    sleep(Duration::from_secs(50)).await;

    for status in (0..4).filter(|at| *at != hung).flat_map(|at| cluster.running_node(at).statuses()) {
        assert!(status.voters.len() == 3 && !status.voters.contains(&cluster.host(hung).id()), "{status:?}");
    }
    tokio::time::timeout(HUNG_AFTER, cluster.stop_node(hung)).await.expect("the stop does not wait for the disk");
}

#[tokio::test(start_paused = true)]
async fn a_process_that_was_paused_during_a_call_does_not_blame_its_disk() {
    let cluster = Cluster::start(1, config()).await;
    cluster.disks[0].hang(DiskHang::All);
    sleep(HUNG_AFTER / 3).await;
    tokio::time::advance(10 * HUNG_AFTER).await;
    sleep(HUNG_AFTER / 3).await;
    assert_eq!(cluster.complaints(), [None]);
}

#[tokio::test(start_paused = true)]
async fn an_io_error_is_reported_as_one_and_not_as_a_full_disk() {
    let cluster = Cluster::start(1, config()).await;
    cluster.disks[0].fail_after(IoFault::Space, 0);
    cluster.until("it is noticed", || cluster.complaints() != [None]).await;
    assert!(cluster.reason(0).starts_with(DISK_ERROR), "{}", cluster.reason(0));
    assert!(!cluster.host(0).reporter().heartbeat().full);

    cluster.disks[0].heal();
    cluster.wait_ready().await;
}

#[tokio::test(start_paused = true)]
async fn voters_that_are_all_too_full_for_their_logs_keep_their_leaders() {
    // The reserve for blobs is intact, so only the heartbeat's flag shows that a voter is full.
    let log = crate::log::LogOptions { reserve_bytes: 1 << 38, ..Default::default() };
    let cluster = Cluster::start(3, NodeConfig { log, ..config() }).await;
    cluster.disks.iter().for_each(|disk| disk.set_capacity(1 << 37));
    cluster.until("all are full", || (0..3).all(|at| cluster.host(at).reporter().heartbeat().full)).await;
    sleep(Duration::from_secs(3)).await;

    let terms = || cluster.running_node(0).statuses().iter().map(|status| status.term).sum::<u64>();
    let before = terms();
    sleep(Duration::from_secs(10)).await;
    assert_eq!(terms(), before);
}
