//! A gateway gathers the fragments of a download itself.

use holdfast_cluster::router::{RequestModes, Router};
use holdfast_wire::request::{PlannedRun, ReadPlan};

use super::overwritten::whole_object;
use super::*;
use crate::blob::leases::LEASE_DURATION;
use crate::index::apply::PART_MIN;

/// The host of [`Cluster::router`].
const GATEWAY: &str = "gateway";
const LARGE: usize = 4 << 20;

/// A download that has begun, and the bytes that it must yield.
struct Download {
    body: Body,
    expected: Bytes,
}

impl Download {
    async fn finish(self) {
        assert!(self.body.collect(1 << 30).await.unwrap() == self.expected);
    }
}

impl CodedStand {
    /// The stand's object has two coded parts, and replaced objects are collected after five seconds.
    async fn with_parts(nodes: usize) -> (Self, Bytes) {
        let (coded, bytes) = Self::collecting_soon(nodes).await;
        coded.switch(true).await;
        coded.until_stored(&VOTERS, 2).await;
        (coded, bytes)
    }

    async fn put_coded(&mut self, len: usize, voters: &[usize], k: u8) {
        self.put(len).await;
        self.until_stored(voters, k).await;
        sleep(Duration::from_secs(1)).await;
    }

    /// Stores a second object in the shard, so that a split gives the stand's object to the new shard.
    pub(super) async fn put_lower_key(&self) {
        let bucket = &self.stand.bucket;
        let point_of = |key: &str| hash(bucket.id, bucket.placement, &key.parse().unwrap());
        let is_lower = |key: &String| self.shard_of(key) == SHARD && point_of(key) < point_of(&self.stand.key);
        let key = (0..).map(|number| format!("lower-{number}/k")).find(is_lower).unwrap();

        let bytes = Bytes::from(vec![7; 100_000]);
        let blob = self.stand.cluster.upload(bucket.id, &key, bytes.clone()).await;
        self.stand.cluster.commit(bucket.id, &key, blob, bytes.len() as u64).await;
    }

    /// A gateway in a process of its own, which has heard of all nodes.
    async fn gateway(&self) -> Router {
        let router = self.stand.cluster.router();
        sleep(Duration::from_secs(1)).await;
        router
    }

    fn gateway_in(&self, at: usize) -> Router {
        Router::clone(self.stand.cluster.host(at).member().router())
    }

    fn holder_of(&self, seat: u8) -> usize {
        VOTERS.into_iter().find(|at| self.seats()[&self.stand.id(*at)] == Seat(seat)).unwrap()
    }

    async fn begin(&self, router: &Router, get: GetObject, bytes: &Bytes) -> Download {
        let fetched = router.get_excerpt(&self.stand.bucket, RequestModes::default(), get).await.unwrap();
        let (first, count) = fetched.range;
        Download { body: Body::streamed(fetched.body), expected: bytes.slice(first as usize..(first + count) as usize) }
    }

    /// Begins to download the newest object.
    async fn begin_newest(&self, router: &Router, range: RangeSpec) -> Download {
        let (key, _, bytes) = self.objects.last().unwrap();
        self.begin(router, GetObject { key: key.parse().unwrap(), range, ..whole_object(&self.stand) }, bytes).await
    }

    /// Downloads the newest object, and returns the bytes on the network for each byte of the body. The traffic that an
    /// idle cluster has in the same time does not count.
    async fn cost(&self, router: &Router, range: RangeSpec) -> f64 {
        let started = Instant::now();
        let before = self.bytes_besides_link_tests();
        let download = self.begin_newest(router, range).await;
        let len = download.expected.len();
        download.finish().await;
        // Streams that were dropped may still be sending.
        sleep(Duration::from_millis(10)).await;

        let after = self.bytes_besides_link_tests();
        sleep(started.elapsed()).await;
        let idle = self.bytes_besides_link_tests() - after;
        (after - before - idle) as f64 / len as f64
    }

    fn bytes_besides_link_tests(&self) -> u64 {
        let cluster = &self.stand.cluster;
        let hosts = cluster.running().filter_map(|node| node.inner.host().ok());
        cluster.net.bytes_sent() - hosts.map(|host| host.metrics().link_test_bytes).sum::<u64>()
    }

    async fn assert_cost(&self, router: &Router, range: RangeSpec, least: f64) {
        let cost = self.cost(router, range).await;
        assert!((least - 0.02..=least * 1.05).contains(&cost), "{cost} bytes for a byte of {range:?}, not {least}");
    }

    /// The plan that a voter sends for a range of the stand's object.
    async fn plan(&self, range: RangeSpec) -> Option<Box<ReadPlan>> {
        let read = Read::Gather(GetObject { range, ..whole_object(&self.stand) });
        let freshness = Freshness::Mode(ReadMode::Strong);
        let request = ReadRequest { group: SHARD, freshness, deadline_ms: 2000, read, range: Default::default() };
        match self.stand.cluster.ask(Request::Read(request)).await {
            Response::Object { plan, .. } => plan.0,
            other => panic!("{other:?}"),
        }
    }
}

fn continuations(router: &Router) -> u64 {
    router.metrics().continuations.load(Ordering::Relaxed)
}

#[tokio::test(start_paused = true)]
async fn with_2_plus_1_a_byte_crosses_the_network_once_or_half_as_often_from_a_voter() {
    let mut coded = CodedStand::coded(4).await;
    coded.put_coded(LARGE, &VOTERS, 2).await;
    let gateway = coded.gateway().await;

    coded.assert_cost(&gateway, RangeSpec::All, 1.0).await;
    coded.assert_cost(&gateway, RangeSpec::FromTo { first: 70_000, last: 4_100_000 }, 1.0).await;
    coded.assert_cost(&coded.gateway_in(0), RangeSpec::All, 1.0).await;
    for at in VOTERS {
        coded.assert_cost(&coded.gateway_in(at), RangeSpec::All, 0.5).await;
    }
}

#[tokio::test(start_paused = true)]
async fn with_4_plus_2_a_byte_crosses_the_network_once_even_after_two_failures() {
    let mut coded = CodedStand::coded(6).await;
    let all = [0, 1, 2, 3, 4, 5];
    coded.stand.order_voters(&all).await;
    coded.until_stored(&all, 4).await;
    coded.put_coded(LARGE, &all, 4).await;
    let gateway = coded.gateway().await;

    coded.assert_cost(&gateway, RangeSpec::All, 1.0).await;
    for at in all {
        coded.assert_cost(&coded.gateway_in(at), RangeSpec::All, 0.75).await;
    }

    coded.stand.cluster.kill(2);
    coded.stand.cluster.kill(3);
    sleep(Duration::from_secs(2)).await;
    coded.assert_cost(&gateway, RangeSpec::All, 1.0).await;
}

#[tokio::test(start_paused = true)]
async fn downloads_reuse_their_connections_whatever_their_ranges() {
    let mut coded = CodedStand::coded(4).await;
    coded.put_coded(1_000_000, &VOTERS, 2).await;
    let gateway = coded.gateway().await;
    // The gateway needs parity, and has only two replicas to ask.
    coded.stand.cluster.net.cut(GATEWAY, &name(coded.holder_of(1)));
    sleep(Duration::from_secs(2)).await;

    let before = coded.stand.cluster.net.connections_from(GATEWAY);
    for step in 0..12 {
        coded.cost(&gateway, RangeSpec::FromTo { first: step * 20_000, last: 999_999 - step * 45_000 }).await;
    }
    let opened = coded.stand.cluster.net.connections_from(GATEWAY) - before;
    assert!(opened <= 4, "{opened} connections, but a shared one and one for blocks suffice for each node");
}

#[tokio::test(start_paused = true)]
async fn holders_that_are_all_busy_send_no_more() {
    let mut coded = CodedStand::coded(4).await;
    coded.put_coded(LARGE, &VOTERS, 2).await;
    let gateway = coded.gateway().await;
    coded.assert_cost(&gateway, RangeSpec::All, 1.0).await;

    for at in VOTERS {
        coded.stand.cluster.net.slow_down(&name(at), GATEWAY, Duration::from_millis(150));
    }
    coded.assert_cost(&gateway, RangeSpec::All, 1.0).await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_a_silent_and_a_dead_holder_are_routed_around_in_mid_read() {
    let mut coded = CodedStand::coded(4).await;
    coded.put_coded(LARGE, &VOTERS, 2).await;
    let net = coded.stand.cluster.net.clone();
    let at = coded.holder_of(0);

    for fault in ["slow", "silent", "dead"] {
        let gateway = coded.gateway().await;
        let download = coded.begin_newest(&gateway, RangeSpec::All).await;
        match fault {
            "slow" => net.slow_down(&name(at), GATEWAY, Duration::from_millis(300)),
            "silent" => net.cut(&name(at), GATEWAY),
            _ => coded.stand.cluster.kill(at),
        }

        let started = Instant::now();
        download.finish().await;
        assert!(started.elapsed() < Duration::from_millis(500), "{fault}: {:?}", started.elapsed());
        assert_eq!(continuations(&gateway), 0, "{fault}");
        net.slow_down(&name(at), GATEWAY, Duration::ZERO);
        net.heal(&name(at), GATEWAY);
    }
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_reaches_one_voter_begins_and_resumes_there() {
    let mut coded = CodedStand::coded(4).await;
    coded.put_coded(LARGE, &VOTERS, 2).await;
    let gateway = coded.gateway().await;
    let interrupted = coded.begin_newest(&gateway, RangeSpec::All).await;
    for at in [2, 3] {
        coded.stand.cluster.net.cut(GATEWAY, &name(at));
    }

    // The gateway still takes the others for alive.
    coded.begin_newest(&gateway, RangeSpec::All).await.finish().await;
    interrupted.finish().await;
    assert_eq!(continuations(&gateway), 1);
}

#[tokio::test(start_paused = true)]
async fn a_bad_block_is_read_from_the_others_and_repaired_by_its_holder() {
    let coded = CodedStand::coded(4).await;
    let stand = &coded.stand;
    let at = coded.holder_of(0);
    for gateway in [coded.gateway().await, coded.gateway_in(at)] {
        stand.rot(at, SHARD);
        sleep(A_WHILE).await;
        assert!(!stand.is_intact(at, SHARD), "nothing else finds the damage");

        coded.begin(&gateway, whole_object(stand), &body()).await.finish().await;
        stand.cluster.until("the fragment is repaired", || stand.is_intact(at, SHARD)).await;
        sleep(A_WHILE).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_paused_download_outlasts_the_collection_of_its_parts() {
    for is_voter in [false, true] {
        let (coded, bytes) = CodedStand::with_parts(4).await;
        let stand = &coded.stand;
        let gateway = if is_voter { coded.gateway_in(1) } else { coded.gateway().await };
        let download = coded.begin(&gateway, whole_object(stand), &bytes).await;

        stand.cluster.put(stand.bucket.id, &stand.key, b"newer").await;
        stand.cluster.until("the last part is deleted", || VOTERS.iter().all(|at| !stand.has(*at, SHARD))).await;
        sleep(LEASE_DURATION + A_WHILE).await;
        let is_leased = |at: &usize| coded.set_aside(*at) > 0;
        assert!(VOTERS.iter().all(is_leased));
        download.finish().await;

        sleep(LEASE_DURATION + A_WHILE).await;
        assert!(!VOTERS.iter().any(is_leased));
    }
}

#[tokio::test(start_paused = true)]
async fn a_download_outlasts_a_move_a_split_and_a_change_to_copies() {
    let (coded, bytes) = CodedStand::with_parts(6).await;
    let stand = &coded.stand;
    let gateway = coded.gateway().await;

    let download = coded.begin(&gateway, whole_object(stand), &bytes).await;
    for (voters, former) in [([0, 1, 2], 3), ([0, 1, 4], 2)] {
        stand.order_voters(&voters).await;
        stand.until_voters(&voters).await;
        stand.cluster.until("the former voter is empty", || !stand.has(former, SHARD)).await;
    }
    download.finish().await;

    coded.put_lower_key().await;
    let download = coded.begin(&gateway, whole_object(stand), &bytes).await;
    stand.cluster.order_split(SHARD).await.unwrap();
    stand.cluster.until("the map shows the new shard", || coded.shard_of(&stand.key) == CHILD).await;
    download.finish().await;

    let download = coded.begin(&gateway, whole_object(stand), &bytes).await;
    coded.switch(false).await;
    coded.until_blob(&(stand.key.clone(), stand.blob, Bytes::new()), &[0, 1, 4], 1).await;
    download.finish().await;
    assert_eq!(continuations(&gateway), 0);
}

#[tokio::test(start_paused = true)]
async fn a_plan_covers_only_its_range_and_none_is_made_for_copies_or_a_few_bytes() {
    assert_eq!(CodedStand::filled(4).await.plan(RangeSpec::All).await, None);

    let (coded, bytes) = CodedStand::with_parts(4).await;
    assert_eq!(coded.plan(RangeSpec::FromTo { first: 0, last: 4095 }).await, None);

    let plan = coded.plan(RangeSpec::FromTo { first: 1 << 20, last: (1 << 20) + 65_535 }).await.unwrap();
    let [PlannedRun::Blob { footer: Some(footer), .. }] = &plan.runs[..] else { panic!("{plan:?}") };
    assert_eq!(footer.sums.len(), 7 * 4, "the block, and three on each side");

    // A download resumes with such a range, and that of an encrypted object is read in the same way.
    let range = RangeSpec::Stored { first: PART_MIN - 70_001, count: 200_003 };
    let plan = coded.plan(range).await.unwrap();
    // Gateways of release 0.3.0 know no other run.
    assert!(matches!(plan.runs[..], [PlannedRun::Blob { .. }, PlannedRun::Blob { .. }]), "{plan:?}");
    let get = GetObject { range, ..whole_object(&coded.stand) };
    coded.begin(&coded.gateway().await, get, &bytes).await.finish().await;
}
