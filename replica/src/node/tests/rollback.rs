//! A node whose volume is restored from an old snapshot.

use holdfast_wire::heartbeat::DIVERGED;

use super::volumes::Volume;
use super::*;
use crate::index::{CommittedEntry, Index};
use crate::protocol::VoteQuery;

const KEYS: usize = 8;

/// Three nodes with a bucket, and a snapshot of n3 taken while it runs.
async fn with_snapshot() -> (Cluster, BucketId, Volume) {
    let cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    sleep(Duration::from_secs(1)).await;
    let snapshot = cluster.snapshot(2);
    (cluster, bucket, snapshot)
}

async fn write(cluster: &Cluster, bucket: BucketId, prefix: &str) {
    for key in 0..KEYS {
        cluster.put(bucket, &format!("{prefix}{key}/k"), b"one").await;
    }
}

async fn failure(cluster: &Cluster, at: usize) -> String {
    let failed = tokio::time::timeout(Duration::from_secs(10), cluster.running_node(at).failed()).await;
    failed.expect("the node is refused")
}

#[tokio::test(start_paused = true)]
async fn a_restored_volume_is_refused_before_it_votes_and_stays_refused() {
    let (mut cluster, bucket, snapshot) = with_snapshot().await;
    cluster.kill(1);
    write(&cluster, bucket, "a").await;
    cluster.mount(2, snapshot);
    cluster.start_node(2).await;
    let reason = failure(&cluster, 2).await;
    assert!(reason.contains("n1 has seen it at log index") && reason.contains("snapshot"), "{reason}");
    assert!(cluster.host(2).groups().is_empty(), "no group has started");

    cluster.kill(2);
    cluster.kill(0);
    let again = cluster.starting(2).await.err().expect("the refusal outlives its witness");
    assert_eq!(again.to_string(), reason);

    cluster.mount(2, Volume::empty());
    for at in 0..3 {
        cluster.start_node(at).await;
    }
    cluster.whole_again(3).await;
    assert_eq!(cluster.read(2, bucket, "a0/k").await.as_deref(), Some(&b"one"[..]));
}

#[tokio::test(start_paused = true)]
async fn a_restored_volume_is_no_holder_of_a_new_blob_before_it_is_refused() {
    let mut cluster = Cluster::start(3, NodeConfig::default()).await;
    let bucket = cluster.create_bucket("photos").await.id;
    sleep(Duration::from_secs(1)).await;
    let shard = cluster.shard_of(bucket, &"new".parse().unwrap());
    let leader = (0..3).find(|at| cluster.host(*at).group(shard).unwrap().leads()).expect("a leader");
    let restored = (leader + 1) % 3;

    let snapshot = cluster.snapshot(restored);
    write(&cluster, bucket, "a").await;
    sleep(Duration::from_secs(1)).await;
    cluster.mount(restored, snapshot);
    cluster.start_node(restored).await;
    sleep(Duration::from_millis(200)).await;
    assert!(cluster.host(restored).groups().is_empty(), "it is still starting");

    cluster.kill((leader + 2) % 3);
    let uploaded = cluster.upload_at(leader, bucket, "new", &Bytes::from(vec![7; 100_000])).await;
    assert!(uploaded.is_err(), "the second copy is on the restored volume");
    assert!(failure(&cluster, restored).await.contains("snapshot"));
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_leads_nothing_refuses_a_restored_volume_once_it_is_reachable() {
    let (mut cluster, bucket, snapshot) = with_snapshot().await;
    write(&cluster, bucket, "a").await;
    cluster.add_outside_peers().await;
    cluster.wait_ready().await;
    sleep(Duration::from_secs(1)).await;
    assert!(cluster.host(3).groups().iter().all(|group| !group.leads()));
    cluster.kill(0);
    cluster.kill(1);
    cluster.mount(2, snapshot);
    cluster.net.cut(&name(2), &name(3));
    cluster.start_node(2).await;
    cluster.until("its groups run", || cluster.group(2).is_some()).await;
    cluster.net.heal(&name(2), &name(3));
    let reason = failure(&cluster, 2).await;
    assert!(reason.contains("n4 has seen it"), "{reason}");
}

/// n3 has voted in a later term than its snapshot knows, but has acknowledged no entry of it.
#[tokio::test(start_paused = true)]
async fn a_forgotten_vote_is_enough_to_be_refused() {
    use crate::position::Ballot;

    let (mut cluster, _, snapshot) = with_snapshot().await;
    cluster.kill(0);
    cluster.net.cut(&name(1), &name(2));
    // Without a majority no entry is committed from here on.
    cluster.host(1).groups().iter().for_each(|group| group.timers().allow_campaigns(false));
    cluster.host(2).groups().iter().for_each(|group| group.timers().allow_campaigns(false));
    sleep(Duration::from_secs(2)).await;
    let root = cluster.host(2).group(GroupId::ROOT).unwrap();
    let ballot = Ballot { term: 50, node: holdfast_wire::id::NodeId(1), committed: false };
    let ask = VoteQuery { group: GroupId::ROOT, pre: false, ballot, last: root.log().state().last, transfer: true };
    assert!(root.vote(ask).await.unwrap().granted);
    drop(root);
    cluster.net.heal(&name(1), &name(2));
    sleep(Duration::from_secs(2)).await;
    cluster.mount(2, snapshot);
    cluster.start_node(2).await;
    let reason = failure(&cluster, 2).await;
    assert!(reason.contains("n2 has seen it at term 50 of group 0"), "{reason}");
}

/// The only witness restarts, so n2 and the restored n3 elect leaders that lack what n1 and n3 had committed.
#[tokio::test(start_paused = true)]
async fn the_replica_with_the_lost_writes_keeps_them_and_reports_divergence() {
    // With more new writes than lost ones, the new leader's log is the longer one.
    for new_writes in [&[][..], &["b", "c", "d"]] {
        let (mut cluster, bucket, snapshot) = with_snapshot().await;
        cluster.kill(1);
        write(&cluster, bucket, "a").await;
        let objects = |cluster: &Cluster| [1, 2].map(|shard| cluster.running_node(0).objects_of(GroupId(shard)));
        cluster.until("n1 has applied them", || objects(&cluster).iter().sum::<u64>() == KEYS as u64).await;
        let before = objects(&cluster);
        cluster.kill(0);
        cluster.mount(2, snapshot);
        cluster.start_node(1).await;
        cluster.start_node(2).await;
        cluster.wait_ready().await;
        for prefix in new_writes {
            write(&cluster, bucket, prefix).await;
        }
        cluster.start_node(0).await;
        sleep(Duration::from_secs(3)).await;
        assert!(cluster.running().all(|node| node.inner.failed.borrow().is_none()));
        for (shard, (before, after)) in (1..).map(GroupId).zip(before.into_iter().zip(objects(&cluster))) {
            let stopped: Vec<usize> =
                (0..3).filter(|at| cluster.host(*at).handler.divergence.check(shard).is_err()).collect();
            assert!(!stopped.is_empty(), "shard {shard}");
            // If the same node has won the same term again and its log is no shorter, only the hashes differ.
            let follows = cluster.host(0).handler.divergence.check_log(shard).is_ok();
            assert!(after == before || follows && after > before, "shard {shard}: {before} objects, then {after}");
            assert!(stopped.iter().all(|at| cluster.reason(*at).starts_with(DIVERGED)));
            let mut keys = (0..KEYS).map(|key| format!("a{key}/k"));
            let key = keys.find(|key| cluster.shard_of(bucket, &key.parse().unwrap()) == shard).unwrap();
            assert!(cluster.get(stopped[0], bucket, &key, ReadMode::Eventual).await.is_err());
        }
    }
}

/// The restored node repeats its election, so the entries of its two lives have the same positions.
#[tokio::test(start_paused = true)]
async fn a_restored_leader_that_wins_the_same_term_again_is_noticed() {
    const SHARD: GroupId = GroupId(1);
    async fn elect_n3(cluster: &Cluster, voter: usize) -> u64 {
        for at in [voter, 2] {
            cluster.until("the shard runs", || cluster.group(at).is_some()).await;
        }
        cluster.group(voter).unwrap().timers().allow_campaigns(false);
        assert_eq!(cluster.leading(SHARD).await, 2);
        cluster.group(2).unwrap().status().term
    }
    let (mut cluster, bucket, snapshot) = with_snapshot().await;
    assert_eq!(cluster.leading(SHARD).await, 1);
    cluster.kill(1);
    let term = elect_n3(&cluster, 0).await;
    write(&cluster, bucket, "a").await;
    write(&cluster, bucket, "b").await;
    sleep(Duration::from_secs(1)).await;
    cluster.kill(0);
    cluster.mount(2, snapshot);
    cluster.start_node(1).await;
    cluster.start_node(2).await;
    assert_eq!(elect_n3(&cluster, 1).await, term);
    cluster.start_node(0).await;
    cluster.until("n1 runs", || cluster.group(0).is_some()).await;
    cluster.until("n1 reports it", || cluster.host(0).handler.divergence.check(SHARD).is_err()).await;
}

/// Writes `a/k`, and gives the follower `odd` another entry at the position of that write.
async fn diverge(cluster: &mut Cluster, bucket: BucketId, odd: usize) {
    let shard = cluster.shard_of(bucket, &"a/k".parse().unwrap());
    let leader = cluster.leading(shard).await;
    cluster.stop_node(odd).await;
    let written = cluster.put(bucket, "a/k", b"one").await;
    let position = cluster.host(leader).group(shard).unwrap().log().position(written).unwrap();
    Index::open(cluster.engines[odd].clone(), shard).unwrap().apply(position, CommittedEntry::Blank).unwrap();
    cluster.start_node(odd).await;
    cluster.until("it reports the divergence", || cluster.reason(odd).starts_with(DIVERGED)).await;
}

#[tokio::test(start_paused = true)]
async fn a_divergence_outlasts_a_power_cut_and_ends_with_an_empty_volume() {
    let (mut cluster, bucket, _) = with_snapshot().await;
    let shard = cluster.shard_of(bucket, &"a/k".parse().unwrap());
    let leader = cluster.leading(shard).await;
    let [odd, third] = [1, 2].map(|step| (leader + step) % 3);
    diverge(&mut cluster, bucket, odd).await;

    // Without the third voter, the divergence cannot be detected again.
    cluster.cut_power(odd);
    cluster.kill(third);
    cluster.start_node(odd).await;
    sleep(Duration::from_secs(10)).await;
    assert!(cluster.reason(odd).starts_with(DIVERGED));
    let refusal = cluster.get(odd, bucket, "a/k", ReadMode::Eventual).await.err();
    assert!(matches!(refusal, Some(CallError::Unavailable { reason }) if reason.starts_with(DIVERGED)));

    cluster.start_node(third).await;
    cluster.kill(odd);
    cluster.mount(odd, Volume::empty());
    cluster.start_node(odd).await;
    cluster.whole_again(3).await;
    assert_eq!(cluster.read(odd, bucket, "a/k").await.as_deref(), Some(&b"one"[..]));
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_state_differs_neither_serves_nor_leads_but_keeps_the_quorum() {
    let (mut cluster, bucket, _) = with_snapshot().await;
    let shard = cluster.shard_of(bucket, &"a/k".parse().unwrap());
    let leader = cluster.leading(shard).await;
    let [odd, third] = [1, 2].map(|step| (leader + step) % 3);
    diverge(&mut cluster, bucket, odd).await;

    let is_refusal = |error| matches!(error, CallError::Unavailable { reason } if reason.starts_with(DIVERGED));
    for mode in [ReadMode::Eventual, ReadMode::Strong] {
        assert!(cluster.get(odd, bucket, "a/k", mode).await.is_err_and(is_refusal));
    }
    let write = Write::Put(put(bucket, "a/k".parse().unwrap(), NewBody::Inline("two".into())));
    let request = Request::Write(write_request(shard, write));
    assert!(cluster.running_node(odd).service().call(request, Body::empty()).await.is_err_and(is_refusal));

    let differing = cluster.host(odd).group(shard).unwrap();
    cluster.put(bucket, "a/other", b"one").await;
    let current = cluster.host(cluster.leading(shard).await).group(shard).unwrap();
    cluster.until("it follows", || differing.applied() == current.applied()).await;
    let id = cluster.host(odd).id();
    assert_eq!(current.transfer(id, Instant::now() + Duration::from_secs(3)).await, Ok(id));
    sleep(Duration::from_secs(3)).await;
    assert!(!differing.leads());
    for at in [leader, third] {
        assert_eq!(cluster.read(at, bucket, "a/k").await.as_deref(), Some(&b"one"[..]));
    }

    let follower = if cluster.leading(shard).await == leader { third } else { leader };
    cluster.kill(follower);
    cluster.put(bucket, "a/k", b"three").await;
}

#[tokio::test(start_paused = true)]
async fn replicas_at_different_indexes_report_a_hash_that_can_be_compared() {
    let (cluster, bucket, _) = with_snapshot().await;
    let shard = cluster.shard_of(bucket, &"a/k".parse().unwrap());
    let mut reports = Vec::new();
    for (at, writes) in [(0, 40), (1, 20)] {
        for _ in 0..writes {
            cluster.put(bucket, "a/k", b"one").await;
        }
        sleep(Duration::from_secs(1)).await;
        reports.push(Vec::from_iter(
            cluster.host(at).reporter().heartbeat().hashes.iter().copied().filter(|it| it.group == shard),
        ));
    }
    assert_ne!(reports[0].last(), reports[1].last());
    assert!(reports[0].iter().any(|hash| reports[1].contains(hash)), "{reports:?}");
}
