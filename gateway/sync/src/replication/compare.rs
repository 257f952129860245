//! Merges the record listings of two sites, one page of each at a time. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use holdfast_wire::id::{ObjectKey, Seq};
use holdfast_wire::replication::{ListedRecord, RecordPage};

/// The range of positions that two pages both cover.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Compared {
    /// Our record and theirs at each position, in listing order, whether or not they are equal. A `null` version with
    /// different sequence numbers is two writes, so each is paired with nothing.
    pub pairs: Vec<(Option<ListedRecord>, Option<ListedRecord>)>,
    /// The position of the last pair, after which both listings continue; `None` if there is no pair.
    pub after: Option<(String, Seq)>,
    /// Whether both listings have ended. A page that is empty but promises more yields neither this nor a pair.
    pub done: bool,
}

/// Pairs the records of two pages that were listed after the same position. Records beyond the end of a page that has
/// more are left for the next call, because their counterparts may be yet to come.
pub(super) fn merge(ours: RecordPage, theirs: RecordPage) -> Compared {
    let ends = [&ours, &theirs].into_iter().filter(|page| page.more).map(|page| page.records.last().map(position));
    let end = match ends.min() {
        Some(None) => return Compared::default(),
        end => end.flatten(),
    };
    let mut pairs = BTreeMap::<_, (Option<ListedRecord>, Option<ListedRecord>)>::new();
    for record in ours.records {
        let pair = pairs.entry(position(&record)).or_default();
        pair.0 = Some(record);
    }
    for record in theirs.records {
        let pair = pairs.entry(position(&record)).or_default();
        pair.1 = Some(record);
    }
    pairs.retain(|position, _| end.as_ref().is_none_or(|end| position <= end));
    let after = pairs.keys().next_back().map(|(key, Reverse(seq))| (key.as_str().to_owned(), *seq));
    Compared { pairs: pairs.into_values().collect(), after, done: end.is_none() }
}

/// Sorts in listing order.
pub(super) fn position(record: &ListedRecord) -> (ObjectKey, Reverse<Seq>) {
    (record.key.clone(), Reverse(record.summary.seq))
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeSet;

    use holdfast_wire::id::GroupId;
    use holdfast_wire::lock::ObjectLock;
    use holdfast_wire::object::Summary;
    use proptest::prelude::{any, proptest};

    use super::*;

    /// A version of 10 bytes that was written at this log index, and at as many milliseconds.
    pub fn record(key: &str, index: u64) -> ListedRecord {
        let summary = Summary {
            seq: Seq { group: GroupId(1), index },
            versioned: true,
            marker: false,
            size: 10,
            modified_ms: index,
            etag: String::new(),
            checksum: None,
            storage_class: None,
            owner: String::new(),
        };
        let key = ObjectKey::try_from(key.to_owned()).unwrap();
        ListedRecord { key, summary, lock: ObjectLock::default(), digest: index }
    }

    pub fn null(key: &str, index: u64) -> ListedRecord {
        let mut record = record(key, index);
        record.summary.versioned = false;
        record
    }

    fn page(records: &[ListedRecord], more: bool) -> RecordPage {
        RecordPage { records: records.to_vec(), more }
    }

    fn list(all: &[ListedRecord], after: Option<&(String, Seq)>, limit: usize) -> RecordPage {
        let start = all.partition_point(|record| {
            after.is_some_and(|(key, seq)| {
                (record.key.as_str(), Reverse(record.summary.seq)) <= (key.as_str(), Reverse(*seq))
            })
        });
        page(&all[start..all.len().min(start + limit)], start + limit < all.len())
    }

    #[test]
    fn a_record_beyond_the_end_of_the_other_page_is_not_reported_as_missing() {
        let (a9, a5, b) = (record("a", 9), record("a", 5), record("b", 7));
        let compared = merge(page(&[a9.clone(), a5, b], false), page(std::slice::from_ref(&a9), true));
        assert_eq!((compared.after, compared.done), (Some(("a".to_owned(), a9.summary.seq)), false));
        assert_eq!(compared.pairs, [(Some(a9.clone()), Some(a9))]);
    }

    #[test]
    fn null_versions_of_different_writes_are_not_paired() {
        let (ours, theirs) = (null("a", 3), null("a", 8));
        let compared = merge(page(std::slice::from_ref(&ours), false), page(std::slice::from_ref(&theirs), false));
        assert_eq!((compared.pairs, compared.done), (vec![(None, Some(theirs)), (Some(ours), None)], true));
    }

    #[test]
    fn an_empty_page_is_evidence_only_if_it_is_the_last() {
        let ours = [record("a", 1)];
        assert_eq!(merge(page(&ours, true), page(&[], true)), Compared::default());
        assert_eq!(merge(page(&[], true), page(&ours, false)), Compared::default());
        assert_eq!(merge(page(&ours, false), page(&[], false)).pairs, [(Some(ours[0].clone()), None)]);
        assert_eq!(merge(page(&[], false), page(&[], false)), Compared { done: true, ..Compared::default() });
    }

    proptest! {
        #[test]
        fn a_walk_pairs_every_position_once_wherever_the_pages_end(
            sides in any::<[(bool, bool); 16]>(),
            limits in (1..6_usize, 1..6_usize),
        ) {
            let keys = ["a", "a/b", "ab", "b"];
            let all = keys.iter().flat_map(|key| (1..=4).rev().map(move |index| record(key, index)));
            let expected: Vec<_> = all
                .zip(sides)
                .filter(|(_, (here, there))| *here || *there)
                .map(|(record, (here, there))| (here.then(|| record.clone()), there.then_some(record)))
                .collect();
            let ours: Vec<_> = expected.iter().filter_map(|pair| pair.0.clone()).collect();
            let theirs: Vec<_> = expected.iter().filter_map(|pair| pair.1.clone()).collect();
            let (mut pairs, mut after, mut seen) = (Vec::new(), None, BTreeSet::new());
            loop {
                assert!(seen.insert(after.clone()), "the walk does not advance");
                let compared = merge(list(&ours, after.as_ref(), limits.0), list(&theirs, after.as_ref(), limits.1));
                pairs.extend(compared.pairs);
                if compared.done {
                    break;
                }
                after = compared.after;
            }
            assert_eq!(pairs, expected);
        }
    }
}
