//! What has begun is finished, once, however slow the disks are. What is abandoned leaves no files.

use futures::future::join_all;
use holdfast_cluster::router::{RequestModes, RouteError, Router};
use holdfast_wire::bucket::AckMode;
use holdfast_wire::pressure::PROGRESS_TIMEOUT;
use tokio::time::timeout;

use super::*;
use crate::blob::tests::fixtures::bytes;
use crate::file::DiskSpeed;

/// Three nodes, and a gateway without a replica. All keys are in one shard.
struct SlowCluster {
    cluster: Cluster,
    router: Router,
    bucket: Bucket,
    shard: GroupId,
}

fn key(number: usize) -> ObjectKey {
    format!("a/{number}").parse().unwrap()
}

fn syncs_of(seconds: u64) -> DiskSpeed {
    DiskSpeed { sync: Duration::from_secs(seconds), ..DiskSpeed::INSTANT }
}

impl SlowCluster {
    async fn start(is_coded: bool, speed: DiskSpeed) -> Self {
        let cluster = Cluster::start(3, NodeConfig::default()).await;
        let bucket = cluster.create_bucket("photos").await;
        let shard = cluster.shard_of(bucket.id, &key(0));
        if is_coded {
            cluster.ask(Request::Root(RootRequest::SetErasure { request: request_id(), enabled: true })).await;
            let is_seated =
                |at| !cluster.host(at).handler.member.group(shard).unwrap().index().coding().seats.is_empty();
            cluster.until("the shard has seats", || (0..3).all(is_seated)).await;
        }
        sleep(custody::A_WHILE).await;
        let router = cluster.settled_router().await;

        let slow = Self { cluster, router, bucket, shard };
        slow.put(0, 100_000, AckMode::All).await.unwrap();
        let coded: u64 = (0..3).map(|at| slow.cluster.host(at).metrics().uploads.coded).sum();
        assert_eq!(coded, u64::from(is_coded));

        slow.cluster.disks.iter().for_each(|disk| disk.set_speed(speed));
        slow
    }

    async fn put(&self, number: usize, len: usize, ack: AckMode) -> Result<(), RouteError> {
        let blob = self.router.upload(&self.bucket, &key(number), bytes(len, 1).into()).await?;
        self.write(number, NewBody::Blob { id: blob.id, len: len as u64 }, ack).await
    }

    async fn write(&self, number: usize, body: NewBody, ack: AckMode) -> Result<(), RouteError> {
        let modes = RequestModes { ack: Some(ack), ..RequestModes::default() };
        let write = Write::Put(put(self.bucket.id, key(number), body));
        self.router.write(&self.bucket, &key(number), modes, write).await.map(drop)
    }

    /// The number of files on a node, including that of the first object.
    async fn files(&self, at: usize) -> usize {
        self.cluster.host(at).handler.custody.blobs.all_names(self.shard).await.len()
    }
}

#[tokio::test(start_paused = true)]
async fn uploads_to_busy_disks_are_stored_once_on_every_voter() {
    for is_coded in [false, true] {
        let slow = SlowCluster::start(is_coded, DiskSpeed { bytes_per_second: 64 << 10, ..DiskSpeed::INSTANT }).await;
        let stored = join_all((1..=4).map(|number| slow.put(number, 256 << 10, AckMode::Majority))).await;
        assert_eq!(stored, vec![Ok(()); 4], "coded: {is_coded}");

        assert!(slow.cluster.copied_uploads().is_empty(), "{:?}", slow.cluster.copied_uploads());
        for at in 0..3 {
            let stats = slow.cluster.host(at).handler.custody.blobs.stats();
            assert_eq!([stats.finished, stats.discarded, stats.followers_dropped], [5, 0, 0], "coded: {is_coded}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn fragments_leave_a_much_slower_disk_behind_until_it_recovers() {
    for is_voter in [true, false] {
        let mut slow = SlowCluster::start(true, DiskSpeed::INSTANT).await;
        if is_voter {
            slow.router = slow.cluster.host(0).handler.member.router().clone();
        }
        let disk = &slow.cluster.disks[if slow.cluster.leading(slow.shard).await == 2 { 1 } else { 2 }];
        let put_within = |seconds| timeout(Duration::from_secs(seconds), slow.put(1, 2 << 20, AckMode::Majority));
        let copied = || Vec::from_iter(slow.cluster.copied_uploads());

        disk.set_speed(syncs_of(8));
        put_within(8).await.unwrap().unwrap();
        put_within(1).await.unwrap().unwrap();
        let reasons = copied();
        assert!(matches!(reasons[..], [("fell_behind" | "late_response", 1), ("slow_disk", 1)]), "{reasons:?}");

        disk.set_speed(DiskSpeed::INSTANT);
        sleep(Duration::from_secs(35)).await;
        put_within(1).await.unwrap().unwrap();
        assert_eq!(copied(), reasons, "the last upload is coded");
    }
}

#[tokio::test(start_paused = true)]
async fn no_kind_of_write_fails_with_slow_syncs() {
    for (is_coded, seconds) in [(false, 1), (true, 3)] {
        let slow = SlowCluster::start(is_coded, syncs_of(seconds)).await;
        let name = "other".parse().unwrap();
        let placement = Placement::RootDirectory;
        let created = slow.router.create_bucket(name, "owner".to_owned(), placement, Vec::new(), Default::default());
        slow.router.delete_bucket(created.await.unwrap().name.clone()).await.unwrap();

        for ack in [AckMode::Majority, AckMode::All] {
            slow.write(1, NewBody::Inline("x".into()), ack).await.unwrap();
            slow.put(2, 100_000, ack).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn retries_join_the_pending_entry() {
    let slow = SlowCluster::start(false, syncs_of(1)).await;
    let leader = slow.cluster.host(slow.cluster.leading(slow.shard).await).handler.member.group(slow.shard).unwrap();
    for request in [request_id(), RequestId::of_client(&[7; 32])] {
        let before = leader.status().last_log;
        let write = Write::Put(put(slow.bucket.id, key(1), NewBody::Inline("x".into())));
        let impatient = WriteRequest { request, deadline_ms: 300, ..write_request(slow.shard, write) };

        slow.cluster.ask(Request::Write(impatient)).await;
        assert_eq!(leader.status().last_log, before + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_upload_leaves_no_file() {
    for is_coded in [false, true] {
        let slow = SlowCluster::start(is_coded, syncs_of(1)).await;
        let abandoned = timeout(Duration::from_millis(500), slow.put(1, 100_000, AckMode::Majority)).await;
        assert!(abandoned.is_err());

        sleep(Duration::from_secs(8)).await;
        assert_eq!(join_all((0..3).map(|at| slow.files(at))).await, [1; 3], "coded: {is_coded}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_waits_for_a_fallback_that_advances() {
    const LEN: usize = 8 << 20;
    let mut slow = SlowCluster::start(true, DiskSpeed::INSTANT).await;
    let blob = slow.router.upload(&slow.bucket, &key(1), bytes(LEN, 1).into()).await.unwrap();
    let follower = (slow.cluster.leading(slow.shard).await + 1) % 3;
    slow.cluster.kill(follower);
    let speed = DiskSpeed { bytes_per_second: 128 << 10, ..DiskSpeed::INSTANT };
    slow.cluster.disks.iter().for_each(|disk| disk.set_speed(speed));

    let began = Instant::now();
    slow.write(1, NewBody::Blob { id: blob.id, len: LEN as u64 }, AckMode::Majority).await.unwrap();
    assert!(began.elapsed() > 3 * PROGRESS_TIMEOUT, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_blob_is_no_orphan_while_its_entry_waits_for_the_disks() {
    let second = Duration::from_secs(1);
    let config =
        NodeConfig { gc_every: second, orphan_search_every: second, upload_max: second, ..NodeConfig::default() };
    let cluster = Cluster::start(3, config).await;
    let bucket = cluster.create_bucket("photos").await.id;
    sleep(custody::A_WHILE).await;
    let router = cluster.settled_router().await;
    let record = router.bucket(&"photos".parse().unwrap()).await.unwrap();
    let content = bytes(100_000, 1);
    let id = cluster.upload(bucket, "a/0", content.clone()).await;

    cluster.disks.iter().for_each(|disk| disk.set_speed(syncs_of(27)));
    let write = Write::Put(put(bucket, key(0), NewBody::Blob { id, len: 100_000 }));
    let recovery = async {
        sleep(second).await;
        cluster.disks.iter().for_each(|disk| disk.set_speed(DiskSpeed::INSTANT));
    };
    let name = key(0);
    let (written, ()) = tokio::join!(router.write(&record, &name, RequestModes::default(), write), recovery);
    written.unwrap();

    assert!(cluster.get(0, bucket, "a/0", ReadMode::Strong).await == Ok(Some(content)));
}
