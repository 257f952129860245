//! The point of an early split follows the bytes or the recent writes, and spares the buckets that have renames.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::history::HistoryWindow;
use holdfast_wire::id::Epoch;
use holdfast_wire::placement::{self, HashRange, Placement};
use holdfast_wire::split::SplitGoal;

use super::support::*;
use super::*;

const HOUR_MS: u64 = 3_600_000;
const OBJECTS: u128 = 40;

/// A shard with many small, old objects in many directories, and large, new ones in `hot/`.
fn filled(has_renames: bool, tag: Option<&str>) -> (Index, Bucket) {
    let index = shard(Arc::new(MemoryEngine::new()));
    let mut log = Log::default();
    let mut bucket = Bucket { placement: Placement::Nested { arc: 0 }, ..bucket(1) };
    bucket.configuration.documents.extend(has_renames.then(|| (Document::Renames, String::new())));
    bucket.tags.extend(tag.map(|value| (Bucket::RENAMES_TAG.to_owned(), value.to_owned())));
    log.apply(&index, 0, Command::SetRange { range: HashRange::ALL, epoch: Epoch(1) });
    log.apply(&index, 0, Command::InstallBucket(bucket.clone()));

    for number in 0..10 * OBJECTS {
        log.apply(&index, 0, put(&format!("cold{number}/key"), inline("x")));
    }
    for number in 0..OBJECTS {
        log.apply(&index, HOUR_MS, put(&format!("hot/{number}"), blob(number + 1, 1 << 20)));
    }
    (index, bucket)
}

/// How many objects of `hot/` a split would move, if there is a point for it.
fn moved((index, bucket): &(Index, Bucket), goal: SplitGoal, now_ms: u64) -> Option<usize> {
    let at = middle(&index.reader(), goal, bucket.id, now_ms).unwrap()?.at;
    let point = |number: u128| placement::hash(bucket.id, bucket.placement, &key(&format!("hot/{number}")));
    Some((0..OBJECTS).filter(|number| point(*number) >= at).count())
}

fn is_divided(moved: Option<usize>) -> bool {
    moved.is_some_and(|count| (8..=32).contains(&count))
}

#[test]
fn the_directory_with_the_bytes_and_the_writes_is_divided() {
    let shard = filled(false, None);
    assert!(!is_divided(moved(&shard, SplitGoal::Rows, HOUR_MS)));
    for goal in [SplitGoal::Bytes, SplitGoal::Writes, SplitGoal::Room] {
        assert!(is_divided(moved(&shard, goal, HOUR_MS)), "{goal:?}");
    }
    assert_eq!(moved(&shard, SplitGoal::Writes, 2 * HOUR_MS), None, "nothing was written lately");
}

#[test]
fn a_directory_with_renames_is_divided_early_only_for_room() {
    let shard = filled(true, None);
    assert_eq!(moved(&shard, SplitGoal::Bytes, HOUR_MS), None);
    assert_eq!(moved(&shard, SplitGoal::Writes, HOUR_MS), None);
    assert!(is_divided(moved(&shard, SplitGoal::Room, HOUR_MS)));
}

#[test]
fn an_older_bucket_counts_as_one_with_renames_and_the_tag_overrides_everything() {
    for (has_renames, is_older, tag, is_spared) in
        [(false, true, None, true), (false, false, Some("true"), true), (true, true, Some("false"), false)]
    {
        let (index, bucket) = filled(has_renames, tag);
        let first_tracked = BucketId(bucket.id.0 + u64::from(is_older));
        let point = middle(&index.reader(), SplitGoal::Writes, first_tracked, HOUR_MS).unwrap();
        assert_eq!(point.is_none(), is_spared, "{tag:?}");
    }
}

#[test]
fn a_history_without_objects_is_divided_unless_it_is_that_of_one_key() {
    for keys in [1, OBJECTS] {
        let index = shard(Arc::new(MemoryEngine::new()));
        let mut log = Log::default();
        let mut bucket = Bucket { placement: Placement::Nested { arc: 0 }, ..bucket(1) };
        bucket.configuration.relations.history = Some(HistoryWindow { days: 1, day_ms: 24 * HOUR_MS });
        log.apply(&index, 0, Command::SetRange { range: HashRange::ALL, epoch: Epoch(1) });
        log.apply(&index, 0, Command::InstallBucket(bucket.clone()));
        for number in 0..keys {
            let name = format!("hot/{number}");
            log.apply(&index, 1000, put(&name, inline("x")));
            log.apply(&index, 2000, delete(&[&name]));
        }

        let moved = moved(&(index, bucket), SplitGoal::Rows, 3000);
        assert!(if keys == 1 { moved.is_none() } else { is_divided(moved) }, "{keys} keys: {moved:?}");
    }
}

#[test]
fn an_open_upload_is_one_heavy_key_and_its_neighbours_stay_whole() {
    let (index, bucket) = filled(true, None);
    let mut log = Log { index: 10_000, ..Log::default() };
    log.apply(&index, HOUR_MS, create_upload("backup/base", 1));
    for number in 1..=10 {
        log.apply(&index, HOUR_MS, put_part("backup/base", 1, number, blob(1000 + u128::from(number), 100 << 20)));
    }

    let shard = (index, bucket);
    for goal in [SplitGoal::Bytes, SplitGoal::Writes, SplitGoal::Room] {
        assert_eq!(moved(&shard, goal, HOUR_MS), None, "{goal:?}");
    }
}

#[test]
fn a_shard_is_not_split_for_bytes_that_both_halves_would_keep() {
    for (copies, is_split) in [(1, true), (10, false)] {
        let (index, bucket) = filled(false, None);
        let mut log = Log { index: 10_000, ..Log::default() };
        for number in 0..copies * OBJECTS {
            let command = copy(&index, &format!("hot/{}", number % OBJECTS), &format!("hot/copy-{number}"));
            log.apply(&index, HOUR_MS, command);
        }
        assert_eq!(moved(&(index, bucket), SplitGoal::Room, HOUR_MS).is_some(), is_split, "{copies} copies");
    }
}
