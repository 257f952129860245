//! The *order by index* check: log order respects real time. `x-holdfast-seq` is the log index (the "place") of a write
//! or delete, or the applied index of the replica that served a read. This allows checking in O(n log n) that:
//!
//! - each index belongs to one write, and a key lives in one group, or later in one that was split off it;
//! - a write has a higher index than all operations of its group that ended before it started, and a read no lower one;
//! - a read returns the newest change of its key up to its index, which is a value or a 404. A delete with an unknown
//!   index explains a 404 if its timing allows an index between the newest write's and the read's.

use std::collections::{BTreeMap, HashMap};

use holdfast_wire::id::{GroupId, Seq};

use crate::check::CheckResult;
use crate::history::{History, Op, Outcome, Record};

/// The result is undecided if no record has a log index.
pub fn check(history: &History) -> CheckResult {
    let placed: Vec<(&Record, Seq)> = history
        .records
        .iter()
        .filter(|record| matches!(record.outcome, Outcome::Done | Outcome::Saw(_)))
        .filter_map(|record| record.seq.map(|seq| (record, seq)))
        .collect();
    let mut violations = Vec::new();
    uniqueness(&placed, &mut violations);
    let mut groups: HashMap<GroupId, Vec<(&Record, u64)>> = HashMap::new();
    for (record, seq) in &placed {
        groups.entry(seq.group).or_default().push((record, seq.index));
    }
    for (group, records) in groups {
        real_time(group, records, &mut violations);
    }
    let mut undecided = 0;
    for (key, records) in history.by_key() {
        undecided += values(key, &records, &mut violations);
    }
    let doubts = if placed.is_empty() { vec!["no response has x-holdfast-seq".to_owned()] } else { Vec::new() };
    CheckResult::of(placed.len() as u64, doubts, violations).beside(undecided)
}

fn uniqueness(placed: &[(&Record, Seq)], violations: &mut Vec<String>) {
    let mut owner: HashMap<Seq, &Record> = HashMap::new();
    let mut homes: HashMap<&str, Vec<(u64, GroupId)>> = HashMap::new();
    for (record, seq) in placed {
        homes.entry(&record.key).or_default().push((seq.index, seq.group));
        if matches!(record.op, Op::Write(_))
            && let Some(other) = owner.insert(*seq, record)
        {
            violations.push(format!("{seq} is {:?} of {} and {:?} of {}", other.op, other.key, record.op, record.key));
        }
    }
    for (key, mut places) in homes {
        places.sort_unstable();
        // After a split, the child shard continues with higher indexes.
        let moved = |pair: &&[(u64, GroupId)]| pair[0].1 != pair[1].1;
        let torn = |pair: &&[(u64, GroupId)]| pair[1].1 < pair[0].1 || pair[0].0 == pair[1].0;
        if let Some([(at, from), (_, to)]) = places.windows(2).filter(moved).find(torn) {
            violations.push(format!("{key} is in groups {from} and {to} at index {at}"));
        }
    }
}

/// Sweeps over starts and ends in time order, tracking the highest index observed so far.
fn real_time(group: GroupId, mut records: Vec<(&Record, u64)>, violations: &mut Vec<String>) {
    let mut by_end = records.clone();
    by_end.sort_by_key(|(record, _)| record.end);
    records.sort_by_key(|(record, _)| record.start);
    let mut ended = by_end.into_iter().peekable();
    let mut highest: Option<(u64, &Record)> = None;
    for (record, index) in records {
        while let Some((earlier, known)) = ended.next_if(|(earlier, _)| earlier.end < record.start) {
            if highest.is_none_or(|(highest, _)| highest < known) {
                highest = Some((known, earlier));
            }
        }
        let Some((highest, earlier)) = highest else { continue };
        let late = match record.op {
            Op::Read => index < highest,
            _ => index <= highest,
        };
        if late {
            violations.push(format!(
                "group {group}: {} {:?} of client {} started at {} ns and has index {index}, but {highest} was known \
                 at {} ns ({} {:?})",
                record.key, record.op, record.client, record.start, earlier.end, earlier.key, earlier.op
            ));
        }
    }
}

/// Compares reads with the key's changes whose indexes are known. Returns the number of reads that remain undecided.
fn values(key: &str, records: &[&Record], violations: &mut Vec<String>) -> u64 {
    let changes: BTreeMap<u64, &Record> = records
        .iter()
        .filter(|record| !matches!(record.op, Op::Read) && record.acknowledged())
        .filter_map(|record| record.seq.map(|seq| (seq.index, *record)))
        .collect();
    let place: HashMap<u64, u64> =
        changes.iter().filter_map(|(index, record)| record.as_write().map(|write| (write.write, *index))).collect();
    let unplaced: Vec<&Record> = records
        .iter()
        .filter(|record| matches!(record.op, Op::Delete) && record.may_have_applied())
        .filter(|record| !(record.acknowledged() && record.seq.is_some()))
        .copied()
        .collect();
    let mut undecided = 0;
    for record in records {
        let (Outcome::Saw(seen), Some(seq)) = (&record.outcome, record.seq) else { continue };
        let Some(seen) = seen else {
            let newest = changes.range(..=seq.index).next_back();
            let Some((at, change)) = newest.filter(|(_, change)| matches!(change.op, Op::Write(_))) else { continue };
            if unplaced.iter().any(|delete| may_stand_between(change, delete, record)) {
                undecided += 1;
            } else {
                violations.push(format!(
                    "{key}: a read at index {} of client {} ({}..{} ns) found nothing, but {:?} has index {at}",
                    seq.index, record.client, record.start, record.end, change.op
                ));
            }
            continue;
        };
        // A write with an unknown outcome also has an unknown index.
        let Some(&written) = place.get(&seen.write) else {
            undecided += 1;
            continue;
        };
        if written > seq.index {
            violations
                .push(format!("{key}: a read at index {} saw write {} of index {written}", seq.index, seen.write));
        } else if let Some((between, change)) = changes.range(..=seq.index).next_back().filter(|(at, _)| **at > written)
        {
            violations.push(format!(
                "{key}: a read at index {} of client {} ({}..{} ns) saw write {} of index {written}, but {:?} has \
                 index {between}",
                seq.index, record.client, record.start, record.end, seen.write, change.op
            ));
        }
    }
    undecided
}

/// Whether a delete may have an index above the write's and at most the read's. It cannot if it ended before the write
/// began, or began after the read ended. A delete with unknown outcome never ends.
fn may_stand_between(write: &Record, delete: &Record, read: &Record) -> bool {
    delete.end >= write.start && delete.start <= read.end
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::example::*;

    #[test]
    fn passes_a_key_whose_shard_was_split() {
        let good = history([
            seq(put("k", 1, (0, 1)), 1, 10),
            seq(get("k", 1, (2, 3)), 5, 11),
            seq(put("k", 2, (4, 5)), 5, 12),
        ]);
        assert_eq!(check(&good), CheckResult::Passed { checked: 3, undecided: 0 });
    }

    #[test]
    fn passes_rising_places_and_overlaps() {
        let good = history([
            seq(put("k", 1, (0, 1)), 1, 10),
            seq(put("k", 2, (2, 8)), 1, 12),
            seq(get("k", 1, (3, 4)), 1, 11),
            seq(get("k", 2, (9, 10)), 1, 15),
            seq(put("j", 4, (11, 12)), 1, 16),
            seq(get("k", 2, (13, 14)), 1, 16),
            seq(put("other", 3, (2, 3)), 2, 4),
            seq(none("other", (2, 3)), 2, 3),
            seq(delete("k", (15, 16)), 1, 17),
            seq(none("k", (17, 18)), 1, 17),
        ]);
        assert_eq!(check(&good), passed(10));
    }

    #[test]
    fn catches_stale_reads_reordered_writes_and_one_place_for_two_writes() {
        for bad in [
            // A replica that is behind.
            vec![seq(put("k", 1, (0, 1)), 1, 10), seq(put("k", 2, (2, 3)), 1, 12), seq(get("k", 1, (4, 5)), 1, 11)],
            vec![seq(put("k", 1, (0, 1)), 1, 10), seq(put("j", 2, (2, 3)), 1, 12), seq(get("k", 1, (4, 5)), 1, 11)],
            // A replica that reports a wrong applied index.
            vec![seq(put("k", 1, (0, 1)), 1, 10), seq(put("k", 2, (2, 3)), 1, 12), seq(get("k", 1, (4, 5)), 1, 12)],
            vec![seq(put("k", 1, (0, 1)), 1, 10), seq(delete("k", (2, 3)), 1, 11), seq(get("k", 1, (4, 5)), 1, 11)],
            vec![seq(put("k", 1, (0, 1)), 1, 10), seq(get("k", 1, (0, 5)), 1, 9)],
            vec![seq(put("k", 1, (0, 1)), 1, 10), seq(none("k", (0, 5)), 1, 10)],
            vec![seq(put("k", 1, (0, 1)), 1, 10), seq(none("k", (2, 5)), 1, 9)],
            // Writes.
            vec![seq(put("k", 1, (0, 1)), 1, 10), seq(put("k", 2, (2, 3)), 1, 9)],
            vec![seq(put("k", 1, (0, 1)), 1, 10), seq(put("j", 2, (0, 3)), 1, 10)],
            // Indexes go backwards between clients.
            vec![
                seq(put("k", 1, (0, 1)), 1, 10),
                seq(put("k", 2, (0, 20)), 1, 12),
                seq(get("k", 2, (4, 5)), 1, 12),
                seq(get("k", 1, (6, 7)), 1, 10),
            ],
            vec![seq(put("k", 1, (0, 1)), 1, 10), seq(get("k", 1, (2, 3)), 2, 10)],
            vec![seq(put("k", 1, (0, 1)), 2, 10), seq(get("k", 1, (2, 3)), 1, 12)],
        ] {
            let result = check(&history(bad.clone()));
            assert!(matches!(result, CheckResult::Violated(_)), "{result:?} {bad:?}");
        }
    }

    /// Write 1 has index 10 and runs from 10 to 11 ns. A read at index 12, from 20 to 21 ns, finds nothing.
    fn missing(delete: Record) -> CheckResult {
        check(&history([seq(put("k", 1, (10, 11)), 1, 10), delete, seq(none("k", (20, 21)), 1, 12)]))
    }

    #[test]
    fn a_delete_without_a_place_explains_a_404_where_time_allows_it() {
        for explains in [
            delete("k", (12, 13)),
            // They overlap, so the delete may be the later one.
            delete("k", (9, 10)),
            delete("k", (11, 30)),
            delete("k", (21, 22)),
            // It may have been applied at any later time.
            delete_unknown("k", 0),
            delete_unknown("k", 15),
        ] {
            let result = missing(explains.clone());
            assert_eq!(result, CheckResult::Passed { checked: 2, undecided: 1 }, "{explains:?}");
        }
        for other in [delete("k", (0, 9)), delete("k", (22, 23)), delete_unknown("k", 22), delete("j", (12, 13))] {
            let result = missing(other.clone());
            assert!(matches!(result, CheckResult::Violated(_)), "{result:?} {other:?}");
        }
    }

    #[test]
    fn does_not_pass_a_history_without_places() {
        assert!(matches!(check(&history([put("k", 1, (0, 1))])), CheckResult::Undecided(_)));
    }
}
