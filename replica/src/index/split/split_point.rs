//! Chooses the split point of a shard, so that the halves are about equal and directories stay whole where possible.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::{BlobId, BucketId};
use holdfast_wire::object::{Part, PieceSource};
use holdfast_wire::placement::HashRange;
use holdfast_wire::replication::{Era, SiteRole};
use holdfast_wire::split::{SplitGoal, SplitPoint};
use xxhash_rust::xxh3::xxh3_64;

use super::owner::{Placements, RowOwner};
use crate::index::key::{self, Table};
use crate::index::record::{self, RecordDecodeError};
use crate::index::rows::read;
use crate::index::{IndexError, IndexReader, tally};

/// The number of rows that are sampled.
const SAMPLE: usize = 8192;
/// The bits of a hash that distinguish the keys of one directory; see
/// [`Placement::Nested`](holdfast_wire::placement::Placement).
const WITHIN_DIRECTORY: u64 = (1 << 20) - 1;
/// The bytes that an object weighs beyond its body.
const ROW_BYTES: u64 = 1024;
/// A split for bytes is pointless if copies leave each half with more than this part of them.
const HALF_MAX: f64 = 0.8;
/// Objects up to this age show where clients write.
const RECENT_MS: u64 = 10 * 60 * 1000;

/// Finds the hash at which the new shard should begin, or `None` if no point serves the `goal`. Scans every key.
/// `first_tracked` is the root group's [first tracked bucket](crate::index::Index::first_tracked_bucket).
pub fn middle(
    reader: &IndexReader,
    goal: SplitGoal,
    first_tracked: BucketId,
    now_ms: u64,
) -> Result<Option<SplitPoint>, IndexError> {
    let Some(range) = reader.range() else { return Ok(None) };
    let spared = spared_buckets(reader, goal, first_tracked)?;
    let mut placements = Placements::default();
    let mut sample: BTreeMap<(u64, u64), SampledRow> = BTreeMap::new();
    let mut rows = 0u64;
    // These are the rows that the planner has counted, or whose bytes it has.
    let tables: &[Table] = match goal {
        SplitGoal::Rows => &[Table::Objects, Table::Versions, Table::History],
        _ => &[Table::Objects, Table::Versions, Table::Deleted, Table::Parts],
    };
    for &table in tables {
        for row in reader.rows().under(&key::table(table)) {
            let (suffix, value) = row?;
            rows += u64::from(matches!(table, Table::Objects | Table::Versions));
            let Some(weight) = read(&suffix, weigh(table, &value, goal, now_ms))? else { continue };

            // Priority sampling (Duffield, Lund and Thorup): a row's chance follows its weight.
            let hash = xxh3_64(&suffix);
            let lot = (hash / weight, hash);
            if sample.len() == SAMPLE && sample.last_key_value().is_some_and(|(last, _)| lot > *last) {
                continue;
            }
            if let RowOwner::Point(point) = placements.home(reader.rows(), &suffix, &value)? {
                let bucket = match table {
                    Table::Parts => Some(tally::upload_of_part(reader.rows(), &suffix)?.bucket),
                    _ => key::read_bucket(&suffix),
                };
                let stays_whole = bucket.is_some_and(|bucket| spared.contains(&bucket));
                let point = if stays_whole { point & !WITHIN_DIRECTORY } else { point };
                let blob = if goal == SplitGoal::Rows { None } else { read(&suffix, first_blob(table, &value))? };
                sample.insert(lot, SampledRow { point, weight, blob });
            }
            if sample.len() > SAMPLE {
                sample.pop_last();
            }
        }
    }

    // A light row in a full sample stands for those that were left out.
    let last_lot = sample.last_key_value().filter(|_| sample.len() == SAMPLE).map(|((lot, _), _)| *lot);
    let weight_min: u64 = last_lot.map_or(0, |lot| u64::MAX / lot.max(1));
    let mut points = Vec::with_capacity(sample.len());
    let mut half_bytes = 0.0;
    for SampledRow { point, weight, blob } in sample.into_values() {
        // Copies share a blob's weight, and a half keeps the blob unless all of them go to the other.
        let copies = blob.map_or(Ok(1), |blob| reader.references(blob))?.max(1);
        let weight = weight.max(weight_min).div_ceil(copies);
        half_bytes += weight as f64 * (1.0 - 0.5f64.powf(copies as f64));
        points.push((point, weight));
    }

    let weights = Weights::new(points);
    if matches!(goal, SplitGoal::Bytes | SplitGoal::Room) && half_bytes > HALF_MAX * weights.total() as f64 {
        return Ok(None);
    }
    Ok(best(range, &weights, goal).map(|at| {
        let lower = (u128::from(rows) * weights.before(at) / weights.total().max(1)) as u64;
        SplitPoint { at, rows: [lower, rows - lower] }
    }))
}

struct SampledRow {
    point: u64,
    weight: u64,
    /// The first blob of its body, which stands for the others.
    blob: Option<BlobId>,
}

/// The weight of a row, unless it does not count for the goal.
fn weigh(table: Table, value: &[u8], goal: SplitGoal, now_ms: u64) -> Result<Option<u64>, RecordDecodeError> {
    if goal == SplitGoal::Rows {
        return Ok(Some(1));
    }
    let (size, modified_ms) = match table {
        Table::Parts => record::decode::<Part>(value).map(|part| (part.size, part.modified_ms))?,
        Table::Deleted => record::decode_deleted(value).map(|(_, it)| (it.summary.size, it.summary.modified_ms))?,
        _ => record::decode_summary(value).map(|summary| (summary.size, summary.modified_ms))?,
    };
    let counts = goal != SplitGoal::Writes || modified_ms.saturating_add(RECENT_MS) >= now_ms;
    Ok(counts.then_some(size.saturating_add(ROW_BYTES)))
}

fn first_blob(table: Table, value: &[u8]) -> Result<Option<BlobId>, RecordDecodeError> {
    let pieces = match table {
        Table::Parts => record::decode::<Part>(value)?.pieces,
        Table::Deleted => record::decode_deleted(value)?.1.detail.pieces,
        _ => record::decode_object(value)?.detail.pieces,
    };
    Ok(pieces.iter().find_map(|piece| match piece.source {
        PieceSource::Blob(blob) => Some(blob),
        PieceSource::Inline(_) => None,
    }))
}

/// The buckets whose directories stay whole, because clients may rely on RenameObject.
fn spared_buckets(
    reader: &IndexReader,
    goal: SplitGoal,
    first_tracked: BucketId,
) -> Result<BTreeSet<BucketId>, IndexError> {
    let mut spared = BTreeSet::new();
    if matches!(goal, SplitGoal::Rows | SplitGoal::Room) {
        return Ok(spared);
    }

    for row in reader.rows().under(&key::table(Table::Buckets)) {
        let (suffix, value) = row?;
        let bucket: Bucket = read(&suffix, record::decode(&value))?;
        // The mark stays at the site where the renames happened, also after a promotion.
        let is_standby = SiteRole::of(&bucket).is_some_and(|role| !role.takes_writes());
        let was_written_elsewhere = is_standby || Era::of(&bucket) > Era::default();
        let may_rename =
            was_written_elsewhere || bucket.id < first_tracked || bucket.document(Document::Renames).is_some();
        spared.extend(bucket.states_renames().unwrap_or(may_rename).then_some(bucket.id));
    }
    Ok(spared)
}

/// Weighted hashes.
struct Weights {
    /// In ascending order.
    points: Vec<u64>,
    /// The weight before each of them, and then that of all.
    sums: Vec<u128>,
}

impl Weights {
    fn new(mut points: Vec<(u64, u64)>) -> Self {
        points.sort_unstable();
        let mut sums = vec![0];
        for (_, weight) in &points {
            sums.push(sums[sums.len() - 1] + u128::from(*weight));
        }
        Self { points: points.into_iter().map(|(point, _)| point).collect(), sums }
    }

    fn total(&self) -> u128 {
        self.sums[self.points.len()]
    }

    fn before(&self, at: u64) -> u128 {
        self.sums[self.points.partition_point(|point| *point < at)]
    }

    fn larger_half(&self, at: u64) -> u128 {
        self.before(at).max(self.total() - self.before(at))
    }
}

/// Chooses where to divide a range that holds these weights.
fn best(range: HashRange, weights: &Weights, goal: SplitGoal) -> Option<u64> {
    let centre = |first: u64, last: u64| first + (last - first).div_ceil(2);
    if weights.points.is_empty() {
        return Some(centre(range.first, range.last)).filter(|at| goal == SplitGoal::Rows && range.cut(*at).is_some());
    }

    let fits = |at: &u64| range.cut(*at).is_some() && weights.larger_half(*at) < weights.total();
    let is_even = |at: &u64| 4 * weights.larger_half(*at) <= 3 * weights.total();
    let evenest = |mask: u64| {
        weights.points.iter().map(|point| point & mask).filter(fits).min_by_key(|at| weights.larger_half(*at))
    };
    if let Some(at) = evenest(!WITHIN_DIRECTORY).filter(is_even) {
        return Some(at);
    }

    // A single directory holds most of the weight.
    let median = evenest(u64::MAX)?;
    match goal {
        SplitGoal::Rows => Some(median),
        SplitGoal::Bytes | SplitGoal::Room => Some(median).filter(is_even),
        // Future keys hash evenly over the directory, however few it has so far.
        SplitGoal::Writes => {
            let first = range.first.max(median & !WITHIN_DIRECTORY);
            let last = range.last.min(median | WITHIN_DIRECTORY);
            [centre(first, last), median].into_iter().filter(fits).find(is_even)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECTORY: u64 = 1 << 20;
    const RANGE: HashRange = HashRange { first: 0, last: 100 * DIRECTORY };

    #[test]
    fn halves_are_even_and_directories_whole_where_that_can_be() {
        let at = |points: &[u64]| {
            best(RANGE, &Weights::new(points.iter().map(|point| (*point, 1)).collect()), SplitGoal::Rows)
        };
        assert_eq!(at(&[]), Some(50 * DIRECTORY));
        assert_eq!(at(&[7, 8, 9 * DIRECTORY + 5, 9 * DIRECTORY + 6]), Some(9 * DIRECTORY));
        let one_is_large: Vec<u64> = (0..20).map(|key| 9 * DIRECTORY + key).chain([50 * DIRECTORY]).collect();
        assert_eq!(at(&one_is_large), Some(9 * DIRECTORY + 10));
        assert_eq!(at(&[5, 5, 5]), None, "a directory that cannot be divided");
    }

    #[test]
    fn an_early_split_divides_the_weight_or_does_not_happen() {
        let at = |goal, points: &[(u64, u64)]| best(RANGE, &Weights::new(points.to_vec()), goal);
        let points = [(1, 1), (2, 1), (3, 10), (DIRECTORY - 2, 10)];
        assert_eq!(at(SplitGoal::Bytes, &points), Some(DIRECTORY - 2));
        assert_eq!(at(SplitGoal::Writes, &points), Some(DIRECTORY / 2));
        assert_eq!(at(SplitGoal::Room, &[(1, 1), (2, 100), (3, 1)]), None, "one object is most of the shard");
        assert_eq!(at(SplitGoal::Writes, &[]), None);
    }
}
