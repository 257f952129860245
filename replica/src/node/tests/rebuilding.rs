//! The time that a rebuild takes in clusters of several sizes, in simulated time. The disks are the only limit.

use std::io;
use std::path::Path;
use std::sync::mpsc::{self, TryRecvError};

use futures::future::join_all;
use holdfast_wire::erasure::ShardCoding;
use tokio_util::task::AbortOnDropHandle;

use super::*;
use crate::file::{DirEntry, DiskSpace, File, Files, Lane, LaneJob, OpenMode};

/// With three voters, each disk has twelve shards.
const SHARDS_PER_NODE: usize = 4;
const OBJECTS_PER_SHARD: usize = 6;
/// The time that a slow disk takes to open, read, write or sync a blob. It does one of these at a time.
const OPERATION: Duration = Duration::from_millis(100);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A disk whose work on blobs waits in one queue.
pub(super) struct QueuedFiles(pub SimulatedFiles, pub mpsc::Sender<LaneJob>);

impl Files for QueuedFiles {
    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn File>> {
        self.0.open(path, how)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.0.create_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.0.read_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.link(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.0.remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.0.remove_dir(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.0.sync_dir(path)
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        self.0.space(path)
    }

    fn lane(&self, name: &str) -> Lane {
        if name.starts_with("blob-") { Lane::queued(self.1.clone()) } else { Lane::inline() }
    }
}

async fn run_disk(queue: mpsc::Receiver<LaneJob>, is_slow: Arc<AtomicBool>) {
    loop {
        match queue.try_recv() {
            Ok(job) => {
                if is_slow.load(Ordering::Relaxed) {
                    sleep(OPERATION).await;
                }
                job();
            }
            Err(TryRecvError::Empty) => sleep(POLL_INTERVAL).await,
            Err(TryRecvError::Disconnected) => return,
        }
    }
}

/// Stores equally many objects in each shard, with 2+1.
async fn fill(cluster: &Cluster) {
    let root = cluster.host(cluster.leading(GroupId::ROOT).await);
    root.handler.balancing.handle(Some(true)).await.unwrap();
    cluster.ask(Request::Root(RootRequest::SetErasure { request: RequestId(1), enabled: true })).await;
    let create = RootRequest::CreateBucket {
        request: RequestId(2),
        name: "photos".parse().unwrap(),
        owner: "owner".to_owned(),
        placement: Placement::WholeKey,
        tags: Vec::new(),
        lock: false,
        documents: Vec::new(),
    };
    let Response::Bucket(bucket) = cluster.ask(Request::Root(create)).await else { panic!("there is no bucket") };
    let all_shards = |holds: &dyn Fn(&ShardCoding) -> bool| {
        let groups = (0..cluster.nodes.len()).flat_map(|at| cluster.host(at).groups());
        groups.filter(|group| group.id() != GroupId::ROOT).all(|group| holds(&group.index().coding()))
    };
    cluster.until("the shards have seats", || all_shards(&|coding| !coding.seats.is_empty())).await;
    let layout = root.member().layout();
    let puts = layout.map.shards().map(async |place| {
        let is_here =
            |key: &String| place.range.unwrap().contains(hash(bucket.id, bucket.placement, &key.parse().unwrap()));
        for key in (0..).map(|number| format!("k{number}")).filter(is_here).take(OBJECTS_PER_SHARD) {
            cluster.put_blob(bucket.id, &key, vec![7; 128 << 10].into()).await;
        }
    });
    join_all(puts).await;
    let blobs = OBJECTS_PER_SHARD as u64;
    cluster.until("all are coded", || all_shards(&|coding| coding.coded.values().any(|it| it.blobs == blobs))).await;
}

/// The time from the drain of a dead node until it has no vote.
async fn rebuild_time(nodes: usize) -> Duration {
    let mut cluster = Cluster::prepare(nodes, NodeConfig { erasure_delay: Duration::ZERO, ..NodeConfig::default() });
    cluster.config.shards = (SHARDS_PER_NODE * nodes) as u32;
    cluster.config.timings = Timings { heartbeat_ms: 250, election_min_ms: 750, election_max_ms: 1000 };
    let (is_slow, mut disks) = (Arc::new(AtomicBool::new(false)), Vec::new());
    for at in 0..nodes {
        let (jobs, queue) = mpsc::channel();
        disks.push(AbortOnDropHandle::new(tokio::spawn(run_disk(queue, is_slow.clone()))));
        let files = Arc::new(QueuedFiles(cluster.disks[at].process(), jobs));
        cluster.nodes[at] = Some(cluster.starting_on(at, files).await.unwrap());
    }
    cluster.wait_ready().await;
    fill(&cluster).await;
    let is_average = |at: &usize| {
        let groups = cluster.host(*at).groups();
        groups.len() == 3 * SHARDS_PER_NODE && groups[0].id() != GroupId::ROOT
    };
    let victim = (0..nodes).find(is_average).unwrap();
    let node = cluster.host(victim).id();
    cluster.kill(victim);
    let hosts = || cluster.running().map(|node| node.inner.host().unwrap());
    let statuses = || hosts().flat_map(|host| host.groups()).map(|group| group.status());
    let is_missed = || hosts().all(|host| host.member().peer(node).is_none());
    cluster.until("new leaders", || is_missed() && statuses().all(|it| it.leader.is_some_and(|it| it != node))).await;

    is_slow.store(true, Ordering::Relaxed);
    let began = Instant::now();
    let drain = RootRequest::DrainNode { request: RequestId(3), node, drain: true };
    assert_eq!(cluster.ask(Request::Root(drain)).await, Response::Done);
    while statuses().any(|status| status.voters.contains(&node)) {
        assert!(began.elapsed() < Duration::from_secs(60), "the rebuild does not end");
        sleep(OPERATION).await;
    }
    let fetched = |host: Arc<crate::node::Host>| host.groups().iter().map(|group| group.fetched_bytes()).sum::<u64>();
    let (took, fetched) = (began.elapsed(), Vec::from_iter(hosts().map(fetched).filter(|bytes| *bytes > 0)));
    assert_eq!(fetched.iter().sum::<u64>(), (3 * SHARDS_PER_NODE * OBJECTS_PER_SHARD) as u64 * (64 << 10));
    println!("{nodes} nodes: {took:.1?} of simulated time, onto {} disks", fetched.len());
    took
}

#[test]
#[ignore = "long: `make suite NAME=long-rebuild` runs it"]
fn a_larger_cluster_rebuilds_a_disk_faster() {
    let times = [6, 12, 24].map(|nodes| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(Box::pin(rebuild_time(nodes)))
    });
    assert!(times[1] < times[0] * 3 / 4 && times[2] < times[1], "{times:?}");
}
