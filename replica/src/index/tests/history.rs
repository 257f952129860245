//! Histories and rewinds: what is recorded, what cannot destroy it, and what a rewind gives back.

mod clock;
mod model;
mod quota;

use holdfast_wire::acl::{Acl, Grantee, Permission};
use holdfast_wire::bucket::BucketState;
use holdfast_wire::configuration::{BucketChange, Versioning};
use holdfast_wire::encryption::rewrap::{Rewrap, SealSwap};
use holdfast_wire::encryption::{Encryption, Salt, SealedBy};
use holdfast_wire::feed::ChangeKind;
use holdfast_wire::format::HISTORY_DETAIL_FORMAT;
use holdfast_wire::history::{
    ActivityQuery, HistoryChange, HistoryResponse, HistoryUsage, HistoryWindow, PlannedStep, RETAINED_BYTES_MIN,
    Rewind, RewindQuery,
};
use holdfast_wire::lifecycle::{Expiration, Lifecycle, Noncurrent, Rule};
use holdfast_wire::lock::{BucketLock, DefaultRetention, LockMode, Period};
use holdfast_wire::recovery::StepDetail;
use holdfast_wire::request::{Amend, Amendment, DeleteKey, Refusal, RootRefusal, StateConflict, Write, WriteOutcome};
use holdfast_wire::split::SplitGoal;
use holdfast_wire::usage::{Quota, QuotaShare};

use super::support::*;
use super::*;
use crate::index::command::{QuotaStep, RootCommand};

const BUCKET: BucketId = BucketId(1);
const WINDOW: HistoryWindow = HistoryWindow { days: 10, day_ms: 1000 };
const START_MS: u64 = 100_000;

/// All pages of a plan, or the response that took their place.
pub fn plan(index: &Index, query: RewindQuery) -> Result<Vec<PlannedStep>, HistoryResponse> {
    plan_at(index, query, u64::MAX)
}

fn plan_at(index: &Index, mut query: RewindQuery, now_ms: u64) -> Result<Vec<PlannedStep>, HistoryResponse> {
    let mut steps = Vec::new();
    loop {
        let page = match index.reader().plan_rewind(&query, now_ms).unwrap().0 {
            HistoryResponse::Plan(page) => page,
            other => return Err(other),
        };
        steps.extend(page.steps);
        query.after = page.next;
        if query.after.is_none() {
            return Ok(steps);
        }
    }
}

pub fn to(to_ms: u64) -> RewindQuery {
    RewindQuery { bucket: BUCKET, to_ms, prefix: String::new(), keep_new: false, after: None }
}

pub fn rewind(steps: Vec<PlannedStep>, undo_ms: u64) -> Command {
    let steps = steps.into_iter().map(|planned| planned.step).collect();
    Command::Write(Write::Rewind(Rewind { bucket: BUCKET, undo_ms, steps }))
}

fn refusals(outcome: CommandOutcome) -> Vec<Refusal> {
    let CommandOutcome::Written(WriteOutcome::Deleted { keys, .. }) = outcome else { panic!("{outcome}") };
    keys.into_iter().filter_map(Result::err).collect()
}

/// A shard with a bucket that has a history.
struct Shard {
    index: Index,
    log: Log,
    home: Bucket,
    now_ms: u64,
}

impl Shard {
    fn new(versioning: Versioning) -> Self {
        let index = shard(Arc::new(MemoryEngine::new()));
        let mut shard = Self { index, log: Log::default(), home: bucket(1), now_ms: START_MS };
        shard.install(|home| {
            home.placement = holdfast_wire::placement::Placement::WholeKey;
            home.configuration.versioning = versioning;
            home.configuration.relations.history = Some(WINDOW);
        });
        shard
    }

    fn finalize(&mut self) {
        self.apply_now(Command::Finalize { format: HISTORY_DETAIL_FORMAT });
    }

    /// Applies a command without letting time pass, and checks that the counters still match the rows.
    fn apply_now(&mut self, command: Command) -> CommandOutcome {
        let outcome = self.log.apply(&self.index, self.now_ms, command);
        assert_eq!(self.index.reader().unsound().unwrap(), Vec::<String>::new());
        outcome
    }

    /// Applies a command in the next millisecond.
    fn apply(&mut self, command: Command) -> CommandOutcome {
        self.now_ms += 1;
        self.apply_now(command)
    }

    fn install(&mut self, change: impl FnOnce(&mut Bucket)) -> CommandOutcome {
        change(&mut self.home);
        self.home.revision += 1;
        self.apply_now(Command::InstallBucket(self.home.clone()))
    }

    fn rewind(&mut self, to_ms: u64) {
        let steps = plan(&self.index, to(to_ms)).unwrap();
        assert_eq!(refusals(self.apply(rewind(steps, self.now_ms))), []);
    }

    fn trim(&mut self) {
        while !self.index.due_histories(self.now_ms).is_empty() {
            self.apply_now(Command::TrimHistory { bucket: BUCKET });
        }
    }

    fn text(&self, name: &str) -> Option<String> {
        self.index.object(BUCKET, &key(name)).unwrap().map(|object| bytes_of(&self.index, &object))
    }

    fn usage(&self) -> Option<HistoryUsage> {
        let states = self.index.reader().history_states(&[BUCKET]).unwrap();
        states.first().map(|(_, history)| history.usage)
    }
}

#[test]
fn a_history_outlasts_purges_and_the_deletion_of_its_bucket_until_its_window_ends() {
    let mut shard = Shard::new(Versioning::Off);
    shard.apply(put("a", blob(7, 100)));
    let full_ms = shard.now_ms;
    shard.apply(delete(&["a"]));
    shard.apply(forget());
    assert_eq!(shard.usage(), Some(HistoryUsage { objects: 1, bytes: RETAINED_BYTES_MIN, changes: 2 }));
    assert_eq!(shard.index.kept(), RetainedUsage::default(), "the budget of undelete does not see it");

    assert_eq!(shard.install(|home| home.state = BucketState::Deleting), CommandOutcome::HasHistory);
    assert_eq!(shard.apply(Command::RemoveBucket { bucket: BUCKET }), CommandOutcome::HasHistory);

    shard.now_ms = full_ms + WINDOW.ms();
    shard.trim();
    assert_eq!(plan(&shard.index, to(full_ms)).unwrap().len(), 1);
    assert_eq!(plan(&shard.index, to(full_ms - 1)), Err(HistoryResponse::TooOld { horizon_ms: full_ms }));

    shard.now_ms += 1;
    shard.trim();
    assert_eq!(shard.log.effects.released, [BlobId(7)]);
    assert_eq!(plan(&shard.index, to(full_ms)), Err(HistoryResponse::TooOld { horizon_ms: full_ms + 1 }));
    assert_eq!(shard.apply(Command::RemoveBucket { bucket: BUCKET }), CommandOutcome::BucketInstalled { empty: true });
    shard.trim();
    assert_eq!(shard.usage(), None);
}

#[test]
fn a_history_that_is_turned_off_leaves_no_row_and_starts_again_with_a_new_horizon() {
    let mut shard = Shard::new(Versioning::Off);
    shard.apply(put("a", inline("1")));
    shard.apply(put("a", inline("2")));
    shard.install(|home| home.configuration.relations.history = None);
    assert_eq!(plan(&shard.index, to(START_MS)), Err(HistoryResponse::Off));

    shard.trim();
    assert!(rows(&shard.index).iter().all(|(_, suffix, _)| suffix[0] < Table::Histories as u8));
    assert_eq!(shard.index.usage(BUCKET).bytes, 1);

    shard.install(|home| home.configuration.relations.history = Some(WINDOW));
    assert_eq!(plan(&shard.index, to(START_MS)), Err(HistoryResponse::TooOld { horizon_ms: shard.now_ms }));
}

#[test]
fn only_an_explicit_change_shortens_a_window() {
    let root = Index::open(Arc::new(MemoryEngine::new()), GroupId::ROOT).unwrap();
    let mut log = Log::default();
    let name: BucketName = "abc".parse().unwrap();
    let create = RootCommand::CreateBucket {
        name: name.clone(),
        owner: "me".to_owned(),
        placement: Default::default(),
        tags: vec![],
        documents: vec![],
        lock: false,
    };
    log.apply(&root, 1, Command::Root(create));
    log.apply(&root, 1, Command::Root(RootCommand::ActivateBucket { bucket: BUCKET }));

    let mut change = |change| {
        let command =
            Command::Root(RootCommand::ChangeBucket { name: name.clone(), change: BucketChange::History(change) });
        assert_eq!(command.format(), 5);
        match log.apply(&root, 1, command) {
            CommandOutcome::Bucket(bucket) => Ok(HistoryWindow::of(&bucket)),
            other => Err(other.to_string()),
        }
    };
    let day = HistoryWindow { days: 1, ..WINDOW };
    assert_eq!(change(HistoryChange::Extend(WINDOW)), Ok(Some(WINDOW)));
    let refused = CommandOutcome::RootRefused(RootRefusal::BucketState(StateConflict::LongerHistory));
    assert_eq!(change(HistoryChange::Extend(day)), Err(refused.to_string()));
    assert_eq!(change(HistoryChange::Shorten(Some(day))), Ok(Some(day)));
    assert_eq!(change(HistoryChange::Shorten(None)), Ok(None));
}

#[test]
fn lifecycle_rules_destroy_no_state() {
    let mut shard = Shard::new(Versioning::Enabled);
    shard.install(|home| {
        let rule = Rule {
            enabled: true,
            expiration: Some(Expiration::Days(1)),
            noncurrent: Some(Noncurrent { days: 1, newer: 0 }),
            ..Rule::default()
        };
        home.configuration.lifecycle = Some(Lifecycle { rules: vec![rule], day_ms: 100, size_varies: false });
    });
    shard.apply(put("a", inline("kept")));
    let before_ms = shard.now_ms;
    for _ in 0..3 {
        shard.now_ms += 1000;
        shard.apply(Command::Expire { limit: 10 });
    }
    assert_eq!(shard.usage().map(|usage| usage.objects), Some(1));

    shard.rewind(before_ms);
    assert_eq!(shard.text("a").unwrap(), "kept");
}

#[test]
fn undelete_does_not_take_an_expired_version_for_the_deleted_one() {
    let mut shard = Shard::new(Versioning::Enabled);
    shard.apply(put("a", inline("stale")));
    let version = shard.index.object(BUCKET, &key("a")).unwrap().map(|object| object.summary.version());
    shard.apply(put("a", inline("newest")));
    let keys = vec![DeleteKey { key: key("a"), version, condition: Default::default() }];
    shard.apply(Command::Write(Write::Delete { bucket: BUCKET, keys, bypass_governance: false }));
    shard.apply(delete(&["a"]));

    let refused = CommandOutcome::Written(WriteOutcome::Refused(Refusal::InTheWay));
    assert_eq!(shard.apply(undelete("a", None, false)), refused);
    shard.apply(undelete("a", None, true));
    assert_eq!(shard.text("a").unwrap(), "stale");
}

#[test]
fn what_a_shorter_window_has_given_up_is_erased_although_the_window_grows_again() {
    for shorter in [None, Some(HistoryWindow { days: 1, ..WINDOW })] {
        let mut shard = Shard::new(Versioning::Off);
        shard.apply(put("a", inline("secret")));
        shard.apply(delete(&["a"]));
        shard.now_ms += 2000;

        shard.install(|home| home.configuration.relations.history = shorter);
        shard.install(|home| home.configuration.relations.history = Some(WINDOW));
        shard.trim();
        assert_eq!(shard.usage(), Some(HistoryUsage::default()), "{shorter:?}");
    }
}

#[test]
fn a_forged_time_of_undoing_hides_no_change() {
    let mut shard = Shard::new(Versioning::Off);
    shard.apply(put("a", inline("good")));
    let good_ms = shard.now_ms;
    let steps = plan(&shard.index, to(START_MS)).unwrap();
    shard.apply(rewind(steps, u64::MAX));

    shard.now_ms += 6000;
    shard.apply(put("a", inline("later")));
    let later_ms = shard.now_ms;
    for (to_ms, text) in [(good_ms, "good"), (later_ms, "later")] {
        shard.rewind(to_ms);
        assert_eq!(shard.text("a").unwrap(), text);
    }
}

#[test]
fn a_split_divides_a_history_whose_keys_are_all_deleted() {
    let point = |names: &[String]| {
        let mut shard = Shard::new(Versioning::Off);
        shard.apply(Command::SetRange { range: HashRange::ALL, epoch: Epoch(1) });
        for name in names {
            shard.apply(put(name, inline("1")));
            shard.apply(delete(&[name]));
        }
        middle(&shard.index.reader(), SplitGoal::Rows, BucketId(0), shard.now_ms).unwrap()
    };

    assert!(point(&Vec::from_iter((0..10).map(|number| number.to_string()))).is_some());
    assert!(point(&vec!["hot".to_owned(); 10]).is_none(), "one key cannot be divided");
}

#[test]
fn a_history_counts_toward_the_quota_which_blocks_neither_a_delete_nor_a_rewind() {
    let mut shard = Shard::new(Versioning::Off);
    shard.install(|home| home.configuration.quota = Some(Quota { bytes: Some(4000), objects: None }));
    let share = QuotaShare { bytes: 4000, objects: u64::MAX };
    for step in [QuotaStep::Return { spare: share }, QuotaStep::Take { share }] {
        shard.apply(Command::Quota { bucket: BUCKET, round: 1, step });
    }
    shard.apply(put("a", inline("12345")));
    let before_ms = shard.now_ms;

    let refusal = Refusal::ShareUsedUp { need: QuotaShare { bytes: RETAINED_BYTES_MIN - 5, objects: 0 } };
    assert_eq!(shard.apply(put("a", inline(""))), CommandOutcome::Written(WriteOutcome::Refused(refusal)));
    assert_eq!(refusals(shard.apply(delete(&["a"]))), []);
    shard.rewind(before_ms);
    assert_eq!(shard.text("a").unwrap(), "12345");
    assert_eq!(shard.index.usage(BUCKET).bytes, RETAINED_BYTES_MIN + 5);
}

#[test]
fn a_rewind_shares_blobs_causes_events_and_removes_no_locked_version() {
    let mut shard = Shard::new(Versioning::Enabled);
    shard.install(|home| {
        *home = with_feed(home.clone(), "reader");
        let default = Some(DefaultRetention { mode: LockMode::Compliance, period: Period::Days(1) });
        home.configuration.lock = Some(BucketLock { default });
    });
    shard.apply(put("a", blob(7, 100)));
    let before_ms = shard.now_ms;
    shard.apply(put("a", inline("bad")));
    shard.apply(put("new", inline("bad")));

    let seen = shard.log.index;
    shard.rewind(before_ms);
    let changes: Vec<_> = pull_all(&shard.index, BUCKET, seen).into_iter().map(|change| change.kind).collect();
    assert_eq!(changes, [ChangeKind::Put, ChangeKind::Covered]);
    assert_eq!(shard.index.references(BlobId(7)).unwrap(), 2);
    assert_eq!(shard.index.reader().list_versions(&list_versions()).unwrap().versions.len(), 5);
    assert!(shard.index.object(BUCKET, &key("a")).unwrap().unwrap().detail.lock.retention.is_some());
}

#[test]
fn a_rewrap_reaches_the_history() {
    let seal = |name: &str| Encryption { by: SealedBy::Ring(name.to_owned()), wrapped: vec![1], salt: Salt(9) };
    let mut shard = Shard::new(Versioning::Off);
    let mut sealed = put_object("a", inline("a chunk and its tag of 16 bytes"));
    sealed.attributes.seal = Some(seal("old"));
    shard.apply(Command::Write(Write::Put(sealed)));
    let before_ms = shard.now_ms;
    shard.apply(delete(&["a"]));

    let records = shard.index.reader().seals(BUCKET, &[]).unwrap().records;
    let swaps = records.into_iter().map(|from| SealSwap { from, to: seal("new") }).collect();
    shard.apply(Command::Write(Write::Rewrap(Rewrap { bucket: BUCKET, swaps })));
    shard.apply(forget());
    shard.rewind(before_ms);
    assert_eq!(shard.index.object(BUCKET, &key("a")).unwrap().unwrap().detail.seal, Some(seal("new")));
}

#[test]
fn a_concurrent_write_wins_and_a_lost_object_is_named() {
    let mut shard = Shard::new(Versioning::Off);
    shard.apply(put("lost", blob(7, 100)));
    shard.apply(put("raced", inline("old")));
    let before_ms = shard.now_ms;
    shard.apply(delete(&["lost", "raced"]));
    let is_lost = |_, pieces: &[holdfast_wire::object::Piece]| pieces[0].source == PieceSource::Blob(BlobId(7));
    shard.index.remove_where(shard.now_ms, is_lost, drop).unwrap();

    let steps = plan(&shard.index, to(before_ms)).unwrap();
    assert_eq!(Vec::from_iter(steps.iter().map(|step| step.is_lost)), [true, false]);
    shard.apply(put("raced", inline("new")));
    assert_eq!(refusals(shard.apply(rewind(steps, 0))), [Refusal::NotKept, Refusal::SourceChanged]);
    assert_eq!(shard.text("raced").unwrap(), "new");
}

#[test]
fn a_rewind_can_be_undone_although_the_clock_is_behind() {
    let mut shard = Shard::new(Versioning::Off);
    shard.apply(put("a", inline("good")));
    let before_ms = shard.now_ms;
    shard.apply(put("a", inline("bad")));

    let undo_ms = shard.now_ms + 500;
    let steps = plan(&shard.index, to(before_ms)).unwrap();
    shard.apply(rewind(steps, undo_ms));
    assert_eq!(shard.text("a").unwrap(), "good");
    shard.rewind(undo_ms);
    assert_eq!(shard.text("a").unwrap(), "bad");
}

#[test]
fn a_plan_reads_only_later_changes_and_follows_its_filters() {
    let mut shard = Shard::new(Versioning::Off);
    for number in 0..20 {
        shard.apply(put(&format!("old/{number}"), inline("1")));
    }
    let before_ms = shard.now_ms;
    for name in ["old/3", "new/1"] {
        shard.apply(put(name, inline("2")));
    }

    let (first_page, _) = shard.index.reader().plan_rewind(&to(before_ms), shard.now_ms).unwrap();
    assert!(matches!(first_page, HistoryResponse::Plan(page) if page.steps.len() == 2 && page.next.is_none()));
    let keys = |query| Vec::from_iter(plan(&shard.index, query).unwrap().into_iter().map(|planned| planned.step.key));
    assert_eq!(keys(RewindQuery { keep_new: true, ..to(before_ms) }), [key("old/3")]);
    assert_eq!(keys(RewindQuery { prefix: "new/".to_owned(), ..to(before_ms) }), [key("new/1")]);
}

#[test]
fn activity_counts_an_overwrite_as_one_write() {
    let mut shard = Shard::new(Versioning::Enabled);
    for name in ["a", "a", "b"] {
        shard.apply(put(name, inline("1")));
    }
    shard.now_ms += 2000;
    shard.apply(delete(&["a", "b", "absent"]));

    let counts = |slot_ms, slots| {
        let query = ActivityQuery { bucket: BUCKET, from_ms: START_MS, slot_ms, slots };
        let HistoryResponse::Activity(counts) = shard.index.reader().history_activity(&query).unwrap() else {
            panic!("it is off")
        };
        Vec::from_iter(counts.into_iter().map(|counts| (counts.writes, counts.deletes)))
    };
    assert_eq!(counts(1000, 4), [(3, 0), (0, 0), (0, 2), (0, 0)]);
    assert_eq!(counts(60_000, 1), [(3, 2)]);
}

#[test]
fn a_shard_that_replaces_a_lost_one_dates_the_loss_until_it_leaves_the_window() {
    let mut lost = Shard::new(Versioning::Off);
    lost.index = shard(Arc::new(MemoryEngine::new()));
    lost.index.begin_empty(lost.log.position(), &[], &[Arc::new(lost.home.clone())], START_MS).unwrap();
    lost.finalize();
    let loss = |shard: &Shard| {
        let (_, history) = shard.index.reader().history_states(&[BUCKET]).unwrap()[0];
        history.replaces_lost_shard().then_some(history.oldest_ms)
    };

    lost.apply(put("a", inline("1")));
    lost.install(|home| home.configuration.relations.history = Some(HistoryWindow { days: 1, ..WINDOW }));
    assert_eq!(loss(&lost), Some(Some(START_MS)));
    lost.now_ms = START_MS + WINDOW.day_ms;
    lost.trim();
    assert_eq!(loss(&lost), None);
}

#[test]
fn the_acl_at_a_time_before_the_finalization_is_unknown() {
    let mut shard = Shard::new(Versioning::Off);
    shard.apply(put("a", inline("1")));
    let before_ms = shard.now_ms;
    shard.now_ms += 1;
    shard.finalize();
    shard.apply(delete(&["a"]));

    let is_known = |to_ms| {
        let (response, _) = shard.index.reader().plan_rewind(&to(to_ms), shard.now_ms).unwrap();
        let HistoryResponse::Plan(page) = response else { panic!("{response:?}") };
        let details = page.details.0.unwrap();
        matches!(&details[0], StepDetail::Restores(object) if object.earlier.is_some())
    };
    assert_eq!([before_ms, before_ms + 1].map(is_known), [false, true]);
}

#[test]
fn a_grant_that_is_revoked_after_the_plan_does_not_come_back() {
    let set_acl = |acl: Acl| {
        Command::Write(Write::Amend(Amend {
            bucket: BUCKET,
            key: key("a"),
            version: None,
            change: Amendment::Acl(Some(acl)),
        }))
    };
    let public = Acl::default().and(Grantee::Everybody, Permission::Read);

    for (latest, refused) in [(public.clone(), None), (Acl::default(), Some(Refusal::SourceChanged))] {
        let mut shard = Shard::new(Versioning::Off);
        shard.finalize();
        shard.apply(put("a", inline("1")));
        shard.apply(set_acl(public.clone()));
        let to_ms = shard.now_ms;
        shard.apply(put("a", inline("2")));
        shard.apply(set_acl(public.clone()));

        let steps = plan(&shard.index, to(to_ms)).unwrap();
        shard.apply(set_acl(latest));
        assert_eq!(refusals(shard.apply(rewind(steps, shard.now_ms))).pop(), refused);
    }
}
