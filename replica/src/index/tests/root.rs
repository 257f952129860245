//! The commands of the root group.

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::{BucketChange, Document, Versioning};
use holdfast_wire::heartbeat::NodeInfo;
use holdfast_wire::id::{ClusterId, Epoch, NodeId};
use holdfast_wire::identity::{EntityKind, IdentityChange, IdentityRefusal, TenantLimits, User};
use holdfast_wire::lifecycle::{Lifecycle, Rule};
use holdfast_wire::lock::BucketLock;
use holdfast_wire::placement::{GroupPlacement, HashRange, Placement, ShardMap};
use holdfast_wire::remote::{Remote, RemoteRefusal};
use holdfast_wire::request::{RootRefusal, StateConflict};
use holdfast_wire::split::{SPLITS_MAX, SplitRefusal};

use super::command::RootCommand;
use super::support::*;
use super::*;

fn node(id: u64, name: &str) -> NodeInfo {
    NodeInfo { id: NodeId(id), name: name.to_owned(), address: format!("{name}:9003"), version: "1".to_owned() }
}

fn place(group: u32, voters: &[u64]) -> GroupPlacement {
    GroupPlacement {
        group: GroupId(group),
        range: (group > 0).then(|| HashRange::tile(2)[group as usize - 1]),
        epoch: Epoch(1),
        voters: voters.iter().copied().map(NodeId).collect(),
    }
}

pub(super) struct Cluster {
    pub index: Index,
    log: Log,
}

impl Cluster {
    fn empty() -> Self {
        Self { index: Index::open(Arc::new(MemoryEngine::new()), GroupId::ROOT).unwrap(), log: Log::default() }
    }

    pub fn new(nodes: u64, voters: &[u64]) -> Self {
        let mut cluster = Self::empty();
        let nodes = (1..=nodes).map(|id| node(id, &format!("n{id}"))).collect();
        let groups = (0..3).map(|group| place(group, voters)).collect();
        let map = ShardMap { epoch: Epoch(1), groups };
        let layout = Layout { version: 0, draining: Vec::new(), nodes, map, copies: 0 };
        let genesis = RootCommand::Genesis { cluster: ClusterId(5), layout, replicas: 3 };
        assert_eq!(cluster.apply(genesis), CommandOutcome::Done);
        cluster
    }

    pub fn apply(&mut self, command: RootCommand) -> CommandOutcome {
        self.log.apply(&self.index, 10, Command::Root(command))
    }

    fn voters(&self) -> Vec<Vec<u64>> {
        let groups = self.index.layout().map.groups;
        groups.iter().map(|group| group.voters.iter().map(|voter| voter.0).collect()).collect()
    }

    fn epochs(&self) -> Vec<u64> {
        self.index.layout().map.groups.iter().map(|group| group.epoch.0).collect()
    }

    fn create(&mut self, name: &str, owner: &str) -> CommandOutcome {
        self.apply(RootCommand::CreateBucket {
            name: name.parse().unwrap(),
            owner: owner.to_owned(),
            placement: Placement::WholeKey,
            tags: vec![],
            documents: vec![],
            lock: false,
        })
    }
}

fn bucket_in(outcome: CommandOutcome) -> Bucket {
    match outcome {
        CommandOutcome::Bucket(bucket) => bucket,
        other => panic!("{other}"),
    }
}

#[test]
fn genesis_happens_once() {
    let mut cluster = Cluster::new(3, &[1, 2, 3]);
    assert!(cluster.log.effects.layout);
    assert_eq!((cluster.index.cluster(), cluster.index.layout().version), (Some(ClusterId(5)), 1));
    assert_eq!(cluster.index.layout().copies, 3);
    let again = RootCommand::Genesis { cluster: ClusterId(6), layout: Layout::default(), replicas: 1 };
    assert_eq!(cluster.apply(again), CommandOutcome::Done);
    assert_eq!(cluster.index.cluster(), Some(ClusterId(5)));
    assert!(cluster.log.effects.is_empty());
}

#[test]
fn a_bucket_begins_with_the_lock_and_the_documents_that_were_asked_for() {
    let mut cluster = Cluster::new(1, &[1]);
    for (name, lock, versioning) in [("locked", true, Versioning::Enabled), ("plain", false, Versioning::Off)] {
        let create = RootCommand::CreateBucket {
            name: name.parse().unwrap(),
            owner: "me".to_owned(),
            placement: Placement::WholeKey,
            tags: vec![],
            documents: vec![(Document::Policy, "{}".to_owned())],
            lock,
        };
        let configuration = bucket_in(cluster.apply(create)).configuration;
        assert_eq!((configuration.versioning, configuration.lock), (versioning, lock.then(BucketLock::default)));
        assert_eq!(configuration.documents.get(&Document::Policy).map(String::as_str), Some("{}"));
    }
}

#[test]
fn a_node_that_joins_again_has_its_new_address_and_draws_no_seat() {
    let mut cluster = Cluster::new(3, &[1, 2, 3]);
    let before = cluster.index.layout();
    assert_eq!(cluster.apply(RootCommand::Join { node: node(2, "n2") }), CommandOutcome::Joined { node: NodeId(2) });
    assert_eq!(cluster.index.layout(), before, "nothing is new");
    let moved = NodeInfo { address: "elsewhere:9003".to_owned(), ..node(2, "n2") };
    assert_eq!(cluster.apply(RootCommand::Join { node: moved.clone() }), CommandOutcome::Joined { node: NodeId(2) });
    let after = cluster.index.layout();
    assert!(after.version > before.version && after.nodes.contains(&moved) && after.map.groups == before.map.groups);
}

#[test]
fn who_replaces_a_draining_node_does_not_drain_and_the_others_still_do() {
    let mut cluster = Cluster::new(5, &[1, 2, 3]);
    for drained in [1, 2] {
        let drain = RootCommand::DrainNode { node: NodeId(drained), drain: true };
        assert_eq!(cluster.apply(drain), CommandOutcome::Done);
    }
    let replacing = RootCommand::Join { node: NodeInfo { id: NodeId(0), ..node(0, "n1") } };
    assert_eq!(cluster.apply(replacing), CommandOutcome::Joined { node: NodeId(6) });
    assert_eq!(cluster.index.layout().draining, [NodeId(2)]);
}

#[test]
fn seats_of_a_node_that_goes_are_spread_over_those_with_the_fewest() {
    let mut cluster = Cluster::new(5, &[1, 2, 3]);
    assert_eq!(cluster.apply(RootCommand::RemoveNode { node: NodeId(1) }), CommandOutcome::Done);
    let given: Vec<u64> = cluster.voters().into_iter().map(|voters| voters[2]).collect();
    assert_eq!(given, [4, 5, 4]);
    let mut cluster = Cluster::new(5, &[1, 2, 3]);
    let voters = RootCommand::SetVoters { group: GroupId(1), voters: [2, 3, 4].map(NodeId).to_vec() };
    assert_eq!(cluster.apply(voters), CommandOutcome::Done);
    assert_eq!(cluster.apply(RootCommand::RemoveNode { node: NodeId(1) }), CommandOutcome::Done);
    assert_eq!(cluster.voters(), [vec![2, 3, 5], vec![2, 3, 4], vec![2, 3, 4]], "who has a seat already comes second");
}

#[test]
fn a_bucket_lives_and_its_id_is_never_given_again() {
    let mut cluster = Cluster::new(1, &[1]);
    let created = bucket_in(cluster.create("bucket", "me"));
    assert_eq!((created.state, created.id, created.created_ms), (BucketState::Creating, BucketId(1), 10));
    assert!(!cluster.log.effects.layout);
    assert_eq!(bucket_in(cluster.create("bucket", "me")), created, "asked again meanwhile");
    assert_eq!(cluster.create("bucket", "you"), CommandOutcome::RootRefused(RootRefusal::BucketBusy));
    let name = created.name.clone();
    let begin = RootCommand::BeginDeleteBucket { name: name.clone() };
    assert_eq!(cluster.apply(begin.clone()), CommandOutcome::RootRefused(RootRefusal::BucketBusy));
    let tag = RootCommand::ChangeBucket {
        name: name.clone(),
        change: BucketChange::Tags(vec![("a".to_owned(), "b".to_owned())]),
    };
    assert_eq!(cluster.apply(tag.clone()), CommandOutcome::RootRefused(RootRefusal::BucketBusy));

    let activate = RootCommand::ActivateBucket { bucket: created.id };
    let active = bucket_in(cluster.apply(activate.clone()));
    assert_eq!((active.state, active.revision), (BucketState::Active, 2));
    assert_eq!(bucket_in(cluster.apply(activate.clone())), active);
    let exists = RootRefusal::BucketExists(Box::new(active.clone()));
    assert_eq!(cluster.create("bucket", "me"), CommandOutcome::RootRefused(exists));
    let tagged = bucket_in(cluster.apply(tag.clone()));
    assert_eq!((tagged.tag("a"), tagged.revision), (Some("b"), 3));
    assert_eq!(bucket_in(cluster.apply(tag.clone())).revision, 3);
    let remove = RootCommand::RemoveBucket { bucket: created.id };
    assert_eq!(cluster.apply(remove.clone()), CommandOutcome::RootRefused(RootRefusal::BucketBusy));

    let deleting = bucket_in(cluster.apply(begin.clone()));
    assert_eq!((deleting.state, deleting.revision), (BucketState::Deleting, 4));
    assert_eq!(bucket_in(cluster.apply(begin.clone())), deleting, "a deletion can be taken over");
    for busy in [activate, tag] {
        assert_eq!(cluster.apply(busy), CommandOutcome::RootRefused(RootRefusal::BucketBusy));
    }
    assert_eq!(cluster.create("bucket", "me"), CommandOutcome::RootRefused(RootRefusal::BucketBusy));
    let abandon = RootCommand::AbandonDeleteBucket { bucket: created.id };
    assert_eq!(bucket_in(cluster.apply(abandon.clone())).state, BucketState::Active);
    assert_eq!(bucket_in(cluster.apply(abandon.clone())).revision, 5);
    cluster.apply(begin.clone());
    assert_eq!(cluster.apply(remove.clone()), CommandOutcome::Done);
    assert_eq!(cluster.apply(remove), CommandOutcome::Done);
    for gone in [abandon, begin, RootCommand::ActivateBucket { bucket: created.id }] {
        assert_eq!(cluster.apply(gone), CommandOutcome::RootRefused(RootRefusal::NoSuchBucket));
    }
    assert_eq!(bucket_in(cluster.create("bucket", "me")).id, BucketId(2));
    assert_eq!(cluster.index.buckets().len(), 1);
}

#[test]
fn a_new_node_gets_an_id_and_fills_groups_that_are_short() {
    let mut cluster = Cluster::new(1, &[1]);
    assert_eq!(cluster.apply(RootCommand::Join { node: node(0, "n2") }), CommandOutcome::Joined { node: NodeId(2) });
    assert_eq!(cluster.apply(RootCommand::Join { node: node(0, "n3") }), CommandOutcome::Joined { node: NodeId(3) });
    assert_eq!(cluster.apply(RootCommand::Join { node: node(0, "n4") }), CommandOutcome::Joined { node: NodeId(4) });
    assert_eq!(cluster.voters(), [[1, 2, 3], [1, 2, 3], [1, 2, 3]]);
    assert_eq!(cluster.epochs(), [3, 3, 3]);
    let layout = cluster.index.layout();
    assert_eq!((layout.version, layout.map.epoch, layout.nodes.len()), (4, Epoch(4), 4));
}

#[test]
fn a_join_leaves_groups_that_wait_for_further_voters_to_the_planner() {
    let join = |cluster: &mut Cluster, name: &str| cluster.apply(RootCommand::Join { node: node(0, name) });
    let mut cluster = Cluster::new(5, &[1, 2, 3]);
    assert_eq!(cluster.apply(RootCommand::SetReplicas { replicas: 5 }), CommandOutcome::Done);
    for name in ["n5", "n6"] {
        join(&mut cluster, name);
        assert_eq!(cluster.voters(), [[1, 2, 3]; 3], "{name}");
    }
    for removed in [7, 6, 4] {
        assert_eq!(cluster.apply(RootCommand::RemoveNode { node: NodeId(removed) }), CommandOutcome::Done);
    }
    join(&mut cluster, "n4");
    assert_eq!(cluster.voters(), [[1, 2, 3, 8]; 3], "the groups were short of nodes");

    let mut older = Cluster::new(4, &[1, 2]);
    join(&mut older, "n5");
    assert_eq!(older.voters(), [[1, 2, 5]; 3], "the log of an older release gives the same result as it did there");
}

#[test]
fn a_join_under_a_taken_name_replaces_that_node() {
    let mut cluster = Cluster::new(4, &[1, 2, 3]);
    assert_eq!(cluster.apply(RootCommand::Join { node: node(0, "n2") }), CommandOutcome::Joined { node: NodeId(5) });
    assert_eq!(cluster.voters(), [[1, 3, 5], [1, 3, 5], [1, 3, 5]]);
    assert_eq!(cluster.epochs(), [2, 2, 2]);
    let ids = |cluster: &Cluster| cluster.index.layout().nodes.iter().map(|node| node.id.0).collect::<Vec<_>>();
    assert_eq!(ids(&cluster), [1, 3, 4, 5]);
    assert!(cluster.log.effects.layout);
    // A node that rejoins with its own ID and name can change only its address.
    let mut moved = node(5, "n2");
    moved.address = "elsewhere:1".to_owned();
    assert_eq!(cluster.apply(RootCommand::Join { node: moved }), CommandOutcome::Joined { node: NodeId(5) });
    assert_eq!((ids(&cluster), cluster.epochs()), (vec![1, 3, 4, 5], vec![2, 2, 2]));
}

#[test]
fn a_drained_node_gives_its_seats_away_and_gets_none() {
    let mut cluster = Cluster::new(5, &[1, 2, 3]);
    let drain = |node: u64, drain| RootCommand::DrainNode { node: NodeId(node), drain };
    let too_few = CommandOutcome::RootRefused(RootRefusal::TooFewNodes);
    assert_eq!(cluster.apply(drain(9, true)), CommandOutcome::RootRefused(RootRefusal::NoSuchNode));
    assert_eq!(cluster.apply(drain(2, true)), CommandOutcome::Done);
    assert_eq!(cluster.voters(), [[1, 3, 4], [1, 3, 5], [1, 3, 4]]);
    let before = cluster.index.layout();
    assert_eq!(before.draining, [NodeId(2)]);
    assert_eq!(cluster.apply(drain(2, true)), CommandOutcome::Done, "again: nothing changes");
    assert_eq!(cluster.index.layout(), before);
    assert_eq!(cluster.apply(drain(1, true)), CommandOutcome::Done);
    assert_eq!(cluster.voters(), [[3, 4, 5], [3, 4, 5], [3, 4, 5]]);
    let before = cluster.index.layout();
    assert_eq!(cluster.apply(drain(3, true)), too_few, "three copies need three nodes");
    assert_eq!(cluster.index.layout(), before);
    assert_eq!(cluster.apply(drain(2, false)), CommandOutcome::Done);
    assert_eq!(cluster.apply(RootCommand::RemoveNode { node: NodeId(1) }), CommandOutcome::Done);
    assert_eq!(cluster.index.layout().draining, []);
    assert_eq!(cluster.apply(drain(3, true)), CommandOutcome::Done, "the one that came back counts");
}

#[test]
fn a_removed_nodes_seats_go_to_the_least_used() {
    let mut cluster = Cluster::new(5, &[1, 2, 3]);
    assert_eq!(cluster.apply(RootCommand::RemoveNode { node: NodeId(2) }), CommandOutcome::Done);
    assert_eq!(cluster.voters(), [[1, 3, 4], [1, 3, 5], [1, 3, 4]]);
    assert_eq!(
        cluster.apply(RootCommand::RemoveNode { node: NodeId(2) }),
        CommandOutcome::RootRefused(RootRefusal::NoSuchNode)
    );
    cluster.apply(RootCommand::RemoveNode { node: NodeId(4) });
    cluster.apply(RootCommand::RemoveNode { node: NodeId(5) });
    assert_eq!(cluster.voters(), [[1, 3], [1, 3], [1, 3]], "shrunk: nobody is left");
    cluster.apply(RootCommand::RemoveNode { node: NodeId(1) });
    let before = cluster.index.layout();
    assert_eq!(
        cluster.apply(RootCommand::RemoveNode { node: NodeId(3) }),
        CommandOutcome::RootRefused(RootRefusal::TooFewNodes)
    );
    assert_eq!(cluster.index.layout(), before);
    assert_eq!(cluster.apply(RootCommand::Join { node: node(0, "n1") }), CommandOutcome::Joined { node: NodeId(6) });
}

#[test]
fn voters_and_addresses_can_be_set() {
    let mut cluster = Cluster::new(4, &[1, 2, 3]);
    let set = |group, voters: &[u64]| RootCommand::SetVoters {
        group: GroupId(group),
        voters: voters.iter().copied().map(NodeId).collect(),
    };
    assert_eq!(cluster.apply(set(1, &[4, 2, 4])), CommandOutcome::Done);
    assert_eq!(cluster.voters(), [vec![1, 2, 3], vec![2, 4], vec![1, 2, 3]]);
    assert_eq!((cluster.epochs(), cluster.log.effects.layout), (vec![1, 2, 1], true));
    assert_eq!(cluster.apply(set(1, &[2, 4])), CommandOutcome::Done);
    assert!(cluster.log.effects.is_empty());
    assert_eq!(cluster.apply(set(1, &[])), CommandOutcome::RootRefused(RootRefusal::TooFewNodes));
    assert_eq!(cluster.apply(set(1, &[9])), CommandOutcome::RootRefused(RootRefusal::NoSuchNode));
    assert_eq!(cluster.apply(set(9, &[1])), CommandOutcome::None);

    let mut moved = node(2, "other");
    moved.address = "elsewhere:1".to_owned();
    assert_eq!(cluster.apply(RootCommand::UpdateNode { node: moved.clone() }), CommandOutcome::Done);
    let known = &cluster.index.layout().nodes[1];
    assert_eq!((&known.name[..], &known.address[..]), ("n2", "elsewhere:1"));
    let version = cluster.index.layout().version;
    cluster.apply(RootCommand::UpdateNode { node: moved });
    assert_eq!(cluster.index.layout().version, version, "nothing new");
    let unknown = RootCommand::UpdateNode { node: node(9, "n9") };
    assert_eq!(cluster.apply(unknown), CommandOutcome::RootRefused(RootRefusal::NoSuchNode));
}

#[test]
fn every_command_has_an_outcome_before_genesis() {
    let mut cluster = Cluster::empty();
    assert_eq!(cluster.apply(RootCommand::Join { node: node(0, "n1") }), CommandOutcome::Joined { node: NodeId(1) });
    assert_eq!(bucket_in(cluster.create("bucket", "me")).id, BucketId(1));
    let layout = Layout { nodes: vec![node(7, "n7")], ..Layout::default() };
    cluster.apply(RootCommand::Genesis { cluster: ClusterId(5), layout, replicas: 3 });
    assert_eq!(bucket_in(cluster.create("other", "me")).id, BucketId(2));
    assert_eq!(cluster.apply(RootCommand::Join { node: node(0, "n8") }), CommandOutcome::Joined { node: NodeId(8) });
}

#[test]
fn versions_come_and_pause_but_locks_keep_them() {
    let mut root = Cluster::new(1, &[1]);
    root.create("one", "me");
    root.apply(RootCommand::ActivateBucket { bucket: BucketId(1) });
    let mut change = |change| {
        let outcome = root.apply(RootCommand::ChangeBucket { name: "one".parse().unwrap(), change });
        match outcome {
            CommandOutcome::Bucket(bucket) => Ok((bucket.configuration.versioning, bucket.revision)),
            CommandOutcome::RootRefused(RootRefusal::BucketState(conflict)) => Err(conflict),
            other => panic!("{other}"),
        }
    };
    let (off, on, paused) = (Versioning::Off, Versioning::Enabled, Versioning::Suspended);
    let lock = BucketLock::default();
    assert_eq!(change(BucketChange::Lock(lock)), Err(StateConflict::NotVersioned));
    assert_eq!(change(BucketChange::Versioning(off)), Ok((off, 2)));
    assert_eq!(change(BucketChange::Versioning(on)), Ok((on, 3)));
    assert_eq!(change(BucketChange::Versioning(on)), Ok((on, 3)), "nothing changed");
    assert_eq!(change(BucketChange::Versioning(off)), Err(StateConflict::VersioningOff));
    assert_eq!(change(BucketChange::Versioning(paused)), Ok((paused, 4)));
    assert_eq!(change(BucketChange::Lock(lock)), Err(StateConflict::NotVersioned));
    assert_eq!(change(BucketChange::Versioning(on)), Ok((on, 5)));
    assert_eq!(change(BucketChange::Lock(lock)), Ok((on, 6)));
    assert_eq!(change(BucketChange::Versioning(paused)), Err(StateConflict::Locked));
    let text = Some("{}".to_owned());
    assert_eq!(change(BucketChange::Document(Document::Policy, text)), Ok((on, 7)));
    assert_eq!(change(BucketChange::Document(Document::Policy, None)), Ok((on, 8)));
}

#[test]
fn lifecycle_rules_for_one_owner_do_not_reach_the_bucket_of_another() {
    let mut root = Cluster::new(1, &[1]);
    root.create("one", "successor");
    root.apply(RootCommand::ActivateBucket { bucket: BucketId(1) });
    let lifecycle = Some(Lifecycle { rules: vec![Rule::default()], day_ms: 1000, size_varies: false });
    let mut set = |owner: &str| {
        let change = BucketChange::LifecycleOfOwner { owner: owner.to_owned(), lifecycle: lifecycle.clone() };
        root.apply(RootCommand::ChangeBucket { name: "one".parse().unwrap(), change })
    };
    assert_eq!(set("predecessor"), CommandOutcome::RootRefused(RootRefusal::Changed));
    let bucket = bucket_in(set("successor"));
    assert_eq!((bucket.configuration.lifecycle, bucket.revision), (lifecycle, 3));
}

#[test]
fn a_tenant_gets_no_more_buckets_than_its_limit() {
    let mut root = Cluster::new(1, &[1]);
    let none = root.index.identities();
    let user = |name: &str| IdentityChange::User(name.into(), Some(User { enabled: true, policies: [].into() }));
    let mut changes = Vec::from(["ann", "bob", "eve"].map(user));
    changes.extend(["ann", "bob"].into_iter().filter_map(|name| none.assign_tenant(name, Some("shop"))));
    changes.extend(none.limit_tenant("shop", TenantLimits { buckets: Some(2), ..TenantLimits::default() }));

    let edit = RootCommand::EditIdentities { expect: 0, edits: none.shorten(changes.clone()) };
    let change = RootCommand::ChangeIdentities { expect: 0, changes };
    assert_eq!([edit, change.clone()].map(|command| Command::Root(command).format()), [5, 5]);
    assert_eq!(root.apply(change), CommandOutcome::Done);

    // The second attempt at a bucket that is still being created adds none.
    for (bucket, owner) in [("other", "eve"), ("first", "ann"), ("second", "bob"), ("second", "bob"), ("more", "eve")] {
        bucket_in(root.create(bucket, owner));
    }
    let refusal = RootRefusal::TooManyBuckets { tenant: "shop".into(), limit: 2 };
    assert_eq!(root.create("third", "ann"), CommandOutcome::RootRefused(refusal));
}

#[test]
fn identities_change_for_the_version_that_was_seen() {
    let mut root = Cluster::new(1, &[1]);
    let user = || Some(User { enabled: true, policies: Default::default() });
    let change = |expect, changes| RootCommand::ChangeIdentities { expect, changes };
    assert_eq!(root.apply(change(0, vec![IdentityChange::User("ann".into(), user())])), CommandOutcome::Done);
    let known = root.index.identities();
    assert!(known.version > 0 && known.users.contains_key("ann"));
    let refused = |refusal| CommandOutcome::RootRefused(RootRefusal::Identity(refusal));
    assert_eq!(
        root.apply(change(0, vec![IdentityChange::User("bob".into(), user())])),
        refused(IdentityRefusal::Moved)
    );
    let both = vec![IdentityChange::User("bob".into(), user()), IdentityChange::Role("r".into(), None)];
    let missing = IdentityRefusal::NoSuch { kind: EntityKind::Role, name: "r".into() };
    assert_eq!(root.apply(change(known.version, both)), refused(missing));
    assert_eq!(*root.index.identities(), *known, "all or nothing");
}

#[test]
fn a_store_is_there_as_long_as_a_bucket_is_in_it() {
    let mut root = Cluster::new(1, &[1]);
    let store = |endpoint: &str| Remote {
        endpoint: endpoint.to_owned(),
        region: "r".to_owned(),
        access_key: "k".to_owned(),
        sealed: vec![7],
        settings: Default::default(),
    };
    let change = |expect, name: &str, remote| RootCommand::ChangeRemote { expect, name: name.to_owned(), remote };
    let create = |name: &str, at: &str| RootCommand::CreateBucket {
        name: name.parse().unwrap(),
        owner: "me".to_owned(),
        placement: Placement::RootDirectory,
        tags: Vec::new(),
        lock: false,
        documents: vec![(Document::Remote, at.to_owned())],
    };
    let refused = |refusal| CommandOutcome::RootRefused(RootRefusal::Remote(refusal));
    assert_eq!(root.apply(create("away", "old/theirs")), refused(RemoteRefusal::NoSuch("old".to_owned())));
    assert_eq!(root.apply(change(0, "old", Some(store("http://a")))), CommandOutcome::Done);
    let version = root.index.remotes().version;
    assert_eq!(root.apply(change(0, "old", Some(store("http://b")))), refused(RemoteRefusal::Moved));
    let CommandOutcome::Bucket(away) = root.apply(create("away", "old/theirs")) else { panic!("it is not made") };
    assert_eq!(root.apply(change(version, "old", None)), refused(RemoteRefusal::InUse { bucket: "away".to_owned() }));
    root.apply(RootCommand::ActivateBucket { bucket: away.id });
    for (kind, text) in [(Document::Remote, None), (Document::Remote, Some("old/others".to_owned()))] {
        let change = RootCommand::ChangeBucket { name: away.name.clone(), change: BucketChange::Document(kind, text) };
        let stays = CommandOutcome::RootRefused(RootRefusal::BucketState(StateConflict::Remote));
        assert_eq!(root.apply(change), stays);
    }
    root.apply(RootCommand::BeginDeleteBucket { name: away.name.clone() });
    root.apply(RootCommand::RemoveBucket { bucket: away.id });
    assert_eq!(root.apply(change(version, "old", None)), CommandOutcome::Done);
    assert_eq!(
        root.apply(change(root.index.remotes().version, "old", None)),
        refused(RemoteRefusal::NoSuch("old".to_owned()))
    );
}

impl Cluster {
    fn plan_split(&mut self, shard: u32) -> CommandOutcome {
        let group = GroupId(shard);
        let range = self.index.layout().map.group(group).unwrap().range.unwrap();
        self.apply(RootCommand::PlanSplit { group, at: range.first + (range.last - range.first) / 2 })
    }

    fn finish_split(&mut self, child: GroupId) {
        assert_eq!(self.apply(RootCommand::CutSplit { child }), CommandOutcome::Done);
        assert_eq!(self.apply(RootCommand::EndSplit { child }), CommandOutcome::Done);
    }
}

fn waits_for_split_of(shard: u32) -> CommandOutcome {
    CommandOutcome::RootRefused(RootRefusal::Split(SplitRefusal::UnderWay(GroupId(shard))))
}

#[test]
fn a_finalized_cluster_prepares_several_splits_and_commits_one_at_a_time() {
    let mut cluster = Cluster::new(3, &[1, 2, 3]);
    assert_eq!(cluster.plan_split(1), CommandOutcome::Done);
    assert_eq!(cluster.plan_split(2), waits_for_split_of(1), "release 0.2.0 would refuse it");

    cluster.log.apply(&cluster.index, 10, Command::Finalize { format: 5 });
    assert_eq!(cluster.plan_split(2), CommandOutcome::Done);
    assert_eq!(cluster.plan_split(2), waits_for_split_of(2));

    let [older, younger] = [GroupId(3), GroupId(4)];
    assert_eq!(cluster.apply(RootCommand::CutSplit { child: younger }), CommandOutcome::Done);
    assert_eq!(cluster.apply(RootCommand::CutSplit { child: older }), CommandOutcome::None);
    assert_eq!(cluster.apply(RootCommand::EndSplit { child: older }), CommandOutcome::None);
    assert_eq!(cluster.apply(RootCommand::DropSplit { child: younger }), CommandOutcome::None);
    cluster.finish_split(younger);
    cluster.finish_split(older);

    let ids = Vec::from_iter(cluster.index.layout().map.shards().map(|place| place.group.0));
    assert_eq!(ids, [1, 2, 3, 4]);
    assert_eq!(cluster.index.splits_under_way(), []);
}

#[test]
fn the_splits_under_way_are_limited() {
    let mut cluster = Cluster::new(3, &[1, 2, 3]);
    for shard in 1..=SPLITS_MAX as u32 {
        let child = cluster.index.next_shard();
        cluster.plan_split(shard);
        cluster.finish_split(child);
    }

    cluster.log.apply(&cluster.index, 10, Command::Finalize { format: 5 });
    let first_child = cluster.index.next_shard();
    for shard in 1..=SPLITS_MAX as u32 {
        assert_eq!(cluster.plan_split(shard), CommandOutcome::Done);
    }
    assert_eq!(cluster.plan_split(SPLITS_MAX as u32 + 1), waits_for_split_of(1));
    assert_eq!(cluster.apply(RootCommand::DropSplit { child: first_child }), CommandOutcome::Done);
    assert_eq!(cluster.plan_split(SPLITS_MAX as u32 + 1), CommandOutcome::Done);
}

#[test]
fn finalizing_notes_which_buckets_may_have_had_renames_without_a_mark() {
    let mut cluster = Cluster::new(3, &[1, 2, 3]);
    let create_and_finalize = |cluster: &mut Cluster, name: &str| {
        cluster.apply(RootCommand::CreateBucket {
            name: name.parse().unwrap(),
            owner: "me".to_owned(),
            placement: Placement::Nested { arc: 0 },
            tags: Vec::new(),
            lock: false,
            documents: Vec::new(),
        });
        cluster.log.apply(&cluster.index, 10, Command::Finalize { format: 5 });
    };
    create_and_finalize(&mut cluster, "older");
    create_and_finalize(&mut cluster, "newer");
    cluster.plan_split(1);
    cluster.finish_split(GroupId(3));

    let newer = cluster.index.bucket_named(&"newer".parse().unwrap()).unwrap();
    assert_eq!(cluster.index.first_tracked_bucket(), newer.id);
}
