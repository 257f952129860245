//! The root leader and the metrics visit only the buckets that concern them, and miss none.

use holdfast_wire::configuration::BucketChange;
use holdfast_wire::feed::FeedChange;
use holdfast_wire::placement::Placement;
use holdfast_wire::remote::Remote;
use holdfast_wire::replication::{READER, SiteId};
use holdfast_wire::site::{NAMED_MEMBERS_MAX, SiteMember};
use holdfast_wire::usage::Quota;

use super::command::RootCommand;
use super::root::Cluster;
use super::*;
use crate::coordinator::agenda::BucketAgenda;

const BUCKETS: usize = 100;

fn name(number: usize) -> BucketName {
    format!("bucket-{number}").parse().unwrap()
}

fn id(cluster: &Cluster, number: usize) -> BucketId {
    cluster.index.bucket_named(&name(number)).unwrap().id
}

fn change(cluster: &mut Cluster, number: usize, change: BucketChange) {
    let outcome = cluster.apply(RootCommand::ChangeBucket { name: name(number), change });
    assert!(matches!(outcome, CommandOutcome::Bucket(_)), "{outcome}");
}

fn tag(cluster: &mut Cluster, number: usize) {
    change(cluster, number, BucketChange::Tags(vec![("team".to_owned(), "shop".to_owned())]));
}

fn remove(cluster: &mut Cluster, number: usize) {
    let bucket = id(cluster, number);
    cluster.apply(RootCommand::BeginDeleteBucket { name: name(number) });
    cluster.apply(RootCommand::RemoveBucket { bucket });
}

/// Runs a round that leaves nothing unfinished, and returns the number of buckets that it has visited.
fn visit(agenda: &mut BucketAgenda, root: &Index) -> usize {
    let round = agenda.begin(root);
    let visited = round.ids.len();
    agenda.settle(root, round, |_| false);
    visited
}

/// A root group with many buckets, after the first round of its leader.
fn settled() -> (Cluster, BucketAgenda) {
    let mut cluster = Cluster::new(1, &[1]);
    for number in 0..BUCKETS {
        cluster.apply(RootCommand::CreateBucket {
            name: name(number),
            owner: "me".to_owned(),
            placement: Placement::WholeKey,
            tags: Vec::new(),
            documents: Vec::new(),
            lock: false,
        });
        let bucket = id(&cluster, number);
        cluster.apply(RootCommand::ActivateBucket { bucket });
    }

    let mut agenda = BucketAgenda::default();
    assert_eq!(visit(&mut agenda, &cluster.index), BUCKETS);
    (cluster, agenda)
}

#[test]
fn a_change_of_one_bucket_visits_one_bucket() {
    let (mut cluster, mut agenda) = settled();
    cluster.apply(RootCommand::BeginRound);
    assert_eq!(visit(&mut agenda, &cluster.index), 0);

    tag(&mut cluster, 7);
    assert_eq!(agenda.begin(&cluster.index).ids, BTreeSet::from([id(&cluster, 7)]));
    assert_eq!(visit(&mut agenda, &cluster.index), 1);
    assert_eq!(visit(&mut agenda, &cluster.index), 0);
}

#[test]
fn a_failed_round_and_a_change_during_a_round_lose_no_bucket() {
    let (mut cluster, mut agenda) = settled();
    tag(&mut cluster, 1);
    let failed = agenda.begin(&cluster.index);
    let repeated = agenda.begin(&cluster.index);
    assert_eq!(repeated.ids, failed.ids);

    tag(&mut cluster, 2);
    agenda.settle(&cluster.index, repeated, |_| false);
    assert_eq!(agenda.begin(&cluster.index).ids, BTreeSet::from([id(&cluster, 2)]));
}

#[test]
fn unfinished_buckets_and_those_with_listeners_stay_due() {
    let (mut cluster, mut agenda) = settled();
    tag(&mut cluster, 1);
    tag(&mut cluster, 2);
    change(&mut cluster, 3, BucketChange::Feed(FeedChange::Listen));
    change(&mut cluster, 3, BucketChange::Feed(FeedChange::Extend));
    let unfinished = id(&cluster, 1);
    let listened = id(&cluster, 3);

    let round = agenda.begin(&cluster.index);
    agenda.settle(&cluster.index, round, |bucket| bucket == unfinished);
    assert_eq!(visit(&mut agenda, &cluster.index), 2);
    assert_eq!(agenda.begin(&cluster.index).ids, BTreeSet::from([listened]));
}

#[test]
fn a_remote_and_the_first_removal_may_change_the_needs_of_any_feed() {
    let (mut cluster, mut agenda) = settled();
    let (region, access_key, settings) = Default::default();
    let remote = Remote { endpoint: "http://other".to_owned(), region, access_key, sealed: vec![7], settings };
    let expect = cluster.index.remotes().version;
    cluster.apply(RootCommand::ChangeRemote { expect, name: "other".to_owned(), remote: Some(remote) });
    assert_eq!(visit(&mut agenda, &cluster.index), BUCKETS);

    remove(&mut cluster, 1);
    assert_eq!(visit(&mut agenda, &cluster.index), BUCKETS - 1);
    remove(&mut cluster, 2);
    assert_eq!(visit(&mut agenda, &cluster.index), 0);
}

#[test]
fn a_replica_that_has_not_seen_the_changes_returns_all_buckets() {
    let (mut cluster, mut agenda) = settled();
    tag(&mut cluster, 1);

    let engine = Arc::new(MemoryEngine::new());
    let follower = Index::open(engine.clone(), GroupId::ROOT).unwrap();
    let mut installer = follower.install();
    cluster.index.snapshot().chunks().for_each(|chunk| installer.push(chunk.unwrap()).unwrap());
    installer.finish().unwrap();
    assert_eq!(agenda.begin(&follower).ids.len(), BUCKETS);

    drop(follower);
    let restarted = Index::open(engine, GroupId::ROOT).unwrap();
    assert_eq!(visit(&mut agenda, &restarted), BUCKETS);
    assert_eq!(visit(&mut agenda, &restarted), 0);
    assert_eq!(restarted.changed_buckets(Some(u64::MAX)).buckets.len(), BUCKETS);
}

#[test]
fn the_index_of_quotas_follows_the_buckets() {
    let (mut cluster, _) = settled();
    let quota = Quota { bytes: Some(1 << 30), objects: None };
    (1..=3).for_each(|number| change(&mut cluster, number, BucketChange::Quota(Some(quota))));
    assert_eq!(cluster.index.quotas(1), [(name(1), quota)]);

    change(&mut cluster, 1, BucketChange::Quota(None));
    remove(&mut cluster, 2);
    assert_eq!(cluster.index.quotas(BUCKETS), [(name(3), quota)]);
}

#[test]
fn metrics_visit_a_bounded_number_of_quiet_members() {
    let index = shard(Arc::new(MemoryEngine::new()));
    let mut log = Log::default();
    for number in 1..=BUCKETS as u64 {
        let mut member = with_feed(bucket(number), READER);
        let origin = SiteId { cluster: ClusterId(5), bucket: member.id };
        member.configuration.relations.site = Some(SiteMember { origin, offset: 0, detached: false });
        log.apply(&index, 5, Command::InstallBucket(member));
    }

    let unpaired = Bucket { revision: 2, ..with_feed(bucket(99), READER) };
    log.apply(&index, 6, Command::InstallBucket(unpaired));

    let feeds = index.classified_feeds();
    assert_eq!(feeds.others, [BucketId(99)]);
    assert!(feeds.notable_members.is_empty());
    assert_eq!(feeds.quiet_members.len(), NAMED_MEMBERS_MAX);
}
