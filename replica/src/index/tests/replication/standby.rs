//! A standby becomes what its primary is, however late or often requests arrive.

use holdfast_wire::configuration::Versioning;
use holdfast_wire::encryption::{Encryption, KmsChoice, KmsMaster, KmsSeal, Salt, SealedBy, stored_len};
use holdfast_wire::history::HistoryWindow;
use holdfast_wire::id::{ClusterId, UploadId, VersionId};
use holdfast_wire::lock::{BucketLock, LockMode, ObjectLock, Retention};
use holdfast_wire::migration::STAGING;
use holdfast_wire::replication::{
    Era, READ_AGE_MAX_MS, ReplicaContent, ReplicaRefusal, ReplicaStep, ReplicaVersion, ReplicaWrite, SiteRole,
};
use holdfast_wire::request::{Amend, Amendment, Refusal, Write, WriteOutcome};
use holdfast_wire::usage::Quota;
use proptest::prelude::*;

use super::{BUCKET, Side};
use crate::index::command::Command;
use crate::index::key::Table;
use crate::index::tests::history::{plan, rewind, to};
use crate::index::tests::support::{create_upload, delete, forget, inline, key, put, put_part, rows};

const STALE: Result<(), Refusal> = Err(Refusal::Replica(ReplicaRefusal::Stale));
const UNANNOUNCED: Result<(), Refusal> = Err(Refusal::Replica(ReplicaRefusal::Unannounced));

fn changed(mut steps: Vec<ReplicaWrite>, change: impl FnOnce(&mut ReplicaVersion)) -> Vec<ReplicaWrite> {
    let ReplicaStep::Newest(Some(version)) = &mut steps[0].step else { panic!("the key is empty") };
    change(version);
    steps
}

fn stage(standby: &mut Side, id: u128, parts: &[(u16, &str)]) {
    let Command::Write(Write::CreateUpload { bucket, mut upload }) = create_upload("k", id) else { unreachable!() };
    upload.owner = STAGING.to_owned();
    standby.write(Command::Write(Write::CreateUpload { bucket, upload })).unwrap();
    for (number, text) in parts {
        standby.write(put_part("k", id, *number, inline(text))).unwrap();
    }
}

#[test]
fn a_standby_keeps_its_own_history_and_rewinds_only_after_its_promotion() {
    let (mut east, mut west) = Side::pair(Versioning::Enabled);
    west.install(|home| home.configuration.relations.history = Some(HistoryWindow { days: 1, day_ms: 60_000 }));
    let id = east.put("k", "data");
    west.receive(east.steps("k", id)).unwrap();
    let before_ms = west.now_ms;

    west.now_ms += 1;
    east.remove("k", id);
    west.receive(east.steps("k", id)).unwrap();
    assert_eq!(west.current("k"), None);

    let command = rewind(plan(&west.index, to(before_ms)).unwrap(), west.now_ms);
    assert_eq!(west.write(command.clone()), Err(Refusal::Standby));
    west.relink(|link| link.role = SiteRole::Primary);
    west.write(command).unwrap();
    assert_eq!(west.current("k").as_deref(), Some("data"));
}

#[test]
fn a_primary_cannot_replace_the_data_that_the_history_of_its_standby_holds() {
    let (mut east, mut west) = Side::pair(Versioning::Enabled);
    west.install(|home| home.configuration.relations.history = Some(HistoryWindow { days: 1, day_ms: 60_000 }));
    let id = east.put("k", "data");
    west.receive(east.steps("k", id)).unwrap();

    let forged = |change: fn(&mut ReplicaVersion)| {
        changed(east.steps("k", id), |version| {
            version.content = ReplicaContent::Body(inline("evil"));
            change(version);
        })
    };
    let other_record = forged(|version| version.object.summary.etag.clear());
    assert_eq!(west.receive(other_record.clone()), Err(Refusal::HeldByHistory));
    assert_eq!(west.receive(forged(|version| version.damaged = true)), Err(Refusal::HeldByHistory));

    let mut removal = east.steps("k", id);
    removal[0].step = ReplicaStep::Absent(id);
    west.receive(removal).unwrap();
    assert_eq!(west.receive(other_record), Err(Refusal::HeldByHistory));
    west.receive(forged(|_| {})).unwrap();
    assert_eq!(west.current("k").as_deref(), Some("data"));
}

#[test]
fn a_new_key_id_needs_no_data_and_takes_no_data_key_from_the_primary() {
    let (mut east, mut west) = Side::pair(Versioning::Enabled);
    let id = east.put("k", "data");
    let body = || ReplicaContent::Body(inline(&"x".repeat(stored_len(4) as usize)));
    let mut send = |name: &str, wrapped: &[u8], content| {
        let choice = KmsChoice { key_id: Some(name.to_owned()), ..KmsChoice::default() };
        let by = SealedBy::Kms(Box::new(KmsSeal { choice, master: KmsMaster::Ring(name.to_owned()) }));
        west.receive(changed(east.steps("k", id), |version| {
            version.object.detail.seal = Some(Encryption { by, wrapped: wrapped.to_vec(), salt: Salt(1) });
            version.content = content;
        }))
    };
    let needs_key = Err(Refusal::Replica(ReplicaRefusal::NeedsKey));
    assert_eq!(send("old", b"1", body()), Ok(()));
    assert_eq!(send("new", b"", ReplicaContent::Known), needs_key);
    assert_eq!(send("new", b"2", body()), needs_key);
    assert_eq!(send("new", b"3", ReplicaContent::Known), Ok(()));
    assert_eq!(send("new", b"", ReplicaContent::Known), Ok(()));
    assert_eq!(send("old", b"", ReplicaContent::Known), needs_key);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn both_sides_end_equal_whatever_the_order(actions in prop::collection::vec((0..9u8, 0..64usize), 1..50)) {
        let (mut east, mut west) = Side::pair(Versioning::Off);
        let (mut changes, mut in_flight) = (Vec::new(), Vec::new());
        for (at, (action, pick)) in actions.into_iter().enumerate() {
            let name = ["a", "b"][pick % 2];
            match action {
                0..=2 => changes.push((name, east.put(name, &format!("body {at}")))),
                3 => {
                    let Ok(WriteOutcome::Deleted { keys, .. }) = east.write(delete(&[name])) else { unreachable!() };
                    changes.push((name, keys[0].clone().unwrap().version.unwrap_or(VersionId::Null)));
                }
                4 if !changes.is_empty() => {
                    let (name, version) = changes[pick % changes.len()];
                    east.remove(name, version);
                    changes.push((name, version));
                }
                5 => for side in [&mut east, &mut west] {
                    side.install(|home| home.configuration.versioning = [Versioning::Enabled, Versioning::Suspended][pick % 2]);
                },
                6 | 7 if !changes.is_empty() => {
                    let (name, version) = changes[pick % changes.len()];
                    in_flight.push(east.steps(name, version));
                }
                8 if !in_flight.is_empty() => {
                    let received = west.receive(in_flight[pick % in_flight.len()].clone());
                    prop_assert!(received.is_ok() || received == STALE, "{received:?}");
                }
                _ => {}
            }
        }
        for (name, version) in changes {
            west.receive(east.steps(name, version)).unwrap();
        }
        for late in in_flight {
            let received = west.receive(late);
            prop_assert!(received.is_ok() || received == STALE, "{received:?}");
        }
        prop_assert_eq!(west.records(), east.records());
        prop_assert_eq!((west.current("a"), west.current("b")), (east.current("a"), east.current("b")));
        west.apply(forget());
    }
}

#[test]
fn a_late_request_does_not_bring_back_what_was_removed() {
    let (mut east, mut west) = Side::pair(Versioning::Off);
    let version = east.put("k", "old");
    let late = east.steps("k", version);
    east.write(delete(&["k"])).unwrap();
    west.receive(east.steps("k", version)).unwrap();
    assert_eq!(west.receive(late.clone()), STALE);

    let has_marks = |side: &Side| rows(&side.index).iter().any(|(_, row, _)| row[0] & !1 == Table::Marks as u8);
    west.now_ms += READ_AGE_MAX_MS;
    west.apply(Command::ClearMarks);
    assert!(has_marks(&west));
    west.now_ms += 2 * READ_AGE_MAX_MS;
    assert!(west.index.reader().has_expired_marks(west.now_ms).unwrap());
    west.apply(Command::ClearMarks);
    assert!(!has_marks(&west));
    assert_eq!((west.receive(late), west.current("k")), (STALE, None));
}

#[test]
fn only_the_partner_may_write_and_only_in_its_era() {
    let (mut east, mut west) = Side::pair(Versioning::Off);
    let version = east.put("k", "one");
    let steps = east.steps("k", version);
    let mut stranger = steps.clone();
    stranger[0].from.cluster = ClusterId(9);
    assert_eq!(west.receive(stranger), UNANNOUNCED);
    assert_eq!(east.receive(steps.clone()), Err(Refusal::Replica(ReplicaRefusal::NotStandby)));

    east.install(|home| Era(2).store_in(home));
    assert_eq!(west.receive(east.steps("k", version)), UNANNOUNCED);
    west.install(|home| Era(2).store_in(home));
    assert_eq!(west.receive(steps), Err(Refusal::Replica(ReplicaRefusal::EraOver)));

    east.install(|home| home.configuration.versioning = Versioning::Enabled);
    let version = east.put("k", "two");
    assert_eq!(west.receive(east.steps("k", version)), UNANNOUNCED, "versioning comes first");
    assert_eq!(west.records(), []);
}

#[test]
fn clients_write_only_to_the_primary() {
    for (role, refusal) in [
        (SiteRole::Standby, Refusal::Standby),
        (SiteRole::Demoting, Refusal::Demoting),
        (SiteRole::Fenced, Refusal::Fenced),
    ] {
        let mut side = Side::new(SiteRole::Primary, Versioning::Off);
        side.write(create_upload("k", 1)).unwrap();
        side.relink(|link| link.role = role);
        for command in [put("k", inline("x")), delete(&["k"]), create_upload("k", 2), put_part("k", 1, 1, inline("x"))]
        {
            assert_eq!(side.write(command), Err(refusal.clone()), "{role}");
        }
    }
}

#[test]
fn a_promoted_standby_writes_newer_versions_although_its_log_is_shorter() {
    let (mut east, mut west) = Side::pair(Versioning::Enabled);
    east.log.index = 5000;
    let old = east.put("k", "east");
    west.receive(east.steps("k", old)).unwrap();
    west.relink(|link| link.role = SiteRole::Primary);
    west.install(|home| Era(1).store_in(home));
    let new = west.put("k", "west");
    west.write(delete(&["k", "k"])).unwrap();
    let listed: Vec<_> = west.records().iter().map(|record| record.summary.version()).collect();
    assert_eq!((listed.len(), &listed[1..]), (3, &[new, old][..]));
}

#[test]
fn not_even_the_primary_lifts_a_compliance_retention() {
    let (mut east, mut west) = Side::pair(Versioning::Enabled);
    for side in [&mut east, &mut west] {
        side.install(|home| home.configuration.lock = Some(BucketLock::default()));
    }
    let version = east.put("k", "kept");
    let steps = east.steps("k", version);
    let locked = |mode, until_ms| {
        let lock = ObjectLock { retention: Some(Retention { mode, until_ms }), legal_hold: Some(true) };
        changed(steps.clone(), |version| version.object.detail.lock = lock)
    };
    east.remove("k", version);
    let mut removal = east.steps("k", version);
    removal.iter_mut().for_each(|step| step.as_of = steps[0].as_of);

    west.receive(locked(LockMode::Governance, 9000)).unwrap();
    west.receive(removal.clone()).unwrap();
    assert_eq!(west.current("k"), None);

    west.receive(locked(LockMode::Compliance, 9000)).unwrap();
    let other_data = |version: &mut ReplicaVersion| version.content = ReplicaContent::Body(inline("evil"));
    west.receive(changed(locked(LockMode::Compliance, 9500), other_data)).unwrap();
    for attempt in [
        removal.clone(),
        locked(LockMode::Compliance, 9000),
        locked(LockMode::Governance, 9500),
        changed(changed(locked(LockMode::Compliance, 9500), other_data), |version| version.damaged = true),
        changed(locked(LockMode::Compliance, 9500), |version| version.object.summary.etag.push('0')),
    ] {
        assert_eq!((west.receive(attempt), west.current("k")), (Err(Refusal::Locked), Some("kept".to_owned())));
    }
    west.now_ms = 9500;
    west.receive(removal).unwrap();
    assert_eq!(west.current("k"), None);
}

#[test]
fn tags_need_no_data_and_damaged_data_is_replaced() {
    let (mut east, mut west) = Side::pair(Versioning::Off);
    west.install(|home| home.configuration.quota = Some(Quota { bytes: Some(1), objects: None }));
    let version = east.put("k", "good");
    let without_data = |east: &Side| changed(east.steps("k", version), |it| it.content = ReplicaContent::Known);
    let with =
        |east: &Side, text| changed(east.steps("k", version), |it| it.content = ReplicaContent::Body(inline(text)));
    assert_eq!(west.receive(without_data(&east)), Err(Refusal::Replica(ReplicaRefusal::NeedsContent)));
    assert_eq!(west.receive(with(&east, "short")), Err(Refusal::Replica(ReplicaRefusal::WrongSize)));
    west.receive(with(&east, "rust")).unwrap();

    let change = Amendment::Tags(vec![("team".to_owned(), "a".to_owned())]);
    east.write(Command::Write(Write::Amend(Amend { bucket: BUCKET, key: key("k"), version: None, change }))).unwrap();
    assert_ne!(west.records(), east.records());
    west.receive(without_data(&east)).unwrap();
    assert_eq!((west.records(), west.current("k")), (east.records(), Some("rust".to_owned())));
    west.receive(changed(east.steps("k", version), |version| version.damaged = true)).unwrap();
    assert_eq!((west.records(), west.current("k")), (east.records(), Some("good".to_owned())));
}

#[test]
fn staged_parts_become_the_version_or_expire() {
    let (mut east, mut west) = Side::pair(Versioning::Off);
    let version = east.put("k", "abcdef");
    let from = |id| changed(east.steps("k", version), |it| it.content = ReplicaContent::Parts(UploadId(id)));
    stage(&mut west, 1, &[(1, "abc"), (3, "def")]);
    assert_eq!(west.receive(from(1)), Err(Refusal::InvalidPart { number: 2 }));
    stage(&mut west, 2, &[(1, "abcd"), (2, "ef")]);
    west.receive(from(2)).unwrap();
    assert_eq!((west.current("k"), west.index.usage(BUCKET).uploads), (Some("abcdef".to_owned()), 1));
    assert_eq!(west.index.reader().uncleared().unwrap(), None, "the end of a migration must not remove it");

    west.now_ms += 24 * 60 * 60 * 1000;
    west.apply(Command::ClearMarks);
    assert_eq!((west.index.usage(BUCKET).uploads, west.index.usage(BUCKET).part_bytes), (0, 0));
}

#[test]
fn many_newer_versions_are_removed_without_any_becoming_current() {
    let (mut east, mut west) = Side::pair(Versioning::Enabled);
    let first = east.put("k", "first");
    let steps = east.steps("k", first);
    for index in 100..700 {
        let newer = changed(steps.clone(), |version| {
            version.object.summary.seq.index = index;
            version.content = ReplicaContent::Body(inline(&format!("{index:05}")));
        });
        west.log.apply(&west.index, west.now_ms, Command::Write(Write::Replicate(Box::new(newer[0].clone()))));
    }
    let step = || Command::Write(Write::Replicate(Box::new(steps[0].clone())));
    assert!(matches!(west.write(step()), Ok(WriteOutcome::Deleted { .. })));
    assert_eq!(west.current("k").as_deref(), Some("00699"));
    assert!(matches!(west.write(step()), Ok(WriteOutcome::Stored { .. })));
    assert_eq!(west.records(), east.records());
}

#[test]
fn a_locked_version_is_moved_only_out_of_a_fenced_bucket_and_only_under_an_equal_lock() {
    let (mut east, mut west) = Side::pair(Versioning::Enabled);
    for side in [&mut east, &mut west] {
        side.install(|home| home.configuration.lock = Some(BucketLock::default()));
    }
    let lock =
        |mode, until_ms, held| ObjectLock { retention: Some(Retention { mode, until_ms }), legal_hold: Some(held) };
    let (version, own) = (east.put("k", "kept"), lock(LockMode::Compliance, 9000, true));
    let steps = east.steps("k", version);
    west.receive(changed(steps.clone(), |version| version.object.detail.lock = own)).unwrap();
    let seq = west.records()[0].summary.seq;
    let moved = |lock| ReplicaWrite { step: ReplicaStep::Moved { seq, lock }, ..steps[0].clone() };
    assert_eq!(Command::Write(Write::Replicate(Box::new(moved(own)))).format(), 4);

    for (role, copy) in [
        (SiteRole::Standby, own),
        (SiteRole::Primary, own),
        (SiteRole::Fenced, ObjectLock::default()),
        (SiteRole::Fenced, lock(LockMode::Compliance, 8999, true)),
        (SiteRole::Fenced, lock(LockMode::Governance, 9000, true)),
        (SiteRole::Fenced, lock(LockMode::Compliance, 9000, false)),
    ] {
        west.relink(|link| link.role = role);
        let refused = (Err(Refusal::Locked), Some("kept".to_owned()));
        assert_eq!((west.receive(vec![moved(copy)]), west.current("k")), refused, "{role}, {copy:?}");
    }
    west.receive(vec![moved(own), moved(own)]).unwrap();
    assert!(west.records().is_empty());
}
