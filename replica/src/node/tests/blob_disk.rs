//! Nodes with their blobs on a second disk, which fails, is unmounted or is exchanged.

use std::path::Path;

use holdfast_wire::id::NodeId;

use super::*;

fn hdd() -> &'static Path {
    Path::new("/hdd")
}

fn large() -> Bytes {
    vec![7; 100_000].into()
}

/// A cluster with the objects `small` and `large`.
async fn with_blob_disks(count: usize) -> (Cluster, BucketId) {
    let mut cluster = Cluster::prepare(count, NodeConfig { blobs: Some(hdd().into()), ..NodeConfig::default() });
    for at in 0..count {
        cluster.disks[at].mount_empty(hdd());
        cluster.start_node(at).await;
    }
    cluster.wait_ready().await;
    let bucket = cluster.create_bucket("photos").await.id;
    cluster.put(bucket, "small", b"one").await;
    cluster.put_blob(bucket, "large", large()).await;
    cluster.whole_again(count).await;
    (cluster, bucket)
}

async fn failure(cluster: &Cluster, at: usize, within_seconds: u64) -> String {
    let failed = tokio::time::timeout(Duration::from_secs(within_seconds), cluster.running_node(at).failed());
    failed.await.expect("the node fails")
}

#[tokio::test(start_paused = true)]
async fn an_empty_blob_disk_replaces_the_node_only_when_the_cluster_can_do_without_it() {
    let (mut cluster, bucket) = with_blob_disks(3).await;
    cluster.kill(1);
    cluster.kill(2);
    let old = cluster.disks[2].fork();
    cluster.disks[2].mount_empty(hdd());
    cluster.start_node(2).await;
    cluster.until("n3 waits", || cluster.reason(2).contains("without node 3 there is no quorum")).await;
    sleep(Duration::from_secs(5)).await;
    assert!(cluster.cluster_of(2).is_none(), "it has no identity meanwhile");

    cluster.disks[2].mount_from(hdd(), &old);
    assert!(failure(&cluster, 2, 5).await.contains("own disk is mounted again"));
    cluster.kill(2);
    cluster.start_node(2).await;
    cluster.start_node(1).await;
    cluster.whole_again(3).await;
    assert_eq!(cluster.host(2).id(), NodeId(3));

    let foreign = Path::new("/data/log/audit.log");
    crate::file::replace(&cluster.disks[2], foreign, b"foreign").unwrap();
    cluster.kill(2);
    cluster.disks[2].mount_empty(hdd());
    cluster.start_node(2).await;
    cluster.whole_again(3).await;
    assert_eq!(cluster.host(2).id(), NodeId(4));
    assert!(cluster.disks[2].len_of(foreign).is_some(), "only segments are discarded");
    assert_eq!(cluster.host(2).blobs().stats().finished, 1, "it has fetched the blob");
    assert_eq!(cluster.read(2, bucket, "large").await, Some(large()));

    cluster.kill(2);
    cluster.disks[2].mount_from(hdd(), &cluster.disks[1].fork());
    let refusal = cluster.starting(2).await.err().expect("the disk of another node does not fit").to_string();
    assert!(refusal.contains("belongs to another data directory"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn the_former_blob_disk_saves_an_object_even_after_the_other_nodes_have_restarted() {
    let (mut cluster, bucket) = with_blob_disks(3).await;
    let blob = cluster.put_blob(bucket, "rare", large()).await;
    let shard = cluster.shard_of(bucket, &"rare".parse().unwrap());
    let file = hdd().join(format!("{shard}/{}/{blob}", &blob.to_string()[..2]));
    // The former ID is not one of the first, which every node remembers.
    cluster.kill(2);
    cluster.disks[2].mount_empty(hdd());
    cluster.start_node(2).await;
    cluster.whole_again(3).await;

    cluster.kill(2);
    let old = cluster.disks[2].fork();
    cluster.disks[2].mount_empty(hdd());
    for disk in &cluster.disks[..2] {
        disk.corrupt(&file, |bytes| bytes[0] ^= 1).unwrap();
    }
    cluster.start_node(2).await;
    let missing = |cluster: &Cluster, at: usize| cluster.host(at).handler.custody.repair.missing(shard);
    cluster.until("the rebuild meets the damage", || (0..2).all(|at| missing(&cluster, at) == 1)).await;
    sleep(Duration::from_secs(10)).await;
    for at in 0..3 {
        cluster.stop_node(at).await;
    }

    let current = cluster.disks[2].fork();
    cluster.disks[2].mount_from(hdd(), &old);
    for at in 0..3 {
        cluster.start_node(at).await;
    }
    sleep(Duration::from_secs(5)).await;
    cluster.until("the copies are repaired", || (0..2).all(|at| missing(&cluster, at) == 0)).await;
    assert!(cluster.reason(2).contains("before it was replaced (id 4)"), "{}", cluster.reason(2));
    assert_eq!(cluster.running_node(2).statuses(), []);

    cluster.kill(2);
    cluster.disks[2].mount_from(hdd(), &current);
    cluster.start_node(2).await;
    cluster.whole_again(3).await;
    assert_eq!(cluster.host(2).id(), NodeId(5));
    assert_eq!(cluster.read(2, bucket, "rare").await, Some(large()));
}

/// After a crash in a replacement, the old disk either finds the old log and index, or is refused.
#[tokio::test(start_paused = true)]
async fn a_replacement_that_is_interrupted_at_any_step_is_repeated() {
    let (mut cluster, bucket) = with_blob_disks(3).await;
    for step in 0..30 {
        cluster.cut_power(2);
        let old = cluster.disks[2].fork();
        cluster.disks[2].mount_empty(hdd());
        cluster.disks[2].crash_after(step);
        if let Ok(node) = cluster.starting(2).await {
            cluster.nodes[2] = Some(node);
            cluster.until("the power fails", || cluster.disks[2].has_crashed()).await;
            cluster.disks[2].power_cut(PowerCut::Torn);
            cluster.cut_power(2);
        }
        cluster.disks[2].power_cut(PowerCut::Torn);

        let returned = cluster.disks[2].fork();
        returned.mount_from(hdd(), &old);
        if crate::node::blob_dir::inspect(&returned, Path::new("/data"), Some(hdd())).is_ok() {
            let logs = |disk: SimulatedFiles| crate::verify::marks(Arc::new(disk), Path::new("/data"));
            assert_eq!(logs(returned).await, logs(old).await, "step {step}");
        }
        cluster.start_node(2).await;
        cluster.whole_again(3).await;
    }
    assert_eq!(cluster.read(2, bucket, "large").await, Some(large()));
}

#[tokio::test(start_paused = true)]
async fn a_node_stops_when_its_blob_disk_is_unmounted_or_fails_while_idle() {
    let (cluster, _) = with_blob_disks(3).await;
    sleep(Duration::from_secs(5)).await;
    cluster.disks[0].unmount(hdd());
    assert!(failure(&cluster, 0, 1).await.contains("a disk was unmounted"));

    let (cluster, _) = with_blob_disks(1).await;
    sleep(Duration::from_secs(5)).await;
    cluster.disks[0].fail_mount(hdd());
    let reason = failure(&cluster, 0, 11).await;
    assert!(reason.starts_with("blobs directory /hdd"), "{reason}");
}

/// There are no peers to notice it, and the write has no blob.
#[tokio::test(start_paused = true)]
async fn a_single_node_notices_a_rollback_of_one_second_and_can_be_salvaged() {
    for blobs_rolled_back in [true, false] {
        let (mut cluster, bucket) = with_blob_disks(1).await;
        sleep(Duration::from_secs(2)).await;
        let snapshot = cluster.snapshot(0);
        let earlier = cluster.disks[0].fork();
        cluster.put(bucket, "newer", b"two").await;
        sleep(Duration::from_secs(1)).await;
        cluster.kill(0);
        if blobs_rolled_back {
            cluster.disks[0].mount_from(hdd(), &earlier);
        } else {
            let current = cluster.disks[0].fork();
            cluster.mount(0, snapshot);
            cluster.disks[0].mount_from(hdd(), &current);
        }
        let refusal = cluster.starting(0).await.err().expect("it is refused").to_string();
        assert!(refusal.contains("it is older than"), "{refusal}");

        assert!(cluster.open(0).await.unwrap().warning().is_some());
        assert_eq!(cluster.salvage(0).await.1, []);
        cluster.start_node(0).await;
        cluster.whole_again(1).await;
        assert_eq!(cluster.read(0, bucket, "large").await, Some(large()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_with_an_empty_blob_disk_is_salvaged_with_the_blobs_of_another() {
    let (mut cluster, bucket) = with_blob_disks(3).await;
    (0..3).for_each(|at| cluster.cut_power(at));
    cluster.disks[0].mount_empty(hdd());
    let mut salvage = cluster.open(0).await.unwrap();
    let without_its_disk = cluster.disks[1].fork();
    without_its_disk.mount_from(hdd(), &cluster.disks[2]);
    let refusal = salvage.add_directory(Arc::new(without_its_disk), Path::new("/data")).unwrap_err().to_string();
    assert!(refusal.contains("give --with their directory"), "{refusal}");
    salvage.add_directory(Arc::new(cluster.disks[1].process()), Path::new("/data")).unwrap();
    salvage.add_directory(Arc::new(cluster.disks[2].process()), hdd()).unwrap();
    let preview = salvage.look().await.unwrap();
    assert_eq!(salvage.found(&preview, false).await.unwrap(), []);
    cluster.start_node(0).await;
    cluster.whole_again(1).await;
    assert_eq!(cluster.read(0, bucket, "large").await, Some(large()));
}

/// The simulated disks share their free space, which here is above the reserve for blobs and below that of the log.
#[tokio::test(start_paused = true)]
async fn a_full_index_disk_refuses_large_objects_too() {
    let (cluster, bucket) = with_blob_disks(1).await;
    cluster.disks[0].set_capacity(cluster.disks[0].used() + (30 << 20));
    cluster.until("the node reports it", || cluster.host(0).handler.health.is_disk_full()).await;
    let (id, key) = (cluster.upload(bucket, "more", large()).await, "more".parse().unwrap());
    let group = cluster.shard_of(bucket, &key);
    let write = write_request(group, Write::Put(put(bucket, key, NewBody::Blob { id, len: large().len() as u64 })));
    let written = cluster.running_node(0).service().call(Request::Write(write), Body::empty()).await;
    assert_eq!(written.err(), Some(CallError::NoSpace));
}

#[tokio::test(start_paused = true)]
async fn no_copy_from_before_the_last_write_is_accepted_after_a_clean_stop() {
    let (mut cluster, bucket) = with_blob_disks(1).await;
    let earlier = cluster.disks[0].fork();
    cluster.put(bucket, "newer", b"two").await;
    cluster.stop_node(0).await;
    earlier.mount_from(hdd(), &cluster.disks[0]);
    assert!(crate::node::blob_dir::inspect(&earlier, Path::new("/data"), Some(hdd())).is_err());
}

#[tokio::test(start_paused = true)]
async fn a_blob_that_a_brief_rollback_takes_is_fetched_again_unless_the_disk_is_refused() {
    let (mut cluster, bucket) = with_blob_disks(3).await;
    let mut refused = Vec::new();
    for wait_ms in (0..=700).step_by(50) {
        let (earlier, key) = (cluster.disks[2].fork(), format!("after-{wait_ms}"));
        let blob = cluster.put_blob(bucket, &key, large()).await;
        sleep(Duration::from_millis(wait_ms)).await;
        cluster.kill(2);
        let current = cluster.disks[2].fork();
        cluster.disks[2].mount_from(hdd(), &earlier);
        cluster.nodes[2] = cluster.starting(2).await.ok();
        refused.push(cluster.nodes[2].is_none());
        if cluster.nodes[2].is_none() {
            cluster.disks[2].mount_from(hdd(), &current);
            cluster.start_node(2).await;
        }
        cluster.whole_again(3).await;
        let (shard, name) = (cluster.shard_of(bucket, &key.parse().unwrap()), blob.to_string());
        let file = hdd().join(format!("{shard}/{}/{name}", &name[..2]));
        cluster.until("n3 has the blob", || cluster.disks[2].len_of(&file).is_some()).await;
    }
    assert!(refused.contains(&true) && refused.contains(&false), "{refused:?}");
}

/// A start trusts a blob that is no longer pending, so it must refuse a blob disk from before that.
#[tokio::test(start_paused = true)]
async fn a_blob_stops_being_pending_only_after_a_checkpoint() {
    let (mut cluster, bucket) = with_blob_disks(1).await;
    let custody = cluster.host(0).handler.custody.clone();
    let shard = cluster.host(0).group(cluster.shard_of(bucket, &"large".parse().unwrap())).unwrap();
    let is_pending = || !shard.index().journal(1).unwrap().is_empty();
    cluster.until("the first blob is settled", || !is_pending()).await;

    // The queue has just been saved, so its worker will not do so again for half a second.
    cluster.put_blob(bucket, "large", large()).await;
    cluster.until("repair has seen the blob", || custody.repair.missing(shard.id()) == 0).await;
    assert!(is_pending());

    // No time passes from here on, so no other worker takes a checkpoint.
    let earlier = cluster.disks[0].fork();
    assert!(crate::custody::pending::save(&custody).await.is_empty());
    assert!(!is_pending());
    cluster.kill(0);
    cluster.disks[0].mount_from(hdd(), &earlier);
    let verdict = crate::node::blob_dir::inspect(&cluster.disks[0], Path::new("/data"), Some(hdd()));
    assert!(verdict.is_err(), "a blob disk from before the save is accepted");
}
