//! The replacement of nodes that are down.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::balance::PlacementObstacle::{self, NoQuorum, NoRoom, NoSpareNode, Unsettled, Zones};
use holdfast_wire::balance::Replacement;

use super::*;
use crate::plan::replace::{ReplacementPlan, redirect, replace, too_many_down};
use crate::plan::silence::SilenceTimers;
use crate::plan::targets::{PlanInput, VoterChanges};

pub const AFTER: Duration = Duration::from_secs(60);
pub static NO_DOMAINS: BTreeMap<NodeId, FailureDomain> = BTreeMap::new();

pub fn ids(nodes: &[u64]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

impl World {
    pub fn input(&self) -> PlanInput<'_> {
        let (layout, nodes, groups) = (&self.layout, &self.nodes[..], &self.groups[..]);
        PlanInput { layout, nodes, groups, domains: &NO_DOMAINS, hold: None, splitting: &[] }
    }

    /// Gives each node the zone of its letter, and returns the zones.
    pub fn locate(&mut self, zones: &str) -> BTreeMap<NodeId, FailureDomain> {
        self.nodes.iter_mut().zip(zones.chars()).for_each(|(node, zone)| node.domain.zone = zone.to_string());
        self.nodes.iter().map(|node| (node.node, node.domain.clone())).collect()
    }

    pub fn without(mut self, down: &[u64]) -> Self {
        self.nodes.retain(|node| !down.contains(&node.node.0));
        for group in &mut self.groups {
            group.whole.retain(|voter| !down.contains(&voter.0));
            group.leader = group.whole.first().copied();
        }
        self
    }

    pub fn apply(&mut self, changes: &VoterChanges) {
        changes.iter().for_each(|(group, voters)| self.layout.map.groups[group.0 as usize].voters.clone_from(voters));
    }
}

/// The plan after the nodes that are down have been watched for `seconds`.
pub fn watched(input: PlanInput<'_>, seconds: u64, after: Duration) -> ReplacementPlan {
    let live = input.live();
    let down = input.layout.nodes.iter().filter(|node| !live.contains(&node.id));
    let down: Vec<_> = down.map(|node| (node.id, None)).collect();
    let mut timers = SilenceTimers::default();
    (0..=seconds / 10).for_each(|_| timers.observe(Duration::from_secs(10), &down, false));
    replace(input, &timers, after)
}

/// The new voters of the root group once the replacement is due, or the obstacle of the first node that has one.
fn outcome(input: PlanInput<'_>) -> Result<Vec<u64>, PlacementObstacle> {
    let plan = watched(input, 60, AFTER);
    match plan.changes.get(&GroupId::ROOT) {
        Some(voters) => Ok(voters.iter().map(|voter| voter.0).collect()),
        None => Err(plan.nodes.iter().find_map(|state| state.blocked).expect("a reason").1),
    }
}

#[test]
fn copies_are_rebuilt_when_the_time_is_up_and_rebalancing_resumes_afterwards() {
    let mut world = small(4).without(&[3]);
    let state = |copies, moving, due_in_ms| [Replacement { node: NodeId(3), copies, moving, blocked: None, due_in_ms }];
    let early = watched(world.input(), 50, AFTER);
    assert!(early.changes.is_empty());
    assert_eq!(early.nodes, state(5, 0, 10_000));

    let first = watched(world.input(), 60, AFTER);
    assert_eq!(first.changes, (0..4).map(|group| (GroupId(group), ids(&[1, 2, 4]))).collect::<VoterChanges>());
    world.apply(&first.changes);
    let waiting = watched(world.input(), 70, AFTER);
    assert!(waiting.changes.is_empty(), "node 4 receives four copies at a time");
    assert_eq!(waiting.nodes, state(5, 4, 0));
    (0..4).for_each(|at| world.settle(at));
    let last = watched(world.input(), 80, AFTER);
    world.apply(&last.changes);
    world.settle(4);
    assert_eq!(watched(world.input(), 90, AFTER).nodes, state(0, 0, 0));

    let five = small(5);
    world.layout.nodes = five.layout.nodes;
    world.nodes.push(five.nodes[4].clone());
    world.run();
    assert_eq!(sorted(world.replicas()), [3, 4, 4, 4], "a new node gets its share while node 3 stays down");
}

#[test]
fn zones_decide_where_a_copy_may_go() {
    for (zones, known, expected) in [
        ("abcac", true, Ok(vec![1, 2, 5])),
        ("abcac", false, Ok(vec![1, 2, 5])),
        ("abcad", true, Ok(vec![1, 2, 5])),
        ("abcab", true, Err(Zones)),
        ("ababb", true, Ok(vec![1, 2, 4])),
        ("ababb", false, Err(Zones)),
        ("aabaa", true, Err(Zones)),
        ("aaaaa", false, Ok(vec![1, 2, 4])),
    ] {
        let mut world = World::new(5, &[[1, 2, 3]]);
        let last_seen = world.locate(zones);
        let world = world.without(&[3]);
        let input = PlanInput { domains: if known { &last_seen } else { &NO_DOMAINS }, ..world.input() };
        assert_eq!(outcome(input), expected, "{zones}, known: {known}");
    }
}

#[test]
fn a_disk_or_one_of_four_machines_is_replaced_but_not_one_of_three() {
    let too_many = Err(PlacementObstacle::TooManyDown { down: 2, limit: 1 });
    for (zones, down, expected) in [
        ("aabbcc", &[5][..], Ok(vec![1, 3, 6])),
        ("aabbcc", &[5, 6], too_many),
        ("aabbccdd", &[5, 6], Ok(vec![1, 3, 7])),
    ] {
        let mut world = World::new(zones.len() as u64, &[[1, 3, 5], [2, 4, 6]]);
        let last_seen = world.locate(zones);
        let world = world.without(down);
        assert_eq!(outcome(PlanInput { domains: &last_seen, ..world.input() }), expected, "{zones} without {down:?}");
    }
}

#[test]
fn the_limit_is_below_a_third_and_counts_only_voters() {
    for (nodes, limit) in [(3, 1), (6, 1), (7, 2), (9, 2), (10, 3), (13, 4), (49, 4), (100, 10)] {
        let groups: Vec<[u64; 1]> = (1..=nodes).map(|node| [node]).collect();
        let held = |down| too_many_down(World::new(nodes, &groups).without(&Vec::from_iter(1..=down)).input());
        assert_eq!((held(limit).is_some(), held(limit + 1).is_some()), (false, true), "{nodes} nodes");
    }
    assert_eq!(outcome(small(6).without(&[3, 5, 6]).input()), Ok(vec![1, 2, 4]), "5 and 6 were replaced earlier");
}

#[test]
fn every_obstacle_is_named() {
    type Spoil = fn(&mut World);
    let cases: [(Spoil, _); 7] = [
        (|world| world.layout.draining.push(NodeId(4)), NoSpareNode),
        (|world| world.groups[0].takes.disk = 81.0 * GIB, NoRoom),
        (|world| world.nodes[2].free = 0.5 * GIB, NoRoom),
        (|world| world.nodes[2].index_room = 0.5 * GIB, NoRoom),
        (|world| world.groups.clear(), NoQuorum),
        (|world| world.groups[0].voters = ids(&[1, 3]), NoQuorum),
        (|world| world.layout.map.groups[0].voters = ids(&[1, 3, 4]), Unsettled),
    ];
    let world = || World::new(4, &[[1, 2, 3]]).without(&[3]);
    for (at, (spoil, expected)) in cases.into_iter().enumerate() {
        let mut world = world();
        spoil(&mut world);
        assert_eq!(outcome(world.input()), Err(expected), "case {at}");
        assert_eq!(watched(world.input(), 0, AFTER).nodes[0].blocked, Some((1, expected)), "it is told in advance");
    }
    let (world, paused) = (world(), PlacementObstacle::Paused);
    assert_eq!(outcome(PlanInput { splitting: &[GroupId::ROOT], ..world.input() }), Err(Unsettled));
    assert_eq!(outcome(PlanInput { hold: Some(paused), ..world.input() }), Err(paused));
    let off = watched(world.input(), 600, Duration::ZERO);
    assert_eq!((off.changes.len(), off.nodes[0].blocked), (0, Some((1, PlacementObstacle::TurnedOff))));
}

#[test]
fn copies_that_are_reserved_take_room() {
    let mut world = World::new(4, &[[1, 2, 3]; 3]).without(&[3]);
    world.groups.iter_mut().for_each(|group| group.takes.disk = 30.0 * GIB);
    let plan = watched(world.input(), 60, AFTER);
    assert_eq!((plan.changes.len(), plan.nodes[0].blocked), (2, Some((1, NoRoom))));
}

#[test]
fn other_data_on_a_disk_takes_room_unless_the_copy_is_negligible() {
    for (free, copy, fits) in
        [(51.0, 30.0, true), (49.0, 30.0, false), (10.0, 0.2, false), (10.0, 0.05, true), (0.0, 0.0, false)]
    {
        let mut world = World::new(4, &[[1, 2, 3]]).without(&[3]);
        (world.nodes[2].free, world.groups[0].takes.disk) = (free * GIB, copy * GIB);
        let expected = if fits { Ok(vec![1, 2, 4]) } else { Err(NoRoom) };
        assert_eq!(outcome(world.input()), expected, "{copy} GiB with {free} GiB free");
    }
}

#[test]
fn a_node_counts_as_replaced_only_if_every_group_reports() {
    for (reports, expected) in [(2, vec![0]), (1, vec![])] {
        let mut world = World::new(4, &[[1, 2, 4]; 2]).without(&[3]);
        world.groups.truncate(reports);
        let copies: Vec<u32> = watched(world.input(), 60, AFTER).nodes.iter().map(|state| state.copies).collect();
        assert_eq!(copies, expected, "{reports} reports");
    }
}

#[test]
fn a_target_that_dies_is_followed_by_another() {
    let mut world = World::new(5, &[[1, 2, 3]]).without(&[3, 4]);
    world.layout.map.groups[0].voters = ids(&[1, 2, 4]);
    assert_eq!(outcome(world.input()), Ok(vec![1, 2, 5]), "the move could not be cancelled");
    world.layout.map.groups[0].voters = ids(&[1, 2, 3]);
    assert_eq!(outcome(world.input()), Ok(vec![1, 2, 5]), "the move was cancelled");
}

#[test]
fn a_node_that_is_down_and_draining_waits_only_for_a_safe_zone() {
    for (zones, expected) in [("abcc", Some(ids(&[1, 2, 4]))), ("abca", None)] {
        let mut world = World::new(4, &[[1, 2, 3]]);
        world.locate(zones);
        world.layout.draining.push(NodeId(3));
        let mut plan = watched(world.without(&[3]).input(), 0, Duration::ZERO);
        assert_eq!(plan.changes.remove(&GroupId::ROOT), expected, "{zones}");
    }
}

#[test]
fn a_drain_that_has_lost_its_target_does_not_crowd_another_zone() {
    for (zones, expected) in [("aabbccc", Some(NodeId(7))), ("aabbcca", None)] {
        let mut world = World::new(7, &[[1, 2, 3, 4, 5, 6]]);
        world.locate(zones);
        world.layout.draining.push(NodeId(6));
        let moved = world.plan().into_iter().find(|step| step.what == MoveKind::Replica);
        assert_eq!(moved.map(|step| step.to), expected, "{zones}");
    }
}

#[test]
fn one_of_four_machines_with_twelve_disks_is_replaced_but_not_two_halves() {
    let zones: String = "abcd".chars().flat_map(|zone| [zone; 12]).collect();
    let groups: Vec<[u64; 3]> = (1..=12).map(|disk| [disk, disk + 12, disk + 24]).collect();
    let outcome_without = |down: Vec<u64>| {
        let mut world = World::new(48, &groups);
        let last_seen = world.locate(&zones);
        outcome(PlanInput { domains: &last_seen, ..world.without(&down).input() })
    };
    assert_eq!(outcome_without((1..=12).collect()), Ok(vec![13, 25, 37]));
    let halves = (1..=6).chain(19..=24).collect();
    assert_eq!(outcome_without(halves), Err(PlacementObstacle::TooManyDown { down: 12, limit: 4 }));
}

#[test]
fn a_copy_on_its_way_to_a_disk_without_room_goes_elsewhere() {
    for (zones, disk, expected) in [("abccc", 1.0, Some(ids(&[1, 2, 5]))), ("abccc", 1.2, None), ("abcca", 1.0, None)] {
        let mut world = World::new(5, &[[1, 2, 3]]);
        world.locate(zones);
        world.layout.draining.push(NodeId(3));
        world.layout.map.groups[0].voters = ids(&[1, 2, 4]);
        world.nodes[3].has.disk = disk * GIB;
        assert_eq!(redirect(world.input()).remove(&GroupId::ROOT), expected, "{zones}, {disk} GiB");
    }
}

#[test]
fn the_first_nodes_that_join_give_way_to_those_in_other_zones() {
    for (zones, expected) in [("aaabc", [1, 4, 5]), ("aaaaa", [1, 2, 3]), ("abcde", [1, 2, 3]), ("aabbb", [1, 2, 3])] {
        let mut world = World::new(5, &[[1]]);
        world.locate(zones);
        world.layout.map.groups[0].voters = ids(&[1, 2, 3]);
        for _ in 0..3 {
            let changes = redirect(world.input());
            world.apply(&changes);
        }
        assert_eq!(world.layout.map.groups[0].voters, ids(&expected), "{zones}");
    }
}

#[test]
fn a_pause_holds_no_step_of_a_drain() {
    let hold = Some(PlacementObstacle::Paused);
    let mut world = World::new(5, &[[1, 2, 3]]).without(&[3]);
    world.layout.draining.push(NodeId(3));
    let plan = watched(PlanInput { hold, ..world.input() }, 0, AFTER);
    assert!(!plan.changes.is_empty(), "its node is down");

    world.layout.map.groups[0].voters = ids(&[1, 2, 4]);
    world.nodes[2].has.disk = GIB;
    let redirected = |world: &World| !redirect(PlanInput { hold, ..world.input() }).is_empty();
    assert!(redirected(&world), "its target is too small");

    world.layout.draining.clear();
    assert!(!redirected(&world), "it is not a drain");
}

#[test]
fn a_drain_gets_its_target_before_a_group_whose_copies_share_a_zone() {
    let mut world = World::new(5, &[[1, 2, 3], [1, 3, 4]]);
    world.locate("aabcc");
    world.layout.draining.push(NodeId(4));
    let moves = world.plan().into_iter().filter(|step| step.to == NodeId(5) && step.what == MoveKind::Replica);
    assert_eq!(moves.map(|step| step.why).collect::<Vec<_>>(), [MoveReason::Draining]);
}
