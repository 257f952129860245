//! One folder has filled its disks, while the others are empty.

use holdfast_cluster::router::RequestModes;
use holdfast_wire::request::{ListFrom, ListObjects};

use super::*;
use crate::log::LogOptions;

const MIB: u64 = 1 << 20;
const DISK: u64 = 64 * MIB;
const OBJECTS: usize = 55;

#[tokio::test(start_paused = true)]
async fn full_disks_get_room_within_two_minutes_and_no_cooldown() {
    let log = LogOptions { segment_bytes: MIB, reserve_bytes: 10 * MIB, ..LogOptions::default() };
    let cluster = Cluster::start(6, NodeConfig { log, ..NodeConfig::default() }).await;
    let bucket = cluster.create_bucket("registry").await;
    let body = Bytes::from(vec![7; MIB as usize]);
    for number in 0..OBJECTS {
        cluster.put_blob(bucket.id, &format!("docker/{number}"), body.clone()).await;
    }
    cluster.disks.iter().for_each(|disk| disk.set_capacity(DISK));

    let used = || Vec::from_iter(cluster.disks.iter().map(|disk| disk.used() / MIB));
    assert_eq!(used().iter().filter(|mib| **mib >= OBJECTS as u64).count(), 3, "{:?}", used());
    let deadline = Instant::now() + Duration::from_secs(120);
    while used().iter().any(|mib| !(20..40).contains(mib)) {
        assert!(Instant::now() < deadline, "MiB in use: {:?}", used());
        sleep(Duration::from_secs(1)).await;
    }

    let prefix = "docker/".to_owned();
    let list = ListObjects { bucket: bucket.id, prefix, delimiter: None, after: ListFrom::Start, limit: 1000 };
    let page = cluster.router().list(&bucket, RequestModes::default(), list).await.unwrap();
    assert_eq!(page.objects.len(), OBJECTS);
}
