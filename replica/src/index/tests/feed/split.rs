//! Feeds across a shard split. The property test of splits covers the counters and the order of the steps.

use holdfast_wire::feed::{Change, FeedResponse, Pull};
use holdfast_wire::id::{Epoch, GroupId};
use holdfast_wire::placement::{self, HashRange, Placement};
use holdfast_wire::split::Split;

use super::{BUCKET, Shard, THUMBS};
use crate::index::command::Command;
use crate::index::tests::support::{Log, SHARD, key, pull_after, pull_all};

const CHILD: GroupId = GroupId(9);
const AT: u64 = 1 << 63;

/// A shard, and a key for each of its future halves.
fn unsplit() -> (Shard, [String; 2]) {
    let mut shard = Shard::with_readers(&[THUMBS]);
    shard.apply(Command::SetRange { range: HashRange::ALL, epoch: Epoch(1) });
    let name = |upper: bool| {
        let mut names = (0..).map(|number| format!("key-{number}"));
        names.find(|name| (placement::hash(BUCKET, Placement::WholeKey, &key(name)) >= AT) == upper).unwrap()
    };
    (shard, [name(false), name(true)])
}

fn split(parent: &mut Shard) -> Shard {
    parent.apply(Command::PlanSplit(Split { parent: SHARD, child: CHILD, at: AT }));
    parent.apply(Command::Split { child: CHILD, round: 1 });
    let log = Log { index: parent.log.index, ..Log::default() };
    Shard { index: parent.index.newborn().unwrap(), log, home: parent.home.clone() }
}

#[test]
fn changes_follow_their_keys_and_both_halves_continue_from_the_cursor() {
    let (mut parent, names) = unsplit();
    let stuck = names.each_ref().map(|name| parent.put(name));
    parent.advance(THUMBS, &stuck[1], &[&stuck[0], &stuck[1]]);
    let waiting = names.each_ref().map(|name| parent.put(name));
    let child = split(&mut parent);
    for (at, mut half) in [parent, child].into_iter().enumerate() {
        assert_eq!(half.parked(THUMBS), stuck[at..=at]);
        assert_eq!(half.page(THUMBS).changes, [(waiting[at].clone(), true)]);
        assert_eq!((half.feed().extent.stored.rows, half.page(THUMBS).parked), (2, 1));
        assert_eq!(half.page(THUMBS).upto, waiting[1].id.index, "the cursor can pass the other half's changes");
        assert!(half.put(&names[at]).id > waiting[at].id);
    }
}

#[test]
fn the_parent_parks_nothing_that_has_moved_to_the_child() {
    let (mut parent, [_, upper]) = unsplit();
    let moved = parent.put(&upper);
    let child = split(&mut parent);
    parent.advance(THUMBS, &moved, &[&moved]);
    assert_eq!((parent.parked(THUMBS), child.backlog(THUMBS)), (vec![], vec![moved]));
}

#[test]
fn one_half_announces_an_earlier_gap() {
    let (mut parent, [_, upper]) = unsplit();
    parent.put(&upper);
    parent.trim(true);
    let child = split(&mut parent);
    assert_eq!([&parent, &child].map(|half| half.page(THUMBS).gap.map(|gap| gap.lost)), [Some(1), None]);
}

#[test]
fn a_pull_from_before_the_split_gets_each_change_from_one_half() {
    let (mut parent, names) = unsplit();
    let start = parent.log.index;
    let changes: [Change; 2] = names.each_ref().map(|name| parent.put(name));
    let upper = Pull { range: HashRange { first: AT, last: u64::MAX }, ..pull_after(BUCKET, Some(start)) };
    let pulled = |shard: &Shard, pull: &Pull| match shard.index.reader().pull(pull).unwrap() {
        Some(FeedResponse::Pulled(page)) => Some((page.range, page.changes)),
        _ => None,
    };
    assert_eq!(pulled(&parent, &upper), Some((upper.range, changes[1..].to_vec())), "a cursor can be narrower");
    let child = split(&mut parent);
    let lower = HashRange { first: 0, last: AT - 1 };
    assert_eq!(pulled(&parent, &pull_after(BUCKET, Some(start))), Some((lower, changes[..1].to_vec())));
    assert_eq!(parent.index.reader().pull(&upper).unwrap(), None);
    assert_eq!(pull_all(&child.index, BUCKET, start), changes[1..]);
}
