//! A gateway that is not a voter sends the fragments of an upload itself.

use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use holdfast_cluster::router::{RequestModes, RouteError, Router};
use tokio::sync::oneshot;

use super::*;

pub const MIB: usize = 1 << 20;

type Chunks = BoxStream<'static, Result<Bytes, CallError>>;

pub fn content(len: usize) -> Bytes {
    crate::blob::tests::fixtures::bytes(len, 1)
}

pub fn chunks(bytes: &Bytes) -> Chunks {
    let chunks: Vec<_> = bytes.chunks(100_000).map(|chunk| Ok(bytes.slice_ref(chunk))).collect();
    stream::iter(chunks).boxed()
}

impl Cluster {
    /// A gateway without a replica that has heard from every node.
    pub(in crate::node::tests) async fn settled_router(&self) -> Router {
        let router = self.router();
        let is_settled = || {
            let view = router.membership().view();
            let alive = view.nodes().filter(|node| node.alive(Instant::now())).count();
            alive == self.running().count()
        };
        self.until("the gateway knows the cluster", is_settled).await;
        router
    }

    /// The uploads in copies that the running nodes have counted, by reason.
    pub(in crate::node::tests) fn copied_uploads(&self) -> BTreeMap<&'static str, u64> {
        let mut sums = BTreeMap::new();
        let counts = self.running().flat_map(|node| node.inner.host().unwrap().metrics().uploads.copied());
        for (reason, count) in counts.filter(|(_, count)| *count > 0) {
            *sums.entry(reason).or_default() += count;
        }
        sums
    }
}

/// Uploads a body of `len` bytes and commits it, as a gateway does.
pub async fn put_through(
    router: &Router,
    bucket: &Bucket,
    key: &str,
    len: usize,
    stream: Chunks,
) -> Result<BlobId, RouteError> {
    let key: ObjectKey = key.parse().unwrap();
    let len = len as u64;
    let uploaded = router.upload(bucket, &key, Body { len: Some(len), stream }).await?;
    let write = Write::Put(put(bucket.id, key.clone(), NewBody::Blob { id: uploaded.id, len }));
    router.write_by(uploaded.name_by, bucket, &key, RequestModes::default(), write).await?;
    Ok(uploaded.id)
}

impl CodedStand {
    /// A shard with 2+1 or 4+2, and its voters.
    async fn with_voters(count: usize) -> (Self, Vec<usize>) {
        if count == VOTERS.len() {
            return (Self::coded(4).await, VOTERS.into());
        }
        let coded = Self::coded(count).await;
        let voters: Vec<usize> = (0..count).collect();
        coded.stand.order_voters(&voters).await;
        coded.until_stored(&voters, 4).await;
        (coded, voters)
    }

    /// Stores 6 MiB under the stand's key, and calls `disturb` after half of them.
    async fn put_disturbed(&mut self, disturb: impl AsyncFnOnce(&mut Stand)) -> Result<BlobId, RouteError> {
        let router = self.stand.cluster.settled_router().await;
        let bucket = self.stand.bucket.clone();
        let key = self.stand.key.clone();
        let bytes = content(6 * MIB);
        let (resume, resumed) = oneshot::channel::<()>();
        let second_half = chunks(&bytes.slice(3 * MIB..));
        let body = chunks(&bytes.slice(..3 * MIB)).chain(resumed.map(|_| second_half).flatten_stream());

        let disturbing = async {
            sleep(Duration::from_millis(500)).await;
            disturb(&mut self.stand).await;
            drop(resume);
        };
        let (stored, ()) = tokio::join!(put_through(&router, &bucket, &key, bytes.len(), body.boxed()), disturbing);
        let blob = stored?;
        self.objects[0] = (key, blob, bytes);
        Ok(blob)
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_crosses_the_network_at_most_1_55_times() {
    for (count, k) in [(3, 2), (6, 4)] {
        let (mut coded, voters) = CodedStand::with_voters(count).await;
        let Stand { cluster, bucket, key, .. } = &coded.stand;
        let router = cluster.settled_router().await;
        let bytes = content(8 * MIB);

        let before = cluster.net.bytes_sent();
        let blob = put_through(&router, bucket, key, bytes.len(), chunks(&bytes)).await.unwrap();
        let crossings = (cluster.net.bytes_sent() - before) as f64 / bytes.len() as f64;
        assert!((1.5..=1.55).contains(&crossings), "{count} voters: {crossings}");

        assert_eq!(coded.code_of(blob), CodeWidth(k));
        assert_eq!(cluster.copied_uploads(), BTreeMap::new());
        coded.objects[0] = (key.clone(), blob, bytes);
        coded.until_stored(&voters, k).await;
        coded.reads_all(1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_majority_gets_copies_if_a_voter_dies_midway() {
    // Node 1 is the leader.
    for (count, victim) in [(3, 3), (3, 1), (6, 3)] {
        let (mut coded, _) = CodedStand::with_voters(count).await;
        let blob = coded.put_disturbed(async |stand: &mut Stand| stand.cluster.kill(victim)).await.unwrap();
        assert_eq!(coded.code_of(blob), CodeWidth::COPIES);
        assert_eq!(coded.stand.cluster.copied_uploads(), BTreeMap::from([("voter_error", 1)]));
        coded.reads_all(coded.stand.cluster.leading(SHARD).await).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_loses_its_majority_midway_fails_and_leaves_nothing() {
    let mut coded = CodedStand::coded(4).await;
    let used = coded.stand.cluster.disks[1].used();
    let failed = coded.put_disturbed(async |stand: &mut Stand| (2..=3).for_each(|at| stand.cluster.kill(at))).await;
    assert!(matches!(failed, Err(RouteError::SlowDown(_))), "{failed:?}");

    let is_clean = || coded.stand.cluster.disks[1].used() < used + MIB as u64 / 2;
    coded.stand.cluster.until("the fragment is gone", is_clean).await;
}

#[tokio::test(start_paused = true)]
async fn fragments_for_former_voters_are_committed_as_copies() {
    let mut coded = CodedStand::coded(4).await;
    let change = async |stand: &mut Stand| {
        stand.order_voters(&[0, 1, 2]).await;
        stand.until_voters(&[0, 1, 2]).await;
    };
    let blob = coded.put_disturbed(change).await.unwrap();
    assert_eq!(coded.code_of(blob), CodeWidth::COPIES);
    assert_eq!(coded.stand.cluster.copied_uploads().into_values().sum::<u64>(), 1);

    coded.until_stored(&[0, 1, 2], 2).await;
    coded.reads_all(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_short_body_is_sent_again_if_its_fragments_reach_no_majority() {
    let coded = CodedStand::coded(4).await;
    let Stand { cluster, bucket, key, .. } = &coded.stand;
    let router = cluster.settled_router().await;
    // The gateway still takes both for alive, and the leader reaches them.
    for at in [2, 3] {
        cluster.net.cut("gateway", &name(at));
    }

    let bytes = content(256 << 10);
    let blob = put_through(&router, bucket, key, bytes.len(), chunks(&bytes)).await.unwrap();
    assert_eq!(router.metrics().retries.load(Ordering::Relaxed), 1);
    assert_eq!(coded.code_of(blob), CodeWidth(2));
}

#[tokio::test(start_paused = true)]
async fn uploads_that_begin_as_copies_are_relayed_and_counted_by_reason() {
    let mut coded = CodedStand::coded(4).await;
    let router = coded.stand.cluster.settled_router().await;
    let key: ObjectKey = coded.stand.key.parse().unwrap();
    for len in [65_536, 65_537] {
        router.upload(&coded.stand.bucket, &key, Body::streamed(chunks(&content(len)))).await.unwrap();
    }

    coded.stand.cluster.kill(3);
    sleep(Duration::from_secs(2)).await;
    let Stand { cluster, bucket, key, .. } = &coded.stand;
    put_through(&router, bucket, key, MIB, chunks(&content(MIB))).await.unwrap();
    assert_eq!(cluster.copied_uploads(), BTreeMap::from([("unknown_length", 1), ("voter_down", 1)]));
}

#[tokio::test(start_paused = true)]
async fn the_longest_put_is_planned_as_fragments() {
    let coded = CodedStand::coded(4).await;
    let host = coded.stand.cluster.host(1);
    let plan = crate::erasure::direct::plan(&host.handler.erasure, &coded.stand.leader().unwrap(), Some(5 << 30));
    assert_eq!(plan.map(|plan| plan.seats), Ok(coded.seats()));
}

#[tokio::test(start_paused = true)]
async fn a_fallback_does_not_wait_for_a_voter_whose_disk_hangs() {
    let coded = CodedStand::coded(4).await;
    let (_, blob, bytes) = &coded.objects[3];
    let query = BlobQuery { group: SHARD, blob: *blob };
    let host = coded.stand.cluster.host(1);
    let nodes = [coded.stand.id(1), coded.stand.id(2)];

    coded.stand.cluster.disks[2].hang(crate::file::DiskHang::Writes);
    let began = Instant::now();
    let deadline = began + Duration::from_secs(640);
    let restoring = crate::erasure::restore::copies(&host.handler.erasure, query, bytes.len() as u64, &nodes, deadline);
    assert!(!restoring.await.unwrap().contains(&nodes[1]));
    assert!(began.elapsed() < Duration::from_secs(60), "{:?}", began.elapsed());
    coded.stand.cluster.disks[2].thaw();
}
