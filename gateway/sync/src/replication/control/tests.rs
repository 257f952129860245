//! The decisions of a switch and of a comparison.

use holdfast_wire::id::{BucketId, ClusterId, GroupId, Seq};
use holdfast_wire::lock::{LockMode, ObjectLock, Retention};
use holdfast_wire::object::Summary;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{
    Era, ListedRecord, ReplicationBacklog, ReplicationLink, SiteId, SiteReport, SiteRole,
};

use super::demote::{check_backlog, check_partner};
use super::divergence::DivergenceRule;
use super::promote::{is_handed_over, next_era};
use super::{DivergenceKind, DivergenceTotals, SwitchBlocker};

const HERE: SiteId = SiteId { cluster: ClusterId(1), bucket: BucketId(1) };
const THERE: SiteId = SiteId { cluster: ClusterId(2), bucket: BucketId(1) };
const RESTORED: SiteId = SiteId { cluster: ClusterId(3), bucket: BucketId(1) };

/// This site wrote in era 2, and the other has taken over in era 3.
const RULE: DivergenceRule = DivergenceRule { odd: false, primary_era: Era(3), complete_ms: Some(50), now_ms: 100 };

/// The link of the site that takes the even eras.
fn link(role: SiteRole) -> ReplicationLink {
    let other = RemoteBucket { remote: "west".to_owned(), bucket: "photos-dr".to_owned() };
    ReplicationLink { complete: true, partner: Some(THERE), ..ReplicationLink::new(role, other, 0) }
}

fn standby(era: u16) -> SiteReport {
    let (partner_name, calls_with) = ("photos".to_owned(), "AKIA".to_owned());
    SiteReport { id: THERE, role: SiteRole::Standby, era: Era(era), partner: Some(HERE), partner_name, calls_with }
}

fn record(era: u16, modified_ms: u64) -> ListedRecord {
    let seq = Seq { group: GroupId(1), index: 7 }.in_era(Era(era));
    let summary = Summary { seq, versioned: true, modified_ms, ..Summary::default() };
    ListedRecord { key: "key".parse().unwrap(), summary, lock: ObjectLock::default(), digest: 0 }
}

fn retained(mode: LockMode, until_ms: u64) -> ListedRecord {
    let lock = ObjectLock { retention: Some(Retention { mode, until_ms }), legal_hold: None };
    ListedRecord { lock, digest: until_ms, ..record(2, 0) }
}

#[test]
fn only_a_standby_that_follows_and_can_call_back_takes_over() {
    for (report, expected) in [
        (standby(2), Ok(())),
        (SiteReport { role: SiteRole::Fenced, ..standby(2) }, Err(SwitchBlocker::NotStandby(SiteRole::Fenced))),
        (SiteReport { partner: Some(RESTORED), ..standby(2) }, Err(SwitchBlocker::NotFollowing)),
        (SiteReport { id: RESTORED, ..standby(2) }, Err(SwitchBlocker::NotFollowing)),
        (standby(1), Err(SwitchBlocker::NotFollowing)),
        (SiteReport { calls_with: String::new(), ..standby(2) }, Err(SwitchBlocker::NoCallback)),
    ] {
        assert_eq!(check_partner(HERE, Era(2), &link(SiteRole::Primary), &report), expected, "{report:?}");
    }
}

#[test]
fn writes_are_paused_only_if_little_remains_to_be_sent() {
    let (link, busy) = (link(SiteRole::Primary), ReplicationBacklog { changes: 9, ..Default::default() });
    assert_eq!(check_backlog(&link, Some(&busy), 4999), Ok(()));
    assert_eq!(check_backlog(&link, Some(&busy), 5000), Err(SwitchBlocker::Lag(5000)));
    assert_eq!(check_backlog(&link, None, 0), Err(SwitchBlocker::UnknownBacklog));
    let parked = ReplicationBacklog { parked: 1, ..busy.clone() };
    assert_eq!(check_backlog(&link, Some(&parked), 0), Err(SwitchBlocker::Parked(1)));
    let gap = ReplicationBacklog { gap: true, ..busy.clone() };
    assert_eq!(check_backlog(&link, Some(&gap), 0), Err(SwitchBlocker::Incomplete));
    let incomplete = ReplicationLink { complete: false, ..link };
    assert_eq!(check_backlog(&incomplete, Some(&busy), 0), Err(SwitchBlocker::Incomplete));
}

#[test]
fn a_promotion_is_planned_only_between_two_equal_standbys() {
    let planned = |era, report: SiteReport| is_handed_over(HERE, Era(era), &link(SiteRole::Standby), &report);
    assert!(planned(1, standby(1)));
    assert!(planned(1, standby(2)), "this site was granted era 2 and has not used it");
    assert!(planned(3, standby(2)), "the other site was granted era 3 and has not used it");
    assert!(!planned(1, standby(3)), "this site has never heard of the other's era 3");
    assert!(!planned(2, standby(1)), "the other site has never heard of era 2");
    assert!(!planned(1, SiteReport { role: SiteRole::Demoting, ..standby(1) }));
    assert!(!planned(1, SiteReport { partner: None, ..standby(1) }));
    assert!(!planned(1, SiteReport { id: RESTORED, ..standby(1) }));
    assert!(!is_handed_over(HERE, Era(1), &link(SiteRole::Fenced), &standby(1)));
}

#[test]
fn a_promotion_passes_the_eras_of_both_sites() {
    assert_eq!(next_era(Era(1), false, None), Some(Era(2)));
    assert_eq!(next_era(Era(1), false, Some(&standby(5))), Some(Era(6)));
    assert_eq!(next_era(Era(4), false, Some(&standby(1))), Some(Era(6)));
}

#[test]
fn everything_is_named_but_equal_versions_and_the_writes_of_the_new_primary() {
    let named = |ours, theirs| RULE.compare(ours, theirs).map(|version| (version.kind, version.after_complete));
    assert_eq!(named(Some(record(2, 0)), Some(record(2, 0))), None);
    assert_eq!(named(None, Some(record(3, 70))), None);
    assert_eq!(named(Some(record(2, 50)), None), Some((DivergenceKind::OnlyHere, Some(true))));
    assert_eq!(named(Some(record(1, 49)), None), Some((DivergenceKind::OnlyHere, Some(false))));
    let tagged = ListedRecord { digest: 1, ..record(2, 0) };
    assert_eq!(named(Some(tagged), Some(record(2, 0))), Some((DivergenceKind::Differs, Some(false))));
    for era in [0, 1, 2] {
        assert_eq!(named(None, Some(record(era, 0))), Some((DivergenceKind::OnlyThere, Some(false))));
    }
    let unknown = DivergenceRule { complete_ms: None, ..RULE }.compare(Some(record(2, 0)), None);
    assert_eq!(unknown.unwrap().after_complete, None);
}

#[test]
fn only_the_active_locks_of_this_site_count() {
    let held = ListedRecord { lock: ObjectLock { retention: None, legal_hold: Some(true) }, ..record(2, 0) };
    let compliance = |until_ms| Some(retained(LockMode::Compliance, until_ms));
    let mut totals = DivergenceTotals::default();
    for (ours, theirs, expected) in [
        (Some(held), None, (true, None)),
        (Some(retained(LockMode::Governance, 200)), None, (true, None)),
        (compliance(100), None, (false, None)),
        (compliance(200), None, (true, Some(200))),
        (compliance(200), compliance(150), (true, Some(200))),
        (compliance(200), compliance(300), (true, None)),
        (None, compliance(200), (false, None)),
    ] {
        let version = RULE.compare(ours, theirs).unwrap();
        assert_eq!((version.locked, version.retained_until_ms), expected, "{version:?}");
        totals.add(&version);
    }
    assert_eq!((totals.named, totals.locked, totals.retained, totals.first_locked.is_some()), (7, 5, 2, true));
}

#[test]
fn the_retention_of_another_write_with_the_same_id_does_not_count() {
    let mut other = retained(LockMode::Compliance, 300);
    other.summary.modified_ms = 1;
    let version = RULE.compare(Some(retained(LockMode::Compliance, 200)), Some(other)).unwrap();
    assert_eq!(version.retained_until_ms, Some(200));
}
