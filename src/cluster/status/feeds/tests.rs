use holdfast_wire::bucket::BucketState;
use holdfast_wire::feed::{Gap, GapCause, ReaderSettings};
use holdfast_wire::placement::HashRange;

use super::*;
use crate::cluster::status::tests::healthy;
use crate::cluster::status::{ClusterStatus, Health};

const MINUTE_MS: u64 = 60_000;
const NOW_MS: u64 = 1000 * MINUTE_MS;

/// The bucket `photos`, whose events go to the target `thumbs`.
pub fn photos() -> Bucket {
    let mut bucket = Bucket {
        id: BucketId(7),
        name: "photos".parse().unwrap(),
        owner: String::new(),
        created_ms: 0,
        revision: 1,
        state: BucketState::Active,
        placement: Default::default(),
        tags: Vec::new(),
        configuration: Default::default(),
    };
    let readers = [("thumbs".to_owned(), ReaderSettings::default())].into();
    FeedSettings { readers, ..FeedSettings::default() }.store_in(&mut bucket);
    bucket
}

/// The target `thumbs` with nothing to do.
pub fn idle() -> ReaderStatus {
    ReaderStatus {
        name: "thumbs".to_owned(),
        strict: false,
        cursor: 0,
        round: 0,
        oldest_ms: None,
        backlog: 0,
        backlog_bytes: 0,
        lag_ms: 0,
        parked: 0,
        parked_for_ms: 0,
        lost: 0,
        gap: None,
        error: None,
    }
}

/// A shard with a limit of 1000 bytes, which stores three changes of `photos` in 600 bytes.
pub fn shard(group: u32, reader: ReaderStatus) -> ShardFeeds {
    let (bucket, name) = (BucketId(7), "photos".to_owned());
    let feed = FeedStatus {
        bucket,
        name,
        changes: 3,
        bytes: 600,
        refusing: false,
        last: 0,
        last_difference: 0,
        readers: vec![reader],
    };
    ShardFeeds { group: GroupId(group), range: HashRange { first: 0, last: u64::MAX }, limit: 1000, feeds: vec![feed] }
}

fn gap(minutes_ago: u64, announced: bool) -> Option<Gap> {
    Some(Gap { index: 1, time_ms: NOW_MS - minutes_ago * MINUTE_MS, lost: 1, cause: GapCause::Overflow, announced })
}

fn diagnosed(shards: Vec<ShardFeeds>) -> ClusterStatus {
    let mut status = ClusterStatus::of(&healthy());
    status.diagnose_feeds(&FeedReports { shards, unknown: Vec::new() }, NOW_MS);
    status
}

#[test]
fn counts_are_summed_and_the_oldest_lag_counts() {
    let first = ReaderStatus { backlog: 2, lag_ms: 900, parked: 1, lost: 4, gap: gap(90, false), ..idle() };
    let error = Some("status 500".to_owned());
    let second = ReaderStatus { backlog: 3, lag_ms: 70, parked: 2, lost: 5, gap: gap(1, true), error, ..idle() };
    let reports = FeedReports { shards: vec![shard(1, first), shard(2, second)], unknown: Vec::new() };
    let without_feed = Bucket { id: BucketId(8), configuration: Default::default(), ..photos() };
    let expected = serde_json::json!([{
        "bucket": "photos", "keep_ms": null, "unknown_shards": [], "changes": 6, "bytes": 1200, "refusing": false,
        "readers": [{
            "name": "thumbs", "strict": false, "backlog": 5, "lag_ms": 900, "parked": 3, "lost": 9,
            "gap": {"time_ms": NOW_MS - 90 * MINUTE_MS, "cause": "overflow", "announced": false},
            "error": "status 500",
        }],
    }]);
    assert_eq!(serde_json::to_value(reports.views(&[without_feed, photos()])).unwrap(), expected);
}

#[test]
fn a_silent_shard_makes_the_counts_unknown() {
    for shards in [vec![shard(1, idle())], Vec::new()] {
        let feed = FeedReports { shards, unknown: vec![GroupId(2)] }.views(&[photos()]).remove(0);
        let ReaderView { backlog, lag_ms, parked, lost, .. } = feed.readers[0];
        assert_eq!([feed.changes, feed.bytes, backlog, lag_ms, parked, lost], [None; 6]);
        assert_eq!(feed.unknown_shards, [2]);
    }
}

#[test]
fn each_problem_begins_at_its_threshold_and_has_advice() {
    let lag = |minutes| ReaderStatus { backlog: 1, lag_ms: minutes * MINUTE_MS, ..idle() };
    let parked = |minutes| ReaderStatus { parked: 2, parked_for_ms: minutes * MINUTE_MS, ..idle() };
    let size = |backlog_bytes| ReaderStatus { backlog_bytes, ..idle() };
    let lost = |gap| ReaderStatus { gap, ..idle() };
    for (harmless, harmful, problem) in [
        (lag(15), lag(16), "is 16 minutes behind"),
        (parked(59), parked(60), "parked events for over an hour (2 now)"),
        (size(499), size(500), "50 % of shard 1's share"),
        (lost(gap(60, true)), lost(gap(59, true)), "has lost events and has been told"),
        (lost(None), lost(gap(600, false)), "has lost events and has not been told yet"),
    ] {
        assert_eq!(diagnosed(vec![shard(1, harmless)]), ClusterStatus::of(&healthy()), "{problem}");
        let status = diagnosed(vec![shard(1, harmful), shard(2, idle())]);
        assert_eq!((status.health, status.problems.len()), (Health::Degraded, 1), "{problem}");
        assert!(status.problems[0].contains(problem), "{:?}", status.problems);
        assert!(status.problems[0].contains("target thumbs of bucket photos") && !status.todo.is_empty());
    }
}

#[test]
fn the_readers_of_a_bucket_share_its_backlog_and_buckets_add_up() {
    let mut full = shard(1, ReaderStatus { backlog_bytes: 300, ..idle() });
    full.feeds[0].readers.push(ReaderStatus { name: "index".to_owned(), backlog_bytes: 250, ..idle() });
    assert_eq!(backlog_bytes(&full), 300);
    full.feeds.push(FeedStatus { bucket: BucketId(8), ..full.feeds[0].clone() });
    assert_eq!(backlog_bytes(&full), 600);
}

#[test]
fn refused_writes_name_the_strict_target() {
    let mut refusing = shard(2, ReaderStatus { strict: true, backlog_bytes: 1, ..idle() });
    refusing.feeds[0].refusing = true;
    let status = diagnosed(vec![shard(1, ReaderStatus { strict: true, ..idle() }), refusing]);
    assert_eq!(status.problems, ["bucket photos refuses writes: a strict target is too far behind"]);
    assert!(status.todo[0].starts_with("check that target thumbs"), "{:?}", status.todo);
}
