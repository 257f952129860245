//! Expiry waits for delivery, and a standby has the times from which lifecycle rules count.

use holdfast_wire::configuration::{Document, Versioning};
use holdfast_wire::expiry::PauseCause;
use holdfast_wire::feed::ChangeKind;
use holdfast_wire::format::LIFECYCLE_FORMAT;
use holdfast_wire::id::VersionId;
use holdfast_wire::lifecycle::{Expiration, Lifecycle, Noncurrent, Rule};
use holdfast_wire::replication::{DatedRecords, DeliveryState, ListRecords, READER, SiteRole};
use holdfast_wire::request::{Amend, Amendment, RenameObject, Write};

use super::{BUCKET, Side};
use crate::index::command::{Command, CommandOutcome, FeedCommand};
use crate::index::tests::support::{delete, key};

const RAISE: Command = Command::RaiseFormat { format: LIFECYCLE_FORMAT };

impl Side {
    /// A source whose first pass has ended, and whose rule expires every version after a day.
    fn expiring(versioning: Versioning) -> Self {
        let mut side = Self::new(SiteRole::Source, versioning);
        let (expiration, noncurrent) = (Some(Expiration::Days(1)), Some(Noncurrent { days: 1, newer: 0 }));
        let rules = vec![Rule { enabled: true, expiration, noncurrent, ..Rule::default() }];
        side.install(|home| home.configuration.lifecycle = Some(Lifecycle { rules, day_ms: 100, size_varies: false }));
        side.relink(|link| link.complete = true);
        side
    }

    /// Lets many days pass, and returns the number of expirations.
    pub(super) fn expire(&mut self) -> u32 {
        self.now_ms += 10_000;
        let CommandOutcome::Expired(done) = self.apply(Command::Expire { limit: 9 }) else { panic!("no outcome") };
        done.objects + done.versions + done.markers
    }

    fn status(&self, name: &str, version: VersionId) -> Option<DeliveryState> {
        let reader = self.index.reader();
        let object = reader.key_view(BUCKET, &key(name), &[version]).unwrap().named.remove(0).1.unwrap();
        reader.delivery(BUCKET, &key(name), &object).unwrap().map(|delivery| delivery.state)
    }

    fn tag(&mut self, name: &str, version: VersionId) {
        let change = Amendment::Tags(vec![("send".to_owned(), "yes".to_owned())]);
        let amend = Amend { bucket: BUCKET, key: key(name), version: Some(version), change };
        self.write(Command::Write(Write::Amend(amend))).unwrap();
    }

    fn filter_by_tag(&mut self) {
        let rules = "<Filter><Tag><Key>send</Key><Value>yes</Value></Tag></Filter>".to_owned();
        self.install(|home| drop(home.configuration.documents.insert(Document::Replication, rules)));
    }

    fn dated(&self) -> DatedRecords {
        self.index.reader().records(&ListRecords { bucket: BUCKET, round: 0, after: None, limit: 99 }).unwrap().unwrap()
    }
}

#[test]
fn expiry_waits_while_a_version_is_in_the_backlog_parked_lost_or_not_covered_by_a_pass() {
    let waits = |delay: fn(&mut Side)| {
        let mut side = Side::expiring(Versioning::Off);
        side.apply(RAISE);
        side.put("k", "x");
        delay(&mut side);
        assert_eq!(side.expire() + side.expire(), 0);
        assert_ne!(side.state("k"), DeliveryState::Completed);
        side
    };
    waits(|side| side.pass(Some("403")));
    waits(|side| {
        side.apply(Command::Feed(BUCKET, FeedCommand::Trim { before_ms: u64::MAX, bytes: u64::MAX, overflow: true }));
    });
    waits(|side| side.relink(|link| (link.role, link.complete) = (SiteRole::Suspended, false)));
    let mut sent = waits(|_| {});
    sent.pass(None);
    let mut covered = waits(|side| {
        side.pass(None);
        side.relink(|link| (link.round, link.complete) = (7, false));
    });
    covered.relink(|link| link.complete = true);
    let mut tagged = waits(|side| {
        side.filter_by_tag();
        side.pass(None);
        side.tag("k", VersionId::Null);
    });
    tagged.pass(None);
    let mut stopped = waits(|_| {});
    stopped.install(|home| home.configuration.relations.link = None);
    assert_eq!([sent, covered, tagged, stopped].map(|mut side| side.expire()), [1; 4]);
}

#[test]
fn noncurrent_versions_and_delete_markers_wait_too() {
    let mut side = Side::expiring(Versioning::Enabled);
    side.apply(RAISE);
    side.put("k", "x");
    side.write(delete(&["k"])).unwrap();
    side.write(delete(&["marker"])).unwrap();
    assert_eq!(side.expire(), 0);
    side.pass(None);
    side.expire();
    side.expire();
    assert_eq!(side.records(), []);
}

#[test]
fn entries_before_format_4_expire_undelivered_versions_as_they_always_did() {
    let mut side = Side::expiring(Versioning::Off);
    side.put("a", "x");
    side.pass(None);
    side.put("b", "x");
    assert_eq!(side.expire(), 2);
}

#[test]
fn a_version_that_may_never_have_been_sent_is_not_completed() {
    let mut side = Side::expiring(Versioning::Enabled);
    let [older, newer] = ["1", "2"].map(|text| side.put("k", text));
    side.pass(None);
    assert_eq!(side.status("k", older), Some(DeliveryState::Completed));
    side.relink(|link| link.round = 7);
    assert_eq!([older, newer].map(|id| side.status("k", id)), [None, Some(DeliveryState::Completed)]);
    side.remove("k", newer);
    assert_eq!(side.status("k", older), Some(DeliveryState::Pending), "it is current again");
    side.pass(None);
    assert_eq!(side.status("k", older), Some(DeliveryState::Completed));

    side.filter_by_tag();
    let [late, _] = ["1", "2"].map(|text| side.put("tagged", text));
    side.tag("tagged", late);
    side.pass(None);
    assert_eq!(side.status("tagged", late), None);
}

#[test]
fn a_standby_takes_the_time_at_which_a_version_became_noncurrent() {
    let (mut primary, mut standby) = Side::pair(Versioning::Enabled);
    let newest =
        |side: &Side, name| side.index.reader().key_view(BUCKET, &key(name), &[]).unwrap().newest.unwrap().summary;
    for name in ["source", "target", "uncovered"] {
        let version = primary.put(name, "x");
        standby.receive(primary.steps(name, version)).unwrap();
    }
    primary.write(delete(&["uncovered"])).unwrap();
    let marker = newest(&primary, "uncovered").version();
    standby.receive(primary.steps("uncovered", marker)).unwrap();

    primary.now_ms = 9000;
    let (condition, from_condition) = Default::default();
    let rename =
        RenameObject { bucket: BUCKET, key: key("target"), from_key: key("source"), condition, from_condition };
    primary.write(Command::Write(Write::Rename(rename))).unwrap();
    primary.remove("uncovered", marker);
    primary.put("uncovered", "y");
    let send = |standby: &mut Side| {
        standby.receive(primary.steps("uncovered", marker)).unwrap();
        for name in ["source", "target", "uncovered"] {
            standby.receive(primary.steps(name, newest(&primary, name).version())).unwrap();
        }
    };
    let differing = |theirs: DatedRecords| {
        let [ours, theirs] = DatedRecords::comparable([primary.dated(), theirs]);
        let pairs = ours.records.into_iter().zip(theirs.records);
        pairs.filter(|(ours, theirs)| ours != theirs).map(|(ours, _)| ours.key.to_string()).collect::<Vec<_>>()
    };
    send(&mut standby);
    assert_eq!(differing(standby.dated()), ["target", "uncovered"], "entries of format 3 apply as ever");
    let undated = DatedRecords { noncurrent_ms: Default::default(), ..standby.dated() };
    assert_eq!(differing(undated), [""; 0], "an older release reports no times");
    standby.apply(RAISE);
    send(&mut standby);
    assert_eq!(standby.dated(), primary.dated());
}

#[test]
fn an_expiry_with_suspended_versioning_names_the_null_version_that_it_replaces() {
    let mut side = Side::expiring(Versioning::Suspended);
    side.relink(|link| link.role = SiteRole::Primary);
    side.apply(RAISE);
    side.put("k", "x");
    side.pass(None);
    let etag = side.index.object(BUCKET, &key("k")).unwrap().unwrap().summary.etag;
    assert_eq!(side.expire(), 1);
    let (change, _) = side.index.reader().backlog(BUCKET, READER, 0, 9).unwrap().unwrap().changes.remove(0);
    assert!(!etag.is_empty());
    assert_eq!((change.kind, change.etag), (ChangeKind::ExpiredCovered, etag));
}

/// A standby with one object that its rules would expire.
fn standby_with_rules() -> Side {
    let (mut east, mut west) = Side::pair(Versioning::Off);
    let rules = Side::expiring(Versioning::Off).home.configuration.lifecycle;
    west.install(|home| home.configuration.lifecycle = rules);

    let version = east.put("a", "body");
    west.receive(east.steps("a", version)).unwrap();
    west
}

#[test]
fn the_preview_of_a_pause_names_a_bucket_whose_rules_are_suspended() {
    let overdue = standby_with_rules().index.overdue(100_000, 10).unwrap();
    assert!(overdue.buckets.get(&BUCKET).is_some_and(|bucket| bucket.is_partial), "{overdue:?}");
}

#[test]
fn a_salvaged_standby_indexes_its_rules() {
    let west = standby_with_rules();
    west.index.begin_paused(PauseCause::Salvage, west.now_ms).unwrap();
    assert!(west.index.reader().indexing(BUCKET).unwrap());
}
