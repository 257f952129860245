//! Simulates a day with a thousand nodes, four thousand groups and a billion objects, planning once a minute.

use std::collections::BTreeMap;

use super::*;

const NODES: u64 = 1000;
/// The number of nodes that start empty.
const NEW: u64 = 100;
const GROUPS: u32 = 4000;
const OBJECTS: u64 = 1_000_000_000;
/// Bytes of an object, on average.
const OBJECT: f64 = 1e6;
const DISK: f64 = 5e12;
/// The bytes that a new replica receives per minute.
const COPIED: f64 = 100e6 * 60.0;
const MINUTES: u64 = 24 * 60;

/// A deterministic pseudorandom generator (SplitMix64).
struct Numbers(u64);

impl Numbers {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// From `low` to below `high`.
    fn between(&mut self, low: f64, high: f64) -> f64 {
        low + (high - low) * (self.next() >> 11) as f64 / (1u64 << 53) as f64
    }
}

fn world() -> World {
    let mut numbers = Numbers(7);
    let old = NODES - NEW;
    let voters: Vec<[u64; 3]> = (0..u64::from(GROUPS))
        .map(|group| {
            // Three zones, filled round-robin. Each round pairs other nodes.
            let seat = |zone: u64| 1 + zone * (old / 3) + (group + zone * (group / (old / 3))) % (old / 3);
            [seat(0), seat(1), seat(2)]
        })
        .collect();
    let mut world = World::new(NODES, &voters);
    for node in &mut world.nodes {
        let zone = if node.node.0 > old { node.node.0 % 3 } else { (node.node.0 - 1) * 3 / old };
        node.domain.zone = format!("zone {zone}");
        node.has = Amounts { cpu: 16_000.0, memory: 64.0 * GIB, disk: DISK };
        node.free = DISK;
    }
    let mean = OBJECTS as f64 * OBJECT / f64::from(GROUPS);
    for (at, group) in world.groups.iter_mut().enumerate() {
        group.leader = Some(group.voters[at / (old as usize / 3) % 3]);
        let size = numbers.between(0.5, 1.5);
        group.takes = Amounts { cpu: 300.0 * size, memory: 0.5 * GIB * size, disk: mean * size };
        group.leading = 400.0 * numbers.between(0.2, 1.8);
    }
    world
}

fn disks(world: &World) -> Vec<f64> {
    let mut disks = vec![0.0; world.nodes.len()];
    for (place, report) in world.layout.map.groups.iter().zip(&world.groups) {
        place.voters.iter().for_each(|voter| disks[voter.0 as usize - 1] += report.takes.disk / DISK);
    }
    disks
}

#[test]
fn a_thousand_nodes_come_to_rest() {
    let mut world = world();
    let before = disks(&world);
    let mean = before.iter().sum::<f64>() / NODES as f64;
    let least: f64 = before.iter().map(|disk| (mean - disk).max(0.0)).sum();
    let (mut moved, mut last, mut leaders) = (0.0, 0, 0);
    let mut copying: BTreeMap<NodeId, (usize, f64)> = BTreeMap::new();
    let mut same = false;
    for minute in 0..MINUTES {
        world.now_ms += 60_000;
        copying.values_mut().for_each(|(_, left)| *left -= COPIED);
        for (_, (at, _)) in copying.extract_if(.., |_, (_, left)| *left <= 0.0) {
            world.settle(at);
            same = false;
        }
        // An unchanged cluster gets the same plan, except for cooldowns and turns.
        if same && minute % 10 > 0 {
            continue;
        }
        let planned = world.plan();
        same = planned.is_empty();
        for step in planned {
            world.order(&step);
            last = minute;
            match step.what {
                MoveKind::Leader => leaders += 1,
                MoveKind::Replica => {
                    let at = step.group.0 as usize;
                    let bytes = world.groups[at].takes.disk;
                    moved += bytes / DISK;
                    assert_eq!(copying.insert(step.to, (at, bytes)), None, "one replica in at once");
                }
            }
        }
    }
    let after = disks(&world);
    let (low, high) = after.iter().fold((1.0f64, 0.0f64), |(low, high), disk| (low.min(*disk), high.max(*disk)));
    println!(
        "disks {:.0} to {:.0} %, mean {:.0} %; moved {:.2} times the least; {leaders} leaderships; last in minute {last}",
        low * 100.0,
        high * 100.0,
        mean * 100.0,
        moved / least
    );
    assert!(last < MINUTES / 2, "it moves still in minute {last}");
    assert!(moved <= 1.25 * least, "it moved {:.2} times the least", moved / least);
    assert!(high < 0.85 && high - mean < 0.1 && mean - low < 0.1, "from {low} to {high}, mean {mean}");
    let led = world.leaders();
    assert!(led.iter().all(|led| (2..=6).contains(led)), "{:?}", sorted(led));
}
