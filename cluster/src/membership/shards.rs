//! A shard map that finds the shard of a key by binary search.

use holdfast_wire::id::GroupId;
use holdfast_wire::placement::{HashRange, ShardMap};

#[derive(Default)]
pub(super) struct Shards {
    map: ShardMap,
    /// Sorted by range.
    ranges: Vec<(HashRange, GroupId)>,
}

impl Shards {
    pub fn new(map: ShardMap) -> Self {
        let mut ranges: Vec<_> = map.groups.iter().filter_map(|place| Some((place.range?, place.group))).collect();
        ranges.sort_unstable_by_key(|(range, _)| range.first);
        Self { map, ranges }
    }

    pub fn map(&self) -> &ShardMap {
        &self.map
    }

    pub fn at(&self, point: u64) -> Option<GroupId> {
        let (range, shard) = self.ranges.get(self.ranges.partition_point(|(range, _)| range.last < point))?;
        range.contains(point).then_some(*shard)
    }
}
