//! Voters change only when the new ones have the blobs, and `ack=all` waits for every voter's copy.

use holdfast_wire::bucket::AckMode;
use holdfast_wire::configuration::BucketChange;
use holdfast_wire::history::{HistoryChange, HistoryQuery, Rewind, RewindQuery, RewindStep};
use holdfast_wire::id::Epoch;
use holdfast_wire::request::RenameObject;

use super::custody::{A_WHILE, CHILD, SHARD, SPLIT, Stand, body, soon};
use super::history::{WINDOW, configure};
use super::*;
use crate::coordinator::{propose, push};
use crate::group::Holders;
use crate::index::command::{Command, RootCommand};

#[tokio::test(start_paused = true)]
async fn a_learner_that_lacks_one_blob_does_not_vote_and_the_object_is_named() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    let blocked = stand.deprive(&[0], &[SHARD]).await;
    stand.order_voters(&[0, 1, 2]).await;
    sleep(A_WHILE).await;
    assert_eq!(stand.voters(), [1, 2, 3]);
    let pending = stand.handover(3).await.pending.expect("it is still needed");
    assert_eq!((pending.member, pending.lacking), (true, vec![(stand.id(0), 1)]));
    assert_eq!(pending.objects, [format!("s3://photos/{}", stand.key)]);
    drop(blocked);
    stand.until_voters(&[0, 1, 2]).await;
    assert!(stand.has(0, SHARD));
    stand.cluster.until("the former voter is empty", || !stand.has(3, SHARD)).await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_stays_while_the_others_that_stay_lack_a_blob() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    let blocked = stand.deprive(&[1, 2], &[SHARD]).await;
    stand.order_voters(&[0, 1, 2]).await;
    sleep(A_WHILE).await;
    assert!(stand.has(0, SHARD), "the newcomer is ready");
    assert_eq!(stand.voters(), [1, 2, 3]);
    drop(blocked);
    stand.until_voters(&[0, 1, 2]).await;
}

fn counted(stand: &Stand, nodes: &[usize]) -> Holders {
    Holders { nodes: stand.ids(nodes).into_iter().collect(), start: stand.leader().unwrap().begin_count() }
}

#[tokio::test(start_paused = true)]
async fn a_blob_that_misses_a_newcomer_resets_the_barrier() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    let (leader, target) = (stand.leader().unwrap(), stand.ids(&[0, 1, 2]));
    let barrier = async || leader.raise_barrier(&target, Epoch(9), soon()).await.unwrap().unwrap();
    let first = barrier().await;
    assert!(leader.admit(&counted(&stand, &[0, 1, 3])).await.unwrap().is_some());
    assert_eq!(barrier().await, first, "that blob is on the newcomer and on a majority of the new voters");
    assert!(leader.admit(&counted(&stand, &[1, 2, 3])).await.unwrap().is_some(), "no write is refused for a barrier");
    assert!(barrier().await.index > first.index);
    assert_eq!(leader.change_voters(first).await, Err("a concurrent write reset the barrier".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_change_that_was_decided_from_an_earlier_membership_is_refused() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    let leader = stand.leader().unwrap();
    let leadership = leader.leadership().unwrap();
    let earlier = leader.membership().id;
    let learner = stand.ids(&[0]);

    leader.add_learners(leadership, earlier, &learner).await.unwrap();
    assert!(leader.remove_learners(leadership, earlier, &learner).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn holders_are_counted_again_after_a_voter_change() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    let before = counted(&stand, &[1, 3]);
    stand.order_voters(&[0, 1, 2]).await;
    stand.until_voters(&[0, 1, 2]).await;
    assert!(before.start.is_recent());
    assert!(stand.leader().unwrap().admit(&before).await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn holders_are_counted_again_in_a_later_leadership() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    let before = counted(&stand, &[1, 2, 3]);

    for next in [2, 1] {
        stand.leader().unwrap().transfer(stand.id(next), soon()).await.unwrap();
        stand.cluster.until("the other node leads", || stand.cluster.group(next).unwrap().leads()).await;
    }

    assert!(before.start.is_recent());
    assert!(stand.leader().unwrap().admit(&before).await.unwrap().is_none());
}

/// A pause of the leader can outlast every pin.
#[tokio::test(start_paused = true)]
async fn no_orphan_is_deleted_while_an_admitted_write_has_not_been_proposed() {
    let second = Duration::from_secs(1);
    let config =
        NodeConfig { gc_every: second, orphan_search_every: second, upload_max: second, ..NodeConfig::default() };
    let mut stand = Stand::start(4, config).await;
    stand.blob = stand.cluster.upload(stand.bucket.id, &stand.key, body()).await;
    let leader = stand.leader().unwrap();
    let holders = counted(&stand, &[1, 2, 3]);
    let permit = leader.admit(&holders).await.unwrap().unwrap();

    sleep(120 * second).await;
    assert!((1..=3).all(|at| stand.has(at, SHARD)));

    drop(permit);
    stand.cluster.until("the orphan is gone", || (1..=3).all(|at| !stand.has(at, SHARD))).await;
    assert!(leader.admit(&holders).await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn an_upload_survives_the_replacement_of_all_its_holders_before_its_entry() {
    let mut stand = Stand::start(6, NodeConfig::default()).await;
    stand.blob = stand.cluster.upload(stand.bucket.id, &stand.key, body()).await;
    stand.order_voters(&[0, 4, 5]).await;
    stand.until_voters(&[0, 4, 5]).await;
    stand.cluster.commit(stand.bucket.id, &stand.key, stand.blob, body().len() as u64).await;
    assert!([0, 4, 5].into_iter().filter(|at| stand.has(*at, SHARD)).count() >= 2);
}

#[tokio::test(start_paused = true)]
async fn a_blob_that_no_responding_node_has_stops_only_the_handover_of_the_silent_node() {
    let mut stand = Stand::start(5, NodeConfig::default()).await;
    stand.cluster.kill(4);
    drop(stand.deprive(&[1, 2, 3], &[SHARD]).await);
    stand.order_voters(&[0, 1, 2]).await;
    stand.until_voters(&[0, 1, 2]).await;
    stand.cluster.until("the former voter has left", || stand.cluster.group(3).is_none()).await;
    let pending =
        stand.cluster.host(1).member().router().pending_handovers(holdfast_wire::id::NodeId(5), false, &|_| true).await;
    let (_, handover) = pending.into_iter().find(|(group, _)| *group == SHARD).expect("the silent node may have it");
    let pending = handover.unwrap().pending.expect("an object has no copy");
    assert_eq!((pending.member, pending.objects), (false, vec![format!("s3://photos/{}", stand.key)]));
    stand.cluster.start_node(4).await;
    sleep(2 * A_WHILE).await;
    assert_eq!(stand.handover(4).await.pending, None, "it has responded that it has no file");
}

#[tokio::test(start_paused = true)]
async fn ack_all_waits_for_the_bytes_of_uploads_and_of_writes_that_name_older_blobs() {
    let mut stand = Stand::start(4, NodeConfig::default()).await;
    let (bucket, key): (_, ObjectKey) = (stand.bucket.id, stand.key.parse().unwrap());
    // An unrelated blob that is lost must not matter. Its object stays, since it can be undeleted.
    let _lost = stand.deprive(&[1, 2, 3], &[SHARD]).await;
    stand.blob = stand.cluster.upload(bucket, &stand.key, body()).await;
    let blocked = stand.deprive(&[3], &[SHARD]).await;
    // The leader's count of the upload's holders expires.
    sleep(A_WHILE).await;
    let upload = Write::Put(put(bucket, key.clone(), NewBody::Blob { id: stand.blob, len: body().len() as u64 }));
    let (condition, from_condition) = Default::default();
    let renamed = format!("{key}2").parse().unwrap();
    let rename = Write::Rename(RenameObject { bucket, key: renamed, from_key: key, condition, from_condition });
    let write = async |request: u128, write: &Write| {
        let (request, write) = (RequestId(request), write.clone());
        let write = WriteRequest { request, ack: Some(AckMode::All), deadline_ms: 2000, ..write_request(SHARD, write) };
        let service = stand.cluster.nodes[1].as_ref().unwrap().service();
        service.call(Request::Write(write), Body::empty()).await.map(|(response, _)| response)
    };
    for (request, each) in (1..).zip([&upload, &rename]) {
        let answer = write(request, each).await;
        assert!(matches!(answer, Err(CallError::Unknown { .. })), "{answer:?}");
    }
    drop(blocked);
    for (request, each) in (1..).zip([&upload, &rename]) {
        let answer = write(request, each).await;
        let stored =
            matches!(answer, Ok(Response::Written { outcome: WriteOutcome::Stored { .. }, ack: AckMode::All }));
        assert!(stored && stand.has(3, SHARD), "{answer:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn ack_all_waits_for_the_bytes_that_a_rewind_restores() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    configure(&stand.cluster, &stand.bucket, BucketChange::History(HistoryChange::Extend(WINDOW))).await;
    let (bucket, key): (_, ObjectKey) = (stand.bucket.id, stand.key.parse().unwrap());
    let seq = || stand.leader().unwrap().index().reader().object(bucket, &key).unwrap().map(|it| it.summary.seq);
    let target = seq();
    let to_ms = stand.cluster.host(1).member().now_ms();
    sleep(Duration::from_secs(1)).await;
    stand.cluster.put(bucket, &stand.key, b"newer").await;
    let blocked = stand.deprive(&[3], &[SHARD]).await;

    let step = RewindStep { key: key.clone(), current: seq(), target };
    let write = Write::Rewind(Rewind { bucket, undo_ms: 0, steps: vec![step] });
    let write = WriteRequest { ack: Some(AckMode::All), deadline_ms: 2000, ..write_request(SHARD, write) };
    let service = stand.cluster.nodes[1].as_ref().unwrap().service();
    let attempt = async || service.call(Request::Write(write.clone()), Body::empty()).await.map(|(it, _)| it);
    let answer = attempt().await;
    assert!(matches!(answer, Err(CallError::Unknown { .. })), "{answer:?}");

    // The plan of a continued rewind skips the key.
    let query = RewindQuery { bucket, to_ms, prefix: String::new(), keep_new: false, after: None };
    let read = Read::History(HistoryQuery::DurablePlan(query));
    let freshness = Freshness::Mode(ReadMode::Strong);
    let read = ReadRequest { group: SHARD, freshness, deadline_ms: 2000, read, range: Default::default() };
    let plan = async || service.call(Request::Read(read.clone()), Body::empty()).await.map(|(it, _)| it);
    let page = plan().await;
    assert!(matches!(&page, Err(CallError::Unavailable { reason }) if reason.contains("every voter")), "{page:?}");

    drop(blocked);
    let answer = attempt().await;
    assert!(answer.is_ok() && stand.has(3, SHARD), "{answer:?}");
    plan().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn ack_all_does_not_overlook_a_voter_that_has_left_only_the_parent_of_a_split() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    stand.isolate(3, true);
    let write = Write::Put(put(stand.bucket.id, stand.key.parse().unwrap(), NewBody::Inline(Bytes::from("new"))));
    let write = WriteRequest { ack: Some(AckMode::All), deadline_ms: 20_000, ..write_request(SHARD, write) };
    let service = stand.cluster.nodes[1].as_ref().unwrap().service();

    let split_and_move = async {
        sleep(Duration::from_millis(500)).await;
        for command in [Command::PlanSplit(SPLIT), Command::Split { child: CHILD, round: 1 }] {
            push(stand.cluster.host(1).member(), SHARD, &command, soon()).await.unwrap();
        }
        stand.show_split().await;
        stand.order_voters(&[0, 1, 2]).await;
    };
    let attempt = || service.call(Request::Write(write.clone()), Body::empty());
    let (first, ()) = tokio::join!(attempt(), split_and_move);

    // A gateway retries in the same shard.
    for answer in [first, attempt().await] {
        let answer = answer.map(|(response, _)| response);
        assert!(matches!(&answer, Err(CallError::Unknown { reason }) if reason.contains("was split")), "{answer:?}");
    }
}

/// The snapshot would pass the write's entry, but covers only the half that the parent has kept.
#[tokio::test(start_paused = true)]
async fn ack_all_is_not_met_by_a_snapshot_of_the_parent_of_a_split() {
    let mut stand = Stand::start(4, NodeConfig { log_retain_entries: 2, ..NodeConfig::default() }).await;
    let leader = stand.leader().unwrap();
    stand.cluster.stop_node(3).await;
    let first_missed = leader.applied() + 1;
    for _ in 0..20 {
        leader.fence(soon()).await.unwrap();
    }
    stand.cluster.until("only a snapshot helps", || leader.log().first_index() > first_missed).await;

    let write = Write::Put(put(stand.bucket.id, stand.key.parse().unwrap(), NewBody::Inline(Bytes::from("new"))));
    let write = WriteRequest { ack: Some(AckMode::All), deadline_ms: 20_000, ..write_request(SHARD, write) };
    let service = stand.cluster.nodes[1].as_ref().unwrap().service();
    let attempt = tokio::spawn(service.call(Request::Write(write), Body::empty()));
    sleep(Duration::from_millis(500)).await;
    for command in [Command::PlanSplit(SPLIT), Command::Split { child: CHILD, round: 1 }] {
        push(stand.cluster.host(1).member(), SHARD, &command, soon()).await.unwrap();
    }
    stand.show_split().await;

    // The node cannot reach the leader of the new shard.
    let leads_child = |at: usize| stand.cluster.host(at).group(CHILD).is_ok_and(|child| child.leads());
    stand.cluster.until("the new shard has a leader", || leads_child(1) || leads_child(2)).await;
    if leads_child(1) {
        stand.cluster.host(1).group(CHILD).unwrap().transfer(stand.id(2), soon()).await.unwrap();
    }
    stand.cluster.net.cut(&name(2), &name(3));
    stand.cluster.start_node(3).await;
    let answer = attempt.await.unwrap().map(|(response, _)| response);

    let has_child = stand.cluster.host(3).group(CHILD).is_ok_and(|child| child.applied() > 0);
    assert!(stand.cluster.host(3).group(CHILD).is_ok(), "no snapshot was offered: {answer:?}");
    assert!(has_child || matches!(answer, Err(CallError::Unknown { .. })), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn a_shard_does_not_split_while_its_voters_change() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    let leader = stand.leader().unwrap();
    let target = stand.ids(&[0, 1, 2]);
    let propose = |command| leader.propose(None, command, AckMode::Majority, soon());
    propose(Command::PlanSplit(SPLIT)).await.unwrap();
    leader.add_learners(leader.leadership().unwrap(), leader.membership().id, &stand.ids(&[0])).await.unwrap();
    let barrier = leader.raise_barrier(&target, Epoch(9), soon()).await.unwrap().unwrap();

    let split = propose(Command::Split { child: CHILD, round: 1 });
    let (changed, split) = tokio::join!(biased; leader.change_voters(barrier), split);

    assert_eq!((changed, leader.index().last_split()), (Ok(()), None));
    assert_eq!(split.err(), Some(CallError::unavailable("the shard's voters are changing")));
}

#[tokio::test(start_paused = true)]
async fn voters_stay_from_a_split_until_the_map_lists_the_new_shard() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    let leader = stand.leader().unwrap();
    let earlier = leader.raise_barrier(&stand.ids(&[0, 1, 2]), Epoch(9), soon()).await.unwrap().unwrap();
    stand.split_unshown().await;
    assert_eq!(leader.change_voters(earlier).await, Err("a concurrent write reset the barrier".to_owned()));

    stand.order_voters(&[0, 1, 2]).await;
    sleep(A_WHILE).await;
    assert_eq!(stand.voters(), [1, 2, 3]);

    stand.show_split().await;
    stand.until_voters(&[0, 1, 2]).await;
}

/// Node 3 is down, and has missed the split that created the child. The map has moved the child away from it since,
/// but that move cannot end while the guard lives.
async fn moving_away_from_a_voter_that_missed_the_split() -> (Stand, impl Sized) {
    let mut stand = Stand::start(4, NodeConfig { log_retain_entries: 1, ..NodeConfig::default() }).await;
    stand.cluster.kill(3);
    for command in [Command::PlanSplit(SPLIT), Command::Split { child: CHILD, round: 1 }] {
        push(stand.cluster.host(1).member(), SHARD, &command, soon()).await.unwrap();
    }
    let split_at = stand.leader().unwrap().applied();
    stand.show_split().await;
    for number in 0..80 {
        stand.cluster.put(stand.bucket.id, &format!("e{number}/k"), b"x").await;
    }
    let is_purged = |at| stand.cluster.group(at).unwrap().log().first_index() > split_at;
    stand.cluster.until("no log has the split", || is_purged(1) && is_purged(2)).await;

    let blocked = stand.deprive(&[0], &[CHILD]).await;
    let root = stand.cluster.host(stand.cluster.leading(GroupId::ROOT).await);
    let voters = stand.ids(&[0, 1, 2]).into_iter().collect();
    propose(root.member(), None, RootCommand::SetVoters { group: CHILD, voters }, soon()).await.unwrap();
    (stand, blocked)
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_is_being_moved_away_gets_the_new_shard_before_it_discards_its_half() {
    let (mut stand, blocked) = moving_away_from_a_voter_that_missed_the_split().await;
    stand.cluster.start_node(3).await;
    sleep(A_WHILE).await;
    let host = stand.cluster.host(3);
    let is_narrowed = || host.group(SHARD).is_ok_and(|parent| parent.index().last_split().is_some());
    stand.cluster.until("it has the parent's snapshot", is_narrowed).await;
    assert!(host.group(CHILD).is_ok_and(|child| child.index().range().is_some()));

    drop(blocked);
    stand.cluster.until("it has left the new shard", || host.group(CHILD).is_err()).await;
}

/// Release 0.3.0 installs the parent's snapshot without waiting for the new shard.
#[tokio::test(start_paused = true)]
async fn a_split_does_not_wait_for_a_live_voter_that_does_not_run_the_shard() {
    let (mut stand, _blocked) = moving_away_from_a_voter_that_missed_the_split().await;
    missed_split::install(&stand.cluster, 3, SHARD, &stand.leader().unwrap().index().snapshot());
    stand.cluster.start_node(3).await;
    sleep(A_WHILE).await;
    let child = stand.cluster.host(1).group(CHILD).unwrap();
    assert!(child.status().voters.contains(&stand.id(3)) && stand.cluster.host(3).group(CHILD).is_err());

    stand.cluster.order_split(CHILD).await.unwrap();
    stand.cluster.until("the new shard has split again", || child.index().last_split().is_some()).await;
}
