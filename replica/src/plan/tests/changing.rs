//! The homes that the bootstrap and an operator's commands choose.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::balance::PlacementObstacle::{self, NoQuorum, NoRoom, NoSpareNode, Zones};

use super::replacing::ids;
use super::*;
use crate::plan::change::{check_coding, check_growth, vacate};
use crate::plan::first;
use crate::plan::targets::SharedZones::{self, Allowed, Refused};

/// One group on the first three nodes. Each letter is the zone of a node.
fn in_zones(zones: &str) -> World {
    let mut world = World::new(zones.len() as u64, &[[1, 2, 3]]);
    world.locate(zones);
    world
}

impl World {
    fn drained(&self, leaving: &[u64], shared: SharedZones) -> Result<Vec<u64>, PlacementObstacle> {
        let changes = vacate(self.input(), &ids(leaving), false, shared).map_err(|refusal| refusal.obstacle)?;
        Ok(changes[&GroupId::ROOT].iter().map(|voter| voter.0).collect())
    }

    pub fn resize(&mut self, node: usize, gib: f64) {
        (self.nodes[node - 1].has.disk, self.nodes[node - 1].free) = (gib * GIB, gib * GIB);
    }
}

#[test]
fn a_drain_shares_a_zone_only_with_consent_and_without_a_better_choice() {
    for (zones, leaving, shared, expected) in [
        ("abcac", &[3][..], Refused, Ok(vec![1, 2, 5])),
        ("abcac", &[3], Allowed, Ok(vec![1, 2, 5])),
        ("abcab", &[3], Refused, Err(Zones)),
        ("abcab", &[3], Allowed, Ok(vec![1, 2, 4])),
        ("abcac", &[3, 5], Refused, Err(Zones)),
        ("abccb", &[2, 3], Refused, Ok(vec![1, 4, 5])),
        ("aaaa", &[3], Refused, Ok(vec![1, 2, 4])),
        ("abab", &[3], Refused, Ok(vec![1, 2, 4])),
        ("aaba", &[3], Refused, Err(Zones)),
    ] {
        assert_eq!(in_zones(zones).drained(leaving, shared), expected, "{zones} without {leaving:?}, {shared:?}");
    }
}

#[test]
fn a_drain_needs_room_for_all_its_groups() {
    let mut world = World::new(5, &[[1, 2, 3]; 3]);
    world.resize(4, 1.0);
    assert_eq!(world.drained(&[3], Refused), Ok(vec![1, 2, 5]));
    world.resize(5, 3.0);
    assert_eq!(world.drained(&[3], Allowed), Err(NoRoom), "two of the three fit");
    let mut world = in_zones("abcca");
    world.resize(4, 1.0);
    assert_eq!((world.drained(&[3], Refused), world.drained(&[3], Allowed)), (Err(Zones), Ok(vec![1, 2, 5])));
    world.groups.clear();
    assert_eq!(world.drained(&[3], Refused), Err(NoQuorum), "its size is unknown");
}

#[test]
fn only_a_node_that_is_down_or_removed_leaves_without_a_live_successor() {
    let world = || World::new(4, &[[1, 2, 3]]);
    assert_eq!(world().without(&[4]).drained(&[3], Allowed), Err(NoSpareNode));
    assert_eq!(world().without(&[3, 4]).drained(&[3], Refused), Ok(vec![1, 2, 3]));
    assert!(vacate(world().without(&[4]).input(), &ids(&[3]), true, Refused).is_ok());
}

#[test]
fn further_voters_need_zones_and_room() {
    let check = |world: &World, wanted, recoded: &[(u32, f64)], shared| {
        let recoded = recoded.iter().map(|(group, gib)| (GroupId(*group), gib * GIB)).collect();
        check_growth(world.input(), wanted, &recoded, shared).err().map(|refusal| refusal.obstacle)
    };
    for (zones, shared, expected) in [
        ("abcabc", Refused, None),
        ("abcaab", Refused, Some(Zones)),
        ("abcaab", Allowed, None),
        ("aabbab", Refused, None),
    ] {
        assert_eq!(check(&in_zones(zones), 6, &[], shared), expected, "{zones}, {shared:?}");
    }
    let mut world = World::new(6, &[[1, 2, 3]; 2]);
    world.resize(6, 2.0);
    assert_eq!((check(&world, 5, &[], Refused), check(&world, 6, &[], Refused)), (None, Some(NoRoom)));
    assert_eq!(check(&world, 6, &[(0, 0.5)], Refused), None, "the first group shrinks before the second grows");
    assert_eq!(check(&world.without(&[6]), 6, &[], Refused), Some(NoSpareNode));
}

#[test]
fn coding_needs_shards_that_survive_a_zone_unless_there_is_only_one() {
    for (zones, safe) in [("abc", true), ("aaa", true), ("", true), ("aab", false), ("aaab", false)] {
        let mut world = World::new(zones.len().max(3) as u64, &[[1, 2, 3]; 2]);
        world.locate(zones);
        assert_eq!(check_coding(world.input()).is_ok(), safe, "{zones}");
    }
}

#[test]
fn a_new_cluster_spreads_each_group_over_its_machines_and_uses_all_of_them() {
    for (copies, most) in [(3, 1), (6, 2)] {
        let mut layout = World::new(48, &[[1]; 5]).layout;
        layout.copies = copies;
        layout.map.groups.iter_mut().for_each(|place| place.voters.clear());
        let machine = |node: &NodeId| (node.0 - 1) / 12;
        let report = |node: &NodeId| JoinReport { zone: machine(node).to_string(), ..JoinReport::default() };
        let reports = layout.nodes.iter().map(|node| (node.name.clone(), report(&node.id))).collect();
        first::place(&mut layout, &reports, &BTreeMap::new()).unwrap();
        for place in &layout.map.groups {
            let mut counts = BTreeMap::<u64, usize>::new();
            place.voters.iter().for_each(|voter| *counts.entry(machine(voter)).or_default() += 1);
            assert_eq!(counts.into_values().max(), Some(most), "{place:?}");
        }
        let used: BTreeSet<NodeId> = layout.map.groups.iter().flat_map(|place| place.voters.clone()).collect();
        assert_eq!(used.len(), 5 * usize::from(copies));
        assert_eq!(used.iter().map(machine).collect::<BTreeSet<_>>().len(), 4);
    }
}
