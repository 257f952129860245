//! A split and what can fail around it, one failure each.

use holdfast_cluster::membership::Membership;
use holdfast_cluster::router::{RequestModes, RouteError, Router, RouterOptions};
use holdfast_wire::condition::WriteCondition;
use holdfast_wire::request::{DeleteKey, Deleted, ListFrom, ListObjects, Refusal, RenameObject};
use holdfast_wire::split::Split;
use holdfast_wire::transport::Client;

use super::*;
use crate::coordinator::buckets::finish_delete;
use crate::coordinator::{propose, push};
use crate::index::command::{Command, RootCommand};

const PARENT: GroupId = GroupId(1);
const CHILD: GroupId = GroupId(3);
/// In the middle of the first of two shards.
const SPLIT: Split = Split { parent: PARENT, child: CHILD, at: 1 << 62 };
const OBJECTS: usize = 24;

fn key(number: usize) -> String {
    format!("d{number}/k")
}

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(5)
}

/// Three nodes and a bucket; each object holds its key, every other one as a blob.
async fn filled(config: NodeConfig) -> (Cluster, Bucket) {
    let cluster = Cluster::start(3, config).await;
    let bucket = cluster.create_bucket("photos").await;
    for number in (0..OBJECTS).step_by(2) {
        cluster.put(bucket.id, &key(number), key(number).as_bytes()).await;
        cluster.put_blob(bucket.id, &key(number + 1), key(number + 1).into()).await;
    }
    cluster.whole_again(3).await;
    (cluster, bucket)
}

/// A key that [`SPLIT`] leaves with the parent, and one that it gives away.
fn kept_and_moved(bucket: &Bucket) -> [ObjectKey; 2] {
    [0, 1].map(|quarter| {
        let mut keys = (0..OBJECTS).map(|number| key(number).parse().unwrap());
        keys.find(|key| hash(bucket.id, bucket.placement, key) >> 62 == quarter).unwrap()
    })
}

impl Cluster {
    pub(super) async fn order_split(&self, shard: GroupId) -> Result<(), String> {
        self.nodes[self.leading(GroupId::ROOT).await].as_ref().unwrap().split(shard).await
    }

    /// Orders a split that a backup holds up for so long, and waits until all prepare it.
    async fn begin_held(&self, seconds: u64) {
        (0..3).for_each(|at| self.host(at).handler.holds.extend(Instant::now() + Duration::from_secs(seconds)));
        self.order_split(PARENT).await.unwrap();
        self.until("all prepare", || self.preparing() == 3).await;
    }

    fn preparing(&self) -> usize {
        (0..3).filter_map(|at| self.group(at)?.index().planned()).count()
    }

    /// The shard splits, and root does not come to show it.
    async fn split_unshown(&self) {
        for command in [Command::PlanSplit(SPLIT), Command::Split { child: CHILD, round: 1 }] {
            push(self.host(0).member(), PARENT, &command, soon()).await.unwrap();
        }
        self.until("all have the new shard", || (0..3).all(|at| self.host(at).group(CHILD).is_ok())).await;
    }

    /// Root shows a split of which the shard knows only the plan, as a late member sees it.
    async fn show_unsplit(&self) {
        let root = self.host(self.leading(GroupId::ROOT).await);
        push(root.member(), PARENT, &Command::PlanSplit(SPLIT), soon()).await.unwrap();
        let plan = RootCommand::PlanSplit { group: PARENT, at: SPLIT.at };
        for command in [plan, RootCommand::CutSplit { child: CHILD }, RootCommand::EndSplit { child: CHILD }] {
            propose(root.member(), None, command, soon()).await.unwrap();
        }
        self.shown().await;
    }

    /// Root plans the split and cancels it, before it has told the shard of either.
    async fn cancel_in_root(&self) {
        let root = self.host(self.leading(GroupId::ROOT).await);
        for command in [RootCommand::PlanSplit { group: PARENT, at: SPLIT.at }, RootCommand::DropSplit { child: CHILD }]
        {
            propose(root.member(), None, command, soon()).await.unwrap();
        }
    }

    async fn shown(&self) {
        let shows = |node: &Node| node.inner.host().is_ok_and(|host| host.member().layout().map.group(CHILD).is_some());
        self.until("the map shows the new shard", || self.running().all(shows)).await;
    }

    /// A member that splits late refuses reads until the new shard's elected leader has reached it.
    pub(super) async fn until_reached(&self, at: usize) {
        self.until("all leaders reach it", || self.host(at).groups().iter().all(|group| group.is_reached())).await;
    }

    /// This node comes to have both halves, with everything in them.
    async fn has_both(&self, at: usize, bucket: &Bucket, voters: usize) {
        self.shown().await;
        self.until("it has the new shard", || self.host(at).group(CHILD).is_ok()).await;
        self.whole_again(voters).await;
        let whole = |node: &Node| node.statuses().iter().all(|status| status.whole_to >= status.applied);
        self.until("no blob is missing", || self.running().all(whole)).await;
        self.until_reached(at).await;
        for key in (0..OBJECTS).map(key) {
            assert_eq!(self.get(at, bucket.id, &key, ReadMode::Strong).await, Ok(Some(key.into())));
        }
    }

    /// That of a gateway which has just started.
    pub(super) fn router(&self) -> Router {
        let seams = self.seams("gateway");
        let client = Client::new(seams.clone(), self.config.secret.clone());
        Router::new(
            Membership::start(client, None, vec!["n1:1".into()], seams.clone()),
            seams,
            RouterOptions::default(),
        )
    }
}

#[tokio::test(start_paused = true)]
async fn refusals_name_the_new_shard_before_any_map_does() {
    let (cluster, bucket) = filled(NodeConfig::default()).await;
    let ([kept, moved], modes) = (kept_and_moved(&bucket), RequestModes::default());
    cluster.split_unshown().await;
    assert_eq!(cluster.get(0, bucket.id, moved.as_str(), ReadMode::Strong).await, Err(CallError::Moved(SPLIT)));

    let list =
        ListObjects { bucket: bucket.id, prefix: String::new(), delimiter: None, after: ListFrom::Start, limit: 99 };
    assert_eq!(cluster.router().list(&bucket, modes, list).await.unwrap().objects.len(), OBJECTS);
    let usages = Read::Usage { bucket: None };
    assert_eq!(cluster.host(1).member().router().every_shard(&usages, Duration::from_secs(3)).await.unwrap().len(), 3);
    let write = Write::Put(put(bucket.id, moved.clone(), NewBody::Inline("new".into())));
    let written = cluster.router().write(&bucket, &moved, modes, write).await.unwrap();
    assert!(matches!(written.outcome, WriteOutcome::Stored { seq, .. } if seq.group == CHILD), "{written:?}");
    let keys = vec![DeleteKey { key: moved.clone(), version: None, condition: Default::default() }];
    let delete = Write::Delete { bucket: bucket.id, keys, bypass_governance: false };
    let deleted = cluster.router().write(&bucket, &moved, modes, delete).await.unwrap();
    assert!(matches!(deleted.outcome, WriteOutcome::Deleted { seq, .. } if seq.group == CHILD), "{deleted:?}");
    for (from_key, key) in [(kept.clone(), moved.clone()), (moved, kept)] {
        let (condition, from_condition) = Default::default();
        let rename = RenameObject { bucket: bucket.id, key: key.clone(), from_key, condition, from_condition };
        let across = cluster.router().write(&bucket, &key, modes, Write::Rename(rename)).await;
        assert_eq!(across.unwrap_err(), RouteError::Refused(Refusal::WrongShard), "not tried until time is up");
    }
}

/// Deletes all objects as one call of an SDK, through a gateway that has just started.
async fn delete_all(cluster: &Cluster, bucket: &Bucket) -> Vec<Result<Deleted, RouteError>> {
    // Every third key fails, so that a result which is given to another key shows.
    let delete = |number: usize| {
        let if_size = number.is_multiple_of(3).then_some(999);
        DeleteKey::current(key(number).parse().unwrap(), WriteCondition { if_size, ..WriteCondition::default() })
    };
    let keys = (0..OBJECTS).map(|number| delete(number).into()).collect();
    let once = Some(RequestId::of_client(&[1; 32]));
    cluster.router().delete_many(once, bucket, RequestModes::default(), keys, false).await
}

#[tokio::test(start_paused = true)]
async fn a_retried_delete_of_many_keys_is_applied_once_across_a_split() {
    // The first attempt comes before the split, or after it with a map that does not show it.
    for splits_first in [false, true] {
        let (cluster, bucket) = filled(NodeConfig::default()).await;
        if splits_first {
            cluster.split_unshown().await;
        }
        let first = delete_all(&cluster, &bucket).await;
        for (number, result) in first.iter().enumerate() {
            assert_eq!(result.is_err(), number.is_multiple_of(3), "{}: {result:?}", key(number));
        }

        if !splits_first {
            cluster.order_split(PARENT).await.unwrap();
            cluster.shown().await;
        }
        for number in 0..OBJECTS {
            let key: ObjectKey = key(number).parse().unwrap();
            let write = Write::Put(put(bucket.id, key.clone(), NewBody::Inline("new".into())));
            cluster.router().write(&bucket, &key, RequestModes::default(), write).await.unwrap();
        }

        assert_eq!(delete_all(&cluster, &bucket).await, first);
        let list = ListObjects {
            bucket: bucket.id,
            prefix: String::new(),
            delimiter: None,
            after: ListFrom::Start,
            limit: 99,
        };
        assert_eq!(cluster.router().list(&bucket, RequestModes::default(), list).await.unwrap().objects.len(), OBJECTS);
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_of_shard_or_root_goes_on() {
    for group in [PARENT, GroupId::ROOT] {
        let (mut cluster, bucket) = filled(NodeConfig::default()).await;
        cluster.begin_held(2).await;
        let leader = cluster.leading(group).await;
        cluster.cut_power(leader);
        cluster.shown().await;
        cluster.start_node(leader).await;
        cluster.has_both(leader, &bucket, 3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_was_down_gets_both_halves_by_snapshot() {
    let (mut cluster, bucket) = filled(NodeConfig { log_retain_entries: 1, ..NodeConfig::default() }).await;
    cluster.begin_held(2).await;
    cluster.cut_power(2);
    cluster.shown().await;
    let split_at = cluster.group(0).unwrap().applied();
    for key in (0..OBJECTS).map(key) {
        cluster.put(bucket.id, &key, key.as_bytes()).await;
    }
    let purged = |at| cluster.group(at).unwrap().log().first_index() > split_at;
    cluster.until("no log has the split", || purged(0) && purged(1)).await;
    cluster.start_node(2).await;
    cluster.has_both(2, &bucket, 3).await;
}

#[tokio::test(start_paused = true)]
async fn an_empty_node_gets_both_halves_while_it_replays_the_split() {
    let (mut cluster, bucket) = filled(NodeConfig::default()).await;
    cluster.order_split(PARENT).await.unwrap();
    cluster.shown().await;
    cluster.cut_power(2);
    (cluster.disks[2], cluster.engines[2]) = (SimulatedFiles::new(9), Arc::new(MemoryEngine::with_power_cuts()));
    cluster.start_node(2).await;
    cluster.has_both(2, &bucket, 3).await;
    cluster.cut_power(2);
    cluster.start_node(2).await;
    cluster.has_both(2, &bucket, 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_shard_fetches_the_blobs_that_its_parent_lacked() {
    let (cluster, bucket) = filled(NodeConfig::default()).await;
    let [_, moved] = kept_and_moved(&bucket);
    let blob = cluster.put_blob(bucket.id, moved.as_str(), "bytes".into()).await;
    sleep(Duration::from_secs(2)).await;
    cluster.host(2).blobs().remove(PARENT, blob).await.unwrap();
    push(cluster.host(0).member(), PARENT, &Command::PlanSplit(SPLIT), soon()).await.unwrap();
    let host = cluster.host(2);
    cluster.until("it is ready", || host.handler.splitting.prepared(SPLIT).ready).await;
    cluster.split_unshown().await;
    cluster.whole_again(3).await;
    assert!(host.blobs().holds(CHILD, blob).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_late_voter_does_not_begin_the_new_shard_empty() {
    let (cluster, bucket) = filled(NodeConfig::default()).await;
    cluster.show_unsplit().await;
    sleep(Duration::from_secs(3)).await;
    assert!((0..3).all(|at| cluster.host(at).group(CHILD).is_err()));
    cluster.split_unshown().await;
    cluster.has_both(0, &bucket, 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_split_waits_for_a_backup_and_is_given_up_when_it_stands_still() {
    let (cluster, _) = filled(NodeConfig::default()).await;
    cluster.begin_held(3600).await;
    cluster.until("nobody prepares", || cluster.preparing() == 0).await;
    assert!((0..3).all(|at| cluster.group(at).unwrap().index().last_split().is_none()));
    cluster.until("root has given up", || cluster.running().all(|node| node.split_step().is_none())).await;
}

/// A former root leader can cancel a split in the shard while its successor commits it.
#[tokio::test(start_paused = true)]
async fn a_committed_split_ends_although_its_shard_has_lost_the_plan() {
    let (cluster, bucket) = filled(NodeConfig::default()).await;
    let root = cluster.host(cluster.leading(GroupId::ROOT).await);
    for command in [RootCommand::PlanSplit { group: PARENT, at: SPLIT.at }, RootCommand::CutSplit { child: CHILD }] {
        propose(root.member(), None, command, soon()).await.unwrap();
    }
    push(root.member(), PARENT, &Command::DropSplit { child: CHILD }, soon()).await.unwrap();
    assert!(cluster.group(0).unwrap().index().last_split().is_none());

    cluster.has_both(0, &bucket, 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_shard_drops_a_plan_that_the_root_group_has_cancelled() {
    let (cluster, _) = filled(NodeConfig::default()).await;
    push(cluster.host(0).member(), PARENT, &Command::PlanSplit(SPLIT), soon()).await.unwrap();
    sleep(Duration::from_secs(90)).await;
    assert_eq!(cluster.preparing(), 3);

    cluster.cancel_in_root().await;
    sleep(Duration::from_secs(15)).await;
    assert_eq!(cluster.preparing(), 0);
}

/// A shard may get a plan again, and a deletion that was still running would then take the new shard's uploads.
#[tokio::test(start_paused = true)]
async fn a_dropped_plan_loses_its_halves_at_once_and_its_links_only_when_the_root_group_has_cancelled_it() {
    let (mut cluster, _) = filled(NodeConfig::default()).await;
    let with_links =
        |cluster: &Cluster| (0..3).filter(|at| cluster.host(*at).blobs().directories().contains(&CHILD)).count();
    push(cluster.host(0).member(), PARENT, &Command::PlanSplit(SPLIT), soon()).await.unwrap();
    cluster.until("all are ready", || (0..3).all(|at| cluster.host(at).handler.splitting.prepared(SPLIT).ready)).await;

    push(cluster.host(0).member(), PARENT, &Command::DropSplit { child: CHILD }, soon()).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    assert!((0..3).all(|at| !cluster.group(at).unwrap().index().has_halves()));
    assert_eq!(with_links(&cluster), 3);

    cluster.stop_node(2).await;
    cluster.cancel_in_root().await;
    cluster.start_node(2).await;
    cluster.whole_again(3).await;
    cluster.until("the links are gone", || with_links(&cluster) == 0).await;
}

/// Its successor may have split a shard, and moved the bucket's objects to a shard that the former leader has not asked.
#[tokio::test(start_paused = true)]
async fn a_former_root_leader_removes_no_bucket() {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await;
    let at = cluster.leading(GroupId::ROOT).await;
    let (former, next) = (cluster.host(at), cluster.host((at + 1) % 3));
    let freeze_delay = former.handler.coordinator.lock_shards().await;
    let _successor_is_splitting = next.handler.coordinator.lock_shards().await;

    let begin = RootCommand::BeginDeleteBucket { name: bucket.name.clone() };
    propose(former.member(), None, begin, soon()).await.unwrap();
    let depose = async {
        former.group(GroupId::ROOT).unwrap().transfer(next.id(), soon()).await.unwrap();
        drop(freeze_delay);
    };
    let (deleted, ()) = tokio::join!(finish_delete(&former.handler.coordinator, bucket.clone(), soon()), depose);

    sleep(Duration::from_millis(200)).await;
    assert!(deleted.is_err(), "{deleted:?}");
    assert!(next.group(PARENT).unwrap().index().bucket(bucket.id).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_split_is_given_up_while_a_disk_is_short_and_done_when_there_is_room() {
    let (cluster, bucket) = filled(NodeConfig::default()).await;
    let split = || (0..3).filter_map(|at| cluster.group(at)?.index().last_split()).count();
    let short = &cluster.disks[2];
    short.set_capacity(short.used() + short.used() / 50);
    cluster.order_split(PARENT).await.unwrap();
    cluster.until("all prepare", || cluster.preparing() == 3).await;
    cluster.until("root has given up", || cluster.running().all(|node| node.split_step().is_none())).await;
    assert_eq!(cluster.group(cluster.leading(PARENT).await).unwrap().index().planned(), None);
    cluster.until("the followers have heard of it", || cluster.preparing() == 0).await;
    assert_eq!(split(), 0);

    short.set_capacity(1 << 40);
    cluster.order_split(PARENT).await.unwrap();
    cluster.until("all have split", || split() == 3).await;
    cluster.until("root has ended it", || cluster.running().all(|node| node.split_step().is_none())).await;
    cluster.whole_again(3).await;
    for key in (0..OBJECTS).map(key) {
        assert_eq!(cluster.get(2, bucket.id, &key, ReadMode::Strong).await, Ok(Some(key.into())));
    }
}

#[tokio::test(start_paused = true)]
async fn a_salvage_keeps_both_halves_whichever_log_is_further() {
    for shard_is_further in [true, false] {
        let (mut cluster, bucket) = filled(NodeConfig::default()).await;
        if shard_is_further {
            cluster.split_unshown().await
        } else {
            cluster.show_unsplit().await
        }
        cluster.lose_all_but(0);
        assert_eq!(cluster.salvage(0).await.1, []);
        cluster.start_node(0).await;
        cluster.has_both(0, &bucket, 1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_root_leader_finishes_all_splits_that_are_under_way() {
    let (mut cluster, bucket) = filled(NodeConfig::default()).await;
    cluster.begin_held(3).await;
    cluster.order_split(GroupId(2)).await.unwrap();
    let leader = cluster.leading(GroupId::ROOT).await;
    assert_eq!(cluster.running_node(leader).split_steps().len(), 2);

    cluster.cut_power(leader);
    let other = cluster.host((leader + 1) % 3);
    cluster.until("the map has four shards", || other.member().layout().map.shards().count() == 4).await;
    cluster.start_node(leader).await;
    cluster.until("it has all groups", || cluster.running_node(leader).statuses().len() == 5).await;
    cluster.has_both(leader, &bucket, 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_drops_the_links_of_a_split_at_once_and_keeps_an_upload_in_flight() {
    let (cluster, bucket) = filled(NodeConfig::default()).await;
    let [kept, moved] = kept_and_moved(&bucket);
    let linked = cluster.put_blob(bucket.id, moved.as_str(), "moved".into()).await;
    let in_flight = cluster.upload(bucket.id, kept.as_str(), "late".into()).await;
    // The log's reserve is in use, but blobs still have room.
    cluster.disks.iter().for_each(|disk| disk.set_capacity(disk.used() + (32 << 20)));
    cluster.split_unshown().await;

    // This outlasts the upload's pin.
    sleep(Duration::from_secs(40)).await;
    for at in 0..3 {
        let host = cluster.host(at);
        let has = async |group: GroupId, blob: BlobId| {
            host.blobs().names(group, blob.0.to_be_bytes()[0]).await.unwrap().contains(&blob)
        };
        assert!(has(PARENT, in_flight).await, "node {at} has deleted the upload");
        assert!(has(CHILD, linked).await && !has(PARENT, linked).await, "node {at}");
    }
    cluster.commit(bucket.id, kept.as_str(), in_flight, 4).await;
    assert_eq!(cluster.get(0, bucket.id, kept.as_str(), ReadMode::Strong).await, Ok(Some("late".into())));
}
