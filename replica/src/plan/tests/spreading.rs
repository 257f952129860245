//! One application writes into one folder. Splits take a round, and moves as long as their bytes need.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::balance::DiskWork;
use holdfast_wire::split::Split;

use super::*;
use crate::plan::split::{ShardSize, early};
use crate::plan::writes::WriteRates;

const ROUND_SECONDS: f64 = 10.0;
const MB: f64 = 1e6;
/// Nodes refuse writes above this utilization.
const REFUSED_ABOVE: f64 = 0.95;

/// A cluster, and the folder that begins in its first shard.
struct Folder {
    world: World,
    /// The bytes per second that the application offers, and that a disk can write.
    offered: f64,
    disk_speed: f64,
    /// Each shard's part of the folder's keys, by the index of its group.
    parts: Vec<f64>,
    /// The bytes that each moving shard has yet to copy.
    copying: BTreeMap<usize, f64>,
    counters: BTreeMap<NodeId, DiskWork>,
    rates: WriteRates,
    /// The bytes per second of the last round.
    rate: f64,
    moved_bytes: f64,
    most_splits_at_once: usize,
}

impl Folder {
    /// A new cluster with the default of four shards, on machines that have `disks` each.
    fn new(machines: usize, disks: u64, copies: u8, disk_bytes: f64, offered: f64, disk_speed: f64) -> Self {
        let mut world = World::of_machines(&"-".repeat(machines), disks, 4, copies);
        world.nodes.iter_mut().for_each(|node| node.has.disk = disk_bytes);
        world.groups.iter_mut().for_each(|group| group.takes.disk = 0.0);
        for (place, range) in world.layout.map.groups[1..].iter_mut().zip(HashRange::tile(4)) {
            place.range = Some(range);
        }

        Self {
            counters: world.nodes.iter().map(|node| (node.node, DiskWork::default())).collect(),
            world,
            offered,
            disk_speed,
            parts: vec![0.0, 1.0, 0.0, 0.0, 0.0],
            copying: BTreeMap::new(),
            rates: WriteRates::default(),
            rate: 0.0,
            moved_bytes: 0.0,
            most_splits_at_once: 0,
        }
    }

    /// For each node, the sum of `value` over the groups in which it votes.
    fn per_node(&self, value: impl Fn(usize) -> f64) -> Vec<f64> {
        let mut sums = vec![0.0; self.world.nodes.len()];
        for (at, group) in self.world.groups.iter().enumerate() {
            group.voters.iter().for_each(|voter| sums[voter.0 as usize - 1] += value(at));
        }
        sums
    }

    fn fills(&self) -> Vec<f64> {
        self.per_node(|at| self.world.groups[at].takes.disk / self.world.nodes[0].has.disk)
    }

    fn shards(&self) -> usize {
        self.world.groups.len() - 1
    }

    fn run(&mut self, minutes: u64) {
        for _ in 0..6 * minutes {
            self.write();
            self.copy();
            self.plan();
        }
    }

    /// The busiest disk limits the rate, and a full one stops the application.
    fn write(&mut self) {
        let shares = self.per_node(|at| self.parts[at]);
        let is_refused = highest(&self.fills()) > REFUSED_ABOVE;
        self.rate = if is_refused { 0.0 } else { self.offered.min(self.disk_speed / highest(&shares)) };

        for (work, share) in self.counters.values_mut().zip(&shares) {
            work.busy_ms += (1000.0 * ROUND_SECONDS * self.rate * share / self.disk_speed) as u64;
        }
        let written = &mut self.counters.get_mut(&NodeId(1)).unwrap().written;
        for (at, group) in self.world.groups.iter_mut().enumerate() {
            let bytes = ROUND_SECONDS * self.rate * self.parts[at];
            group.takes.disk += bytes;
            if at == written.len() {
                written.push((group.group, 0));
            }
            written[at].1 += bytes as u64;
        }
        self.world.now_ms += 1000 * ROUND_SECONDS as u64;
    }

    /// A new copy gets the new writes directly, and the older bytes at a quarter of a disk's speed.
    fn copy(&mut self) {
        self.copying.values_mut().for_each(|left| *left -= ROUND_SECONDS * self.disk_speed / 4.0);
        for (at, _) in self.copying.extract_if(.., |_, left| *left <= 0.0) {
            self.world.settle(at);
        }
    }

    fn plan(&mut self) {
        let fills = self.fills();
        let world = &mut self.world;
        self.rates.observe(Duration::from_secs_f64(ROUND_SECONDS), &world.layout.map, self.counters.clone());
        world.groups.iter_mut().for_each(|group| group.writes = self.rates.of_shard(group.group));
        for (node, fill) in world.nodes.iter_mut().zip(fills) {
            node.busy = self.rates.busy(node.node);
            node.free = (1.0 - fill) * node.has.disk;
        }

        let planned = plan(&world.layout, &world.nodes, &world.groups, world.now_ms, RESTS);
        for step in &planned.moves {
            world.order(step);
            if step.what == MoveKind::Replica {
                let bytes = world.groups[step.group.0 as usize].takes.disk;
                self.copying.insert(step.group.0 as usize, bytes);
                self.moved_bytes += bytes;
            }
        }

        let size = |group: &GroupReport| {
            let bytes = group.takes.disk as u64;
            ShardSize { group: group.group, rows: bytes >> 20, bytes, index: 0, disk: 0, free: u64::MAX }
        };
        let sizes = Vec::from_iter(world.groups[1..].iter().map(size));
        let splits = early(&world.layout, &sizes, &planned.splits, &[]);
        self.most_splits_at_once = self.most_splits_at_once.max(splits.len());
        splits.into_iter().for_each(|(parent, _)| self.split(parent));
    }

    fn split(&mut self, parent: GroupId) {
        let at = parent.0 as usize;
        let child = GroupId(self.world.groups.len() as u32);
        let range = self.world.layout.map.groups[at].range.unwrap();
        assert!(self.world.layout.map.divide(Split { parent, child, at: range.first.midpoint(range.last) }));

        self.parts[at] /= 2.0;
        self.parts.push(self.parts[at]);
        self.world.groups[at].takes.disk /= 2.0;
        let half = GroupReport { group: child, moved_ms: self.world.now_ms, ..self.world.groups[at].clone() };
        self.world.groups.push(half);
    }
}

fn highest(values: &[f64]) -> f64 {
    values.iter().copied().fold(0.0, f64::max)
}

#[test]
fn one_folder_fills_seventy_percent_of_a_cluster_without_a_refused_write() {
    // The disks are a tenth busy, so only their bytes cause splits.
    for (machines, disks, copies) in [(6, 1, 3), (9, 1, 3), (4, 1, 3), (3, 4, 3), (4, 3, 6)] {
        let mut folder = Folder::new(machines, disks, copies, 20.0 * GIB, 10.0 * MB, 100.0 * MB);
        let nodes = folder.world.nodes.len();
        while folder.fills().iter().sum::<f64>() < 0.7 * nodes as f64 {
            folder.run(1);
            assert!(highest(&folder.fills()) <= REFUSED_ABOVE, "{nodes} nodes: {:?}", folder.fills());
        }
        assert!(folder.shards() <= 4 + 4 * nodes, "{nodes} nodes have {} shards", folder.shards());
    }
}

#[test]
fn disks_that_one_folder_has_filled_are_relieved() {
    let mut folder = Folder::new(9, 1, 3, 20.0 * GIB, 0.0, 100.0 * MB);
    folder.world.groups[1].takes.disk = 19.2 * GIB;
    folder.run(10);
    assert!(highest(&folder.fills()) < 0.8, "{:?}", folder.fills());
}

#[test]
fn a_gigabyte_per_second_is_spread_over_48_disks_within_half_an_hour() {
    for (copies, disk_speed) in [(3, 150.0 * MB), (3, 2000.0 * MB), (6, 400.0 * MB)] {
        let mut folder = Folder::new(4, 12, copies, 16e12, 1000.0 * MB, disk_speed);
        folder.run(30);
        let shares = folder.per_node(|at| folder.parts[at]);
        let mean = f64::from(copies) / 48.0;
        // The last moves are the largest, and may still be under way.
        assert!(shares.iter().all(|share| *share > 0.0 && *share <= 2.0 * mean), "{copies}, {disk_speed}: {shares:?}");
        assert_eq!(folder.rate, folder.offered);
        assert!(folder.most_splits_at_once > 1 && folder.shards() <= 2 * 48, "{} shards", folder.shards());

        folder.run(30);
        let shards = folder.shards();
        folder.run(30);
        assert_eq!(folder.shards(), shards, "the splits come to an end");
        assert!(highest(&folder.per_node(|at| folder.parts[at])) <= 1.5 * mean, "{copies}, {disk_speed}");
        let stored_bytes = 16e12 * folder.fills().iter().sum::<f64>();
        assert!(folder.moved_bytes < stored_bytes / 10.0, "{} of {stored_bytes} bytes moved", folder.moved_bytes);
    }
}

#[test]
fn twelve_disks_reach_three_times_the_rate_of_three_within_five_minutes() {
    for disk_speed in [MB, 100.0 * MB] {
        let mut folder = Folder::new(12, 1, 3, 1e12, f64::INFINITY, disk_speed);
        folder.run(5);
        assert!(folder.rate >= 3.0 * disk_speed, "{} times", folder.rate / disk_speed);
    }
}

#[test]
fn quiet_and_small_clusters_keep_their_shards() {
    for (what, nodes, disk_bytes, offered) in [
        ("every node holds everything", 3, 100.0 * GIB, f64::INFINITY),
        ("few disks are idle", 5, 1e13, f64::INFINITY),
        ("the disks have time left", 12, 1e13, 20.0 * MB),
    ] {
        let mut folder = Folder::new(nodes, 1, 3, disk_bytes, offered, 100.0 * MB);
        folder.run(60);
        assert_eq!(folder.shards(), 4, "{what}");
    }
}
