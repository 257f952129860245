//! A voter has missed a split, and the parent's log no longer reaches back to it.

use super::*;
use crate::index::{Index, IndexSnapshot};

const PARENT: GroupId = GroupId(1);
const CHILD: GroupId = GroupId(3);
const KEYS: usize = 24;

fn key(number: usize) -> String {
    format!("d{number}/k")
}

/// Three nodes have every object. Node 2 is cut off during the split, and node 0 then leads only the parent.
async fn after_a_missed_split() -> (Cluster, BucketId) {
    let cluster = Cluster::start(3, NodeConfig { log_retain_entries: 2, ..NodeConfig::default() }).await;
    cluster.host(cluster.leading(GroupId::ROOT).await).handler.balancing.handle(Some(true)).await.unwrap();
    let bucket = cluster.create_bucket("photos").await.id;
    for number in 0..KEYS {
        cluster.put_blob(bucket, &key(number), "data".into()).await;
    }
    cluster.whole_again(3).await;

    (0..2).for_each(|at| cluster.net.cut(&name(at), &name(2)));
    sleep(Duration::from_secs(10)).await;
    cluster.running_node(cluster.leading(GroupId::ROOT).await).split(PARENT).await.unwrap();
    let is_split = |at: usize| cluster.host(at).member().layout().map.group(CHILD).is_some();
    cluster.until("the shard is split", || (0..2).all(is_split)).await;
    for (group, at) in [(GroupId::ROOT, 0), (PARENT, 0), (CHILD, 1)] {
        let leader = cluster.host(cluster.leading(group).await).group(group).unwrap();
        leader.transfer(cluster.host(at).id(), custody::soon()).await.unwrap();
    }

    let parent = cluster.host(0).group(PARENT).unwrap();
    let split_at = parent.applied();
    cluster.until("node 0 leads the parent", || parent.leads()).await;
    for _ in 0..20 {
        parent.fence(custody::soon()).await.unwrap();
    }
    cluster.until("only a snapshot helps", || parent.log().first_index() > split_at).await;
    (cluster, bucket)
}

/// Installs a snapshot in the engine of node 2, which is down.
fn install(cluster: &Cluster, shard: GroupId, snapshot: &IndexSnapshot) {
    let index = Index::open(cluster.engines[2].clone(), shard).unwrap();
    let mut installer = index.install();
    snapshot.chunks().for_each(|rows| installer.push(rows.unwrap()).unwrap());
    installer.finish().unwrap();
}

async fn salvage_and_read_all(cluster: &mut Cluster, bucket: BucketId) {
    let (preview, lost) = cluster.salvage(2).await;
    cluster.start_node(2).await;
    cluster.whole_again(1).await;
    for number in 0..KEYS {
        assert_eq!(cluster.read(2, bucket, &key(number)).await, Some("data".into()), "{}", key(number));
    }
    assert!(lost.is_empty() && preview.groups.iter().all(|group| group.copy.is_some()), "{preview:?}");
}

#[tokio::test(start_paused = true)]
async fn its_disk_keeps_the_moved_half_while_only_the_leader_of_the_parent_reaches_it() {
    let (mut cluster, bucket) = after_a_missed_split().await;
    cluster.net.heal(&name(0), &name(2));
    sleep(Duration::from_secs(30)).await;

    cluster.lose_all_but(2);
    salvage_and_read_all(&mut cluster, bucket).await;
}

#[tokio::test(start_paused = true)]
async fn it_gets_both_shards_once_the_leader_of_the_new_one_reaches_it() {
    let (cluster, _) = after_a_missed_split().await;
    cluster.net.heal(&name(0), &name(2));
    sleep(Duration::from_secs(30)).await;
    cluster.net.heal(&name(1), &name(2));

    let range = |at: usize, shard| cluster.host(at).group(shard).ok().and_then(|shard| shard.index().range());
    let has_caught_up = || [PARENT, CHILD].into_iter().all(|shard| range(2, shard) == range(0, shard));
    cluster.until("it has both shards", has_caught_up).await;
    cluster.whole_again(3).await;
}

/// The second split divides the new shard, or the parent again. Only one of the two new shards has arrived.
#[tokio::test(start_paused = true)]
async fn a_salvage_after_two_missed_splits_takes_each_absent_shard_from_the_parent() {
    const SECOND: GroupId = GroupId(4);
    for (divided, arrived) in [(CHILD, CHILD), (CHILD, SECOND), (PARENT, CHILD), (PARENT, SECOND)] {
        let (mut cluster, bucket) = after_a_missed_split().await;
        cluster.running_node(0).split(divided).await.unwrap();
        let has_second = |at: usize| cluster.host(at).member().layout().map.group(SECOND).is_some();
        cluster.until("the second split has ended", || (0..2).all(has_second)).await;

        let snapshot = cluster.host(0).group(arrived).unwrap().index().snapshot();
        let ballot = cluster.host(0).group(arrived).unwrap().log().ballot().unwrap();
        let log = cluster.host(2).hosted.log.group(arrived);
        log.save_ballot(ballot).await.unwrap();
        cluster.lose_all_but(2);
        install(&cluster, arrived, &snapshot);

        salvage_and_read_all(&mut cluster, bucket).await;
    }
}

/// Release 0.3.0 may install the parent's snapshot before that of the new shard or of the root group.
#[tokio::test(start_paused = true)]
async fn the_preview_of_a_salvage_names_a_shard_that_only_its_parent_knows() {
    let (mut cluster, _) = after_a_missed_split().await;
    let snapshot = cluster.host(0).group(PARENT).unwrap().index().snapshot();
    cluster.lose_all_but(2);
    install(&cluster, PARENT, &snapshot);

    let preview = cluster.open(2).await.unwrap().look().await.unwrap();
    let absent: Vec<_> = preview.groups.iter().filter(|group| group.copy.is_none()).map(|it| it.group).collect();
    assert_eq!(absent, [CHILD]);
}
