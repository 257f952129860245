//! Chooses the split point of a shard, so that the halves are about equal and directories stay whole where possible.

use std::collections::BTreeMap;

use holdfast_wire::placement::HashRange;
use holdfast_wire::split::SplitPoint;
use xxhash_rust::xxh3::xxh3_64;

use super::owner::{Placements, RowOwner};
use crate::index::key::{self, Table};
use crate::index::{IndexError, IndexReader};

/// The number of rows that are sampled.
const SAMPLE: usize = 8192;
/// The bits of a hash that distinguish the keys of one directory; see
/// [`Placement::Nested`](holdfast_wire::placement::Placement).
const WITHIN_DIRECTORY: u64 = (1 << 20) - 1;

/// Finds the hash at which the new shard should begin, or `None` if all keys have the same hash. Scans every key.
pub fn middle(reader: &IndexReader) -> Result<Option<SplitPoint>, IndexError> {
    let Some(range) = reader.range() else { return Ok(None) };
    let mut placements = Placements::default();
    let (mut sample, mut rows) = (BTreeMap::new(), 0);
    for table in [Table::Objects, Table::Versions] {
        for row in reader.rows().under(&key::table(table)) {
            let (suffix, value) = row?;
            rows += 1;
            // The sample is pseudorandom, but the same on every member.
            let lot = xxh3_64(&suffix);
            if sample.len() == SAMPLE && sample.last_key_value().is_some_and(|(last, _)| lot > *last) {
                continue;
            }
            if let RowOwner::Point(point) = placements.home(reader.rows(), &suffix, &value)? {
                sample.insert(lot, point);
            }
            if sample.len() > SAMPLE {
                sample.pop_last();
            }
        }
    }
    let mut points: Vec<u64> = sample.into_values().collect();
    points.sort_unstable();
    Ok(best(range, &points).map(|at| {
        let lower = rows * points.partition_point(|point| *point < at) as u64 / points.len().max(1) as u64;
        SplitPoint { at, rows: [lower, rows - lower] }
    }))
}

/// Chooses where to divide a range that holds these hashes, which are in ascending order.
fn best(range: HashRange, points: &[u64]) -> Option<u64> {
    if points.is_empty() {
        return Some(range.first + (range.last - range.first).div_ceil(2)).filter(|at| range.cut(*at).is_some());
    }
    let larger = |at: u64| {
        let before = points.partition_point(|point| *point < at);
        before.max(points.len() - before)
    };
    let fits = |at: &u64| range.cut(*at).is_some() && larger(*at) < points.len();
    let directory = points.iter().map(|point| point & !WITHIN_DIRECTORY).filter(fits).min_by_key(|at| larger(*at));
    // A single directory may hold more than half of the keys.
    match directory.filter(|at| 4 * larger(*at) <= 3 * points.len()) {
        Some(at) => Some(at),
        None => points.iter().copied().filter(fits).min_by_key(|at| larger(*at)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECTORY: u64 = 1 << 20;

    #[test]
    fn halves_are_even_and_directories_whole_where_that_can_be() {
        let at = |points: &[u64]| best(HashRange { first: 0, last: 100 * DIRECTORY }, points);
        assert_eq!(at(&[]), Some(50 * DIRECTORY));
        assert_eq!(at(&[7, 8, 9 * DIRECTORY + 5, 9 * DIRECTORY + 6]), Some(9 * DIRECTORY));
        let one_is_large: Vec<u64> = (0..20).map(|key| 9 * DIRECTORY + key).chain([50 * DIRECTORY]).collect();
        assert_eq!(at(&one_is_large), Some(9 * DIRECTORY + 10));
        assert_eq!(at(&[5, 5, 5]), None, "a directory that cannot be divided");
    }
}
