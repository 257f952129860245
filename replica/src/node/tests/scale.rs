//! No routine work grows with the number of blobs, and what a start no longer checks is still found.

use holdfast_wire::bucket::AckMode;
use holdfast_wire::scrub::ScrubCommand;

use super::*;
use crate::blob::ExpectedBytes;
use crate::custody::wanted::RepairLimits;
use crate::file::Files;
use crate::index::command::Command;

const SHARD: GroupId = GroupId(1);
const WINDOW: usize = 8;

fn config(spot_check: u64) -> NodeConfig {
    NodeConfig { repair: RepairLimits { window: WINDOW, spot_check }, ..NodeConfig::default() }
}

/// IDs that are spread over the directories, as random ones are.
fn blob(number: u32) -> BlobId {
    BlobId(u128::from(number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
}

fn path(blob: BlobId) -> std::path::PathBuf {
    let name = blob.to_string();
    format!("/data/blobs/{SHARD}/{}/{name}", &name[..2]).into()
}

impl Cluster {
    /// Nodes with `count` blobs in the first shard. The entries have no request IDs, of which a start reads a bounded
    /// but larger number.
    async fn with_blobs(nodes: usize, count: u32, config: NodeConfig) -> Self {
        let cluster = Self::start(nodes, config).await;
        let bucket = cluster.create_bucket("photos").await.id;
        let is_in_shard = |directory: &String| cluster.shard_of(bucket, &directory.parse().unwrap()) == SHARD;
        let directory = (0..).map(|number| format!("d{number}/")).find(is_in_shard).unwrap();
        let leader = cluster.group(cluster.leading(SHARD).await).unwrap();
        for number in 0..count {
            for at in 0..nodes {
                cluster.store(at, blob(number)).await;
            }
            let body = NewBody::Blob { id: blob(number), len: 1 };
            let write = Write::Put(put(bucket, format!("{directory}{number}").parse().unwrap(), body));
            let deadline = Instant::now() + Duration::from_secs(5);
            leader.propose(None, Command::Write(write), AckMode::Majority, deadline).await.unwrap();
        }
        sleep(Duration::from_secs(3)).await;
        cluster.whole_again(nodes).await;
        cluster
    }

    async fn store(&self, at: usize, blob: BlobId) {
        let mut writer = self.host(at).blobs().create_copy(SHARD, blob, 0).unwrap();
        writer.write(Bytes::from_static(b"x")).await.unwrap();
        writer.finish().await.unwrap();
    }

    fn has_file(&self, at: usize, blob: BlobId) -> bool {
        self.disks[at].len_of(&path(blob)).is_some()
    }

    fn lose_file(&self, at: usize, blob: BlobId) {
        self.disks[at].remove_file(&path(blob)).unwrap();
        self.disks[at].sync_dir(path(blob).parent().unwrap()).unwrap();
    }

    /// The first node's file operations and scanned rows so far.
    fn work(&self) -> [u64; 2] {
        [self.disks[0].lookups() + self.disks[0].operations(), self.engines[0].scanned()]
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_and_an_idle_hour_cost_the_same_with_ten_times_the_blobs() {
    let mut costs = Vec::new();
    for count in [80, 800] {
        // The hour passes twenty times as fast for the collectors, which have 240 rounds in it.
        let gc_every = NodeConfig::default().gc_every / 20;
        let mut cluster = Cluster::with_blobs(1, count, NodeConfig { gc_every, ..config(16) }).await;
        cluster.stop_node(0).await;
        let stopped = cluster.work();
        cluster.start_node(0).await;
        cluster.whole_again(1).await;
        let started = cluster.work();
        for _ in 0..250 {
            sleep(gc_every).await;
            let host = cluster.host(0);
            assert_eq!(host.metrics().missing_blobs, 0);
            assert_eq!(host.reporter().figures(Default::default()).shared.0.unwrap().len(), host.groups().len());
        }
        let idled = cluster.work();
        costs.push([started[0] - stopped[0], started[1] - stopped[1], idled[0] - started[0], idled[1] - started[1]]);
    }
    // A scan of the memory engine fetches 64 rows at once, or as many as are left.
    let is_same = |(small, large): (&u64, &u64)| *large <= small + small / 2 + 64;
    assert!(costs[0].iter().zip(&costs[1]).all(is_same), "{costs:?}");
}

#[tokio::test(start_paused = true)]
async fn a_start_notices_an_incomplete_directory_and_the_comparison_outlives_a_power_cut() {
    let mut cluster = Cluster::with_blobs(3, 100, config(16)).await;
    cluster.stop_node(2).await;
    (0..100).filter(|number| number % 2 == 0).for_each(|number| cluster.lose_file(2, blob(number)));
    cluster.start_node(2).await;
    cluster.until("it compares", || cluster.group(2).is_some_and(|it| it.index().comparison().is_some())).await;
    cluster.cut_power(2);
    (0..100).filter(|number| cluster.has_file(2, blob(*number))).for_each(|number| cluster.lose_file(2, blob(number)));
    cluster.config.repair.spot_check = 0;
    cluster.start_node(2).await;
    cluster.whole_again(3).await;
    assert!((0..100).all(|number| cluster.has_file(2, blob(number))));
}

#[tokio::test(start_paused = true)]
async fn a_scrub_finds_a_file_that_has_vanished() {
    let cluster = Cluster::with_blobs(3, 50, config(0)).await;
    cluster.lose_file(2, blob(7));
    let scrub = cluster.host(2).handler.scrub.clone();
    scrub.execute(ScrubCommand::Start);
    cluster.until("the scrub has ended", || scrub.execute(ScrubCommand::Status).running.is_none()).await;
    assert_eq!(scrub.execute(ScrubCommand::Status).last.map(|report| report.missing), Some(1));
    cluster.until("the file is back", || cluster.has_file(2, blob(7))).await;
}

#[tokio::test(start_paused = true)]
async fn a_refill_passes_blobs_that_it_cannot_get_in_bounded_memory_and_forgets_none() {
    const COUNT: u32 = 90;
    let mut cluster = Cluster::with_blobs(3, COUNT, config(1000)).await;
    let is_lost = |number: &u32| number.is_multiple_of(2);
    cluster.stop_node(2).await;
    (0..COUNT).for_each(|number| cluster.lose_file(2, blob(number)));
    (0..COUNT).filter(is_lost).for_each(|number| (0..2).for_each(|at| cluster.lose_file(at, blob(number))));
    for restart in [false, true] {
        cluster.config.repair.spot_check = if restart { 0 } else { 1 };
        cluster.start_node(2).await;
        cluster.until("it runs", || cluster.group(2).is_some()).await;
        let repair = cluster.host(2).handler.custody.repair.clone();
        let has_judged_all = || {
            let report = repair.report(SHARD, 1000);
            assert!(repair.batch().len() <= WINDOW + 1 && report.whole_to == 0, "{report:?}");
            (report.missing, report.obtainable_to) == (u64::from(COUNT / 2), 1000)
        };
        cluster.until("only the lost blobs are missing", has_judged_all).await;
        assert!((0..COUNT).all(|number| cluster.has_file(2, blob(number)) != is_lost(&number)));
        cluster.stop_node(2).await;
    }
    for number in (0..COUNT).filter(is_lost) {
        cluster.store(0, blob(number)).await;
    }
    cluster.start_node(2).await;
    cluster.whole_again(3).await;
    assert!((0..COUNT).all(|number| cluster.has_file(2, blob(number))));
    cluster.until("no row is left", || cluster.group(2).unwrap().index().backlog_len() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_search_for_orphans_resumes_at_its_first_suspect_after_a_restart() {
    let (gc_every, upload_max) = (Duration::from_secs(1), Duration::from_secs(100));
    let config = NodeConfig { gc_every, upload_max, orphan_search_every: gc_every, ..config(0) };
    let mut cluster = Cluster::with_blobs(1, 100, config).await;
    let orphan = BlobId(u128::MAX);
    cluster.store(0, orphan).await;
    sleep(Duration::from_secs(70)).await;
    cluster.stop_node(0).await;
    cluster.config.orphan_search_every = NodeConfig::default().orphan_search_every;
    let before = cluster.disks[0].lookups();
    cluster.start_node(0).await;
    sleep(upload_max - gc_every).await;
    assert!(cluster.has_file(0, orphan), "its observation begins again");
    cluster.until("the orphan is gone", || !cluster.has_file(0, orphan)).await;
    assert!(cluster.disks[0].lookups() - before < 50, "the other directories are not listed again");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_returns_by_snapshot_looks_only_at_the_blobs_that_it_has_missed() {
    let mut cluster = Cluster::with_blobs(3, 200, NodeConfig { log_retain_entries: 2, ..config(0) }).await;
    let bucket = cluster.group(2).unwrap().index().buckets()[0].id;
    cluster.group(2).unwrap().index().persist().unwrap();
    cluster.cut_power(2);
    let keys = (0..).map(|number| format!("e{number}/k"));
    let mut missed = Vec::new();
    for key in keys.filter(|key| cluster.shard_of(bucket, &key.parse().unwrap()) == SHARD).take(10) {
        missed.push(cluster.put_blob(bucket, &key, Bytes::from_static(b"y")).await);
    }
    let purged = |at| cluster.group(at).unwrap().log().first_index() > cluster.group(at).unwrap().applied() - 8;
    cluster.until("only a snapshot helps", || purged(0) && purged(1)).await;
    let before = cluster.disks[2].lookups();
    cluster.start_node(2).await;
    cluster.until("it has them", || missed.iter().all(|blob| cluster.has_file(2, *blob))).await;
    cluster.whole_again(3).await;
    assert!(cluster.disks[2].lookups() - before < 100, "{} files", cluster.disks[2].lookups() - before);
}

#[tokio::test(start_paused = true)]
async fn an_empty_file_in_one_shard_has_every_shard_compared() {
    let mut cluster = Cluster::with_blobs(3, 5, config(1000)).await;
    cluster.stop_node(2).await;
    cluster.disks[2].corrupt(&path(blob(3)), Vec::clear).unwrap();
    cluster.start_node(2).await;
    cluster.until("the file is replaced", || cluster.disks[2].len_of(&path(blob(3))) > Some(0)).await;
    // The demand was synced, and the end of so short a comparison is not.
    cluster.cut_power(2);
    let other = crate::index::Index::open(cluster.engines[2].clone(), GroupId(2)).unwrap();
    assert!(other.comparison().is_some());
}

#[tokio::test(start_paused = true)]
async fn one_miss_in_a_read_of_a_client_or_a_peer_has_all_files_compared() {
    for by_peer in [false, true] {
        let cluster = Cluster::with_blobs(3, 40, config(0)).await;
        (0..40).for_each(|number| cluster.lose_file(2, blob(number)));
        let host = cluster.host(2);

        if by_peer {
            let peer = cluster.host(0);
            let target = peer.member().peers().target(host.id()).unwrap();
            assert!(crate::blob::peer::read(peer.member().client(), &target, SHARD, blob(7), (0, 1)).await.is_err());
        } else {
            let opening = crate::service::readable::open(&host.handler.custody, SHARD, blob(7), ExpectedBytes::ALL);
            assert!(opening.await.is_err());
        }
        cluster.until("it reports that it is whole", || host.handler.custody.repair.missing(SHARD) == 0).await;
        assert!((0..40).all(|number| cluster.has_file(2, blob(number))));
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_node_notices_that_its_directories_are_gone_and_refills_them() {
    fn remove_tree(disk: &SimulatedFiles, dir: &std::path::Path) {
        for entry in disk.read_dir(dir).unwrap() {
            let path = dir.join(entry.name);
            if entry.is_dir { remove_tree(disk, &path) } else { disk.remove_file(&path).unwrap() }
        }
        disk.remove_dir(dir).unwrap();
    }

    let cluster = Cluster::with_blobs(3, 40, config(16)).await;
    let doubted = || cluster.host(2).reporter().heartbeat().files.doubted;
    // A full disk keeps the comparison from ending before the test has seen it.
    remove_tree(&cluster.disks[2], "/data/blobs".as_ref());
    cluster.disks[2].set_capacity(cluster.disks[2].used());
    cluster.until("it reports its doubt", || doubted().iter().any(|(group, _)| *group == SHARD)).await;

    cluster.disks[2].set_capacity(1 << 40);
    cluster.whole_again(3).await;
    assert!((0..40).all(|number| cluster.has_file(2, blob(number))));
    assert_eq!(doubted(), []);
}
