//! Shard splits. However far each member has prepared, both halves are consistent, identical on all members, and
//! together equal to the original shard.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use holdfast_wire::bucket::BucketState;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::encryption::rewrap::{Rewrap, SealSwap, SealedRecord};
use holdfast_wire::encryption::{Encryption, Salt, SealedBy};
use holdfast_wire::feed::{Change, ChangeId, Parking, Progress};
use holdfast_wire::id::{Epoch, Seq};
use holdfast_wire::placement::{self, HashRange, Placement};
use holdfast_wire::request::{PutObject, Refusal, Write, WriteOutcome};
use holdfast_wire::split::Split;
use holdfast_wire::usage::{Quota, QuotaShare};
use proptest::prelude::*;

use super::coding::{code, seats};
use super::support::*;
use super::*;
use crate::index::command::{FeedCommand, QuotaStep};
use crate::index::engine::EngineView;
use crate::index::transplant::{RestoredCoding, Transplant};

const CHILD: GroupId = GroupId(9);
const AT: u64 = 1 << 63;
const PLAN: Split = Split { parent: SHARD, child: CHILD, at: AT };
const READER: &str = "thumbs";

#[derive(Clone, Debug)]
enum Step {
    Put(String, u64, bool),
    Delete(String, u64),
    Copy(String, String),
    Create(String, u128),
    Part(String, u128, u16),
    Complete(String, u128),
    Undelete(String),
    Forget,
    Collect,
    /// The bucket is emptied and removed, leaving only its retained objects.
    Remove,
    /// The bucket gets a feed.
    Feed(u64),
    /// The bucket's reader parks its next change.
    Park(u64),
    /// The bucket's oldest change is removed, even if the reader needs it.
    Trim(u64),
    /// This many members get seats.
    Seat(u8),
    /// All blobs get this code.
    Code(u8),
    /// The preparing member performs one step.
    Prepare,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    // Mostly few, so that steps meet on the same keys.
    let name = || prop_oneof![3 => "[ab]", 1 => "[a-d](/[a-d])?"];
    let step = prop_oneof![
        8 => (name(), 1..3u64, any::<bool>()).prop_map(|(name, bucket, blob)| Step::Put(name, bucket, blob)),
        4 => (name(), 1..3u64).prop_map(|(name, bucket)| Step::Delete(name, bucket)),
        3 => (name(), name()).prop_map(|(from, to)| Step::Copy(from, to)),
        3 => (name(), 1..4u128).prop_map(|(name, id)| Step::Create(name, id)),
        4 => (name(), 1..4u128, 1..3u16).prop_map(|(name, id, number)| Step::Part(name, id, number)),
        2 => (name(), 1..4u128).prop_map(|(name, id)| Step::Complete(name, id)),
        2 => name().prop_map(Step::Undelete),
        1 => Just(Step::Forget),
        1 => Just(Step::Collect),
        1 => Just(Step::Remove),
        3 => (1..3u64).prop_map(Step::Feed),
        3 => (1..3u64).prop_map(Step::Park),
        1 => (1..3u64).prop_map(Step::Trim),
        3 => prop_oneof![Just(0), 3..5u8].prop_map(Step::Seat),
        4 => prop_oneof![1 => Just(1u8), 3 => Just(2u8)].prop_map(Step::Code),
        9 => Just(Step::Prepare),
    ];
    proptest::collection::vec(step, 0..50)
}

fn home(id: u64) -> Bucket {
    let mut home = Bucket { placement: Placement::WholeKey, ..bucket(id) };
    if id == 2 {
        home.placement = Placement::Nested { arc: 0 };
        home.configuration.versioning = Versioning::Enabled;
    }
    home
}

fn whole() -> Command {
    Command::SetRange { range: HashRange::ALL, epoch: Epoch(1) }
}

impl Step {
    fn command(&self, at: u64, index: &Index) -> Vec<Command> {
        let to = |bucket: u64, command: Command| match command {
            Command::Write(Write::Put(put)) => {
                Command::Write(Write::Put(PutObject { bucket: BucketId(bucket), ..put }))
            }
            Command::Write(Write::Delete { keys, bypass_governance, .. }) => {
                Command::Write(Write::Delete { bucket: BucketId(bucket), keys, bypass_governance })
            }
            other => other,
        };
        vec![match self {
            Self::Put(name, bucket, true) => to(*bucket, put(name, blob(u128::from(at) << 64, 1000))),
            Self::Put(name, bucket, false) => to(*bucket, put(name, inline(name))),
            Self::Delete(name, bucket) => to(*bucket, delete(&[name])),
            Self::Copy(from, onto) => copy(index, from, onto),
            Self::Create(name, id) => create_upload(name, *id),
            Self::Part(name, 1, number) => put_part(name, 1, *number, inline("nine byte")),
            Self::Part(name, id, number) => put_part(name, *id, *number, blob(u128::from(at) << 64, 9)),
            Self::Complete(name, id) => complete(name, *id, &[(1, 9)]),
            Self::Undelete(name) => undelete(name, None, true),
            Self::Forget => Command::Forget { before_ms: at / 2 },
            Self::Collect => Command::Collect { before_ms: at / 2 },
            Self::Remove => {
                let objects = index.reader().list(&list("", None, 1000)).unwrap().objects;
                let names: Vec<&str> = objects.iter().map(|(name, _)| name.as_str()).collect();
                let frozen = Bucket { state: BucketState::Deleting, revision: 3, ..home(1) };
                return vec![
                    delete(&names),
                    Command::InstallBucket(frozen),
                    Command::RemoveBucket { bucket: BucketId(1) },
                ];
            }
            Self::Feed(id) => Command::InstallBucket(with_feed(Bucket { revision: 2, ..home(*id) }, READER)),
            Self::Park(id) => {
                let page = index.reader().backlog(BucketId(*id), READER, 0, 1).unwrap();
                let (to, changes) = page.map(|page| (page.upto, page.changes)).unwrap_or_default();
                let park = |(Change { key, id, .. }, _)| Parking { key, id, error: String::new() };
                let progress = Progress { to, park: changes.into_iter().map(park).collect(), ..Progress::default() };
                Command::Feed(BucketId(*id), FeedCommand::Advance { reader: READER.to_owned(), progress })
            }
            Self::Trim(id) => {
                Command::Feed(BucketId(*id), FeedCommand::Trim { before_ms: at, bytes: 1, overflow: true })
            }
            Self::Seat(count) => seats(*count),
            Self::Code(k) => code(&Vec::from_iter(index.blobs(None, 1000).unwrap().iter().map(|(id, _)| id.0)), *k),
            Self::Prepare => return Vec::new(),
        }]
    }
}

/// A member, and where its log ends.
struct Member {
    index: Index,
    log: Log,
}

impl Member {
    fn new() -> Self {
        Self::on(Arc::new(MemoryEngine::new()))
    }

    fn on(engine: Arc<dyn Engine>) -> Self {
        let mut member = Self { index: shard(engine), log: Log::default() };
        for command in [whole(), Command::InstallBucket(home(1)), Command::InstallBucket(home(2))] {
            member.apply(command);
        }
        member
    }

    fn apply(&mut self, command: Command) -> CommandOutcome {
        let request = matches!(command, Command::Write(_)).then_some(u128::from(self.log.index) + 1);
        let now_ms = self.log.index;
        self.log.request(&self.index, request, now_ms, command)
    }

    fn split(&mut self) -> Index {
        let outcome = self.apply(Command::Split { child: CHILD, round: 40 });
        assert_eq!((outcome, self.log.effects.born), (CommandOutcome::Done, Some(CHILD)));
        self.index.newborn().unwrap()
    }
}

/// Both members apply the same commands while one of them prepares the split.
fn follow(ready: &mut Member, late: &mut Member, steps: &[Step]) {
    for step in steps {
        let commands = step.command(ready.log.index, &ready.index);
        if commands.is_empty() {
            ready.index.prepare().unwrap();
        }
        for command in commands {
            let outcome = ready.apply(command.clone());
            assert_eq!(late.apply(command), outcome);
        }
    }
}

fn keys(index: &Index) -> BTreeSet<(BucketId, String, Seq)> {
    let versions = |bucket| ListVersions { bucket, ..list_versions() };
    let all = [BucketId(1), BucketId(2)].into_iter().flat_map(|bucket| {
        let page = index.reader().list_versions(&versions(bucket)).unwrap();
        page.versions.into_iter().map(move |found| (bucket, found.key, found.summary.seq))
    });
    all.collect()
}

/// The stored changes and the parked ones, each with its bucket and whether it is parked.
fn changes(index: &Index) -> BTreeSet<(BucketId, ChangeId, bool)> {
    let mut all = BTreeSet::new();
    for (bucket, feed) in index.feeds().into_iter().filter(|(_, feed)| feed.extent.enabled) {
        all.extend(pull_all(index, bucket, feed.extent.floor).iter().map(|change| (bucket, change.id, false)));
        let parked = index.reader().parked(bucket, READER, None, 1000).unwrap().unwrap().changes;
        all.extend(parked.iter().map(|parked| (bucket, parked.change.id, true)));
    }
    all
}

/// The referenced blobs, each with its code.
fn codes(index: &Index) -> BTreeSet<(BlobId, u8)> {
    index.reader().blob_rows(None, 1000).unwrap().into_iter().map(|(blob, row)| (blob, row.k.0)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn halves_are_the_same_however_they_came_to_be(before in steps(), after in steps()) {
        let (mut ready, mut late) = (Member::new(), Member::new());
        follow(&mut ready, &mut late, &before);
        for member in [&mut ready, &mut late] {
            prop_assert_eq!(member.apply(Command::PlanSplit(PLAN)), CommandOutcome::Done);
        }
        follow(&mut ready, &mut late, &after);
        let (all, all_changes) = (keys(&ready.index), changes(&ready.index));
        let all_codes = codes(&ready.index);
        let halves = [ready.split(), late.split()];
        prop_assert_eq!(&codes(&ready.index) | &codes(&halves[0]), all_codes);
        prop_assert_eq!(rows(&halves[0]), rows(&halves[1]));
        prop_assert_eq!(rows(&ready.index), rows(&late.index));
        prop_assert_eq!(ready.index.applied(), late.index.applied());
        for half in [&ready.index, &halves[0]] {
            prop_assert_eq!(half.reader().unsound().unwrap(), Vec::<String>::new());
            let again = Index::open(half.0.engine.clone(), half.group()).unwrap();
            prop_assert_eq!(again.applied(), half.applied());
            prop_assert_eq!(&again.0.state.read().resident, &half.0.state.read().resident);
            let mut totals = BlobTotals::default();
            half.reader().blob_rows(None, 1000).unwrap().into_iter().for_each(|(_, row)| totals.recount(None, Some(row)));
            prop_assert_eq!(again.blob_totals(), Some(totals));
        }
        let (lower, upper) = (keys(&ready.index), keys(&halves[0]));
        let point = |bucket: BucketId, name: &str| placement::hash(bucket, home(bucket.0).placement, &key(name));
        prop_assert!(lower.iter().all(|(bucket, name, _)| point(*bucket, name) < AT));
        prop_assert!(upper.iter().all(|(bucket, name, _)| point(*bucket, name) >= AT));
        prop_assert_eq!(lower.union(&upper).cloned().collect::<BTreeSet<_>>(), all);
        prop_assert_eq!(&changes(&ready.index) ^ &changes(&halves[0]), all_changes);
        // Remove what the previous run left behind.
        while ready.index.sweep().unwrap() {}
        prop_assert_eq!(ready.index.reader().unsound().unwrap(), Vec::<String>::new());
    }
}

/// One part of `whole` as a restore builds it, from chunks of one row each.
fn restored_part(whole: &Index, range: HashRange, first: bool, coding: &RestoredCoding) -> Index {
    let part = shard(Arc::new(MemoryEngine::new()));
    let mut transplant = Transplant::new(&part).with_coding(coding.clone()).with_range(&part, range, first);
    for row in whole.snapshot().chunks().flat_map(|chunk| chunk::rows(chunk.unwrap()).unwrap()) {
        let ((space, suffix, value), mut single) = (row.unwrap(), chunk::begin(0));
        chunk::put_row(&mut single, space, &suffix, &value);
        transplant.push(single.freeze(), &mut |_| {}).unwrap();
    }
    transplant.finish(1 << 40, |_| Bytes::new()).unwrap();
    part
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn a_restore_divides_a_shard_as_a_split_does(steps in steps()) {
        let (mut member, mut other) = (Member::new(), Member::new());
        follow(&mut member, &mut other, &steps);
        let seats = (0..3).map(|seat| (holdfast_wire::id::NodeId(seat.into()), holdfast_wire::erasure::Seat(seat))).collect();
        let (coding, (lower, upper)) = (RestoredCoding { seats, uncoded_max: 100 }, HashRange::ALL.cut(AT).unwrap());
        let parts = [(lower, true), (upper, false)].map(|(range, first)| restored_part(&other.index, range, first, &coding));
        member.apply(Command::PlanSplit(PLAN));
        let child = member.split();
        for (part, half) in parts.iter().zip([&member.index, &child]) {
            prop_assert_eq!(part.reader().unsound().unwrap(), Vec::<String>::new());
            let counters = |index: &Index| {
                let feeds: Vec<_> = index.feeds().iter().map(|(bucket, feed)| (*bucket, feed.bytes())).collect();
                (index.range(), index.usages(), index.kept(), feeds)
            };
            prop_assert_eq!((keys(part), counters(part)), (keys(half), counters(half)));
            let blobs = half.blobs(None, 1000).unwrap();
            prop_assert_eq!(codes(part), blobs.iter().map(|(blob, len)| (*blob, if *len > 100 { 2 } else { 1 })).collect());
            let bodies = |index: &Index| -> Vec<_> {
                index.reader().rows().range(KeySpace::Bodies, &[], &[]).map(Result::unwrap).collect()
            };
            prop_assert_eq!(bodies(part), bodies(half));
        }
    }
}

/// Names that go to either half.
fn two_names() -> [String; 2] {
    let name = |upper: bool| {
        let mut names = (0..).map(|number| format!("key-{number}"));
        names.find(|name| (placement::hash(BucketId(1), home(1).placement, &key(name)) >= AT) == upper).unwrap()
    };
    [name(false), name(true)]
}

#[test]
fn each_half_takes_its_own_and_knows_what_was_asked_before() {
    let mut member = Member::new();
    let [low, high] = two_names();
    let stored = member.log.request(&member.index, Some(77), 5, put(&high, inline("1")));
    member.apply(Command::PlanSplit(PLAN));
    let child = member.split();
    let mut log = Log { index: member.log.index, ..Log::default() };
    assert_eq!(log.request(&child, Some(77), 9, put(&high, inline("1"))), stored, "once, wherever it is repeated");
    let refused = CommandOutcome::Written(WriteOutcome::Refused(Refusal::WrongShard));
    assert_eq!(member.apply(put(&high, inline("2"))), refused);
    assert_eq!(log.apply(&child, 9, put(&low, inline("2"))), refused);
    assert!(matches!(member.apply(put(&low, inline("2"))), CommandOutcome::Written(WriteOutcome::Stored { .. })));
    assert!(matches!(
        log.apply(&child, 9, put(&high, inline("2"))),
        CommandOutcome::Written(WriteOutcome::Stored { .. })
    ));
    assert_eq!(
        member.apply(Command::Split { child: CHILD, round: 41 }),
        CommandOutcome::Done,
        "a repetition changes nothing"
    );
    assert_eq!(member.log.effects, Effects::default());
}

#[test]
fn a_rewrap_reaches_a_prepared_half_and_each_half_lists_only_its_own_seals() {
    let seal = |name: &str| Encryption { by: SealedBy::Ring(name.to_owned()), wrapped: vec![1], salt: Salt(1) };
    let listed = |index: &Index| index.reader().seals(BucketId(1), &[]).unwrap().records;
    let rewrap = |records: Vec<SealedRecord>, name: &str| {
        let swaps = records.into_iter().map(|from| SealSwap { from, to: seal(name) }).collect();
        Command::Write(Write::Rewrap(Rewrap { bucket: BucketId(1), swaps }))
    };
    let (mut member, names) = (Member::new(), two_names());
    // Each key gets a current version, and one that is retained for undelete.
    for name in names.iter().chain(&names) {
        let mut put = put_object(name, inline("a chunk and its tag of 16 bytes"));
        put.attributes.seal = Some(seal("old"));
        member.apply(Command::Write(Write::Put(put)));
    }
    member.apply(Command::PlanSplit(PLAN));
    while !member.index.prepare().unwrap().unwrap().ready {}
    member.apply(rewrap(listed(&member.index), "new"));
    let before = listed(&member.index);
    let child = member.split();
    // The parent is sent a page from before the split.
    member.apply(rewrap(before.clone(), "newer"));
    for (index, name, master) in [(&member.index, &names[0], "newer"), (&child, &names[1], "new")] {
        let own = before.iter().filter(|record| record.key.as_str() == name.as_str());
        let expected: Vec<_> = own.map(|record| SealedRecord { seal: seal(master), ..record.clone() }).collect();
        assert!(!expected.is_empty());
        assert_eq!(listed(index), expected);
    }
}

#[test]
fn a_body_that_passes_from_row_to_row_stays_however_many_rows_lie_between() {
    for between in 0..8 {
        let (mut ready, mut late) = (Member::new(), Member::new());
        follow(&mut ready, &mut late, &[Step::Put("a".into(), 1, false), Step::Delete("a".into(), 1)]);
        follow(&mut ready, &mut late, &[Step::Create("b".into(), 1), Step::Part("b".into(), 1, 1)]);
        for member in [&mut ready, &mut late] {
            member.apply(Command::PlanSplit(PLAN));
        }
        while !ready.index.prepare().unwrap().unwrap().ready {}
        let mut steps = vec![Step::Undelete("a".into()), Step::Complete("b".into(), 1)];
        steps.extend((0..between).map(|number| Step::Put(format!("c{number}"), 1, false)));
        follow(&mut ready, &mut late, &steps);
        assert_eq!(rows(&ready.split()), rows(&late.split()));
        assert_eq!(rows(&ready.index), rows(&late.index));
    }
}

#[test]
fn the_copy_ends_although_more_is_written_in_each_rest_than_a_step_brings() {
    let mut member = Member::new();
    member.apply(Command::PlanSplit(PLAN));
    let mut keys = (0..).map(|number| format!("key-{number:05}"));
    let mut write =
        |member: &mut Member| keys.by_ref().take(5).for_each(|key| drop(member.apply(put(&key, inline("1")))));
    (0..10).for_each(|_| write(&mut member));
    let mut copied = Vec::new();
    for _ in 0..500 {
        copied.push(member.index.prepare().unwrap().unwrap().rows);
        if !member.index.is_catching_up() {
            write(&mut member);
        }
    }
    assert!(copied[400] >= 50 && copied[400] == copied[499], "{copied:?}");
}

#[test]
fn both_halves_keep_the_latest_seats_and_count_their_own_coded_blobs() {
    let mut member = Member::new();
    let [low, high] = two_names();
    for command in [put(&low, blob(1, 100)), put(&high, blob(2, 20)), seats(3), code(&[1, 2], 2)] {
        member.apply(command);
    }
    member.apply(Command::PlanSplit(PLAN));
    while !member.index.prepare().unwrap().unwrap().ready {}
    assert_eq!(member.apply(code(&[1], 1)), CommandOutcome::None);
    assert_eq!(member.apply(seats(4)), CommandOutcome::Done);
    let changed = member.log.index;
    let child = member.split();
    for (half, blob, bytes) in [(&member.index, 1, 100), (&child, 2, 20)] {
        let coding = half.reader().coding().unwrap();
        assert_eq!((coding.seats.len(), coding.changed, codes(half)), (4, changed, [(BlobId(blob), 2)].into()));
        assert_eq!(Vec::from_iter(coding.coded.values().map(|usage| (usage.blobs, usage.bytes))), [(1, bytes)]);
    }
}

#[test]
fn an_old_map_gives_no_range_back() {
    let mut member = Member::new();
    member.apply(Command::PlanSplit(PLAN));
    member.split();
    member.apply(Command::SetRange { range: HashRange::ALL, epoch: Epoch(9) });
    assert_eq!(member.index.range(), Some(HashRange { first: 0, last: AT - 1 }));
}

#[test]
fn a_late_split_leaves_a_new_shard_alone_that_is_here_already() {
    let mut member = Member::new();
    let engine = member.index.0.engine.clone();
    let child = Index::open(engine.clone(), CHILD).unwrap();
    child.claim().unwrap();
    let before = rows(&child);
    member.apply(Command::PlanSplit(PLAN));
    assert_eq!(member.apply(Command::Split { child: CHILD, round: 1 }), CommandOutcome::Done);
    assert!(member.index.newborn().is_none());
    assert_eq!(rows(&Index::open(engine, CHILD).unwrap()), before);
}

#[test]
fn a_split_needs_a_plan_that_fits() {
    let mut member = Member::new();
    assert_eq!(member.apply(Command::Split { child: CHILD, round: 1 }), CommandOutcome::None);
    assert_eq!(member.apply(Command::PlanSplit(Split { at: 0, ..PLAN })), CommandOutcome::None, "all would go");
    assert_eq!(member.apply(Command::PlanSplit(PLAN)), CommandOutcome::Done);
    assert_eq!(
        member.apply(Command::PlanSplit(Split { child: GroupId(8), ..PLAN })),
        CommandOutcome::None,
        "one that came late"
    );
    member.index.prepare().unwrap();
    assert_eq!(member.apply(Command::DropSplit { child: CHILD }), CommandOutcome::Done);
    assert_eq!(member.index.prepare().unwrap(), None);
    assert_eq!(member.apply(Command::Split { child: CHILD, round: 1 }), CommandOutcome::None);
    while member.index.sweep().unwrap() {}
    let left =
        member.index.0.engine.range(KeySpace::Records, &key::group(CHILD), &engine::behind(&key::group(CHILD))).count();
    assert_eq!(left, 0);
}

/// An engine that fails one write on request, and can call a function while a write is visible but has not returned.
struct Flaky(MemoryEngine, AtomicBool, OnceLock<Box<dyn Fn() + Send + Sync>>);

impl EngineView for Flaky {
    fn get(&self, space: KeySpace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.0.get(space, key)
    }

    fn range<'a>(
        &'a self,
        space: KeySpace,
        from: &[u8],
        to: &[u8],
    ) -> Box<dyn Iterator<Item = engine::EngineRow> + Send + 'a> {
        self.0.range(space, from, to)
    }
}

impl Engine for Flaky {
    fn write(&self, batch: Vec<Mutation>, durability: Durability) -> Result<(), EngineError> {
        match self.1.swap(false, Ordering::Relaxed) {
            true => Err(EngineError("it does not answer".into())),
            false => self.0.write(batch, durability).inspect(|()| self.2.get().into_iter().for_each(|call| call())),
        }
    }

    fn snapshot(&self) -> Arc<dyn EngineView> {
        self.0.snapshot()
    }

    fn stats(&self) -> engine::EngineStats {
        self.0.stats()
    }

    fn stored(&self) -> Vec<engine::EngineFile> {
        self.0.stored()
    }
}

#[test]
fn an_engine_that_fails_for_a_moment_costs_no_row() {
    let flaky = Arc::new(Flaky(MemoryEngine::new(), AtomicBool::new(false), OnceLock::new()));
    let (mut ready, mut late) = (Member::on(flaky.clone()), Member::new());
    for member in [&mut ready, &mut late] {
        (0..12).for_each(|number| drop(member.apply(put(&format!("key-{number}"), inline("1")))));
        member.apply(Command::PlanSplit(PLAN));
    }
    ready.index.prepare().unwrap();
    flaky.1.store(true, Ordering::Relaxed);
    assert!(ready.index.prepare().is_err());
    while !ready.index.prepare().unwrap().unwrap().ready {}
    assert_eq!(rows(&ready.split()), rows(&late.split()));
    assert_eq!(rows(&ready.index), rows(&late.index));
}

#[test]
fn halves_share_what_a_quota_left() {
    let mut member = Member::new();
    let mut bounded = home(1);
    bounded.revision = 2;
    bounded.configuration.quota = Some(Quota { bytes: Some(1000), objects: None });
    member.apply(Command::InstallBucket(bounded));
    let share = |objects| QuotaShare { bytes: 100, objects };
    for step in [QuotaStep::Return { spare: QuotaShare::default() }, QuotaStep::Take { share: share(u64::MAX) }] {
        member.apply(Command::Quota { bucket: BucketId(1), round: 7, step });
    }
    let [low, high] = two_names();
    member.apply(put(&low, inline("ten bytes.")));
    member.apply(put(&high, inline("and thirty bytes in the other.")));
    member.apply(Command::PlanSplit(PLAN));
    let child = member.split();
    let shares = [&member.index, &child].map(|half| half.reader().share(BucketId(1)).unwrap());
    assert_eq!(shares, [QuotaShare { bytes: 40, objects: u64::MAX }, QuotaShare { bytes: 60, objects: u64::MAX }]);
    let late = Command::Quota { bucket: BucketId(1), round: 39, step: QuotaStep::Return { spare: share(0) } };
    assert_eq!(member.apply(late), CommandOutcome::None, "a round that knew one shard");
}

/// A follower would refuse its leader's heartbeats for as long as the sync takes.
#[test]
fn a_split_that_is_being_synced_is_not_taken_for_a_claim() {
    let engine = Arc::new(Flaky(MemoryEngine::new(), AtomicBool::new(false), OnceLock::new()));
    let mut member = Member::on(engine.clone());
    member.apply(Command::PlanSplit(PLAN));
    let (index, (seen, states)) = (member.index.clone(), std::sync::mpsc::channel());
    let look = move || seen.send((index.is_claimed(CHILD).unwrap(), index.would_discard_half(CHILD).unwrap())).unwrap();
    engine.2.get_or_init(|| Box::new(look));

    member.split();
    assert_eq!(states.try_iter().find(|(is_claimed, _)| *is_claimed), Some((true, false)));
}
