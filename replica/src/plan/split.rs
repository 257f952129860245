//! Decides which shard to split: one that is too large to move to another node at once, or too busy for one leader. It
//! also limits the early splits that the [plan](super::BalancePlan::splits) asks for.

use std::collections::BTreeMap;

use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::split::{SPLITS_MAX, SplitGoal, SplitReason};

use super::{GroupReport, NodeReport};

/// Moving a shard with more bytes than this has a noticeable impact.
const BYTES: u64 = 10 << 30;
/// A shard is split for its size only if it also fills more than `1 / PART_OF_DISK` of its smallest disk.
const PART_OF_DISK: u64 = 100;
/// The cluster size from which more shards are useful. On three nodes they would only add idle groups.
const NODES: usize = 4;
/// The target number of shards per node.
const PER_NODE: usize = 2;
/// A node is busy above this CPU utilization.
const HOT: f64 = 0.7;
/// Shards cannot be merged, so one with fewer rows is not split for load or for the number of shards.
const SPLIT_ROWS_MIN: u64 = 50_000;
/// A generous estimate of an object's size in the index, in bytes, without its inline body.
const ROW_BYTES: u64 = 1024;
/// The most early splits that one node prepares at once.
const SPLITS_PER_NODE: usize = 4;
/// Shards cannot be merged, so early splits end at this many shards below [`BYTES`] for each node.
const SMALL_PER_NODE: usize = 48;
/// The same for the splits that relieve a full disk.
const SMALL_PER_NODE_WHEN_FULL: usize = 64;

/// The size of a shard, and the space on its voters' disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardSize {
    pub group: GroupId,
    /// The number of objects and versions.
    pub rows: u64,
    /// The bytes that they take on one voter's disk.
    pub bytes: u64,
    /// The size in bytes of the largest index among its voters, including their other groups. It is [`u64::MAX`] if a
    /// voter does not report its size.
    pub index: u64,
    /// The size in bytes of the smallest disk among its voters.
    pub disk: u64,
    /// The free bytes on the fullest disk that holds a voter's index. The two halves coexist with the shard for a while.
    pub free: u64,
}

impl ShardSize {
    /// An upper bound on the bytes that a split writes. It copies the shard's index rows but only links its blobs.
    fn copied(&self) -> u64 {
        self.index.min(self.bytes + self.rows * ROW_BYTES)
    }
}

/// Finds the shards that alone keep their leader's node busy, each with that node's CPU usage in percent. Moving such a
/// shard would only move the problem.
pub fn hot(nodes: &[NodeReport], groups: &[GroupReport]) -> BTreeMap<GroupId, u32> {
    let mut cpu: BTreeMap<_, _> = nodes.iter().map(|node| (node.node, (node.other.cpu, node.has.cpu))).collect();
    for group in groups {
        for voter in &group.voters {
            let leading = if group.leader == Some(*voter) { group.leading } else { 0.0 };
            cpu.entry(*voter).and_modify(|(used, _)| *used += group.takes.cpu + leading);
        }
    }
    let hot = groups.iter().filter_map(|group| {
        let (used, has) = *cpu.get(&group.leader?)?;
        let is_hot = has > 0.0 && used > HOT * has && group.takes.cpu + group.leading > used / 2.0;
        is_hot.then(|| (group.group, (100.0 * used / has) as u32))
    });
    hot.collect()
}

/// The shard to split next, and why. `rows` is the row limit per shard; 0 disables automatic splits.
pub fn due(
    layout: &Layout,
    sizes: &[ShardSize],
    hot: &BTreeMap<GroupId, u32>,
    rows: u64,
) -> Option<(GroupId, SplitReason)> {
    if rows == 0 {
        return None;
    }
    let has_room = |size: &&ShardSize| size.copied() < size.free;
    let is_shard = |size: &&ShardSize| layout.map.group(size.group).is_some_and(|place| place.range.is_some());
    let shards = || sizes.iter().filter(is_shard).filter(has_room);
    let too_large = |size: &&ShardSize| size.rows > rows || size.bytes > BYTES && size.bytes > size.disk / PART_OF_DISK;
    if let Some(size) = shards().filter(too_large).max_by_key(|size| (size.bytes, size.group)) {
        let why = if size.rows > rows { SplitReason::Rows(size.rows) } else { SplitReason::Bytes(size.bytes) };
        return Some((size.group, why));
    }
    let worth = || shards().filter(|size| size.rows >= SPLIT_ROWS_MIN);
    if let Some((percent, group)) = worth().filter_map(|size| Some((*hot.get(&size.group)?, size.group))).max() {
        return Some((group, SplitReason::Cpu(percent)));
    }
    let few = layout.nodes.len() >= NODES && layout.map.shards().count() < PER_NODE * layout.nodes.len();
    let largest = worth().max_by_key(|size| (size.rows, size.bytes, size.group))?;
    few.then_some((largest.group, SplitReason::FewShards))
}

/// How many more shards early splits may make for this reason.
pub fn shards_left(layout: &Layout, sizes: &[ShardSize], reason: SplitReason) -> usize {
    let per_node = if reason.goal() == SplitGoal::Room { SMALL_PER_NODE_WHEN_FULL } else { SMALL_PER_NODE };
    let large_shards = sizes.iter().filter(|size| size.bytes > BYTES).count();
    (per_node * layout.nodes.len() + large_shards).saturating_sub(layout.map.shards().count())
}

/// Those of the `wanted` early splits that may begin beside the splits of the `running` shards.
pub fn early(
    layout: &Layout,
    sizes: &[ShardSize],
    wanted: &[(GroupId, SplitReason)],
    running: &[GroupId],
) -> Vec<(GroupId, SplitReason)> {
    let voters = |group: GroupId| layout.map.group(group).map_or(&[][..], |place| &place.voters[..]);
    let size_of = |group: GroupId| sizes.iter().find(|size| size.group == group);
    let mut splitting = running.to_vec();
    let mut chosen = Vec::new();

    for &(group, reason) in wanted {
        let Some(size) = size_of(group).filter(|size| size.rows > 1 && !splitting.contains(&group)) else { continue };
        let has_capacity = |voter: &NodeId| {
            let beside = splitting.iter().filter(|other| voters(**other).contains(voter));
            let copied: u64 = beside.clone().filter_map(|other| size_of(*other)).map(ShardSize::copied).sum();
            beside.count() < SPLITS_PER_NODE && copied + size.copied() < size.free
        };
        let is_wanted = splitting.len() < shards_left(layout, sizes, reason);
        if is_wanted && splitting.len() < SPLITS_MAX && voters(group).iter().all(has_capacity) {
            splitting.push(group);
            chosen.push((group, reason));
        }
    }
    chosen
}

#[cfg(test)]
mod tests {
    use holdfast_wire::heartbeat::NodeInfo;
    use holdfast_wire::placement::{GroupPlacement, HashRange, ShardMap};

    use super::*;
    use crate::plan::Amounts;

    fn layout(nodes: u64, shards: u32) -> Layout {
        let node =
            |id| NodeInfo { id: NodeId(id), name: format!("n{id}"), address: String::new(), version: String::new() };
        let place = |(at, range)| GroupPlacement {
            group: GroupId(at as u32 + 1),
            range: Some(range),
            epoch: Default::default(),
            voters: vec![NodeId(1)],
        };
        let groups = HashRange::tile(shards).into_iter().enumerate().map(place).collect();
        Layout {
            nodes: (1..=nodes).map(node).collect(),
            map: ShardMap { groups, ..ShardMap::default() },
            ..Layout::default()
        }
    }

    fn size(group: u32, rows: u64, gib: u64) -> ShardSize {
        ShardSize { group: GroupId(group), rows, bytes: gib << 30, index: u64::MAX, disk: 500 << 30, free: 100 << 30 }
    }

    #[test]
    fn what_has_grown_too_large_splits_and_nothing_else() {
        let three = layout(3, 4);
        let due =
            |layout: &Layout, sizes: &[ShardSize]| due(layout, sizes, &BTreeMap::new(), 1000).map(|(group, _)| group.0);
        assert_eq!(due(&three, &[size(1, 900, 1), size(2, 1000, 10)]), None);
        assert_eq!(due(&three, &[size(1, 1001, 1), size(2, 10, 1)]), Some(1));
        assert_eq!(due(&three, &[size(1, 10, 11), size(2, 10, 30)]), Some(2), "the largest first");
        assert_eq!(due(&three, &[ShardSize { free: 1 << 30, ..size(1, 1001, 1) }]), None, "no room for the halves");
        assert_eq!(due(&three, &[ShardSize { disk: 4000 << 30, ..size(1, 10, 11) }]), None, "a large disk");
        assert_eq!(super::due(&three, &[size(1, 1001, 99)], &BTreeMap::new(), 0), None, "it is turned off");
    }

    #[test]
    fn a_split_needs_room_for_the_index_and_none_for_blobs() {
        let splits = |size| due(&layout(3, 4), &[size], &BTreeMap::new(), 1000).is_some();
        assert!(splits(ShardSize { index: 1 << 30, ..size(1, 900, 300) }), "300 GiB of blobs, 100 GiB free");
        assert!(!splits(ShardSize { index: 300 << 30, ..size(1, 5_000_000, 300) }), "as much in inline bodies");
        assert!(splits(ShardSize { index: 300 << 30, ..size(1, 2000, 1) }), "the index is mostly that of other shards");
        assert!(
            !splits(ShardSize { index: 2 << 30, free: 1 << 30, ..size(1, 5_000_000, 0) }),
            "empty objects take room"
        );
    }

    #[test]
    fn a_shard_splits_that_alone_keeps_its_leader_busy() {
        let cpu = |cpu| Amounts { cpu, ..Amounts::default() };
        let nodes = [NodeReport {
            node: NodeId(1),
            domain: Default::default(),
            weight: 100,
            has: cpu(1000.0),
            other: cpu(100.0),
            free: 0.0,
            index_room: f64::INFINITY,
            may_lead: true,
            busy: 0.0,
        }];
        let group = |id, leading| GroupReport {
            group: GroupId(id),
            voters: vec![NodeId(1)],
            whole: vec![NodeId(1)],
            leader: Some(NodeId(1)),
            takes: cpu(50.0),
            leading,
            writes: 0.0,
            moved_ms: 0,
            led_ms: 0,
        };
        let due = |first, second, rows| {
            let hot = hot(&nodes, &[group(1, first), group(2, second)]);
            due(&layout(3, 4), &[size(1, rows, 1), size(2, rows, 1)], &hot, 1 << 40)
        };
        assert_eq!(due(600.0, 0.0, SPLIT_ROWS_MIN), Some((GroupId(1), SplitReason::Cpu(80))));
        assert_eq!(due(400.0, 0.0, SPLIT_ROWS_MIN), None, "the node has time left");
        assert_eq!(due(300.0, 300.0, SPLIT_ROWS_MIN), None, "one of the two can move");
        assert_eq!(due(600.0, 0.0, SPLIT_ROWS_MIN - 1), None);
    }

    #[test]
    fn early_splits_are_limited_on_a_node_and_by_room_and_by_the_number_of_shards() {
        let sizes = Vec::from_iter((1..=6).map(|group| size(group, 100, 1)));
        let count = |layout: &Layout, sizes: &[ShardSize], reason: SplitReason, running: &[GroupId]| {
            let wanted = Vec::from_iter(sizes.iter().map(|size| (size.group, reason)));
            early(layout, sizes, &wanted, running).len()
        };
        let writes = SplitReason::Writes(1);
        assert_eq!(count(&layout(6, 6), &sizes, writes, &[]), SPLITS_PER_NODE);
        assert_eq!(count(&layout(6, 6), &sizes, writes, &[GroupId(1)]), SPLITS_PER_NODE - 1);

        let tight = Vec::from_iter(sizes.iter().map(|size| ShardSize { free: 3 << 30, ..*size }));
        assert_eq!(count(&layout(6, 6), &tight, writes, &[]), 2, "each copies a little more than 1 GiB");

        assert_eq!(count(&layout(6, 287), &sizes, writes, &[]), 1);
        assert_eq!(count(&layout(6, 288), &sizes, writes, &[]), 0);
        assert_eq!(count(&layout(6, 288), &sizes, SplitReason::FullDisk(50), &[]), SPLITS_PER_NODE);
        assert_eq!(count(&layout(6, 384), &sizes, SplitReason::FullDisk(50), &[]), 0);
    }

    #[test]
    fn more_than_three_nodes_get_shards_enough() {
        let due = |nodes, sizes: &[ShardSize]| {
            due(&layout(nodes, 4), sizes, &BTreeMap::new(), 1 << 40).map(|(group, _)| group.0)
        };
        let sizes = [size(1, 60_000, 1), size(3, 70_000, 1), size(4, 10, 1)];
        assert_eq!(due(3, &sizes), None);
        assert_eq!(due(4, &sizes), Some(3));
        assert_eq!(due(4, &[size(1, 49_000, 1)]), None, "too little to be worth it");
    }
}
