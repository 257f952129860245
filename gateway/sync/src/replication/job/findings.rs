//! What a pass looks at, and what it concludes from a page. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::feed::PAGE_MAX;
use holdfast_wire::id::{BucketId, ObjectKey, Seq, VersionId};
use holdfast_wire::replication::{Difference, KeyDifferences, ListedRecord, RecordPage, ReplicationPass};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::replication::compare::{Compared, position};

const MILLION: u64 = 1_000_000;

/// About how many objects are read for one page, all of which are read again if the page is repeated.
const READS_PER_PAGE: u64 = 100;

/// The predicate for an object that its rule leaves out.
pub(super) const SKIPPED: &str =
    "is not replicated: it uses SSE-KMS, and its rule does not enable SseKmsEncryptedObjects";

/// Something that is wrong with one version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PassFinding {
    pub key: ObjectKey,
    /// What to send; `None` if this side cannot repair it.
    pub difference: Option<Difference>,
    /// A description for the operator.
    pub what: String,
}

impl PassFinding {
    /// `predicate` completes a sentence about the version.
    pub fn new(record: &ListedRecord, predicate: &str) -> Self {
        let (version, modified_ms) = (record.summary.version(), record.summary.modified_ms);
        let what = match (record.summary.marker, version) {
            (true, _) => format!("delete marker {version} {predicate}"),
            (false, VersionId::Null) => format!("the object {predicate}"),
            (false, VersionId::Of(_)) => format!("version {version} {predicate}"),
        };
        Self { key: record.key.clone(), difference: Some(Difference { version, modified_ms, damaged: false }), what }
    }

    /// Like [`new`](Self::new), for a version whose data must be replaced.
    pub fn damaged(record: &ListedRecord, predicate: &str) -> Self {
        let finding = Self::new(record, predicate);
        Self { difference: finding.difference.map(|difference| Difference { damaged: true, ..difference }), ..finding }
    }

    /// Compares our record with the standby's.
    pub fn of_pair(pair: &(Option<ListedRecord>, Option<ListedRecord>)) -> Option<Self> {
        match pair {
            (Some(ours), None) => Some(Self::new(ours, "is missing at the standby")),
            (None, Some(theirs)) => Some(Self::new(theirs, "exists only at the standby")),
            (Some(ours), Some(theirs)) if ours.digest != theirs.digest => {
                Some(Self::new(ours, "has different metadata, tags, locks or noncurrent time at the standby"))
            }
            (Some(_), Some(_)) | (None, None) => None,
        }
    }
}

/// The result of comparing one page.
#[derive(Debug)]
pub(super) struct PassPage {
    /// The position after which the next page starts; `None` if this one is empty.
    pub after: Option<(String, Seq)>,
    /// Whether it is the last page.
    pub done: bool,
    pub versions: u64,
    pub bytes_read: u64,
    pub findings: Vec<PassFinding>,
}

impl PassPage {
    /// Moves the pass beyond this page. A key counts as one difference, however many of its versions differ.
    pub fn add_to(self, mut pass: ReplicationPass) -> ReplicationPass {
        let mut keys = BTreeSet::new();
        for finding in self.findings.iter().filter(|finding| keys.insert(finding.key.clone())) {
            match pass.cause.is_repair() {
                // These are expected, and their names would only enlarge every save.
                true => pass.differences.count += 1,
                false => pass.differences.add(finding.key.as_str(), &finding.what),
            }
        }
        let skipped = self.findings.iter().filter(|finding| finding.what.ends_with(SKIPPED)).count();
        if skipped > 0 {
            pass.add_skipped(skipped as u64);
        }
        pass.versions += self.versions;
        pass.bytes_read += self.bytes_read;
        ReplicationPass { after: self.after.or(pass.after), walked: self.done, ..pass }
    }
}

/// The number of versions to list for one page, at most `max`.
pub(super) fn page_limit(pass: &ReplicationPass, max: u32) -> u32 {
    (READS_PER_PAGE * MILLION / u64::from(pass.bytes_ppm).clamp(1, MILLION)).min(max.into()) as u32
}

/// Whether the pass reads the version's data. Each pass makes its own choice, and the same one when it is resumed.
pub(super) fn is_sampled(pass: &ReplicationPass, record: &ListedRecord) -> bool {
    let hash = xxh3_64_with_seed(record.key.as_str().as_bytes(), pass.began_ms ^ record.summary.seq.index);
    !record.summary.marker && hash % MILLION < u64::from(pass.bytes_ppm)
}

/// Takes the current objects from a listing that starts with a key's newest version. The page ends after all versions
/// of its last key, so the same holds for the next listing.
pub(super) fn current_objects(listed: RecordPage) -> (Vec<ListedRecord>, PassPage) {
    let RecordPage { mut records, more } = listed;
    let after = records.last().map(|last| (last.key.as_str().to_owned(), Seq::default()));
    records.dedup_by(|older, newest| older.key == newest.key);
    records.retain(|record| !record.summary.marker);
    (records, PassPage { after, done: !more, versions: 0, bytes_read: 0, findings: Vec::new() })
}

/// Cuts a second look at a page down to the range that both looks cover. Returns that with the differences for which
/// neither side has changed in between.
pub(super) fn confirm(first: &Compared, mut second: Compared) -> (Compared, Vec<PassFinding>) {
    let at = |pair: &(Option<ListedRecord>, Option<ListedRecord>)| pair.0.as_ref().or(pair.1.as_ref()).map(position);
    let end = |look: &Compared| look.after.clone().map(|(key, seq)| (key, Reverse(seq)));
    if !first.done && (second.done || end(&second) > end(first)) {
        let last = first.pairs.last().and_then(at);
        second.pairs.retain(|pair| at(pair) <= last);
        (second.after, second.done) = (first.after.clone(), false);
    }
    let before: BTreeMap<_, _> = first.pairs.iter().map(|pair| (at(pair), pair)).collect();
    let unchanged = second.pairs.iter().filter(|pair| before.get(&at(pair)) == Some(pair));
    let findings = unchanged.filter_map(PassFinding::of_pair).collect();
    (second, findings)
}

/// Groups the differences into writes. A `null` version that each side has from another write appears once, with the
/// earlier time, because the lag must not be understated.
pub(super) fn by_key(bucket: BucketId, findings: &[PassFinding]) -> Vec<KeyDifferences> {
    let mut keys = BTreeMap::<&ObjectKey, BTreeMap<VersionId, Difference>>::new();
    for finding in findings {
        let Some(difference) = finding.difference else { continue };
        let known = keys.entry(&finding.key).or_default().entry(difference.version).or_insert(difference);
        known.modified_ms = known.modified_ms.min(difference.modified_ms);
        known.damaged |= difference.damaged;
    }
    let mut writes = Vec::new();
    for (key, versions) in keys {
        let versions: Vec<_> = versions.into_values().collect();
        for some in versions.chunks(PAGE_MAX as usize) {
            writes.push(KeyDifferences { bucket, key: key.clone(), differences: some.to_vec() });
        }
    }
    writes
}

#[cfg(test)]
mod tests {
    use holdfast_wire::replication::PassCause;

    use super::*;
    use crate::replication::compare::merge;
    use crate::replication::compare::tests::{null, record};

    fn look(ours: &[ListedRecord], theirs: &[ListedRecord], more: bool) -> Compared {
        merge(RecordPage { records: ours.to_vec(), more }, RecordPage { records: theirs.to_vec(), more: false })
    }

    fn keys(findings: &[PassFinding]) -> Vec<&str> {
        findings.iter().map(|finding| finding.key.as_str()).collect()
    }

    fn retagged(key: &str, digest: u64) -> ListedRecord {
        ListedRecord { digest, ..record(key, 1) }
    }

    fn marker(key: &str, index: u64) -> ListedRecord {
        let mut marker = record(key, index);
        marker.summary.marker = true;
        marker
    }

    #[test]
    fn only_differences_that_are_unchanged_on_both_sides_are_confirmed() {
        let [arrives, equal, excess, lost, new] = ["arrives", "equal", "excess", "lost", "new"].map(|k| record(k, 1));
        let first = look(
            &[arrives.clone(), equal.clone(), lost.clone(), retagged("stale", 2), retagged("tagged", 2)],
            &[equal.clone(), excess.clone(), retagged("stale", 1), retagged("tagged", 1)],
            false,
        );
        let second = look(
            &[arrives.clone(), equal.clone(), lost, new, retagged("stale", 2), retagged("tagged", 3)],
            &[arrives, equal, excess, retagged("stale", 1), retagged("tagged", 2)],
            false,
        );
        let (compared, findings) = confirm(&first, second);
        assert_eq!((keys(&findings), compared.done), (vec!["excess", "lost", "stale"], true));
    }

    #[test]
    fn a_page_ends_where_the_shorter_look_ends() {
        let all = [record("a", 2), record("a", 1), record("b", 1)];
        let (short, after) = (|| look(&all[..1], &[], true), Some(("a".to_owned(), all[0].summary.seq)));
        for more in [true, false] {
            for (compared, findings) in
                [confirm(&short(), look(&all, &[], more)), confirm(&look(&all, &[], more), short())]
            {
                assert_eq!((&compared.after, compared.done, compared.pairs.len()), (&after, false, 1));
                assert_eq!(keys(&findings), ["a"]);
            }
        }
    }

    #[test]
    fn differences_are_grouped_into_bounded_writes() {
        let many: Vec<_> = (0..=u64::from(PAGE_MAX)).rev().map(|index| record("many", index)).collect();
        let compared = look(&[many, vec![null("null", 9)]].concat(), &[null("null", 4)], false);
        let mut findings: Vec<_> = compared.pairs.iter().filter_map(PassFinding::of_pair).collect();
        findings.push(PassFinding { difference: None, ..PassFinding::new(&record("unreadable", 1), "") });
        let writes = by_key("1".parse().unwrap(), &findings);
        let sizes: Vec<_> = writes.iter().map(|write| (write.key.as_str(), write.differences.len())).collect();
        assert_eq!(sizes, [("many", PAGE_MAX as usize), ("many", 1), ("null", 1)]);
        assert_eq!(writes[2].differences, [Difference { version: VersionId::Null, modified_ms: 4, damaged: false }]);

        let page = PassPage { after: None, done: true, versions: 0, bytes_read: 0, findings };
        let pass = page.add_to(ReplicationPass::new(PassCause::Verify, 0, 0, 0));
        assert_eq!((pass.differences.count, pass.differences.named.len(), pass.walked), (3, 3, true));
    }

    #[test]
    fn a_store_is_compared_only_with_current_objects() {
        let records = vec![record("a", 3), marker("a", 2), marker("b", 5), record("b", 4), record("c", 7)];
        let (objects, page) = current_objects(RecordPage { records, more: true });
        assert_eq!(objects, [record("a", 3), record("c", 7)]);
        assert_eq!((page.after, page.done), (Some(("c".to_owned(), Seq::default())), false));
    }

    #[test]
    fn each_pass_samples_its_own_share_of_objects() {
        let sample = |began_ms, bytes_ppm| {
            let pass = ReplicationPass::new(PassCause::Verify, 0, began_ms, bytes_ppm);
            assert!(!is_sampled(&pass, &marker("marker", 1)));
            (0..2000).filter(|index| is_sampled(&pass, &record(&format!("key-{index}"), *index))).collect::<Vec<_>>()
        };
        assert_eq!((sample(1, 0).len(), sample(1, 1_000_000).len()), (0, 2000));
        assert!((130..270).contains(&sample(1, 100_000).len()));
        assert_ne!(sample(1, 100_000), sample(2, 100_000));
    }
}
