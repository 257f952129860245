use holdfast_wire::feed::{FeedSettings, Gap, GapCause, ReaderSettings, ReaderStatus};
use holdfast_wire::id::{BucketId, ClusterId};
use holdfast_wire::placement::HashRange;
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{Era, PassCause, ReplicationPass, SiteId, SiteReport};

use super::*;
use crate::cluster::status::feeds::tests::{idle, photos, shard};
use crate::cluster::status::tests::healthy;
use crate::cluster::status::{ClusterStatus, Health};

const MINUTE_MS: u64 = 60_000;
pub const NOW_MS: u64 = 1000 * MINUTE_MS;
const PARTNER: SiteId = SiteId { cluster: ClusterId(2), bucket: BucketId(9) };

/// The bucket `photos`, linked with `west/photos-dr`.
pub fn linked(role: SiteRole) -> Bucket {
    let mut bucket = photos();
    let other = RemoteBucket { remote: "west".to_owned(), bucket: "photos-dr".to_owned() };
    let partner = role.is_paired().then_some(PARTNER);
    ReplicationLink { complete: true, partner, ..ReplicationLink::new(role, other, 0) }.store_in(&mut bucket);
    let readers = [(READER.to_owned(), ReaderSettings::default())].into();
    FeedSettings { readers, ..FeedSettings::default() }.store_in(&mut bucket);
    bucket
}

/// The reader of replication with nothing to do.
fn sender() -> ReaderStatus {
    ReaderStatus { name: READER.to_owned(), ..idle() }
}

/// A bucket whose job stored its progress ten seconds ago.
fn observed_in(role: SiteRole, shards: &[ShardFeeds]) -> ObservedReplication {
    let (bucket, stored) = (linked(role), Some(NOW_MS - 10_000));
    let progress =
        ReplicationProgress { complete_ms: stored, contact_ms: stored, ..ReplicationProgress::new(&bucket, 0) };
    ObservedReplication::all(&[bucket], &[progress], shards, NOW_MS).remove(0)
}

/// A bucket with no problem and nothing to send.
pub fn in_sync(role: SiteRole) -> ObservedReplication {
    let shards = if role == SiteRole::Standby { Vec::new() } else { vec![shard(1, sender())] };
    observed_in(role, &shards)
}

fn sending(reader: ReaderStatus) -> ObservedReplication {
    observed_in(SiteRole::Primary, &[shard(1, reader)])
}

fn with_progress(role: SiteRole, change: impl FnOnce(&mut ReplicationProgress)) -> ObservedReplication {
    let mut observed = in_sync(role);
    change(&mut observed.progress);
    observed
}

pub fn report(role: SiteRole) -> SiteReport {
    let (partner_name, calls_with) = ("photos".to_owned(), String::new());
    SiteReport { id: PARTNER, role, era: Era(1), partner: None, partner_name, calls_with }
}

fn pass(cause: PassCause) -> ReplicationPass {
    let mut pass = ReplicationPass::new(cause, 0, 0, 0);
    pass.differences.add("a", "is missing");
    pass
}

fn diagnosed(observed: &ObservedReplication) -> ClusterStatus {
    let mut status = ClusterStatus::of(&healthy());
    status.diagnose_replication(observed);
    status
}

#[test]
fn the_lag_is_the_age_of_the_oldest_change() {
    let status = ReplicationStatus::of(&in_sync(SiteRole::Primary));
    assert_eq!((status.lag_seconds, status.backlog, status.complete), (0.0, Some(0), true));
    let status =
        ReplicationStatus::of(&sending(ReaderStatus { backlog: 2, oldest_ms: Some(NOW_MS - 1500), ..sender() }));
    assert_eq!((status.lag_seconds, status.backlog), (1.5, Some(2)));
}

#[test]
fn a_silent_shard_leaves_only_the_stored_time() {
    let half = ShardFeeds { range: HashRange { first: 0, last: u64::MAX / 2 }, ..shard(1, sender()) };
    let status = ReplicationStatus::of(&observed_in(SiteRole::Primary, &[half]));
    assert_eq!((status.lag_seconds, status.backlog, status.parked), (10.0, None, None));
    assert!(status.to_string().contains("backlog         unknown\n"), "{status}");
}

#[test]
fn without_progress_nothing_is_complete_and_other_buckets_have_no_status() {
    let buckets = [Bucket { id: BucketId(8), ..photos() }, linked(SiteRole::Standby)];
    let [observed] = &ObservedReplication::all(&buckets, &[], &[], NOW_MS)[..] else { panic!("not one status") };
    let status = ReplicationStatus::of(observed);
    assert_eq!((observed.lag_ms(), status.complete_until, status.complete), (NOW_MS, None, false));
}

#[test]
fn an_error_cannot_control_the_terminal() {
    let observed = sending(ReaderStatus { error: Some("500\n\u{1b}[2J".to_owned()), ..sender() });
    let text = ReplicationStatus::of(&observed).to_string();
    assert!(text.ends_with("last error      500\\n\\u{1b}[2J\n"), "{text}");
}

#[test]
fn each_problem_begins_at_its_threshold_and_has_advice() {
    use SiteRole::{Fenced, Primary, Source, Standby, Suspended};
    let ago = |minutes: u64| Some(NOW_MS - minutes * MINUTE_MS);
    let lag = |minutes| sending(ReaderStatus { backlog: 1, oldest_ms: ago(minutes), ..sender() });
    let parked = |minutes: u64| sending(ReaderStatus { parked: 2, parked_for_ms: minutes * MINUTE_MS, ..sender() });
    let partner = |role| with_progress(Primary, |progress| progress.partner = Some(report(role)));
    let found = |cause| with_progress(Source, |progress| progress.last_pass = Some(pass(cause)));
    let heard = |minutes| with_progress(Standby, |progress| progress.contact_ms = ago(minutes));
    let told = |minutes| with_progress(Standby, |progress| progress.complete_ms = ago(minutes));
    let unpaired = |minutes| {
        let mut observed = heard(minutes);
        observed.link.partner = None;
        observed
    };
    for (harmless, harmful, problem, advice) in [
        (lag(15), lag(16), "to west/photos-dr is 16 minutes behind", "replicate status photos`"),
        (parked(59), parked(60), "parked changes for over an hour (2 now)", "parked photos`"),
        (partner(Standby), partner(Primary), "two primaries", "replicate demote`"),
        (partner(Standby), partner(Fenced), "west/photos-dr is fenced", "replicate demote photos-dr`"),
        (found(PassCause::Start), found(PassCause::Weekly), "found 1 differences", "replicate verify photos`"),
        (found(PassCause::Gap), found(PassCause::Verify), "found 1 differences", "replicate verify photos`"),
        (heard(1), heard(2), "nothing from west/photos-dr for 120 s", "replicate promote photos`"),
        (told(15), told(16), "is 16 minutes behind west/photos-dr", "replicate status photos-dr`"),
        (unpaired(1), unpaired(2), "has never heard", "replicate start photos-dr`"),
        (in_sync(Source), in_sync(Suspended), "is suspended", "replicate start photos`"),
        (in_sync(Primary), in_sync(Fenced), "is fenced", "replicate demote photos`"),
    ] {
        assert_eq!(diagnosed(&harmless).health, Health::Ok, "{problem}");
        let status = diagnosed(&harmful);
        assert_eq!((status.health, status.problems.len()), (Health::Degraded, 1), "{problem}");
        assert!(status.problems[0].contains(problem), "{:?}", status.problems);
        assert!(status.todo[0].contains(advice), "{:?}", status.todo);
    }
}

#[test]
fn a_gap_is_a_problem_until_its_pass_has_ended() {
    let gap = |announced| Some(Gap { index: 1, time_ms: NOW_MS, lost: 1, cause: GapCause::Overflow, announced });
    let running = |cause| with_progress(SiteRole::Primary, |progress| progress.pass = Some(pass(cause)));
    let untold = sending(ReaderStatus { gap: gap(false), ..sender() });
    assert!(!ReplicationStatus::of(&untold).complete);
    for observed in [untold, running(PassCause::Gap)] {
        assert!(diagnosed(&observed).problems[0].contains("has a gap"));
    }
    assert_eq!(diagnosed(&sending(ReaderStatus { gap: gap(true), ..sender() })).health, Health::Ok);
    let source = with_progress(SiteRole::Source, |progress| progress.pass = Some(pass(PassCause::Gap)));
    let warns =
        |observed| diagnosed(&observed).todo.iter().any(|it| it.contains("never deletes") && it.contains("--strict"));
    assert_eq!([source, running(PassCause::Gap)].map(warns), [true, false]);
    let weekly = diagnosed(&running(PassCause::Weekly));
    assert!(weekly.health == Health::Ok && weekly.doing[0].starts_with("a weekly pass"), "{weekly:?}");
}

#[test]
fn skipped_objects_show_although_the_lag_is_zero() {
    let mut counted = pass(PassCause::Start);
    counted.add_skipped(0);
    assert_eq!(counted.skipped(), 1);
    counted.add_skipped(2);
    counted.add_skipped(3);
    let observed = with_progress(SiteRole::Source, |progress| progress.last_pass = Some(counted));

    let status = ReplicationStatus::of(&observed);
    assert_eq!((status.lag_seconds, status.skipped_objects), (0.0, Some(5)));
    assert_eq!(status.last_pass.unwrap().named.len(), 1);
    assert!(diagnosed(&observed).problems[0].contains("has skipped at least 5 SSE-KMS objects"));
}

#[test]
fn dropped_deletes_show_after_the_pass_that_has_repaired_the_gap() {
    let after = |role, cause| {
        let mut observed = observed_in(role, &[shard(1, ReaderStatus { lost: 4, ..sender() })]);
        observed.progress.last_pass = Some(ReplicationPass::new(cause, 0, 0, 0));
        observed
    };

    let repaired = after(SiteRole::Source, PassCause::Gap);
    assert!(ReplicationStatus::of(&repaired).to_string().contains("up to 4 deletes"));
    assert!(diagnosed(&repaired).problems[0].contains("has dropped up to 4 deletes"));

    let edited = after(SiteRole::Source, PassCause::Start);
    assert!(diagnosed(&edited).problems[0].contains("has dropped up to 4 deletes"));

    let verified = after(SiteRole::Source, PassCause::Verify);
    assert_eq!((verified.dropped_deletes(), diagnosed(&verified).health), (Some(4), Health::Ok));
    let paired = after(SiteRole::Primary, PassCause::Gap);
    assert_eq!((paired.dropped_deletes(), diagnosed(&paired).health), (None, Health::Ok));
}

#[test]
fn the_reader_of_replication_is_not_a_target() {
    let reader = ReaderStatus { strict: true, lag_ms: 16 * MINUTE_MS, backlog_bytes: 500, ..sender() };
    let mut reports = FeedReports { shards: vec![shard(1, reader)], unknown: Vec::new() };
    reports.shards[0].feeds[0].refusing = true;
    assert_eq!(reports.views(&[linked(SiteRole::Primary)])[0].readers, []);
    let mut status = ClusterStatus::of(&healthy());
    status.diagnose_feeds(&reports, NOW_MS);
    assert_eq!(status.problems.len(), 2, "{:?}", status.problems);
    assert!(status.problems.iter().all(|problem| problem.contains("replication")), "{:?}", status.problems);
    let mut lines = status.problems.iter().chain(&status.todo);
    assert!(lines.all(|line| !line.contains("target") && !line.contains(READER)), "{status:?}");
}
