//! A bucket that is being migrated. The model is a shard that had all versions from the start and gets the same writes.

use holdfast_wire::configuration::Versioning;
use holdfast_wire::feed::{ChangeKind, FeedSettings};
use holdfast_wire::id::Epoch;
use holdfast_wire::lifecycle::Lifecycle;
use holdfast_wire::migration::{
    IngestContent, IngestVersion, KeySelection, KeyState, Migration, MigrationChange, MigrationCursor, MigrationOrigin,
    MigrationStage, VersionRank, seq_of,
};
use holdfast_wire::object::Summary;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::request::{DeleteKey, Refusal, RootRefusal, Write, WriteOutcome};
use holdfast_wire::split::Split;
use proptest::prelude::*;

use super::*;
use crate::index::command::RootCommand;

const NAMES: [&str; 2] = ["a", "b"];

struct Side {
    index: Index,
    log: Log,
    bucket: Bucket,
}

impl Side {
    fn new() -> Self {
        let mut side = Self { index: shard(Arc::new(MemoryEngine::new())), log: Log::default(), bucket: bucket(1) };
        side.install();
        side
    }

    fn apply(&mut self, command: Command) -> CommandOutcome {
        self.log.apply(&self.index, 5, command)
    }

    fn install(&mut self) {
        self.bucket.revision += 1;
        self.apply(Command::InstallBucket(self.bucket.clone()));
    }

    fn enter(&mut self, stage: MigrationStage, id: u64) {
        let origin = MigrationOrigin {
            stage,
            id,
            versioned: true,
            at: RemoteBucket { remote: "old".into(), bucket: "b".into() },
        };
        self.bucket.configuration.relations.remote = stage.is_remote().then(|| origin.at.clone());
        self.bucket.configuration.relations.origin = Some(origin.clone());
        self.install();
        assert_eq!(MigrationOrigin::of(&self.bucket), Some(origin));
    }

    fn versions(&self, name: &str) -> Vec<Summary> {
        let page =
            self.index.reader().list_versions(&ListVersions { prefix: name.to_owned(), ..list_versions() }).unwrap();
        page.versions.into_iter().map(|listed| listed.summary).collect()
    }

    fn current(&self, name: &str) -> Option<u64> {
        self.index.object(BucketId(1), &key(name)).unwrap().map(|object| object.summary.size)
    }

    /// Objects are told apart by their `size`.
    fn take(&mut self, (step, name): (Step, usize), size: usize) {
        let name = NAMES[name];
        match step {
            Step::Put => drop(self.apply(put(name, inline(&"x".repeat(size))))),
            Step::Delete => drop(self.apply(delete(&[name]))),
            Step::DeleteVersion(place) => {
                let Some(version) = self.versions(name).get(place).map(Summary::version) else { return };
                let keys = vec![DeleteKey { key: key(name), version: Some(version), condition: Default::default() }];
                self.apply(Command::Write(Write::Delete { bucket: BucketId(1), keys, bypass_governance: false }));
            }
            Step::Set(versioning) => {
                self.bucket.configuration.versioning = versioning;
                self.install();
            }
            Step::Migrate(_) => {}
        }
    }

    fn migrate(&mut self, name: &str, history: &[Summary], place: usize) -> CommandOutcome {
        let version = history.get(place).map(|summary| {
            let summary = Summary { seq: seq_of(place as u32, "id"), ..summary.clone() };
            let body = inline(&"x".repeat(summary.size as usize));
            (Object { summary, ..Object::default() }, IngestContent::Body(body))
        });
        let rank = VersionRank::Behind { place: place as u32, of: history.len() as u32 };
        let migrated = IngestVersion { bucket: BucketId(1), key: key(name), id: 1, history: 7, rank, version };
        self.apply(Command::Write(Write::Ingest(Box::new(migrated))))
    }

    fn migrate_all(&mut self, name: &str, history: &[Summary]) {
        (0..=history.len()).for_each(|place| drop(self.migrate(name, history, place)));
    }

    fn clear(&mut self) {
        while let Some(bucket) = self.index.reader().uncleared().unwrap() {
            self.apply(Command::ClearMigration { bucket });
        }
        assert_eq!(self.index.reader().unsound().unwrap(), Vec::<String>::new());
    }
}

#[test]
fn a_feed_has_the_deletion_of_an_object_that_is_only_in_the_source_and_no_migrated_version() {
    let mut side = Side::new();
    side.enter(MigrationStage::Copying, 1);
    FeedSettings { keep_ms: Some(1), ..FeedSettings::default() }.store_in(&mut side.bucket);
    side.install();
    let enabled = side.log.index;
    side.migrate_all("copied", &[Summary { size: 1, ..Summary::default() }]);
    side.migrate_all("absent", &[]);
    for name in ["uncopied", "uncopied", "absent"] {
        side.apply(delete(&[name]));
    }
    let changes = pull_all(&side.index, BucketId(1), enabled);
    let changes: Vec<_> = changes.iter().map(|change| (change.key.as_str(), change.kind)).collect();
    assert_eq!(changes, [("uncopied", ChangeKind::Removed)]);
}

fn state(index: &Index, name: &str) -> Option<KeyState> {
    index
        .reader()
        .key_states(BucketId(1), &KeySelection::These(vec![key(name)]))
        .unwrap()
        .states
        .pop()
        .map(|(_, state)| state)
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Put,
    Delete,
    DeleteVersion(usize),
    Set(Versioning),
    /// Migrates a version, possibly too late, too early or a second time.
    Migrate(usize),
}

fn steps() -> impl Strategy<Value = Vec<(Step, usize)>> {
    let step = prop_oneof![
        5 => Just(Step::Put),
        3 => Just(Step::Delete),
        1 => (0..3usize).prop_map(Step::DeleteVersion),
        1 => Just(Step::Set(Versioning::Enabled)),
        1 => Just(Step::Set(Versioning::Suspended)),
        4 => (0..3usize).prop_map(Step::Migrate),
    ];
    proptest::collection::vec((step, 0..NAMES.len()), 0..20)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 400, ..ProptestConfig::default() })]
    #[test]
    fn clients_and_the_copy_meet_on_the_same_keys(before in steps(), during in steps(), aborted in any::<bool>()) {
        let (mut model, mut moving) = (Side::new(), Side::new());
        before.into_iter().zip(1..).for_each(|(step, size)| model.take(step, size));
        let histories = NAMES.map(|name| model.versions(name));
        moving.bucket = model.bucket.clone();
        moving.enter(MigrationStage::Copying, 1);
        for (step, size) in during.into_iter().zip(100..) {
            let (name, history) = (NAMES[step.1], &histories[step.1]);
            match step.0 {
                Step::Migrate(place) => drop(moving.migrate(name, history, place)),
                Step::DeleteVersion(_) => moving.migrate_all(name, history),
                Step::Put | Step::Delete | Step::Set(_) => {}
            }
            model.take(step, size);
            moving.take(step, size);
            let read = match state(&moving.index, name).is_some_and(|state| state.knows_current()) {
                true => moving.current(name),
                false => history.first().filter(|newest| !newest.marker).map(|newest| newest.size),
            };
            prop_assert_eq!(read, model.current(name));
        }
        for (name, history) in NAMES.into_iter().zip(&histories) {
            moving.migrate_all(name, history);
            let facts = |summary: Summary| (summary.size, summary.marker, summary.versioned);
            let all = |side: &Side| (side.current(name), Vec::from_iter(side.versions(name).into_iter().map(facts)));
            prop_assert_eq!(all(&moving), all(&model));
        }
        moving.enter(if aborted { MigrationStage::Closing } else { MigrationStage::Finished }, 1);
        moving.clear();
        // Any migrated version is too late now.
        moving.migrate_all(NAMES[0], &histories[0]);
        let left = if aborted { Usage::default() } else { model.index.usage(BucketId(1)) };
        prop_assert_eq!(moving.index.usage(BucketId(1)), left);
        prop_assert!(!(aborted && moving.index.reader().forget_batch(u64::MAX, 1).unwrap().is_some()));
    }
}

#[test]
fn an_abort_stops_writes_and_a_later_migration_takes_nothing_of_this_one() {
    let (mut side, refused) = (Side::new(), |refusal| CommandOutcome::Written(WriteOutcome::Refused(refusal)));
    side.enter(MigrationStage::Copying, 1);
    side.apply(create_upload("a", 1));
    side.apply(put_part("a", 1, 1, blob(1, 9)));
    for stage in [MigrationStage::Frozen, MigrationStage::Closing] {
        side.enter(stage, 1);
        assert_eq!(side.apply(put("a", inline("lost"))), refused(Refusal::Remote));
    }
    side.clear();
    assert_eq!(side.index.usage(BucketId(1)), Usage::default());
    side.enter(MigrationStage::Copying, 2);
    assert_eq!(side.migrate("a", &[Summary::default()], 0), refused(Refusal::NotAwaited));
}

#[test]
fn a_state_goes_with_its_key_when_the_shard_splits() {
    let (mut side, child) = (Side::new(), GroupId(9));
    side.apply(Command::SetRange { range: HashRange::ALL, epoch: Epoch(1) });
    side.enter(MigrationStage::Copying, 1);
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    side.apply(delete(&names));
    side.apply(Command::PlanSplit(Split { parent: SHARD, child, at: 1 << 63 }));
    side.apply(Command::Split { child, round: 40 });
    for half in [&side.index.newborn().unwrap(), &side.index] {
        let held = names.map(|name| half.reader().holds(&side.bucket, &key(name)));
        assert!(held.contains(&true));
        assert_eq!(names.map(|name| state(half, name).is_some_and(|state| state.null_dropped)), held);
    }
}

#[test]
fn lifecycle_rules_rest_until_the_migration_is_finished() {
    let mut side = Side::new();
    side.bucket.configuration.lifecycle = Some(Lifecycle { rules: Vec::new(), day_ms: 1, size_varies: false });
    for (stage, looks) in [(MigrationStage::Copying, false), (MigrationStage::Finished, true)] {
        side.enter(stage, 1);
        assert_eq!(side.index.reader().indexing(BucketId(1)).unwrap(), looks);
    }
}

#[test]
fn of_two_workers_one_saves_and_a_salvage_forgets_how_far_it_was() {
    let mut side = Side::new();
    let mut first = Migration::new(&side.bucket, RemoteBucket { remote: "old".into(), bucket: "b".into() }, 1);
    (first.revision, first.origin.stage, first.copied) = (1, MigrationStage::Compared, MigrationCursor::End);
    let save = |worker| MigrationChange::Save(Box::new(Migration { worker: Some(worker), ..first.clone() }));
    for (change, refused) in
        [(save(1), false), (save(2), true), (save(1), false), (MigrationChange::BeginWrite(BucketId(1), 9), true)]
    {
        let outcome = side.apply(Command::Root(RootCommand::ChangeMigration(change)));
        assert_eq!(outcome == CommandOutcome::RootRefused(RootRefusal::Changed), refused);
    }
    side.index.take_over(side.index.applied().position.unwrap(), &[], |_| ()).unwrap();
    let after = side.index.reader().migrations(None).unwrap().remove(0);
    assert_eq!((after.origin.stage, after.copied), (MigrationStage::Copying, MigrationCursor::Start));
}

#[test]
fn an_upload_that_was_completed_there_covers_no_later_write() {
    for (meanwhile, left) in [(Step::Migrate(0), Some(1)), (Step::Put, Some(5)), (Step::Delete, None)] {
        let mut side = Side::new();
        side.enter(MigrationStage::Copying, 1);
        side.migrate_all("a", &[]);
        side.take((meanwhile, 0), 5);
        let object = Object { summary: Summary { size: 1, ..Summary::default() }, ..Object::default() };
        let version = Some((object, IngestContent::Body(inline("x"))));
        let rank = VersionRank::Newest { condition: Default::default(), writes: 0 };
        let migrated = IngestVersion { bucket: BucketId(1), key: key("a"), id: 1, history: 8, rank, version };
        side.apply(Command::Write(Write::Ingest(Box::new(migrated))));
        assert_eq!(side.current("a"), left, "{meanwhile:?}");
    }
}

#[test]
fn an_upload_that_was_completed_there_is_recorded_as_completed() {
    let mut side = Side::new();
    side.enter(MigrationStage::Copying, 1);
    FeedSettings { keep_ms: Some(1), ..FeedSettings::default() }.store_in(&mut side.bucket);
    side.install();
    let before = side.log.index;
    side.migrate_all("a", &[Summary { size: 1, ..Summary::default() }]);
    let object = Object { summary: Summary { size: 1, ..Summary::default() }, ..Object::default() };
    let version = Some((object, IngestContent::Body(inline("x"))));
    let rank = VersionRank::Newest { condition: Default::default(), writes: 0 };
    let migrated = IngestVersion { bucket: BucketId(1), key: key("a"), id: 1, history: 8, rank, version };
    side.apply(Command::Write(Write::Ingest(Box::new(migrated))));
    let changes = pull_all(&side.index, BucketId(1), before);
    assert_eq!(changes.iter().map(|change| change.kind).collect::<Vec<_>>(), [ChangeKind::Completed]);
}

#[test]
fn what_a_salvage_loses_is_not_taken_for_a_clients_delete() {
    let mut side = Side::new();
    side.enter(MigrationStage::Copying, 1);
    side.migrate_all("a", &[Summary { size: 1, ..Summary::default() }]);
    // Shards refuse every write in this stage.
    side.enter(MigrationStage::Frozen, 1);
    side.index.remove_where(0, |_, _| true, drop).unwrap();
    assert!(state(&side.index, "a").unwrap().lost && side.index.usage(BucketId(1)).is_empty());
}
