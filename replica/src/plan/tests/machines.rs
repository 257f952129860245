//! Four machines with twelve disks each, and 4+2.

use std::collections::BTreeMap;

use holdfast_wire::balance::PlacementObstacle;
use holdfast_wire::request::TrailingField;

use super::replacing::{AFTER, ids, watched};
use super::*;
use crate::plan::change::{check_coding, check_growth, vacate};
use crate::plan::first;
use crate::plan::grow::grow;
use crate::plan::targets::PlanInput;
use crate::plan::targets::SharedZones::{Allowed, Refused};

pub const DISK: f64 = 16e12;
/// The zone of each machine: none, one for all, one each, and zones of unequal size.
const ZONES: [&str; 6] = ["----", "aaaa", "abcd", "aabb", "abbb", "abcc"];

pub fn machine_of(node: NodeId, disks: u64) -> u64 {
    (node.0 - 1) / disks
}

impl World {
    /// A new cluster with a machine for each letter of `zones`. Its shards fill the disks to 60 %.
    pub fn of_machines(zones: &str, disks: u64, shards: usize, copies: u8) -> Self {
        let count = zones.len() as u64 * disks;
        let mut world = Self::new(count, &vec![[1]; shards + 1]);
        for node in &mut world.nodes {
            let machine = machine_of(node.node, disks) as usize;
            node.domain =
                FailureDomain { zone: zones[machine..=machine].replace('-', ""), machine: format!("m{machine}") };
            (node.has.disk, node.free) = (DISK, DISK);
        }
        world.layout.copies = copies;
        world.bootstrap(&BTreeMap::new()).unwrap();
        let size = 0.6 * DISK * count as f64 / (shards as f64 * f64::from(copies));
        for (at, group) in world.groups.iter_mut().enumerate() {
            group.takes.disk = if at == 0 { 0.0 } else { size };
            group.leader = Some(group.voters[at % group.voters.len()]);
        }
        world
    }

    fn bootstrap(&mut self, sizes: &BTreeMap<GroupId, u64>) -> Result<(), PlacementObstacle> {
        let report = |node: &NodeReport| JoinReport {
            zone: node.domain.zone.clone(),
            machine: TrailingField(Some(node.domain.machine.clone())),
            disk_total: node.has.disk as u64,
            disk_free: node.free as u64,
            ..JoinReport::default()
        };
        let reports = self.nodes.iter().map(|node| (format!("n{}", node.node), report(node))).collect();
        self.layout.map.groups.iter_mut().for_each(|place| place.voters.clear());
        first::place(&mut self.layout, &reports, sizes).map_err(|refusal| refusal.obstacle)?;
        self.settle_all();
        Ok(())
    }

    pub fn settle_all(&mut self) {
        for at in 0..self.groups.len() {
            if self.groups[at].voters != self.layout.map.groups[at].voters {
                self.settle(at);
            }
        }
    }

    pub fn domains(&self) -> BTreeMap<NodeId, FailureDomain> {
        self.nodes.iter().map(|node| (node.node, node.domain.clone())).collect()
    }

    /// The most voters of one group on one machine.
    pub fn most_on_a_machine(&self, disks: u64) -> usize {
        let most = self.layout.map.groups.iter().flat_map(|place| {
            let machines = || place.voters.iter().map(|voter| machine_of(*voter, disks));
            machines().map(move |machine| machines().filter(|other| *other == machine).count())
        });
        most.max().unwrap()
    }
}

#[test]
fn no_machine_gets_three_of_six_voters_in_any_zones() {
    for zones in ZONES {
        let new = || World::of_machines(zones, 3, 24, 6);
        assert_eq!(new().most_on_a_machine(3), 2, "{zones}: the bootstrap");
        for leaving in [1, 12] {
            let mut world = new();
            world.groups.iter_mut().for_each(|group| group.takes.disk /= 2.0);
            let changes = vacate(world.input(), &ids(&[leaving]), false, Refused).unwrap();
            world.apply(&changes);
            assert_eq!(world.most_on_a_machine(3), 2, "{zones}: the drain of node {leaving}");
        }
        let mut world = World::of_machines(zones, 3, 4, 3);
        world.groups.iter_mut().for_each(|group| group.takes.disk = GIB);
        world.layout.copies = 6;
        for _ in 0..5 {
            let (changes, _) = grow(world.input(), &Default::default());
            world.apply(&changes);
            world.settle_all();
        }
        assert_eq!((world.replicas().iter().sum(), world.most_on_a_machine(3)), (30, 2), "{zones}: growth");
    }
}

#[test]
fn machines_that_are_named_later_are_spread_and_stay_so() {
    for zones in ZONES {
        let mut world = World::new(12, &[[1, 2, 3, 4, 5, 6]; 8]);
        let domains = World::of_machines(zones, 3, 1, 6).domains();
        world.nodes.iter_mut().for_each(|node| node.domain = domains[&node.node].clone());
        assert!(check_coding(world.input()).is_err(), "{zones}");
        world.run();
        assert_eq!(world.most_on_a_machine(3), 2, "{zones}");
    }
}

#[test]
fn a_command_crowds_a_machine_only_with_consent() {
    for zones in ["---", "aaa"] {
        let mut world = World::of_machines(zones, 3, 4, 6);
        world.groups.iter_mut().for_each(|group| group.takes.disk = GIB);
        let drain = |shared| vacate(world.input(), &ids(&[1, 2]), false, shared).err().map(|refusal| refusal.obstacle);
        assert_eq!((drain(Refused), drain(Allowed)), (Some(PlacementObstacle::Zones), None), "{zones}");
        let grow = |shared| check_growth(world.input(), 7, &BTreeMap::new(), shared).is_ok();
        assert!(grow(Refused) && check_coding(world.input()).is_ok(), "{zones}: three of seven may fail");
    }
    assert!(check_coding(World::of_machines("-", 6, 1, 6).input()).is_ok(), "there is only one machine");
}

#[test]
fn a_dead_machine_counts_as_one_only_if_it_is_remembered() {
    for zones in ["----", "aaaa"] {
        let mut world = World::of_machines(zones, 12, 48, 6);
        world.groups.iter_mut().for_each(|group| group.takes.disk /= 2.0);
        let (domains, mut world) = (world.domains(), world.without(&Vec::from_iter(1..=12)));
        if zones == "----" {
            let blocked = watched(world.input(), 60, AFTER).nodes[0].blocked.unwrap().1;
            assert_eq!(blocked, PlacementObstacle::TooManyDown { down: 12, limit: 4 });
        }
        for _ in 0..4 {
            let plan = watched(PlanInput { domains: &domains, ..world.input() }, 60, AFTER);
            world.apply(&plan.changes);
            world.settle_all();
        }
        assert_eq!((world.replicas().iter().sum(), world.most_on_a_machine(12)), (49 * 6, 2), "{zones}");
    }
}

#[test]
fn a_restore_fills_the_disks_evenly_and_never_crowds_a_machine_for_room() {
    let sizes = |bytes: f64| (1..=24).map(|group| (GroupId(group), bytes as u64)).collect();
    let mut world = World::of_machines("----", 3, 24, 6);
    assert_eq!(world.bootstrap(&sizes(0.06 * DISK)), Ok(()));
    assert!(world.replicas().iter().all(|copies| (12..=13).contains(copies)), "{:?}", world.replicas());
    assert_eq!(world.bootstrap(&sizes(0.07 * DISK)), Err(PlacementObstacle::NoRoom));
    let mut world = World::of_machines("---", 3, 24, 6);
    world.nodes[..3].iter_mut().for_each(|node| (node.has.disk, node.free) = (GIB, GIB));
    assert_eq!(world.bootstrap(&sizes(GIB)), Err(PlacementObstacle::NoRoom));
}
