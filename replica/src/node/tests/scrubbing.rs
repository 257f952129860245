//! When a node reads everything again, how fast, and what it tells of it.

use std::path::Path;

use super::*;
use crate::custody::missing::lost_objects;
use crate::custody::wanted::RepairOutcome;
use crate::file::Files;
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::scrub::{ScrubCommand, ScrubReport, ScrubState};

fn order(cluster: &Cluster, order: ScrubCommand) -> ScrubState {
    let host = cluster.nodes[0].as_ref().expect("it runs").inner.host().expect("it is a member");
    host.handler.scrub.execute(order)
}

fn last(cluster: &Cluster) -> ScrubReport {
    order(cluster, ScrubCommand::Status).last.unwrap_or_default()
}

/// Longer than it takes until a node looks twice whether a scrub is due.
const TWO_LOOKS: Duration = Duration::from_secs(130);

async fn wait(cluster: &Cluster, what: &str, within: Duration, condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        let state = order(cluster, ScrubCommand::Status);
        assert!(began.elapsed() < within, "waited {within:?} in vain until {what}: {state:?}");
        sleep(Duration::from_millis(100)).await;
    }
}

/// One node with `blobs` blobs of the given length.
async fn holding(blobs: u32, len: usize, config: NodeConfig) -> Cluster {
    let cluster = Cluster::start(1, config).await;
    let bucket = cluster.create_bucket("photos").await.id;
    for number in 0..blobs {
        cluster.put_blob(bucket, &format!("a{number}/k"), Bytes::from(vec![number as u8; len])).await;
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn it_begins_by_itself_when_its_time_has_come_and_not_before() {
    let week = holding(3, 1000, NodeConfig::default()).await;
    sleep(TWO_LOOKS).await;
    let state = order(&week, ScrubCommand::Status);
    assert!(state == ScrubState::default(), "nothing is due within a week: {state:?}");

    // Real time passes too, some of it.
    let always = holding(3, 1000, NodeConfig { scrub_every: Duration::from_millis(1), ..NodeConfig::default() }).await;
    wait(&always, "a scrub that nobody ordered has read all blobs", TWO_LOOKS, || last(&always).blobs == 3).await;
}

#[tokio::test(start_paused = true)]
async fn it_reads_no_faster_than_it_may() {
    const BLOBS: u32 = 10;
    const LEN: usize = 300_000;
    const RATE: u64 = 100_000;
    let cluster = holding(BLOBS, LEN, NodeConfig { scrub_bytes_per_second: RATE, ..NodeConfig::default() }).await;
    let (began, allowed) = (Instant::now(), Duration::from_secs(u64::from(BLOBS) * LEN as u64 / RATE));
    order(&cluster, ScrubCommand::Start);
    wait(&cluster, "it has read everything", 2 * allowed, || last(&cluster).blobs > 0).await;
    assert!(began.elapsed() >= allowed, "{BLOBS} blobs of {LEN} bytes within {:?}", began.elapsed());
    assert_eq!((last(&cluster).blobs, last(&cluster).bytes), (u64::from(BLOBS), u64::from(BLOBS) * LEN as u64));
}

#[tokio::test(start_paused = true)]
async fn it_reads_the_files_of_all_shards_in_the_order_of_the_disk() {
    // The IDs are random, and a simulated disk places files in the order of their creation.
    let cluster = Cluster::start(1, NodeConfig { scrub_bytes_per_second: 2000, ..NodeConfig::default() }).await;
    let bucket = cluster.create_bucket("photos").await.id;
    let mut totals = vec![0_u64];
    for number in 0..12 {
        let len: usize = 1000 + (1 << number);
        cluster.put_blob(bucket, &format!("a{number}/k"), Bytes::from(vec![7; len])).await;
        totals.push(totals[number] + len as u64);
    }
    let host = cluster.host(0);
    let with_blobs = host.groups().iter().filter(|group| !group.index().blobs(None, 1).unwrap().is_empty()).count();
    assert!(with_blobs > 1);
    cluster.until("the directory has its format", || host.reporter().format.version() >= 6).await;

    // Each file is followed by a pause of at least half a second, and no two files have the same length.
    let mut seen = Vec::new();
    order(&cluster, ScrubCommand::Start);
    while let Some(report) = order(&cluster, ScrubCommand::Status).running {
        seen.push(report.bytes);
        sleep(Duration::from_millis(100)).await;
    }
    seen.dedup();
    assert_eq!(seen, totals);
}

#[tokio::test(start_paused = true)]
async fn a_node_reports_a_scrub_that_takes_longer_than_its_interval() {
    let config =
        NodeConfig { scrub_bytes_per_second: 1000, scrub_every: Duration::from_secs(140), ..NodeConfig::default() };
    let cluster = holding(10, 30_000, config).await;
    let slow_scrub = || cluster.host(0).reporter().heartbeat().files.slow_scrub;
    assert_eq!(slow_scrub(), None);

    order(&cluster, ScrubCommand::Start);
    wait(&cluster, "it has measured its rate", Duration::from_secs(70), || slow_scrub().is_some()).await;
    let needed_ms = slow_scrub().unwrap().needed_ms;
    assert!((300_000..310_000).contains(&needed_ms), "{needed_ms}");
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_it_goes_on_where_it_was() {
    const BLOBS: u32 = 260;
    let mut cluster = holding(BLOBS, 1000, NodeConfig { scrub_bytes_per_second: 3_400, ..NodeConfig::default() }).await;
    order(&cluster, ScrubCommand::Start);
    // The checkpoint is saved after each window, which has the 204 blobs of one minute.
    let running = || order(&cluster, ScrubCommand::Status).running;
    let far = || running().is_some_and(|report| (210..250).contains(&report.blobs));
    wait(&cluster, "it has come far", Duration::from_secs(90), far).await;
    cluster.stop_node(0).await;
    cluster.start_node(0).await;
    cluster.wait_ready().await;
    let state = order(&cluster, ScrubCommand::Status);
    assert!(state.running.is_some_and(|report| report.blobs >= 200), "it has begun anew: {state:?}");
    let ended = || order(&cluster, ScrubCommand::Status).running.is_none();
    wait(&cluster, "it has ended", Duration::from_secs(180), ended).await;
    assert_eq!(last(&cluster).blobs, u64::from(BLOBS), "each once: {:?}", last(&cluster));
}

#[tokio::test(start_paused = true)]
async fn it_tells_of_a_log_that_has_rotted_since_it_was_written() {
    let cluster = holding(3, 1000, NodeConfig::default()).await;
    order(&cluster, ScrubCommand::Start);
    let within = Duration::from_secs(20);
    wait(&cluster, "a scrub of a sound log has ended", within, || last(&cluster).log_entries > 0).await;
    assert_eq!(last(&cluster).log_damaged, 0);
    assert!(!cluster.host(0).reporter().heartbeat().files.scrub_found_damage);
    let before = last(&cluster).finished_ms;
    let root = Path::new("/data/log");
    for file in cluster.disks[0].read_dir(root).unwrap() {
        // Behind the header of a segment.
        let flip = |bytes: &mut Vec<u8>| bytes.iter_mut().skip(4096).step_by(61).for_each(|byte| *byte ^= 4);
        cluster.disks[0].corrupt(&root.join(&file.name), flip).unwrap();
    }
    // Unlike the one before by the clock, too.
    sleep(Duration::from_millis(2)).await;
    order(&cluster, ScrubCommand::Start);
    wait(&cluster, "the next one has ended", within, || last(&cluster).finished_ms > before).await;
    assert!(last(&cluster).log_damaged > 0, "{:?}", last(&cluster));
    assert!(cluster.host(0).reporter().heartbeat().files.scrub_found_damage);
}

#[tokio::test(start_paused = true)]
async fn a_fragment_that_nothing_calls_for_is_damage_and_a_lost_object_is_named() {
    let mut cluster = Cluster::start(1, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    let blob = cluster.put_blob(bucket, "cat", Bytes::from(vec![7; 200_000])).await;
    let (host, shard) = (cluster.host(0), cluster.shard_of(bucket, &"cat".parse().unwrap()));
    let custody = &host.handler.custody;
    cluster.until("repair has seen the blob", || custody.repair.missing(shard) == 0).await;
    let copy = host.blobs().open_blob(shard, blob).await.unwrap().unwrap();
    let kind = FragmentKind { k: CodeWidth(2), seat: Seat(0) };
    host.blobs().claim(shard, blob).unwrap().reduce(kind, &copy).await.unwrap();

    order(&cluster, ScrubCommand::Start);
    wait(&cluster, "the fragment is found", Duration::from_secs(20), || last(&cluster).corrupt == 1).await;
    cluster
        .until("repair has given up", || custody.repair.with_outcome(shard, RepairOutcome::Lost, 9) == [blob].into())
        .await;
    assert_eq!(lost_objects(custody).await, ["s3://photos/cat"]);

    cluster.stop_node(0).await;
    let (files, engine) = (Arc::new(cluster.disks[0].process()), cluster.engines[0].clone());
    let report = crate::verify::verify(files, Path::new("/data"), engine, clock()).await;
    let problem =
        format!("group {shard}: blob {blob} is stored as the fragment of seat 0 with k = 2 instead of a copy");
    assert_eq!(report.problems, [problem]);
}
