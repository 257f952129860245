//! Turns the nodes' counters into the write rate of each shard and the busy time of each disk.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::balance::DiskWork;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::placement::{HashRange, ShardMap};

/// The time constant of the moving averages. A shorter burst causes no split.
const WINDOW: Duration = Duration::from_secs(60);

/// Moving averages of the disks' work.
#[derive(Debug, Default)]
pub struct WriteRates {
    nodes: BTreeMap<NodeId, NodeWork>,
    shards: BTreeMap<GroupId, ShardRate>,
}

#[derive(Debug)]
struct NodeWork {
    counters: DiskWork,
    /// The part of the time in which its disk was busy, on average and since the previous observation.
    busy: f64,
    busy_lately: f64,
}

#[derive(Debug)]
struct ShardRate {
    range: HashRange,
    bytes_per_second: f64,
}

impl WriteRates {
    /// Adds the counters of the live nodes, which were read `time` after the previous ones.
    pub fn observe(&mut self, time: Duration, map: &ShardMap, counters: impl IntoIterator<Item = (NodeId, DiskWork)>) {
        let seconds = time.as_secs_f64().max(1.0);
        let part = (seconds / WINDOW.as_secs_f64()).min(1.0);
        let smooth = |old: f64, new: f64| old + (new - old) * part;

        let earlier_nodes = std::mem::take(&mut self.nodes);
        let mut written: BTreeMap<GroupId, u64> = BTreeMap::new();
        for (node, counters) in counters {
            let mut work = NodeWork { counters, busy: 0.0, busy_lately: 0.0 };
            if let Some(earlier) = earlier_nodes.get(&node) {
                let busy_ms = work.counters.busy_ms.saturating_sub(earlier.counters.busy_ms);
                work.busy_lately = (busy_ms as f64 / 1000.0 / seconds).min(1.0);
                work.busy = smooth(earlier.busy, work.busy_lately);
                for &(group, bytes) in &work.counters.written {
                    *written.entry(group).or_default() += bytes.saturating_sub(written_to(&earlier.counters, group));
                }
            }
            self.nodes.insert(node, work);
        }

        let rates = map.groups.iter().filter_map(|place| {
            let range = place.range?;
            let lately = written.get(&place.group).map_or(0.0, |bytes| *bytes as f64 / seconds);
            Some((
                place.group,
                ShardRate { range, bytes_per_second: smooth(self.inherited(place.group, range), lately) },
            ))
        });
        self.shards = rates.collect();
    }

    /// The earlier rate of a shard that has `range` now. Each half of a split begins with half of the rate.
    fn inherited(&self, group: GroupId, range: HashRange) -> f64 {
        let parent = || self.shards.values().find(|shard| shard.range.contains(range.first));
        match self.shards.get(&group).or_else(parent) {
            Some(earlier) if earlier.range == range => earlier.bytes_per_second,
            Some(earlier) => earlier.bytes_per_second / 2.0,
            None => 0.0,
        }
    }

    /// The bytes per second that clients write to a shard.
    pub fn of_shard(&self, group: GroupId) -> f64 {
        self.shards.get(&group).map_or(0.0, |shard| shard.bytes_per_second)
    }

    /// The part of the time in which a node's disk has been busy and still is. It rises slowly, and falls at once.
    pub fn busy(&self, node: NodeId) -> f64 {
        self.nodes.get(&node).map_or(0.0, |work| work.busy.min(work.busy_lately))
    }
}

fn written_to(counters: &DiskWork, group: GroupId) -> u64 {
    counters.written.binary_search_by_key(&group, |(of, _)| *of).map_or(0, |at| counters.written[at].1)
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::Epoch;
    use holdfast_wire::placement::GroupPlacement;
    use holdfast_wire::split::Split;

    use super::*;

    const NODE: NodeId = NodeId(1);
    const SHARD: GroupId = GroupId(1);

    fn map() -> ShardMap {
        let place = GroupPlacement { group: SHARD, range: Some(HashRange::ALL), epoch: Epoch(1), voters: vec![NODE] };
        ShardMap { epoch: Epoch(1), groups: vec![place] }
    }

    fn observe(rates: &mut WriteRates, map: &ShardMap, busy_ms: u64, written: &[(GroupId, u64)]) {
        rates.observe(Duration::from_secs(10), map, [(NODE, DiskWork { busy_ms, written: written.to_vec() })]);
    }

    #[test]
    fn old_counts_restarts_and_short_bursts_are_not_load() {
        let mut rates = WriteRates::default();
        observe(&mut rates, &map(), 900_000, &[(SHARD, 1 << 40)]);
        assert_eq!((rates.of_shard(SHARD), rates.busy(NODE)), (0.0, 0.0));
        observe(&mut rates, &map(), 0, &[(SHARD, 0)]);
        assert_eq!((rates.of_shard(SHARD), rates.busy(NODE)), (0.0, 0.0));

        observe(&mut rates, &map(), 10_000, &[(SHARD, 6000)]);
        assert!((rates.of_shard(SHARD) - 100.0).abs() < 1e-6 && rates.busy(NODE) < 0.2, "{rates:?}");
        observe(&mut rates, &map(), 10_000, &[(SHARD, 6000)]);
        assert_eq!(rates.busy(NODE), 0.0);
    }

    #[test]
    fn the_halves_of_a_split_share_its_rate_at_once() {
        let mut rates = WriteRates::default();
        let mut map = map();
        (0..=100).for_each(|round| observe(&mut rates, &map, 0, &[(SHARD, round * 10_000)]));

        let child = GroupId(2);
        map.divide(Split { parent: SHARD, child, at: 1 << 63 });
        observe(&mut rates, &map, 0, &[(SHARD, 1_005_000), (child, 5000)]);
        assert!([SHARD, child].iter().all(|shard| (rates.of_shard(*shard) - 500.0).abs() < 1.0), "{rates:?}");
    }
}
