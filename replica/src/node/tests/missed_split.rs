//! A voter has missed a split, and needs a snapshot or has begun to wait for one.

use holdfast_wire::transport::encode;

use super::*;
use crate::custody::missed_split::{mapped_range, wait_for_new_shards};
use crate::index::command::Envelope;
use crate::index::{Index, IndexSnapshot};
use crate::log::LogEntry;
use crate::position::Position;
use crate::protocol::{APPEND, Append};

const PARENT: GroupId = GroupId(1);
const CHILD: GroupId = GroupId(3);
const SECOND: GroupId = GroupId(4);
const KEYS: usize = 24;

fn key(number: usize) -> String {
    format!("d{number}/k")
}

/// Three nodes have every object. Node 2 is cut off during the split, and node 0 then leads only the parent.
async fn split_without_node_2(config: NodeConfig) -> (Cluster, BucketId) {
    let cluster = Cluster::start(3, config).await;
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
    set_leaders(&cluster, &[(GroupId::ROOT, 0), (PARENT, 0), (CHILD, 1)]).await;
    let parent = cluster.host(0).group(PARENT).unwrap();
    cluster.until("node 0 leads the parent", || parent.leads()).await;
    (cluster, bucket)
}

async fn set_leaders(cluster: &Cluster, leaders: &[(GroupId, usize)]) {
    for &(group, at) in leaders {
        let leader = cluster.host(cluster.leading(group).await).group(group).unwrap();
        leader.transfer(cluster.host(at).id(), custody::soon()).await.unwrap();
    }
}

async fn split_again(cluster: &Cluster, divided: GroupId) {
    cluster.running_node(0).split(divided).await.unwrap();
    let has_second = |at: usize| cluster.host(at).member().layout().map.group(SECOND).is_some();
    cluster.until("the second split has ended", || (0..2).all(has_second)).await;
}

/// As [`split_without_node_2`], and the parent's log no longer has the split.
async fn after_a_missed_split() -> (Cluster, BucketId) {
    let (cluster, bucket) = split_without_node_2(NodeConfig { log_retain_entries: 2, ..NodeConfig::default() }).await;
    let parent = cluster.host(0).group(PARENT).unwrap();
    let split_at = parent.applied();
    for _ in 0..20 {
        parent.fence(custody::soon()).await.unwrap();
    }
    cluster.until("only a snapshot helps", || parent.log().first_index() > split_at).await;
    (cluster, bucket)
}

/// Installs a snapshot in the engine of a node that is down.
pub(super) fn install(cluster: &Cluster, at: usize, shard: GroupId, snapshot: &IndexSnapshot) {
    let index = Index::open(cluster.engines[at].clone(), shard).unwrap();
    let mut installer = index.install();
    snapshot.chunks().for_each(|rows| installer.push(rows.unwrap()).unwrap());
    installer.finish().unwrap();
}

/// The entries of the parent that node 2 lacks, up to and including the split.
fn missed_entries(cluster: &Cluster) -> Vec<LogEntry> {
    let log = |at: usize| cluster.host(at).hosted.log.group(PARENT);
    let end = |at: usize| log(at).state().last.unwrap().index + 1;
    let mut entries = log(0).read(end(2), end(0), None).unwrap();
    let split = entries.iter().position(|entry| Envelope::splits(&entry.payload)).unwrap();
    entries.truncate(split + 1);
    entries
}

fn append_head(cluster: &Cluster, entries: &[LogEntry], committed: Position) -> Append {
    Append {
        group: PARENT,
        ballot: cluster.host(0).hosted.log.group(PARENT).ballot().unwrap(),
        previous: cluster.host(2).hosted.log.group(PARENT).state().last,
        committed: Some(committed),
        entries: entries.iter().map(|entry| (entry.position, entry.payload.len() as u32)).collect(),
    }
}

/// Sends entries to node 2 in the name of the parent's leader, although the two are cut off from each other.
async fn append(cluster: &Cluster, entries: &[LogEntry], committed: Position) -> Result<(), CallError> {
    send(cluster, append_head(cluster, entries, committed), entries).await
}

async fn send(cluster: &Cluster, head: Append, entries: &[LogEntry]) -> Result<(), CallError> {
    let node = cluster.host(2);
    let payload: Vec<u8> = entries.iter().flat_map(|entry| entry.payload.clone()).collect();
    let target = node.member().peers().target(node.id()).unwrap();
    let client = node.member().client();
    let response = client.ask(&target, APPEND.route, encode(&head), payload.into(), Duration::from_secs(5)).await;
    sleep(Duration::from_secs(1)).await;
    response.map(drop)
}

/// Gives node 2 what it keeps over a restart after it has begun to wait for the new shard.
fn claim_child(cluster: &Cluster) {
    cluster.host(2).group(PARENT).unwrap().index().claim_child(CHILD).unwrap();
}

/// Node 2 has stored the split without knowing that it is committed.
async fn with_the_split_in_its_log() -> (Cluster, BucketId, Position) {
    let (cluster, bucket) = split_without_node_2(NodeConfig::default()).await;
    let entries = missed_entries(&cluster);
    let [.., before, split] = &entries[..] else { panic!("a plan precedes the split") };
    append(&cluster, &entries, before.position).await.unwrap();
    (cluster, bucket, split.position)
}

/// The same, and it has then claimed the new shard.
async fn claimed_with_the_split_in_its_log() -> (Cluster, BucketId, Position) {
    let (cluster, bucket, split) = with_the_split_in_its_log().await;
    claim_child(&cluster);
    (cluster, bucket, split)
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
    for (divided, arrived) in [(CHILD, CHILD), (CHILD, SECOND), (PARENT, CHILD), (PARENT, SECOND)] {
        let (mut cluster, bucket) = after_a_missed_split().await;
        split_again(&cluster, divided).await;

        let snapshot = cluster.host(0).group(arrived).unwrap().index().snapshot();
        let ballot = cluster.host(0).group(arrived).unwrap().log().ballot().unwrap();
        let log = cluster.host(2).hosted.log.group(arrived);
        log.save_ballot(ballot).await.unwrap();
        cluster.lose_all_but(2);
        install(&cluster, 2, arrived, &snapshot);

        salvage_and_read_all(&mut cluster, bucket).await;
    }
}

/// Release 0.3.0 may install the parent's snapshot before that of the new shard or of the root group.
#[tokio::test(start_paused = true)]
async fn the_preview_of_a_salvage_names_a_shard_that_only_its_parent_knows() {
    let (mut cluster, _) = after_a_missed_split().await;
    let snapshot = cluster.host(0).group(PARENT).unwrap().index().snapshot();
    cluster.lose_all_but(2);
    install(&cluster, 2, PARENT, &snapshot);

    let preview = cluster.open(2).await.unwrap().look().await.unwrap();
    let absent: Vec<_> = preview.groups.iter().filter(|group| group.copy.is_none()).map(|it| it.group).collect();
    assert_eq!(absent, [CHILD]);
}

#[tokio::test(start_paused = true)]
async fn with_an_outdated_map_it_refuses_the_split_of_a_claimed_shard() {
    let (cluster, _) = split_without_node_2(NodeConfig::default()).await;
    let range = || cluster.host(2).group(PARENT).unwrap().index().range();
    let whole = range();
    claim_child(&cluster);

    let entries = missed_entries(&cluster);
    let response = append(&cluster, &entries, entries.last().unwrap().position).await;
    assert_eq!(range(), whole);
    assert!(response.unwrap_err().to_string().contains("is waiting for shard 3"));

    (0..2).for_each(|at| cluster.net.heal(&name(at), &name(2)));
    cluster.until("it has applied the split", || range() != whole).await;
    cluster.whole_again(3).await;
}

#[tokio::test(start_paused = true)]
async fn with_an_outdated_map_it_refuses_the_commit_of_such_a_split() {
    let (cluster, _, split) = claimed_with_the_split_in_its_log().await;
    let response = append(&cluster, &[], split).await;

    assert!(cluster.host(2).group(PARENT).unwrap().applied() < split.index);
    assert!(response.unwrap_err().to_string().contains("is waiting for shard 3"));
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_it_refuses_the_commit_of_such_a_split_whose_plan_is_unapplied() {
    let (mut cluster, _) = split_without_node_2(NodeConfig::default()).await;
    let (entries, known) = (missed_entries(&cluster), cluster.host(2).hosted.log.group(PARENT).state().last.unwrap());
    append(&cluster, &entries, known).await.unwrap();
    claim_child(&cluster);
    cluster.kill(2);
    cluster.start_node(2).await;
    sleep(Duration::from_secs(5)).await;

    let split = entries.last().unwrap().position;
    let response = append(&cluster, &[], split).await;
    assert!(cluster.host(2).group(PARENT).unwrap().applied() < split.index);
    assert!(response.unwrap_err().to_string().contains("is waiting for shard 3"));
}

/// A leader that has had no response from the node names no previous entry.
#[tokio::test(start_paused = true)]
async fn the_first_heartbeat_of_a_leader_does_not_commit_such_a_split() {
    let (cluster, _, split) = claimed_with_the_split_in_its_log().await;
    let head = Append { previous: None, ..append_head(&cluster, &[], split) };
    send(&cluster, head, &[]).await.unwrap();

    assert!(cluster.host(2).group(PARENT).unwrap().applied() < split.index);
}

#[tokio::test(start_paused = true)]
async fn a_salvage_fills_a_claimed_shard_whose_split_is_in_the_log() {
    for is_committed in [false, true] {
        let (mut cluster, bucket, split) = claimed_with_the_split_in_its_log().await;
        if is_committed {
            let log = cluster.host(2).hosted.log.group(PARENT);
            log.save_committed(Some(split));
            log.save_ballot(log.ballot().unwrap()).await.unwrap();
        }
        cluster.lose_all_but(2);
        salvage_and_read_all(&mut cluster, bucket).await;
    }
}

/// The salvaged root group knows nothing of the split, so the next one uses the same ID.
#[tokio::test(start_paused = true)]
async fn a_split_after_a_salvage_fills_a_shard_that_was_claimed_before() {
    let (mut cluster, bucket) = split_without_node_2(NodeConfig::default()).await;
    claim_child(&cluster);
    let ballot = cluster.host(0).hosted.log.group(CHILD).ballot().unwrap();
    cluster.host(2).hosted.log.group(CHILD).save_ballot(ballot).await.unwrap();
    cluster.lose_all_but(2);
    salvage_and_read_all(&mut cluster, bucket).await;

    cluster.running_node(2).split(PARENT).await.unwrap();
    let is_split = || cluster.host(2).member().layout().map.group(CHILD).is_some();
    cluster.until("the shard is split", is_split).await;
    for number in 0..KEYS {
        assert_eq!(cluster.read(2, bucket, &key(number)).await, Some("data".into()), "{}", key(number));
    }
}

/// The root leader repeats the command if it has not learned the result. The map gets the new shard only afterwards.
#[tokio::test(start_paused = true)]
async fn it_accepts_the_repetition_of_a_split_that_it_has_applied() {
    let (cluster, _) = split_without_node_2(NodeConfig::default()).await;
    let entries = missed_entries(&cluster);
    let split = entries.last().unwrap();
    append(&cluster, &entries, split.position).await.unwrap();

    let position = Position { index: split.position.index + 1, ..split.position };
    append(&cluster, &[LogEntry { position, payload: split.payload.clone() }], position).await.unwrap();
    assert_eq!(cluster.host(2).group(PARENT).unwrap().applied(), position.index);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_claims_nothing_while_the_commit_of_the_split_is_queued() {
    let (cluster, _, split) = with_the_split_in_its_log().await;
    let node = cluster.host(2);
    let (member, parent) = (node.member(), node.group(PARENT).unwrap());
    member.adopt_layout(&cluster.host(0).member().layout());

    let heartbeat = append_head(&cluster, &[], split).request(Bytes::new()).unwrap();
    parent.append(heartbeat).await.unwrap();
    assert!(parent.log().state().committed < Some(split), "openraft has seen the heartbeat already");
    wait_for_new_shards(member, &parent, mapped_range(member, PARENT)).await.unwrap();

    let child_range = || cluster.host(2).group(CHILD).ok().and_then(|child| child.index().range());
    cluster.until("the split has filled the new shard", || child_range().is_some()).await;
}

/// Of the leaders of the two new shards, only that of the older one reaches node 2.
#[tokio::test(start_paused = true)]
async fn a_split_in_its_log_does_not_discard_the_rows_of_an_absent_grandchild() {
    let (mut cluster, bucket, _) = claimed_with_the_split_in_its_log().await;
    split_again(&cluster, CHILD).await;
    set_leaders(&cluster, &[(CHILD, 0), (SECOND, 1)]).await;
    cluster.net.heal(&name(0), &name(2));
    sleep(Duration::from_secs(30)).await;
    assert!(cluster.host(2).group(SECOND).is_ok_and(|second| second.index().range().is_none()));

    cluster.lose_all_but(2);
    salvage_and_read_all(&mut cluster, bucket).await;
}

#[tokio::test(start_paused = true)]
async fn it_gets_all_shards_of_three_missed_splits() {
    let (cluster, _) = after_a_missed_split().await;
    split_again(&cluster, CHILD).await;
    cluster.running_node(0).split(PARENT).await.unwrap();
    let shards = || cluster.host(0).member().layout().map.shards().count();
    let before = shards();
    cluster.until("the third split has ended", || shards() > before).await;

    (0..2).for_each(|at| cluster.net.heal(&name(at), &name(2)));
    let ranges = |at: usize| cluster.host(at).member().groups().iter().map(|it| it.index().range()).collect::<Vec<_>>();
    cluster.until("it has every shard", || ranges(2) == ranges(0)).await;
    cluster.whole_again(3).await;
}
