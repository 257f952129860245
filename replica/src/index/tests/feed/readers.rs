//! Cursors, parked changes and gaps.

use std::sync::Arc;

use holdfast_wire::bucket::BucketState;
use holdfast_wire::feed::{Change, ERROR_MAX, Gap, GapCause, Parking, Progress};

use super::{BUCKET, LEDGER, Shard, THUMBS};
use crate::index::command::{Command, CommandOutcome, FeedCommand};
use crate::index::engine::MemoryEngine;
use crate::index::feed::ReaderId;
use crate::index::tests::support::{self, delete, key, rows};

impl Shard {
    fn unpark(&mut self, reader: &str, change: &Change) {
        self.report(reader, Progress { unpark: vec![(change.key.clone(), change.id)], ..Progress::default() });
    }

    fn announce(&mut self, reader: &str, gap: Gap) {
        self.report(reader, Progress { announced: Some(gap.index), ..Progress::default() });
    }

    fn drop_parked(&mut self, reader: ReaderId, name: Option<&str>, cause: GapCause) -> CommandOutcome {
        self.command(FeedCommand::DropParked { reader, key: name.map(key), bytes: u64::MAX, cause })
    }

    /// The size and cause of the gap that the reader has yet to announce.
    fn gap(&self, reader: &str) -> Option<(u64, GapCause)> {
        self.page(reader).gap.map(|gap| (gap.lost, gap.cause))
    }
}

#[test]
fn a_reader_starts_when_it_is_added_and_keeps_its_place_when_others_change() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    let first = shard.put("a");
    shard.set_readers(&[LEDGER, THUMBS]);
    let second = shard.put("a");
    assert_eq!(shard.backlog(THUMBS), [first, second.clone()]);
    assert_eq!(shard.backlog(LEDGER), [second]);
    assert_eq!(shard.page(THUMBS).revision, shard.home.revision);
    assert_eq!(shard.report("unknown", Progress::default()), CommandOutcome::None);
}

#[test]
fn a_cursor_never_goes_back_or_passes_a_future_change() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    let [first, second] = ["a", "b"].map(|name| shard.put(name));
    shard.advance(THUMBS, &second, &[]);
    shard.advance(THUMBS, &first, &[]);
    assert_eq!(shard.page(THUMBS).cursor, second.id.index);
    shard.report(THUMBS, Progress { to: u64::MAX, ..Progress::default() });
    let third = shard.put("c");
    assert_eq!(shard.backlog(THUMBS), [third]);
}

#[test]
fn a_parked_change_outlives_its_row_and_marks_only_its_own_key() {
    let mut shard = Shard::with_readers(&[LEDGER, THUMBS]);
    let stuck = shard.put("a");
    shard.advance(THUMBS, &stuck, &[&stuck]);
    shard.advance(LEDGER, &stuck, &[]);
    shard.trim(false);
    assert_eq!(shard.feed().extent.stored.rows, 0);
    assert_eq!(shard.parked(THUMBS), std::slice::from_ref(&stuck));
    ["a", "a\0", "ab"].iter().for_each(|name| drop(shard.put(name)));
    let marks = |shard: &Shard, reader| shard.page(reader).changes.iter().map(|(_, mark)| *mark).collect::<Vec<_>>();
    assert_eq!(marks(&shard, THUMBS), [true, false, false]);
    assert_eq!(marks(&shard, LEDGER), [false; 3]);
    shard.unpark(THUMBS, &stuck);
    assert_eq!((marks(&shard, THUMBS), shard.page(THUMBS).parked), (vec![false; 3], 0));
}

#[test]
fn parked_changes_are_read_by_key_and_then_in_order() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    let [b, a, later_a] = ["b", "a", "a"].map(|name| shard.put(name));
    shard.advance(THUMBS, &later_a, &[&later_a, &b, &a]);
    assert_eq!(shard.parked(THUMBS), [a, later_a, b.clone()]);
    let page = |after: Option<&str>| shard.index.reader().parked(BUCKET, THUMBS, after.map(key).as_ref(), 1).unwrap();
    assert!(page(None).unwrap().more);
    let rest = page(Some("a")).unwrap();
    assert_eq!((&rest.changes[0].change, rest.more), (&b, false));
}

#[test]
fn a_repeated_or_late_report_parks_nothing_again() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    let [first, second] = ["a", "b"].map(|name| shard.put(name));
    for _ in 0..2 {
        shard.advance(THUMBS, &first, &[&first, &second]);
        assert_eq!(shard.parked(THUMBS), std::slice::from_ref(&first), "the second is beyond the cursor");
    }
    shard.unpark(THUMBS, &first);
    shard.unpark(THUMBS, &first);
    shard.advance(THUMBS, &first, &[&first]);
    assert_eq!(shard.parked(THUMBS), []);
}

#[test]
fn an_error_is_cut_at_a_character_and_not_replaced_by_an_empty_one() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    let stuck = shard.put("a");
    for error in ["€".repeat(ERROR_MAX), String::new()] {
        let park = vec![Parking { key: key("a"), id: stuck.id, error }];
        shard.report(THUMBS, Progress { to: stuck.id.index, park, ..Progress::default() });
        let page = shard.index.reader().parked(BUCKET, THUMBS, None, 1).unwrap().unwrap();
        assert_eq!(page.changes[0].error, "€".repeat(ERROR_MAX / 3));
    }
}

#[test]
fn trimming_stops_at_the_slowest_reader_and_at_the_requested_size() {
    let mut shard = Shard::with_readers(&[LEDGER, THUMBS]);
    let [_, second, third] = ["a", "b", "c"].map(|name| shard.put(name));
    shard.advance(LEDGER, &third, &[]);
    shard.advance(THUMBS, &second, &[]);
    shard.command(FeedCommand::Trim { before_ms: u64::MAX, bytes: 1, overflow: false });
    assert_eq!(shard.feed().extent.stored.rows, 2);
    shard.trim(false);
    assert_eq!(shard.feed().extent.stored.rows, 1);
    assert_eq!((shard.backlog(THUMBS), shard.gap(THUMBS)), (vec![third], None));
}

#[test]
fn an_overflow_is_a_gap_for_the_readers_that_lose_changes_and_spares_strict_ones() {
    let mut shard = Shard::with_readers(&[LEDGER, "prompt", THUMBS]);
    let [first, _, third, fourth] = ["a", "b", "c", "d"].map(|name| shard.put(name));
    shard.advance(THUMBS, &first, &[]);
    shard.advance(LEDGER, &third, &[]);
    shard.advance("prompt", &fourth, &[]);
    shard.trim(true);
    assert_eq!([LEDGER, "prompt", THUMBS].map(|name| shard.gap(name)), [None, None, Some((2, GapCause::Overflow))]);
    for reader in [LEDGER, THUMBS] {
        assert_eq!(shard.backlog(reader), std::slice::from_ref(&fourth));
    }
}

#[test]
fn a_gap_that_grows_during_its_announcement_is_announced_again() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    let lose_one = |shard: &mut Shard| {
        shard.put("a");
        shard.trim(true);
        shard.page(THUMBS).gap.unwrap()
    };
    let (sent, grown) = (lose_one(&mut shard), lose_one(&mut shard));
    shard.announce(THUMBS, sent);
    assert_eq!(shard.gap(THUMBS), Some((2, GapCause::Overflow)));
    shard.announce(THUMBS, grown);
    assert_eq!(shard.gap(THUMBS), None);
    assert_eq!((lose_one(&mut shard).lost, shard.cursor(THUMBS).lost), (1, 3));
}

#[test]
fn dropping_parked_changes_is_a_gap_and_only_an_operator_drops_strict_ones() {
    let mut shard = Shard::with_readers(&[LEDGER]);
    let [a, later_a, ab] = ["a", "a", "ab"].map(|name| shard.put(name));
    shard.advance(LEDGER, &ab, &[&a, &later_a, &ab]);
    let reader = shard.cursor(LEDGER).id;
    assert_eq!(shard.drop_parked(reader, None, GapCause::Overflow), CommandOutcome::Dropped(0));
    assert_eq!(shard.drop_parked(reader, Some("b"), GapCause::Dropped), CommandOutcome::Dropped(0));
    assert_eq!(shard.gap(LEDGER), None);
    assert_eq!(shard.drop_parked(reader, Some("a"), GapCause::Dropped), CommandOutcome::Dropped(2));
    assert_eq!((shard.parked(LEDGER), shard.gap(LEDGER)), (vec![ab], Some((2, GapCause::Dropped))));
}

#[test]
fn a_reader_that_is_added_again_inherits_nothing() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    let [stuck, _] = ["a", "b"].map(|name| shard.put(name));
    shard.advance(THUMBS, &stuck, &[&stuck]);
    let earlier = shard.cursor(THUMBS).id;
    shard.set_readers(&[]);
    shard.set_readers(&[THUMBS]);
    assert_eq!((shard.backlog(THUMBS), shard.parked(THUMBS)), (vec![], vec![]));
    assert_eq!(shard.drop_parked(earlier, None, GapCause::Overflow), CommandOutcome::Dropped(1));
    assert_eq!(shard.gap(THUMBS), None);
}

#[test]
fn a_bucket_is_reported_as_empty_only_when_everything_is_delivered() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    let stuck = shard.put("a");
    shard.apply(delete(&["a"]));
    let removal = shard.backlog(THUMBS).pop().unwrap();
    let freeze = |shard: &mut Shard| shard.install(|home| home.state = BucketState::Deleting);
    assert_eq!(freeze(&mut shard), CommandOutcome::Undelivered, "a backlog");
    shard.advance(THUMBS, &removal, &[&stuck]);
    assert_eq!(freeze(&mut shard), CommandOutcome::Undelivered, "a parked change");
    shard.drop_parked(shard.cursor(THUMBS).id, None, GapCause::Dropped);
    assert_eq!(freeze(&mut shard), CommandOutcome::Undelivered, "a gap");
    shard.announce(THUMBS, shard.page(THUMBS).gap.unwrap());
    assert_eq!(freeze(&mut shard), CommandOutcome::BucketInstalled { empty: true });
    shard.apply(Command::RemoveBucket { bucket: BUCKET });
    shard.trim(false);
    assert!(!shard.index.has_feeds());
}

#[test]
fn the_status_counts_the_backlog_and_dates_its_oldest_change() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    let [stuck, oldest, _] = ["a", "b", "c"].map(|name| shard.put(name));
    shard.advance(THUMBS, &stuck, &[&stuck]);
    let parked_ms = shard.log.index;
    let status = shard.index.feed_statuses(None, 1000).unwrap().1.remove(0);
    let reader = &status.readers[0];
    assert_eq!((status.changes, reader.backlog, reader.parked), (3, 2, 1));
    assert_eq!((reader.lag_ms, reader.parked_for_ms), (1000 - oldest.time_ms, 1000 - parked_ms));
}

#[test]
fn a_feed_survives_a_restart_and_a_snapshot() {
    let mut shard = Shard::with_readers(&[THUMBS]);
    let [stuck, _] = ["a", "b"].map(|name| shard.put(name));
    shard.advance(THUMBS, &stuck, &[&stuck]);
    shard.trim(true);
    shard.put("a");
    let installed = support::shard(Arc::new(MemoryEngine::new()));
    let mut installer = installed.install();
    shard.index.snapshot().chunks().for_each(|chunk| installer.push(chunk.unwrap()).unwrap());
    installer.finish().unwrap();
    for index in [installed, support::shard(shard.index.0.engine.clone())] {
        assert_eq!((index.feeds(), rows(&index)), (shard.index.feeds(), rows(&shard.index)));
        assert_eq!(index.reader().backlog(BUCKET, THUMBS, 0, 1000).unwrap(), Some(shard.page(THUMBS)));
    }
}
