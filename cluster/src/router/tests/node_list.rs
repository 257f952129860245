//! Listings of a divided folder: what they cost, and that they stay complete when a node fails.

use holdfast_wire::bucket::ReadMode;
use holdfast_wire::error::CallError;
use holdfast_wire::id::NodeId;
use holdfast_wire::placement::{HashRange, Placement, range_of_prefix};
use holdfast_wire::request::{Freshness, ListFrom, ListObjects, ListPage};

use super::*;
use crate::fake::{err, object};

const FOLDER: &str = "docker/";

/// A cluster whose shards divide [`FOLDER`] evenly. Each has three voters and one key.
async fn divided(nodes: u64, shards: u64) -> Bench {
    let nested = Bucket { placement: Placement::Nested { arc: 0 }, ..bucket(7, "bucket") };
    let folder = range_of_prefix(nested.id, nested.placement, FOLDER);
    let start = |at: u64| folder.first + at * (folder.last - folder.first + 1) / shards;
    let range = |at: u64| HashRange {
        first: if at == 0 { 0 } else { start(at) },
        last: if at + 1 == shards { u64::MAX } else { start(at + 1) - 1 },
    };

    let fleet = FakeCluster::new(nodes, 1);
    fleet.remap((0..shards).map(range).collect());
    fleet.relayout(|layout| {
        for place in &mut layout.map.groups {
            place.voters = (0..3).map(|seat| NodeId(1 + (u64::from(place.group.0) + seat) % nodes)).collect();
        }
    });
    fleet.script(|_, request| page(request));
    Bench { bucket: nested, ..bench_of(fleet, None).await }
}

pub(super) fn shards_in(request: &Request) -> Vec<GroupId> {
    match request {
        Request::Read(read) => vec![read.group],
        Request::ListShards(list) => list.shards.iter().map(|shard| shard.group).collect(),
        other => panic!("no listing: {other:?}"),
    }
}

fn page(request: &Request) -> ScriptedReply {
    let entry = |group: GroupId| (format!("{FOLDER}{:03}", group.0), object(Seq::default(), 1).summary);
    let objects = shards_in(request).into_iter().map(entry).collect();
    ok(Response::Listed(ListPage { objects, prefixes: Vec::new(), more: false }))
}

impl Bench {
    async fn count_keys(&self, modes: RequestModes) -> Result<usize, RouteError> {
        let prefix = FOLDER.to_owned();
        let list = ListObjects { bucket: self.bucket.id, prefix, delimiter: None, after: ListFrom::Start, limit: 1000 };
        Ok(self.router.list(&self.bucket, modes, list).await?.objects.len())
    }

    fn requests(&self) -> Vec<Request> {
        self.fleet.nodes.iter().flat_map(|node| node.calls()).collect()
    }
}

/// Run it with `--nocapture` for the table in docs/results/benchmarks.md.
#[tokio::test(start_paused = true)]
async fn a_listing_sends_one_request_to_each_node() {
    for nodes in [3, 12] {
        for shards in [1, 16, 256] {
            let bench = divided(nodes, shards as u64).await;
            assert_eq!(bench.count_keys(RequestModes::default()).await, Ok(shards));

            let requests = bench.requests();
            let reads = requests.iter().flat_map(shards_in).count();
            println!("{nodes} nodes, {shards} shards: {} requests, {reads} reads", requests.len());
            assert_eq!(reads, shards);
            assert!(bench.fleet.nodes.iter().all(|node| node.calls().len() <= 1));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_shard_is_asked_for_its_own_range_and_freshness() {
    let bench = divided(3, 16).await;
    let seq = Seq { group: GroupId(2), index: 41 };
    bench.count_keys(RequestModes { read: Some(ReadMode::Session), seq: Some(seq), ack: None }).await.unwrap();

    let view = bench.membership.view();
    for request in bench.requests() {
        let Request::ListShards(list) = request else { panic!("{request:?}") };
        for shard in list.shards {
            let is_known = shard.group == seq.group;
            let expected = if is_known { Freshness::AtLeast(41) } else { Freshness::Mode(ReadMode::Strong) };
            assert_eq!(shard.freshness, expected);
            assert_eq!(Some(shard.range), view.map().group(shard.group).unwrap().range);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_shards_of_a_node_that_fails_or_hangs_are_read_elsewhere() {
    for hangs in [false, true] {
        let bench = divided(3, 256).await;
        bench.fleet.node(2).script(move |_| if hangs { ScriptedReply::Never } else { err(CallError::NotFresh) });
        let (keys, took) = timed(bench.count_keys(RequestModes::default())).await;
        assert_eq!((keys, bench.fleet.node(2).calls().len()), (Ok(256), 1));
        assert!(took < Duration::from_millis(100), "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_shard_that_fails_everywhere_fails_the_listing() {
    let bench = divided(3, 16).await;
    let fails = |request: &Request| shards_in(request).contains(&GroupId(5));
    bench.fleet.script(move |_, request| if fails(request) { err(CallError::NotFresh) } else { page(request) });
    let keys = bench.count_keys(RequestModes::default()).await;
    assert!(matches!(keys, Err(RouteError::SlowDown(_))), "{keys:?}");
}
