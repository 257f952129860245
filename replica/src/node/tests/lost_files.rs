//! Nodes that lose files of their log or their index.

use std::path::Path;

use holdfast_wire::id::NodeId;

use super::*;
use crate::file::{Files, OpenMode};
use crate::node::VANISHED_FILE;

fn large() -> Bytes {
    vec![7; 100_003].into()
}

async fn with_objects(count: usize, config: NodeConfig) -> (Cluster, BucketId) {
    let cluster = Cluster::start(count, config).await;
    let bucket = cluster.create_bucket("photos").await.id;
    cluster.put(bucket, "small", b"one").await;
    cluster.put_blob(bucket, "large", large()).await;
    cluster.whole_again(count).await;
    (cluster, bucket)
}

async fn assert_objects(cluster: &Cluster, at: usize, bucket: BucketId) {
    cluster.whole_again(cluster.nodes.len()).await;
    assert_eq!(cluster.read(at, bucket, "small").await.as_deref(), Some(&b"one"[..]));
    assert!(cluster.read(at, bucket, "large").await == Some(large()));
}

fn for_each_log_file(disk: &SimulatedFiles, change: impl Fn(&Path) -> std::io::Result<()>) {
    let dir = Path::new("/data/log");
    disk.names(dir).unwrap().iter().for_each(|name| change(&dir.join(name)).unwrap());
    disk.sync_dir(dir).unwrap();
}

fn remove_log(disk: &SimulatedFiles) {
    for_each_log_file(disk, |path| disk.remove_file(path));
}

async fn failure(cluster: &Cluster, at: usize) -> String {
    tokio::time::timeout(Duration::from_secs(10), cluster.running_node(at).failed()).await.expect("the node fails")
}

#[tokio::test(start_paused = true)]
async fn a_cleanup_of_all_logs_stops_the_nodes_and_loses_nothing() {
    let (mut cluster, bucket) = with_objects(3, NodeConfig::default()).await;
    cluster.disks.iter().for_each(remove_log);
    cluster.disks[0].remove_file(Path::new("/data/log.salt")).unwrap();
    for at in 0..3 {
        assert!(failure(&cluster, at).await.contains("The log was saved"));
        assert!(cluster.reason(at).starts_with(VANISHED_FILE));
        cluster.cut_power(at);
    }

    for at in 0..3 {
        cluster.start_node(at).await;
    }
    assert_objects(&cluster, 0, bucket).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_without_its_log_joins_with_its_blobs_once_the_others_have_a_quorum() {
    let (mut cluster, bucket) = with_objects(3, NodeConfig::default()).await;
    // No peer remembers what the node has acknowledged.
    (0..3).for_each(|at| cluster.cut_power(at));
    remove_log(&cluster.disks[2]);
    cluster.start_node(0).await;
    cluster.start_node(2).await;
    sleep(Duration::from_secs(8)).await;
    assert_eq!(cluster.running_node(2).statuses(), []);
    assert!(cluster.reason(2).contains("has lost files"), "{}", cluster.reason(2));

    cluster.start_node(1).await;
    assert_objects(&cluster, 2, bucket).await;
    assert_eq!(cluster.host(2).id(), NodeId(4));
    assert_eq!(cluster.host(2).blobs().stats().finished, 0, "it has fetched no blob");

    cluster.cut_power(2);
    cluster.start_node(2).await;
    assert_objects(&cluster, 2, bucket).await;
    assert_eq!(cluster.host(2).id(), NodeId(4));
}

#[tokio::test(start_paused = true)]
async fn a_node_without_the_index_of_a_purged_log_joins_as_a_new_one() {
    let (mut cluster, bucket) = with_objects(3, NodeConfig { log_retain_entries: 2, ..NodeConfig::default() }).await;
    for number in 0..30 {
        cluster.put(bucket, &format!("d{number}/k"), b"more").await;
    }
    cluster.until("the log is purged", || cluster.group(2).unwrap().log().first_index() > 1).await;
    cluster.stop_node(2).await;

    cluster.engines[2] = Arc::new(MemoryEngine::with_power_cuts());
    cluster.start_node(2).await;
    assert_objects(&cluster, 2, bucket).await;
    assert_eq!(cluster.host(2).id(), NodeId(4));
}

#[tokio::test(start_paused = true)]
async fn a_single_node_with_a_truncated_log_keeps_its_data_for_a_salvage() {
    let (mut cluster, bucket) = with_objects(1, NodeConfig::default()).await;
    let disk = cluster.disks[0].clone();
    for_each_log_file(&disk, |path| disk.open(path, OpenMode::Write)?.set_len(0));
    assert!(failure(&cluster, 0).await.contains("was truncated"));
    remove_log(&disk);
    cluster.cut_power(0);

    // Neither a check nor a preview may leave a new, empty log behind.
    let engine = cluster.engines[0].clone();
    let report = crate::verify::verify(Arc::new(disk), Path::new("/data"), engine, clock()).await;
    assert!(report.problems[0].contains("/data/log"), "{report:?}");
    let preview = cluster.open(0).await.unwrap().look().await.unwrap();
    assert!(preview.warnings[0].contains("incomplete"), "{preview:?}");
    cluster.start_node(0).await;
    assert!(failure(&cluster, 0).await.contains("holdfast salvage"));
    cluster.kill(0);

    cluster.salvage(0).await;
    cluster.start_node(0).await;
    assert_objects(&cluster, 0, bucket).await;
}

#[tokio::test(start_paused = true)]
async fn no_log_is_copied_to_the_mount_point_of_an_unmounted_disk() {
    let cluster = Cluster::start(1, NodeConfig::default()).await;
    cluster.disks[0].unmount(Path::new("/data"));
    assert!(failure(&cluster, 0).await.contains("unmounted"));
    assert!(cluster.disks[0].names(Path::new("/data/log")).is_err());
}
