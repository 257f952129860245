//! Groups get further voters, spread evenly over the zones.

use std::collections::BTreeSet;

use holdfast_wire::balance::{Growth, GrowthStep, PlacementObstacle};
use holdfast_wire::erasure::{CodeWidth, CodedUsage, CodingWait, ShardCoding, ShardStorage};

use super::replacing::ids;
use super::*;
use crate::plan::grow::{grow, is_recoding};
use crate::plan::targets::PlanInput;

/// The root group and two shards on three of `nodes`, just after the replication factor was raised to six.
fn raised(nodes: u64) -> World {
    let mut world = World::new(nodes, &[[1, 2, 3]; 3]);
    world.layout.copies = 6;
    world
}

impl World {
    /// Runs one round, and returns the group whose turn it is.
    fn grow(&mut self, recoding: &[u32]) -> Option<(u32, GrowthStep)> {
        let (changes, growth) = grow(self.input(), &recoding.iter().copied().map(GroupId).collect());
        self.apply(&changes);
        growth.map(|Growth { group, step, .. }| (group.0, step))
    }

    fn sizes(&self) -> Vec<usize> {
        self.layout.map.groups.iter().map(|place| place.voters.len()).collect()
    }
}

#[test]
fn the_root_group_grows_first_and_a_shard_when_the_one_before_is_coded() {
    let mut world = raised(6);
    for _ in 0..2 {
        assert_eq!((world.grow(&[]), world.sizes()), (Some((0, GrowthStep::Adding)), vec![6, 3, 3]));
    }
    world.settle(0);
    assert_eq!((world.grow(&[]), world.sizes()), (Some((1, GrowthStep::Adding)), vec![6, 6, 3]));
    world.settle(1);
    assert_eq!((world.grow(&[1]), world.sizes()), (Some((1, GrowthStep::Recoding)), vec![6, 6, 3]));
    assert_eq!((world.grow(&[]), world.sizes()), (Some((2, GrowthStep::Adding)), vec![6, 6, 6]));
    assert_eq!(world.grow(&[]), None);
}

#[test]
fn a_group_gets_all_its_voters_or_none() {
    let blocked = |group, obstacle| Some((group, GrowthStep::Blocked(obstacle)));
    for (down, obstacle) in [(6, PlacementObstacle::NoSpareNode), (3, PlacementObstacle::Unsettled)] {
        let mut world = raised(6).without(&[down]);
        assert_eq!((world.grow(&[]), world.sizes()), (blocked(0, obstacle), vec![3, 3, 3]));
    }
    let mut world = raised(6);
    let (changes, _) = grow(PlanInput { hold: Some(PlacementObstacle::Paused), ..world.input() }, &BTreeSet::new());
    assert!(changes.is_empty());
    world.groups[1].takes.disk = 90.0 * GIB;
    for at in [0, 2] {
        assert_eq!(world.grow(&[]), Some((at, GrowthStep::Adding)), "shard 1 is passed over");
        world.settle(at as usize);
    }
    assert_eq!(world.grow(&[]), blocked(1, PlacementObstacle::NoRoom));
}

#[test]
fn a_shard_holds_up_the_next_only_while_it_can_work_on_its_old_code() {
    for (k, voters, waiting, expected) in [
        (2, 6, None, true),
        (2, 6, Some(CodingWait::Changing), true),
        (2, 6, Some(CodingWait::DiskFull(NodeId(1))), false),
        (4, 6, None, false),
        (3, 5, None, false),
    ] {
        let coded = [(CodeWidth(k), CodedUsage { blobs: 1, bytes: 1 << 20 })].into();
        let coding = ShardCoding { coded, ..ShardCoding::default() };
        let storage = ShardStorage { group: GroupId(1), coding, unreduced_bytes: 0, waiting, caught_up: false };
        assert_eq!(is_recoding(&storage, voters), expected, "k = {k}, {voters} voters, {waiting:?}");
    }
}

#[test]
fn growth_waits_for_the_node_that_keeps_the_zones_even() {
    let mut world = raised(7);
    world.locate("abcaabc");
    assert_eq!(world.without(&[7]).grow(&[]), Some((0, GrowthStep::Blocked(PlacementObstacle::Zones))));
}

#[test]
fn growth_waits_for_room_in_the_zone_that_keeps_the_zones_even() {
    let mut world = raised(7);
    world.locate("abcaabc");
    world.nodes[6].free = 0.0;
    assert_eq!(world.grow(&[]), Some((0, GrowthStep::Blocked(PlacementObstacle::NoRoom))));
}

#[test]
fn six_voters_are_spread_two_to_a_zone() {
    let mut world = raised(9);
    world.locate("abcaaabbc");
    world.grow(&[]);
    assert_eq!(world.layout.map.groups[0].voters, ids(&[1, 2, 3, 4, 7, 9]), "when a group grows");

    let zones = "aaaabcbcb";
    let mut world = World::new(9, &[[1, 2, 3, 4, 5, 6]; 4]);
    world.locate(zones);
    world.run();
    for place in &world.layout.map.groups {
        let mut found: Vec<u8> = place.voters.iter().map(|voter| zones.as_bytes()[voter.0 as usize - 1]).collect();
        found.sort_unstable();
        assert_eq!(found, b"aabbcc", "when it began as 4+1+1");
    }
}

#[test]
fn a_group_with_one_voter_takes_as_many_as_have_room() {
    let mut world = World::new(3, &[[1]]);
    world.layout.copies = 3;
    world.resize(2, 1.0);
    assert_eq!(world.grow(&[]), Some((0, GrowthStep::Adding)));
    assert_eq!(world.layout.map.groups[0].voters, ids(&[1, 3]));
    world.settle(0);
    assert_eq!(world.grow(&[]), Some((0, GrowthStep::Blocked(PlacementObstacle::NoRoom))));
}
