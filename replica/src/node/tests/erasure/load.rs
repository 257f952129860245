//! Uploads wait for voters that are all busy.

use std::sync::atomic::AtomicU64;
use std::sync::mpsc;

use futures::future::join_all;
use holdfast_cluster::router::{Router, RouterOptions};
use tokio::task::JoinSet;

use super::super::rebuilding::QueuedFiles;
use super::scatter::{MIB, chunks, content, put_through};
use super::*;
use crate::file::LaneJob;

/// Three nodes with 2+1, whose disks do one piece of work on blobs at a time.
struct LoadedCluster {
    cluster: Cluster,
    bucket: Bucket,
    delays: [Arc<DiskDelay>; 3],
    _disks: JoinSet<()>,
}

/// In milliseconds.
#[derive(Default)]
struct DiskDelay {
    each: AtomicU64,
    /// Added to the next job only.
    once: AtomicU64,
}

async fn run_disk(queue: mpsc::Receiver<LaneJob>, delay: Arc<DiskDelay>) {
    loop {
        let Ok(job) = queue.try_recv() else {
            sleep(Duration::from_millis(2)).await;
            continue;
        };
        let ms = delay.each.load(Ordering::Relaxed) + delay.once.swap(0, Ordering::Relaxed);
        sleep(Duration::from_millis(ms)).await;
        job();
    }
}

impl LoadedCluster {
    async fn start(delays_ms: [u64; 3]) -> Self {
        let mut cluster = Cluster::prepare(3, NodeConfig::default());
        let delays: [Arc<DiskDelay>; 3] = Default::default();
        let mut disks = JoinSet::new();
        for (at, delay) in delays.iter().enumerate() {
            let (jobs, queue) = mpsc::channel();
            disks.spawn(run_disk(queue, delay.clone()));
            let files = Arc::new(QueuedFiles(cluster.disks[at].process(), jobs));
            cluster.nodes[at] = Some(cluster.starting_on(at, files).await.unwrap());
        }
        cluster.wait_ready().await;

        let bucket = cluster.create_bucket("photos").await;
        cluster.ask(Request::Root(RootRequest::SetErasure { request: request_id(), enabled: true })).await;
        let are_seated = || {
            let groups = (0..3).flat_map(|at| cluster.host(at).groups());
            groups.filter(|group| group.id() != GroupId::ROOT).all(|group| !group.index().coding().seats.is_empty())
        };
        cluster.until("the shards have seats", are_seated).await;
        sleep(A_WHILE).await;

        delays.iter().zip(delays_ms).for_each(|(delay, ms)| delay.each.store(ms, Ordering::Relaxed));
        Self { cluster, bucket, delays, _disks: disks }
    }

    /// A gateway in the process of node 0, or one without a replica.
    async fn gateway(&self, is_voter: bool) -> Router {
        if !is_voter {
            return self.cluster.settled_router().await;
        }
        let membership = self.cluster.running_node(0).membership().clone();
        Router::new(membership, self.cluster.seams(&name(0)), RouterOptions::default())
    }

    /// Returns how long the PUT took.
    async fn put(&self, router: &Router, number: usize, len: usize) -> Duration {
        let began = Instant::now();
        put_through(router, &self.bucket, &format!("a/{number}"), len, chunks(&content(len))).await.unwrap();
        began.elapsed()
    }

    fn coded_uploads(&self) -> u64 {
        (0..3).map(|at| self.cluster.host(at).metrics().uploads.coded).sum()
    }
}

#[tokio::test(start_paused = true)]
async fn busy_disks_slow_the_client_down_and_nothing_falls_back() {
    for is_voter in [true, false] {
        let loaded = LoadedCluster::start([100, 120, 200]).await;
        let router = loaded.gateway(is_voter).await;
        for round in 0..3 {
            loaded.delays[round].once.store(2000, Ordering::Relaxed);
            let times = join_all((0..2).map(|number| loaded.put(&router, 2 * round + number, 8 * MIB))).await;
            assert!(times.iter().all(|time| *time > Duration::from_secs(2)), "{times:?}");
        }
        assert_eq!(loaded.cluster.copied_uploads(), BTreeMap::new(), "voter: {is_voter}");
        assert_eq!(loaded.coded_uploads(), 6);
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_is_late_for_the_leaders_count_is_asked_again() {
    for (stall_ms, copied) in [(2000, None), (20_000, Some(("unconfirmed", 1)))] {
        let loaded = LoadedCluster::start([0; 3]).await;
        let router = loaded.gateway(false).await;
        let key: ObjectKey = "a/0".parse().unwrap();
        let uploaded = router.upload(&loaded.bucket, &key, content(MIB).into()).await.unwrap();

        let leader = loaded.cluster.leading(loaded.cluster.shard_of(loaded.bucket.id, &key)).await;
        loaded.delays[(leader + 1) % 3].once.store(stall_ms, Ordering::Relaxed);
        let body = NewBody::Blob { id: uploaded.id, len: MIB as u64 };
        let write = Write::Put(put(loaded.bucket.id, key.clone(), body));
        router.write_by(uploaded.name_by, &loaded.bucket, &key, Default::default(), write).await.unwrap();
        assert_eq!(loaded.cluster.copied_uploads(), BTreeMap::from_iter(copied));
    }
}
