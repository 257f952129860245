//! Key placement: the placement hash, hash ranges and the shard map.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use crate::id::{BucketId, Epoch, GroupId, NodeId, ObjectKey};
use crate::split::Split;

/// Which part of a key the placement hash covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Placement {
    /// The root directory: all keys under one top-level prefix hash to one point. Used by buckets that predate
    /// [`Nested`](Self::Nested), and in requests, where the root group converts it to `Nested`.
    #[default]
    RootDirectory,
    /// The whole key: a prefix is spread over all shards, and every listing queries all of them.
    WholeKey,
    /// The root directory, then the whole key. A directory's keys are adjacent and usually in one shard, but a split
    /// can divide them.
    ///
    /// ```text
    /// bits of a point   hash of the bucket: `arc` | hash of the root directory: 44 - `arc` | hash of the whole key: 20
    /// ```
    Nested {
        /// The bucket occupies a fraction of 2 to the power of `-arc` of the hash space. At most [`ARC_MAX`].
        arc: u8,
    },
}

/// The largest `arc` of [`Placement::Nested`], which gives a bucket the smallest part of the hash space.
pub const ARC_MAX: u8 = 12;
/// Maximum number of shards that a new bucket starts in.
const SPREAD: usize = 16;
/// Bits of a point that tell the keys of one directory apart.
const KEY_BITS: u32 = 20;

impl Placement {
    /// Returns the placement of a new bucket in a cluster with this many shards, so that a listing without a directory
    /// queries only a few of them.
    pub fn nested(shards: usize) -> Self {
        let arc = shards.div_ceil(SPREAD).next_power_of_two().trailing_zeros();
        Self::Nested { arc: ARC_MAX.min(arc as u8) }
    }
}

/// The point of the hash space at which a key lives; hashes are `xxh3_64(bucket id, text)`.
pub fn hash(bucket: BucketId, placement: Placement, key: &ObjectKey) -> u64 {
    match placement {
        Placement::RootDirectory => hash_text(bucket, key.root_directory()),
        Placement::WholeKey => hash_text(bucket, key.as_str()),
        Placement::Nested { arc } => {
            directory(bucket, arc, key.root_directory()).first | hash_text(bucket, key.as_str()) >> (64 - KEY_BITS)
        }
    }
}

/// Returns the hash range that contains every key with `prefix`.
pub fn range_of_prefix(bucket: BucketId, placement: Placement, prefix: &str) -> HashRange {
    match (placement, prefix.split_once('/')) {
        (Placement::RootDirectory, Some((root, _))) => HashRange::point(hash_text(bucket, root)),
        (Placement::RootDirectory, None) | (Placement::WholeKey, _) => HashRange::ALL,
        (Placement::Nested { arc }, Some((root, _))) => directory(bucket, arc, root),
        (Placement::Nested { arc }, None) => arc_of(bucket, arc),
    }
}

/// Returns the hash range of a bucket.
fn arc_of(bucket: BucketId, arc: u8) -> HashRange {
    HashRange::below(hash_text(bucket, ""), 64 - u32::from(arc.min(ARC_MAX)))
}

/// Returns the hash range of a root directory.
fn directory(bucket: BucketId, arc: u8, root: &str) -> HashRange {
    let HashRange { first, last } = arc_of(bucket, arc);
    HashRange::below(first | hash_text(bucket, root) & (last - first), KEY_BITS)
}

fn hash_text(bucket: BucketId, text: &str) -> u64 {
    // Setting up a streaming hasher takes longer than hashing a usual key.
    if let Some(joined) = [0; 128].get_mut(..8 + text.len()) {
        joined[..8].copy_from_slice(&bucket.0.to_le_bytes());
        joined[8..].copy_from_slice(text.as_bytes());
        return xxh3_64(joined);
    }
    let mut hasher = Xxh3::new();
    hasher.update(&bucket.0.to_le_bytes());
    hasher.update(text.as_bytes());
    hasher.digest()
}

/// A closed range of the hash space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HashRange {
    pub first: u64,
    /// The last point, inclusive.
    pub last: u64,
}

impl HashRange {
    /// The whole hash space.
    pub const ALL: Self = Self { first: 0, last: u64::MAX };

    fn point(point: u64) -> Self {
        Self { first: point, last: point }
    }

    /// All points that differ from this one only in the lowest `bits`.
    fn below(point: u64, bits: u32) -> Self {
        let lowest = u64::MAX.checked_shr(64 - bits).unwrap_or(0);
        Self { first: point & !lowest, last: point | lowest }
    }

    /// Splits the range into the points before `at` and the rest; `None` if either half would be empty.
    pub fn cut(&self, at: u64) -> Option<(Self, Self)> {
        let inside = self.first < at && at <= self.last;
        inside.then(|| (Self { last: at - 1, ..*self }, Self { first: at, ..*self }))
    }

    /// Whether the ranges overlap.
    pub fn meets(&self, other: &Self) -> bool {
        self.first <= other.last && other.first <= self.last
    }

    /// Whether `point` lies in the range.
    pub fn contains(&self, point: u64) -> bool {
        (self.first..=self.last).contains(&point)
    }

    /// Whether the ranges leave no gap in the hash space. They may overlap.
    pub fn covers_all_keys(mut ranges: Vec<HashRange>) -> bool {
        ranges.sort_by_key(|range| range.first);
        let mut covered = 0;
        for range in ranges {
            if u128::from(range.first) <= covered {
                covered = covered.max(u128::from(range.last) + 1);
            }
        }
        covered > u128::from(u64::MAX)
    }

    /// `count` ranges of equal size that tile the whole hash space.
    pub fn tile(count: u32) -> Vec<HashRange> {
        let count = u128::from(count.max(1));
        let edge = |i: u128| (i << 64) / count;
        (0..count).map(|i| HashRange { first: edge(i) as u64, last: (edge(i + 1) - 1) as u64 }).collect()
    }
}

/// One group of the map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPlacement {
    pub group: GroupId,
    /// The hash range it holds; `None` for root.
    pub range: Option<HashRange>,
    /// Incremented on every change to this entry.
    pub epoch: Epoch,
    /// The desired voters, in ascending order.
    pub voters: Vec<NodeId>,
}

impl GroupPlacement {
    /// Returns the position of `node` in the order in which voters try to start the group, so that initial leaders are
    /// spread round-robin; `None` if it is not a voter.
    pub fn turn(&self, node: NodeId) -> Option<u32> {
        let count = self.voters.len();
        let first = (self.group.0 as usize).checked_rem(count)?;
        let at = self.voters.iter().position(|voter| *voter == node)?;
        Some(((at + count - first) % count) as u32)
    }
}

/// Hash ranges → groups → nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardMap {
    /// Incremented on every change to the map.
    pub epoch: Epoch,
    /// All groups, root included, ascending by id. The ranges tile the hash space.
    pub groups: Vec<GroupPlacement>,
}

impl ShardMap {
    /// The shard that holds `point`.
    pub fn shard_of(&self, point: u64) -> Option<&GroupPlacement> {
        self.groups.iter().find(|g| g.range.is_some_and(|range| range.contains(point)))
    }

    /// Iterates over all groups except root.
    pub fn shards(&self) -> impl Iterator<Item = &GroupPlacement> {
        self.groups.iter().filter(|g| g.range.is_some())
    }

    /// One group's entry.
    pub fn group(&self, group: GroupId) -> Option<&GroupPlacement> {
        self.groups.binary_search_by_key(&group, |place| place.group).ok().map(|at| &self.groups[at])
    }

    /// Records a split: the new shard gets the rest of the range that contains `at`, on the same nodes. Returns `false`
    /// and changes nothing if the map already has the split.
    pub fn divide(&mut self, Split { child, at, .. }: Split) -> bool {
        let Err(slot) = self.groups.binary_search_by_key(&child, |place| place.group) else { return false };
        let halves = self.groups.iter_mut().find_map(|place| Some((place.range?.cut(at)?, place)));
        let Some(((lower, upper), place)) = halves else { return false };
        place.range = Some(lower);
        let voters = place.voters.clone();
        self.groups.insert(slot, GroupPlacement { group: child, range: Some(upper), epoch: Epoch(1), voters });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_texts_are_hashed_alike() {
        for text in (0..300).map(|len| "k".repeat(len)) {
            assert_eq!(hash_text(BucketId(7), &text), xxh3_64(&[&7u64.to_le_bytes(), text.as_bytes()].concat()));
        }
    }

    #[test]
    fn ranges_cover_all_keys_unless_they_leave_a_gap() {
        let covers = |ranges: &[(u64, u64)]| {
            HashRange::covers_all_keys(ranges.iter().map(|&(first, last)| HashRange { first, last }).collect())
        };
        assert!(covers(&[(10, u64::MAX), (0, 9)]));
        assert!(covers(&[(0, u64::MAX), (10, 19)]), "a parent from before its split overlaps its child");
        assert!(!covers(&[(0, 9), (11, u64::MAX)]));
        assert!(!covers(&[(0, 9)]));
        assert!(!covers(&[]));
    }

    #[test]
    fn tiles_cover_the_hash_space_without_gap_or_overlap() {
        for count in [1, 2, 3, 4, 7, 64] {
            let tiles = HashRange::tile(count);
            assert_eq!(tiles.len(), count as usize);
            assert_eq!(tiles[0].first, 0);
            assert_eq!(tiles[tiles.len() - 1].last, u64::MAX);
            assert!(tiles.windows(2).all(|pair| pair[0].last + 1 == pair[1].first));
        }
    }

    #[test]
    fn keys_live_where_their_prefixes_say() {
        let bucket = BucketId(7);
        let key: ObjectKey = "logs/2026/11".parse().unwrap();
        let point = hash(bucket, Placement::RootDirectory, &key);
        let range = |placement, prefix| range_of_prefix(bucket, placement, prefix);
        assert_eq!(range(Placement::RootDirectory, "logs/"), HashRange::point(point));
        assert_eq!(range(Placement::RootDirectory, "logs/20"), HashRange::point(point));
        assert_eq!(range(Placement::RootDirectory, "log"), HashRange::ALL);
        assert_eq!(range(Placement::WholeKey, "logs/20"), HashRange::ALL);
        for arc in [0, 1, 5, ARC_MAX] {
            let placement = Placement::Nested { arc };
            let (all, logs) = (range(placement, "log"), range(placement, "logs/20"));
            assert_eq!(u128::from(all.last - all.first) + 1, 1 << (64 - arc), "{arc}");
            assert_eq!(logs.last - logs.first, (1 << KEY_BITS) - 1, "{arc}");
            assert!(all.contains(logs.first) && all.contains(logs.last), "{arc}");
            let points: std::collections::BTreeSet<u64> =
                (0..100).map(|at| hash(bucket, placement, &format!("logs/{at}").parse().unwrap())).collect();
            assert!(points.len() > 90 && points.iter().all(|point| logs.contains(*point)), "{arc}");
            assert_ne!(range(placement, "other/").first, logs.first, "{arc}");
        }
    }

    #[test]
    fn a_new_bucket_begins_in_few_shards() {
        let arcs = [(1, 0), (4, 0), (16, 0), (17, 1), (64, 2), (4000, 8), (1 << 20, ARC_MAX)];
        for (shards, arc) in arcs {
            assert_eq!(Placement::nested(shards), Placement::Nested { arc }, "{shards}");
        }
        let map = |range: HashRange| HashRange::tile(4096).iter().filter(|tile| tile.meets(&range)).count();
        assert_eq!(map(range_of_prefix(BucketId(3), Placement::nested(4096), "")), 16);
        assert_eq!(map(range_of_prefix(BucketId(3), Placement::nested(4096), "logs/")), 1);
    }
}
