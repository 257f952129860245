//! One voter has missed a split and needs a snapshot, and another is lost before the map lists the new shard.

use holdfast_wire::format::{BASELINE, NEWEST};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::split::Split;

use super::*;
use crate::coordinator::{propose, push};
use crate::index::command::{Command, RootCommand};

const PARENT: GroupId = GroupId(1);
const CHILD: GroupId = GroupId(3);
const SPLIT: Split = Split { parent: PARENT, child: CHILD, at: 1 << 62 };
const KEYS: usize = 24;

fn key(number: usize) -> String {
    format!("d{number}/k")
}

/// Three nodes have every object. Node 2 is down and needs a snapshot of the parent, which node 0 leads.
async fn without_node_2(protocol: u8) -> (Cluster, BucketId) {
    let secret = ClusterSecret::new("secret").speaking(protocol);
    let mut cluster = Cluster::start(3, NodeConfig { secret, log_retain_entries: 2, ..NodeConfig::default() }).await;
    cluster.host(cluster.leading(GroupId::ROOT).await).handler.balancing.handle(Some(true)).await.unwrap();
    let bucket = cluster.create_bucket("photos").await.id;
    for number in 0..KEYS {
        cluster.put_blob(bucket, &key(number), "data".into()).await;
    }
    cluster.whole_again(3).await;
    cluster.cut_power(2);
    sleep(Duration::from_secs(10)).await;

    let leader = cluster.group(cluster.leading(PARENT).await).unwrap();
    leader.transfer(cluster.host(0).id(), custody::soon()).await.unwrap();
    let parent = cluster.group(0).unwrap();
    cluster.until("node 0 leads the parent", || parent.leads()).await;

    let missed = parent.applied() + 1;
    for _ in 0..20 {
        parent.fence(custody::soon()).await.unwrap();
    }
    cluster.until("only a snapshot helps", || parent.log().first_index() > missed).await;
    (cluster, bucket)
}

/// The same, and node 1 dies after it has stored a split, but before it has learned that node 0 committed it.
async fn stranded_on_node_0(protocol: u8) -> (Cluster, BucketId) {
    let (mut cluster, bucket) = without_node_2(protocol).await;
    let drivers = [0, 1].map(|at| cluster.host(at).handler.coordinator.clone());
    let _paused = (drivers[0].lock_shards().await, drivers[1].lock_shards().await);

    let root = cluster.host(cluster.leading(GroupId::ROOT).await);
    for command in [RootCommand::PlanSplit { group: PARENT, at: SPLIT.at }, RootCommand::CutSplit { child: CHILD }] {
        propose(root.member(), None, command, custody::soon()).await.unwrap();
    }
    push(root.member(), PARENT, &Command::PlanSplit(SPLIT), custody::soon()).await.unwrap();

    cluster.net.slow_down(&name(0), &name(1), Duration::from_millis(30));
    let split = Command::Split { child: CHILD, round: 1 };
    push(cluster.host(0).member(), PARENT, &split, custody::soon()).await.unwrap();
    assert!(cluster.group(1).unwrap().log().state().committed < cluster.group(0).unwrap().log().state().committed);
    cluster.cut_power(1);
    sleep(Duration::from_secs(10)).await;

    assert!(!is_mapped(&cluster));
    (cluster, bucket)
}

fn is_mapped(cluster: &Cluster) -> bool {
    cluster.host(0).member().layout().map.group(CHILD).is_some()
}

async fn reads_and_writes_every_key(cluster: &Cluster, bucket: BucketId) {
    for key in (0..KEYS).map(key) {
        assert_eq!(cluster.get(2, bucket, &key, ReadMode::Strong).await, Ok(Some("data".into())), "{key}");
        cluster.put(bucket, &key, b"new").await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_two_remaining_voters_serve_both_halves() {
    let (mut cluster, bucket) = stranded_on_node_0(NEWEST).await;
    cluster.start_node(2).await;
    sleep(Duration::from_secs(30)).await;

    assert!(is_mapped(&cluster));
    reads_and_writes_every_key(&cluster, bucket).await;
}

#[tokio::test(start_paused = true)]
async fn the_lost_voter_is_replaced_by_an_empty_disk() {
    let (mut cluster, bucket) = stranded_on_node_0(NEWEST).await;
    (cluster.disks[1], cluster.engines[1]) = (SimulatedFiles::new(9), Arc::new(MemoryEngine::with_power_cuts()));
    cluster.start_node(2).await;
    cluster.start_node(1).await;
    sleep(Duration::from_secs(30)).await;

    cluster.whole_again(3).await;
    reads_and_writes_every_key(&cluster, bucket).await;
}

#[tokio::test(start_paused = true)]
async fn the_returning_voter_fills_the_new_shard_if_its_only_replica_is_lost() {
    let (mut cluster, bucket) = stranded_on_node_0(NEWEST).await;
    cluster.start_node(2).await;
    let has_claimed = || cluster.group(2).is_some_and(|parent| parent.index().would_discard_half(CHILD).unwrap());
    cluster.until("node 2 waits for the new shard", has_claimed).await;
    cluster.cut_power(0);
    assert!(!cluster.host(2).group(CHILD).is_ok_and(|child| child.index().range().is_some()));

    cluster.start_node(1).await;
    sleep(Duration::from_secs(30)).await;
    reads_and_writes_every_key(&cluster, bucket).await;
}

#[tokio::test(start_paused = true)]
async fn the_split_waits_for_its_majority_while_a_node_may_run_the_previous_release() {
    let (mut cluster, bucket) = stranded_on_node_0(BASELINE).await;
    cluster.start_node(2).await;
    sleep(Duration::from_secs(30)).await;
    assert!(!is_mapped(&cluster));

    cluster.start_node(1).await;
    sleep(Duration::from_secs(30)).await;
    reads_and_writes_every_key(&cluster, bucket).await;
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_does_not_take_its_own_split_for_the_one_in_the_map() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let deposed = cluster.leading(PARENT).await;
    let others = [(deposed + 1) % 3, (deposed + 2) % 3];
    let host = cluster.host(deposed);
    let parent = cluster.group(deposed).unwrap();
    let whole = parent.index().range();
    push(host.member(), PARENT, &Command::PlanSplit(SPLIT), custody::soon()).await.unwrap();

    others.iter().for_each(|at| cluster.net.cut(&name(deposed), &name(*at)));
    let last = parent.log().state().last;
    push(host.member(), PARENT, &Command::Split { child: CHILD, round: 1 }, custody::soon()).await.unwrap_err();
    assert!(parent.log().state().last > last);

    let root = others.into_iter().find(|at| cluster.host(*at).group(GroupId::ROOT).unwrap().leads()).unwrap();
    let root = cluster.host(root);
    let plan = RootCommand::PlanSplit { group: PARENT, at: SPLIT.at };
    propose(root.member(), None, plan, custody::soon()).await.unwrap();
    cluster.until("the others have split", || root.member().layout().map.group(CHILD).is_some()).await;

    host.member().adopt_layout(&root.member().layout());
    sleep(Duration::from_secs(30)).await;
    assert_eq!(cluster.group(deposed).unwrap().index().range(), whole);
}
