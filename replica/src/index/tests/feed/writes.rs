//! The changes that writes record, and how clients pull them.

use std::sync::Arc;

use holdfast_wire::condition::{ETags, WriteCondition};
use holdfast_wire::configuration::Versioning;
use holdfast_wire::feed::ChangeKind::{
    AclChanged, Completed, Copied, Covered, Expired, ExpiredCovered, LegalHoldChanged, Put, Removed, RetentionChanged,
    Tagged, Untagged,
};
use holdfast_wire::feed::{Actor, Change, ChangeId, ChangeKind, FeedResponse, GapCause, Pull, PulledPage};
use holdfast_wire::id::{Seq, VersionId};
use holdfast_wire::lifecycle::{Expiration, Lifecycle, Noncurrent, Rule};
use holdfast_wire::lock::{BucketLock, LockMode, Retention};
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::request::{Amend, Amendment, DeleteKey, PutObject, Refusal, RenameObject, Write, WriteOutcome};
use holdfast_wire::usage::Quota;

use super::{BUCKET, LEDGER, Shard, THUMBS};
use crate::index::command::{Command, CommandOutcome, FeedCommand};
use crate::index::engine::KeySpace;
use crate::index::key::Table;
use crate::index::tests::support::*;

impl Shard {
    /// Applies a command, and compares the kinds and keys of its changes.
    #[track_caller]
    fn expect(&mut self, command: Command, expected: &[(ChangeKind, &str)]) -> Vec<Change> {
        let before = self.log.index;
        let outcome = self.apply(command);
        let changes = pull_all(&self.index, BUCKET, before);
        let found: Vec<_> = changes.iter().map(|change| (change.kind, change.key.as_str())).collect();
        assert_eq!(found, expected, "{outcome}");
        for (change, number) in changes.iter().zip(0..) {
            assert_eq!(change.id, ChangeId { index: self.log.index, number });
        }
        changes
    }

    fn pull(&self, pull: Pull) -> FeedResponse {
        self.index.reader().pull(&pull).unwrap().expect("the shard holds the range")
    }

    fn pulled(&self, pull: Pull) -> PulledPage {
        match self.pull(pull) {
            FeedResponse::Pulled(page) => page,
            other => panic!("{other:?}"),
        }
    }

    fn has_feed_rows(&self) -> bool {
        let tables = [Table::Changes, Table::Feeds, Table::Cursors, Table::Parked].map(|table| table as u8);
        rows(&self.index).iter().any(|(space, suffix, _)| *space == KeySpace::Records && tables.contains(&suffix[0]))
    }

    /// Objects and noncurrent versions expire after a day of 100 ms.
    fn set_lifecycle(&mut self, versioning: Versioning) {
        let (expiration, noncurrent) = (Some(Expiration::Days(1)), Some(Noncurrent { days: 1, newer: 0 }));
        let rules = vec![Rule { enabled: true, expiration, noncurrent, ..Rule::default() }];
        self.install(|home| {
            home.configuration.versioning = versioning;
            home.configuration.lifecycle = Some(Lifecycle { rules, day_ms: 100, size_varies: false });
        });
    }

    /// Runs lifecycle expiration for `days`, and returns its changes.
    fn expire(&mut self, from_ms: u64, days: u64) -> Vec<ChangeKind> {
        let before = self.log.index;
        for day in 0..days {
            self.log.apply(&self.index, from_ms + day * 100, Command::Expire { limit: 10 });
        }
        pull_all(&self.index, BUCKET, before).iter().map(|change| change.kind).collect()
    }
}

fn rename(from: &str, to: &str) -> Command {
    let (condition, from_condition) = Default::default();
    let rename = RenameObject { bucket: BUCKET, key: key(to), from_key: key(from), condition, from_condition };
    Command::Write(Write::Rename(rename))
}

fn amend(name: &str, change: Amendment) -> Command {
    Command::Write(Write::Amend(Amend { bucket: BUCKET, key: key(name), version: None, change }))
}

fn delete_version(name: &str, version: Option<VersionId>) -> Command {
    let keys = vec![DeleteKey { key: key(name), version, condition: WriteCondition::default() }];
    Command::Write(Write::Delete { bucket: BUCKET, keys, bypass_governance: false })
}

#[test]
fn a_bucket_without_a_feed_gets_no_row() {
    let mut shard = Shard::without_feed();
    shard.apply(put("a", inline("body")));
    shard.apply(Command::AttributedWrite(Write::Put(put_object("b", inline("body"))), Arc::default()));
    shard.apply(delete(&["a"]));
    assert_eq!(shard.command(FeedCommand::Pause(true)), CommandOutcome::None);
    assert!(!shard.has_feed_rows() && !shard.index.has_feeds());
    assert_eq!(shard.pull(pull_after(BUCKET, None)), FeedResponse::NoFeed);
}

#[test]
fn a_change_describes_its_object_and_its_client() {
    let mut shard = Shard::with_readers(&[]);
    let actor = Arc::new(Actor { principal: "ann".to_owned(), ..Actor::default() });
    let write = Command::AttributedWrite(Write::Put(put_object("a", inline("body"))), actor.clone());
    let changes = shard.expect(write, &[(Put, "a")]);
    let index = shard.log.index;
    let expected = Change {
        era: Default::default(),
        id: ChangeId { index, number: 0 },
        kind: Put,
        time_ms: index,
        key: key("a"),
        version: None,
        size: 4,
        etag: "etag-4".to_owned(),
        actor: Some(actor),
        extension: None,
    };
    assert_eq!(changes, [expected]);
    assert_eq!(shard.put("a").actor, None);
}

#[test]
fn every_kind_of_write_records_its_changes() {
    let mut shard = Shard::with_readers(&[]);
    shard.expect(put("a", blob(1, 1000)), &[(Put, "a")]);
    shard.expect(copy(&shard.index, "a", "b"), &[(Copied, "b")]);
    shard.expect(rename("b", "c"), &[(Copied, "c"), (Removed, "b")]);
    shard.expect(amend("c", Amendment::Tags(vec![("k".into(), "v".into())])), &[(Tagged, "c")]);
    shard.expect(amend("c", Amendment::Tags(Vec::new())), &[(Untagged, "c")]);
    shard.expect(amend("c", Amendment::Acl(None)), &[(AclChanged, "c")]);
    shard.expect(delete(&["c", "absent", "a", "a"]), &[(Removed, "c"), (Removed, "a")]);
    shard.expect(undelete("a", None, false), &[(Put, "a")]);
    shard.expect(create_upload("d", 1), &[]);
    shard.expect(put_part("d", 1, 1, inline("nine byte")), &[]);
    assert_eq!(shard.expect(complete("d", 1, &[(1, 9)]), &[(Completed, "d")])[0].size, 9);
    shard.expect(complete("d", 1, &[(1, 9)]), &[]);
    shard.expect(create_upload("d", 2), &[]);
    shard.expect(abort("d", 2), &[]);
    shard.expect(forget(), &[]);
}

#[test]
fn changes_of_a_versioned_bucket_name_their_versions() {
    let mut shard = Shard::with_readers(&[]);
    shard.install(|home| {
        home.configuration.versioning = Versioning::Enabled;
        home.configuration.lock = Some(BucketLock::default());
    });
    let stored = shard.put("a");
    assert_eq!(stored.version, Some(VersionId::Of(Seq { group: SHARD, index: stored.id.index })));
    let marker = shard.expect(delete(&["a"]), &[(Covered, "a")]).remove(0);
    assert_eq!(marker.version, Some(VersionId::Of(Seq { group: SHARD, index: marker.id.index })));
    assert_eq!(shard.expect(delete_version("a", marker.version), &[(Removed, "a")])[0].version, marker.version);
    shard.expect(delete_version("a", marker.version), &[]);
    let retention = Some(Retention { mode: LockMode::Governance, until_ms: 1 << 40 });
    shard.expect(amend("a", Amendment::Retention { retention, bypass_governance: false }), &[(RetentionChanged, "a")]);
    let held = shard.expect(amend("a", Amendment::LegalHold(true)), &[(LegalHoldChanged, "a")]);
    assert_eq!(held[0].version, stored.version);
    shard.expect(delete_version("a", stored.version), &[]);
    shard.expect(rename("a", "b"), &[(Copied, "b"), (Covered, "a")]);
}

#[test]
fn refused_and_repeated_writes_record_nothing() {
    let mut shard = Shard::with_readers(&[]);
    let first = shard.log.request(&shard.index, Some(7), 5, put("a", inline("body")));
    assert_eq!(shard.log.request(&shard.index, Some(7), 6, put("a", inline("body"))), first);
    // The quota is checked last, when the change has already been drafted.
    shard.install(|home| home.configuration.quota = Some(Quota { bytes: Some(1), objects: None }));
    let condition = WriteCondition { if_match: Some(ETags::OneOf(vec!["other".to_owned()])), ..Default::default() };
    for refused in [
        put("b", inline("body")),
        Command::Write(Write::Put(PutObject { condition, ..put_object("a", inline("")) })),
        copy(&shard.index, "absent", "b"),
        rename("a", "a"),
        amend("a", Amendment::LegalHold(true)),
        undelete("b", None, false),
    ] {
        let outcome = shard.apply(refused);
        assert!(matches!(outcome, CommandOutcome::Written(WriteOutcome::Refused(_))), "{outcome}");
    }
    assert_eq!((shard.feed().extent.stored.rows, shard.feed().extent.recorded), (1, 1));
}

#[test]
fn lifecycle_changes_have_kinds_of_their_own() {
    for (versioning, expected) in [(Versioning::Off, &[Expired][..]), (Versioning::Enabled, &[ExpiredCovered, Expired])]
    {
        let mut shard = Shard::with_readers(&[]);
        shard.set_lifecycle(versioning);
        shard.put("a");
        let kinds = shard.expire(1000, 5);
        // The marker may expire too, once it is alone.
        assert!(
            kinds.starts_with(expected) && kinds[expected.len()..].iter().all(|kind| *kind == Expired),
            "{kinds:?}"
        );
    }
}

#[test]
fn a_pause_suspends_writes_and_lifecycle_and_ends_with_the_last_strict_reader() {
    let mut shard = Shard::with_readers(&[LEDGER, THUMBS]);
    shard.set_lifecycle(Versioning::Off);
    shard.put("a");
    shard.command(FeedCommand::Pause(true));
    for write in [put("b", inline("body")), delete(&["a"])] {
        assert_eq!(shard.apply(write), CommandOutcome::Written(WriteOutcome::Refused(Refusal::BacklogFull)));
    }
    assert_eq!(shard.expire(1000, 1), []);
    shard.set_readers(&[THUMBS]);
    assert!(!shard.feed().extent.paused);
    shard.command(FeedCommand::Pause(true));
    assert_eq!(shard.expire(1_000_000, 1), [Expired]);
}

#[test]
fn a_page_ends_between_entries_and_passes_over_other_prefixes() {
    let mut shard = Shard::with_readers(&[]);
    let start = shard.pulled(pull_after(BUCKET, None));
    let other = shard.put("other");
    shard.put("in/a");
    let last_put = shard.put("in/b");
    let deletes = shard.expect(delete(&["in/a", "in/b"]), &[(Removed, "in/a"), (Removed, "in/b")]);
    let last = shard.put("other");
    let page = |after, limit| shard.pulled(Pull { prefix: "in/".to_owned(), limit, ..pull_after(BUCKET, Some(after)) });
    let puts = page(start.upto, 2);
    assert_eq!((puts.changes.len(), puts.upto, puts.more), (2, last_put.id.index, true));
    assert_eq!(page(puts.upto, 1).changes, deletes);
    let rest = page(deletes[0].id.index, 1);
    assert_eq!((rest.changes.len(), rest.upto, rest.more), (0, last.id.index, false));
    assert_eq!(pull_all(&shard.index, BUCKET, start.upto)[0], other);
    let now = shard.pulled(pull_after(BUCKET, None));
    assert_eq!((now.changes.len(), now.upto), (0, last.id.index));
}

#[test]
fn a_cursor_expires_once_a_change_after_it_is_trimmed() {
    let mut shard = Shard::with_readers(&[]);
    let [first, second, third] = ["a", "b", "c"].map(|name| shard.put(name));
    shard.command(FeedCommand::Trim { before_ms: third.time_ms, bytes: u64::MAX, overflow: false });
    assert_eq!(shard.pull(pull_after(BUCKET, Some(first.id.index))), FeedResponse::Expired);
    assert_eq!(pull_all(&shard.index, BUCKET, second.id.index), [third]);
}

#[test]
fn a_feed_that_was_off_expires_its_cursors_and_leaves_no_row() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    let old = shard.put("a");
    shard.disable();
    shard.apply(put("missed", inline("body")));
    assert_eq!(shard.pull(pull_after(BUCKET, Some(old.id.index))), FeedResponse::NoFeed);
    shard.set_readers(&[THUMBS]);
    assert_eq!(shard.pull(pull_after(BUCKET, Some(old.id.index))), FeedResponse::Expired);
    let new = shard.put("b");
    assert_eq!(shard.backlog(THUMBS), [new]);
    shard.disable();
    shard.command(FeedCommand::Trim { before_ms: 0, bytes: u64::MAX, overflow: false });
    assert!(!shard.has_feed_rows() && !shard.index.has_feeds());
}

#[test]
fn a_bucket_that_becomes_remote_again_has_a_gap() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    let discarded = shard.put("a");
    shard.install(|home| {
        home.configuration.relations.remote = Some(RemoteBucket { remote: "old".into(), bucket: "b".into() })
    });
    assert_eq!(shard.page(THUMBS).gap.map(|gap| gap.cause), Some(GapCause::MigrationAborted));
    assert_eq!(shard.pull(pull_after(BUCKET, Some(discarded.id.index))), FeedResponse::Expired);
}
