//! How policies refer to versions. One version can have several IDs: a migrated version keeps its source's ID beside
//! its local one, and MinIO accepts a UUID in several spellings.

use holdfast_wire::migration::{VERSIONS_MAX, ingested_seq, seq_of};
use uuid::Uuid;
use uuid::fmt::Simple;

use super::condition::{Condition, ConditionCheck, ConditionFacts, ValueTest};

/// Whether a condition on `s3:VersionId` holds for the version `id`. A value matches if it matches any ID of that
/// version. `None` for `Null`, which compares nothing.
///
/// A local ID contains only a hash of the source's, so a pattern cannot be tried on the other ID. `undecided` is the
/// result for that case, if the version may have been migrated.
pub fn holds_for_version(
    condition: &Condition,
    id: &str,
    undecided: Option<bool>,
    facts: &dyn ConditionFacts,
) -> Option<bool> {
    let ConditionCheck::Match { negated, tests, .. } = &condition.demand else { return None };
    let id = canonical(id);
    let exact = |test: &ValueTest| match test {
        ValueTest::Text { pattern, any_case: false } if pattern.is_fixed() => pattern.example(facts),
        _ => None,
    };
    let matches = |test: &ValueTest| match exact(test) {
        Some(value) => is_same_version(&canonical(&value), &id),
        None => test.holds(&id, facts),
    };
    let matched = tests.iter().any(matches);
    let is_decided = matched || tests.iter().all(|test| exact(test).is_some());
    Some(undecided.filter(|_| !is_decided).unwrap_or(matched != *negated))
}

/// A migration finds a version by the hash of its source's ID, so IDs with the same hash name the same version.
fn is_same_version(one: &str, other: &str) -> bool {
    hashes(one).any(|hash| hashes(other).any(|found| found == hash))
}

/// The hash of an ID as a source's ID, and the hash that it contains if it is a local one.
fn hashes(id: &str) -> impl Iterator<Item = u64> {
    let places = u64::from(VERSIONS_MAX) + 1;
    // The place among the key's versions is in the upper bits. The lookup in a remote bucket ignores it.
    [Some(seq_of(0, id)), ingested_seq(id)].into_iter().flatten().map(move |seq| seq.index << places.ilog2())
}

/// The usual spelling of a UUID, or any other ID as it is.
fn canonical(id: &str) -> String {
    // A UUID may be written as `{UUID}` or `urn:uuid:UUID`, in either case, and without its hyphens.
    let bare = match id.trim().as_bytes() {
        [_, inner @ .., _] if inner.len() == 36 => inner,
        whole if whole.len() == 45 => &whole[9..],
        whole => whole,
    };
    let digits: String =
        bare.iter().filter(|byte| **byte != b'-').map(|byte| char::from(byte.to_ascii_lowercase())).collect();
    let uuid = Uuid::try_parse(&digits).ok().filter(|_| digits.len() == Simple::LENGTH);
    uuid.map_or_else(|| id.to_owned(), |uuid| uuid.to_string())
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::VersionId;

    use super::*;
    use crate::policy::condition::{NoFacts, Operator};

    const SOURCE: &str = "0b1f6c2e-7a44-4d0e-9c35-5e8f1a2b3c4d";
    const OTHER: &str = "9d8c7b6a-5f4e-4d3c-8b2a-190807060504";

    fn local(place: u32, source: &str) -> String {
        VersionId::Of(seq_of(place, source)).to_string()
    }

    fn holds(operator: &str, value: &str, id: &str, undecided: Option<bool>) -> bool {
        let demand = Operator::parse(operator).unwrap().demand(&[value.to_owned()], true).unwrap();
        let condition = Condition { operator: operator.to_owned(), key: String::new(), written: String::new(), demand };
        holds_for_version(&condition, id, undecided, &NoFacts).unwrap()
    }

    #[test]
    fn a_value_names_a_version_under_each_of_its_ids_and_no_other_version() {
        let spellings =
            [SOURCE.to_uppercase(), SOURCE.replace('-', ""), format!("{{{SOURCE}}}"), format!("urn:uuid:{SOURCE}")];
        let ids = [SOURCE.to_owned(), local(1, SOURCE), local(7, SOURCE)];
        for (value, undecided) in ids.iter().flat_map(|value| [(value, Some(false)), (value, Some(true))]) {
            for id in ids.iter().chain(&spellings) {
                assert!(holds("StringEquals", value, id, undecided), "{value} {id}");
                assert!(!holds("StringNotEquals", value, id, undecided), "{value} {id}");
            }
            for id in [OTHER, &local(1, OTHER), "null"] {
                assert!(!holds("StringEquals", value, id, undecided), "{value} {id}");
                assert!(holds("ForAnyValue:StringNotLike", value, id, undecided), "{value} {id}");
            }
        }
    }

    #[test]
    fn a_pattern_that_may_match_the_other_id_is_undecided() {
        let id = local(0, SOURCE);
        for (operator, value) in
            [("StringLike", "0b1f*"), ("StringNotLike", "0b1f*"), ("StringEqualsIgnoreCase", SOURCE)]
        {
            assert_eq!([true, false].map(|denies| holds(operator, value, &id, Some(denies))), [true, false]);
        }
        assert!(holds("StringLike", "*", &id, Some(false)));
        assert!(holds("StringNotLike", "0b1f*", OTHER, None));
    }
}
