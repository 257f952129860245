//! The *pages* check: a page from one shard shows that shard at one log index between the request and the response.
//! The indexes come from the responses to writes and deletes (`x-holdfast-seq`). A change with an unknown index may
//! have any index that its timing allows, and its key may be in either state until the next certainly later change.

use std::collections::BTreeMap;

use holdfast_wire::id::{GroupId, Seq};

use crate::check::CheckResult;
use crate::history::{History, Op, Outcome, Page, Record};

/// Pages with no known changes, or that span several shards, count as undecided.
pub fn check(history: &History) -> CheckResult {
    let mut floors: BTreeMap<GroupId, Floor> = BTreeMap::new();
    for record in &history.records {
        if let Some(seq) = place(record) {
            let floor = floors.entry(seq.group).or_default();
            floor.ended.push((record.end, seq.index));
            if matches!(record.op, Op::Write(_) | Op::Delete) {
                floor.begun.push((record.start, seq.index));
            }
        }
    }
    floors.values_mut().for_each(Floor::sort);
    let by_key = history.by_key();
    let keys: BTreeMap<&str, Option<Key<'_>>> =
        by_key.iter().map(|(key, records)| (*key, Key::of(records, &floors))).collect();
    let (mut checked, mut undecided, mut violations) = (0, 0, Vec::new());
    for listing in &history.records {
        let Outcome::Listed { pages, .. } = &listing.outcome else { continue };
        for page in pages {
            match judge(listing, page, &keys, &floors) {
                None => undecided += 1,
                Some(Ok(())) => checked += 1,
                Some(Err(what)) => {
                    violations.push(format!("list {:?} {}..{} ns: {what}", listing.key, page.start, page.end));
                }
            }
        }
    }
    CheckResult::of(checked, Vec::new(), violations).beside(undecided)
}

/// The log index in the record's response.
fn place(record: &Record) -> Option<Seq> {
    record.seq.filter(|_| matches!(record.outcome, Outcome::Done | Outcome::Saw(_)))
}

/// Bounds on a group's log index over time.
#[derive(Default)]
struct Floor {
    /// End times of operations, each with the highest index known by then.
    ended: Vec<(u64, u64)>,
    /// Start times of changes, each with the lowest index of any change that starts then or later.
    begun: Vec<(u64, u64)>,
}

impl Floor {
    fn sort(&mut self) {
        self.ended.sort_unstable();
        let mut highest = 0;
        for (_, place) in &mut self.ended {
            highest = highest.max(*place);
            *place = highest;
        }
        self.begun.sort_unstable();
        let mut lowest = u64::MAX;
        for (_, place) in self.begun.iter_mut().rev() {
            lowest = lowest.min(*place);
            *place = lowest;
        }
    }

    /// The highest index that any client received before `start`.
    fn before(&self, start: u64) -> u64 {
        let count = self.ended.partition_point(|(end, _)| *end < start);
        count.checked_sub(1).map_or(0, |at| self.ended[at].1)
    }

    /// The lowest index of a change that began after `end`. The page must show an earlier state.
    fn after(&self, end: u64) -> u64 {
        let at = self.begun.partition_point(|(start, _)| *start <= end);
        self.begun.get(at).map_or(u64::MAX, |(_, place)| *place)
    }
}

/// A key whose shard is known, with its value from each index on.
struct Key<'a> {
    group: GroupId,
    changes: BTreeMap<u64, Option<&'a str>>,
    unplaced: Vec<Unplaced<'a>>,
}

/// A change whose log index is unknown.
struct Unplaced<'a> {
    start: u64,
    /// If it was applied, its index is above this one.
    behind: u64,
    /// Its index is below this one.
    before: u64,
    left: KeyState<'a>,
}

/// The key's state after a change.
#[derive(Clone, Copy)]
enum KeyState<'a> {
    Nothing,
    Value(&'a str),
    /// A value whose ETag is unknown.
    SomeValue,
}

impl<'a> KeyState<'a> {
    fn by(record: &'a Record) -> Self {
        match record.as_write() {
            None => Self::Nothing,
            Some(write) => write.etag.as_deref().map_or(Self::SomeValue, Self::Value),
        }
    }

    fn may_be(self, wanted: Option<&str>) -> bool {
        match (self, wanted) {
            (Self::Nothing, None) | (Self::SomeValue, Some(_)) => true,
            (Self::Value(etag), Some(wanted)) => etag == wanted,
            (Self::Nothing, Some(_)) | (Self::Value(_) | Self::SomeValue, None) => false,
        }
    }
}

impl<'a> Key<'a> {
    fn of(records: &[&'a Record], floors: &BTreeMap<GroupId, Floor>) -> Option<Self> {
        let group = records.iter().find_map(|record| place(record))?.group;
        let floor = floors.get(&group)?;
        let mut key = Self { group, changes: BTreeMap::new(), unplaced: Vec::new() };
        for record in records.iter().filter(|record| record.may_have_applied()) {
            let (start, left) = (record.start, KeyState::by(record));
            let Some(seq) = place(record) else {
                let (behind, before) = (floor.before(start), floor.after(record.end));
                key.unplaced.push(Unplaced { start, behind, before, left });
                continue;
            };
            let holds = match left {
                KeyState::Nothing => None,
                KeyState::Value(etag) => Some(etag),
                KeyState::SomeValue => return None,
            };
            if seq.group != group {
                return None;
            }
            key.changes.insert(seq.index, holds);
        }
        Some(key)
    }

    /// The half-open ranges of indexes at which the key may have had the value that was returned by `end`.
    fn places_of(&self, wanted: Option<&str>, end: u64) -> Vec<(u64, u64)> {
        let mut places = Vec::new();
        let (mut from, mut holds) = (0, None);
        for (at, next) in self.changes.iter().map(|(at, next)| (*at, *next)).chain([(u64::MAX, None)]) {
            if holds == wanted && from < at {
                places.push((from, at));
            }
            (from, holds) = (at, next);
        }
        for change in self.unplaced.iter().filter(|change| change.start <= end && change.left.may_be(wanted)) {
            let later = self.changes.range(change.before..).next().map_or(u64::MAX, |(at, _)| *at);
            places.push((change.behind + 1, later));
        }
        places
    }
}

/// Returns `None` if the page spans several shards or nothing is known about it.
fn judge(
    listing: &Record,
    page: &Page,
    keys: &BTreeMap<&str, Option<Key<'_>>>,
    floors: &BTreeMap<GroupId, Floor>,
) -> Option<Result<(), String>> {
    let inside = |key: &str| {
        page.after.as_deref().is_none_or(|after| key > after) && page.last.as_deref().is_none_or(|last| key <= last)
    };
    let prefix = listing.key.as_str();
    let under = keys.range(prefix..).take_while(|(key, _)| key.starts_with(prefix)).filter(|(key, _)| inside(key));
    let known: Vec<(&str, &Key<'_>)> = under.filter_map(|(key, known)| Some((*key, known.as_ref()?))).collect();
    let group = known.first()?.1.group;
    if known.len() < 2 || known.iter().any(|(_, key)| key.group != group) {
        return None;
    }
    let floor = floors.get(&group)?;
    let mut possible = vec![(floor.before(page.start), floor.after(page.end))];
    for (name, key) in known {
        let listed = page.entries.iter().find(|(listed, _)| listed == name).map(|(_, etag)| etag.as_str());
        let fits = both(&possible, &key.places_of(listed, page.end));
        if fits.is_empty() {
            return Some(Err(format!("{name} is shown as {listed:?}, which matches none of the indexes {possible:?}")));
        }
        possible = fits;
    }
    Some(Ok(()))
}

/// The intersection of two lists of ranges.
fn both(a: &[(u64, u64)], b: &[(u64, u64)]) -> Vec<(u64, u64)> {
    let pairs = a.iter().flat_map(|one| b.iter().map(move |other| (one.0.max(other.0), one.1.min(other.1))));
    pairs.filter(|(from, to)| from < to).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::example::*;

    /// Entries, start and end.
    type Paged<'a> = (&'a [(&'a str, u64)], u64, u64);

    fn paged(pages: &[Paged<'_>]) -> Record {
        let mut record = list("", &[], (pages[0].1, pages[pages.len() - 1].2));
        let mut after = None;
        let mut made = Vec::new();
        for (at, (entries, start, end)) in pages.iter().enumerate() {
            let entries: Vec<_> = entries.iter().map(|(key, write)| ((*key).to_owned(), format!("e{write}"))).collect();
            let last = (at + 1 < pages.len()).then(|| entries[entries.len() - 1].0.clone());
            made.push(Page { start: *start, end: *end, after: after.clone(), last: last.clone(), entries });
            after = last;
        }
        if let Outcome::Listed { pages, .. } = &mut record.outcome {
            *pages = made;
        }
        record
    }

    /// `a` is 1, and 3 from index 30 on. `b` is 2, and deleted from index 40 on.
    fn base() -> Vec<Record> {
        vec![
            seq(put("a", 1, (0, 1)), 1, 10),
            seq(put("b", 2, (2, 3)), 1, 20),
            seq(put("a", 3, (4, 20)), 1, 30),
            seq(delete("b", (4, 20)), 1, 40),
        ]
    }

    fn with(record: Record) -> CheckResult {
        check(&history(base().into_iter().chain([record])))
    }

    #[test]
    fn passes_what_the_shard_was_at_one_place() {
        for shown in [&[("a", 1), ("b", 2)][..], &[("a", 3), ("b", 2)], &[("a", 3)]] {
            assert_eq!(with(paged(&[(shown, 5, 15)])), passed(1), "{shown:?}");
        }
        assert_eq!(with(paged(&[(&[("a", 3)], 21, 22)])), passed(1));
        // With one key per page, each page has its own index and proves nothing alone.
        let apart = paged(&[(&[("a", 1)], 5, 6), (&[("b", 2)], 7, 8)]);
        assert_eq!(with(apart), CheckResult::Passed { checked: 0, undecided: 2 });
    }

    #[test]
    fn catches_what_it_never_was_and_what_it_was_before_or_after() {
        // `b` was deleted only after `a` had changed.
        assert!(matches!(with(paged(&[(&[("a", 1)], 5, 15)])), CheckResult::Violated(_)));
        // A stale state, and a future one.
        assert!(matches!(with(paged(&[(&[("a", 1), ("b", 2)], 21, 22)])), CheckResult::Violated(_)));
        assert!(matches!(with(paged(&[(&[("a", 3)], 3, 3)])), CheckResult::Violated(_)));
    }

    fn without_a_place(change: Record, page: Record) -> CheckResult {
        check(&history(base().into_iter().chain([change, page])))
    }

    #[test]
    fn a_change_without_a_place_may_stand_wherever_time_allows() {
        // `b` exists as long as `a` is 1.
        let gone = paged(&[(&[("a", 1)], 5, 15)]);
        assert!(matches!(with(gone.clone()), CheckResult::Violated(_)));
        for explains in [delete("b", (4, 5)), delete("b", (3, 30)), delete_unknown("b", 0), delete_unknown("b", 15)] {
            assert_eq!(without_a_place(explains.clone(), gone.clone()), passed(1), "{explains:?}");
        }
        let mut overwritten = paged(&[(&[("a", 1), ("b", 9)], 5, 15)]);
        assert!(matches!(with(overwritten.clone()), CheckResult::Violated(_)));
        for explains in [put("b", 9, (4, 5)), put_unknown("b", 9, 2)] {
            assert_eq!(without_a_place(explains.clone(), overwritten.clone()), passed(1), "{explains:?}");
        }
        // The ETag of a copy is known only from its response.
        let mut copied = put_unknown("b", 8, 2);
        if let Op::Write(write) = &mut copied.op {
            write.etag = None;
        }
        assert_eq!(without_a_place(copied.clone(), overwritten.clone()), passed(1));
        assert!(matches!(without_a_place(copied, gone.clone()), CheckResult::Violated(_)));
        // It writes another value, was overwritten earlier, comes later, or concerns another key.
        for other in [put_unknown("b", 9, 2), delete("b", (0, 1)), delete_unknown("b", 16), delete("a", (4, 5))] {
            let result = without_a_place(other.clone(), gone.clone());
            assert!(matches!(result, CheckResult::Violated(_)), "{result:?} {other:?}");
        }
        overwritten.key = "none/".into();
        assert_eq!(with(overwritten), CheckResult::Passed { checked: 0, undecided: 1 });
    }
}
