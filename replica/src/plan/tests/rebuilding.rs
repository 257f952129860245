//! A dead disk is rebuilt by all others, and the progress of that.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_wire::balance::PlacementObstacle;

use super::machines::DISK;
use super::replacing::{AFTER, ids, watched};
use super::*;
use crate::plan::admit::{JoiningNode, admit};
use crate::plan::change::vacate;
use crate::plan::rebuild::{FetchedBytes, RebuildTracker};
use crate::plan::targets::{PlanInput, SharedZones, exchange};

const DEAD: NodeId = NodeId(7);

/// How the rebuild that the map orders for [`DEAD`] is shared.
#[derive(Debug)]
struct RebuildWidth {
    copies: usize,
    receivers: usize,
    /// The most copies that one node receives.
    most_received: usize,
    sources: usize,
    /// The most copies of which one node is a source.
    most_supplied: usize,
}

impl World {
    fn width(&self) -> RebuildWidth {
        let (mut copies, mut received, mut supplied) = (0, BTreeMap::new(), BTreeMap::new());
        for (place, report) in
            self.layout.map.groups.iter().zip(&self.groups).filter(|(_, it)| it.voters.contains(&DEAD))
        {
            copies += usize::from(!place.voters.contains(&DEAD));
            for voter in place.voters.iter().filter(|voter| **voter != DEAD) {
                *if report.voters.contains(voter) { &mut supplied } else { &mut received }
                    .entry(*voter)
                    .or_insert(0) += 1;
            }
        }
        let most = |counts: &BTreeMap<NodeId, usize>| counts.values().copied().max().unwrap_or(0);
        let (receivers, sources) = (received.len(), supplied.len());
        RebuildWidth { copies, receivers, most_received: most(&received), sources, most_supplied: most(&supplied) }
    }

    /// The most groups that two nodes share.
    fn most_shared(&self) -> usize {
        let mut counts = BTreeMap::new();
        for voters in self.layout.map.groups.iter().map(|place| &place.voters) {
            for (at, a) in voters.iter().enumerate() {
                voters[..at].iter().for_each(|b| *counts.entry((a, b)).or_insert(0) += 1);
            }
        }
        counts.into_values().max().unwrap()
    }

    /// Splits every shard. The halves have the same voters.
    fn split_all(&mut self) {
        for at in 1..self.groups.len() {
            let group = GroupId(self.groups.len() as u32);
            self.groups.push(GroupReport { group, ..self.groups[at].clone() });
            self.layout.map.groups.push(GroupPlacement { group, ..self.layout.map.groups[at].clone() });
        }
    }

    /// Plans and moves until nothing is left to do. Returns the bytes that were moved.
    fn rest(&mut self) -> f64 {
        let mut moved = 0.0;
        for _ in 0..200 {
            self.now_ms += RESTS.replica_ms;
            let planned = self.plan();
            if planned.is_empty() {
                return moved;
            }
            for step in &planned {
                self.order(step);
                moved +=
                    if step.what == MoveKind::Replica { self.groups[step.group.0 as usize].takes.disk } else { 0.0 };
            }
            self.settle_all();
        }
        panic!("it does not come to rest: {:?}", self.plan());
    }
}

#[allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "it prints real times")]
fn timed<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let (began, result) = (std::time::Instant::now(), work());
    println!("{what}: {:.0} ms", began.elapsed().as_secs_f64() * 1e3);
    result
}

/// A field of this process's status, in KiB.
#[allow(clippy::disallowed_methods, reason = "it prints real memory")]
fn kib(field: &str) -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    status.lines().find_map(|line| line.strip_prefix(field))?.split_whitespace().next()?.parse().ok()
}

/// Run it alone and with `--nocapture` for the figures in docs/results/benchmarks.md.
#[test]
fn a_dead_disk_of_48_with_1280_shards_is_rebuilt_by_all_others() {
    let before = kib("VmRSS:");
    let world = timed("bootstrap", || World::of_machines("----", 12, 1280, 6));
    assert_eq!(world.most_on_a_machine(12), 2);
    assert!(world.replicas().iter().all(|copies| (159..=162).contains(copies)), "{:?}", world.replicas());
    let moves = timed("a round of rebalancing", || world.plan());
    assert!(moves.iter().all(|step| step.what == MoveKind::Leader), "{moves:?}");

    let (domains, mut world) = (world.domains(), world.without(&[DEAD.0]));
    // An empty disk must not attract the whole rebuild.
    let empty = NodeReport { node: NodeId(49), ..world.nodes[0].clone() };
    world.layout.nodes.push(NodeInfo { id: empty.node, name: "n49".to_owned(), ..world.layout.nodes[0].clone() });
    world.nodes.push(empty);
    let healthy = world.layout.clone();
    let check = |way: &str, world: &World, at_least: usize| {
        let width = world.width();
        println!("{way}: {width:?}");
        assert!(width.copies >= at_least && width.receivers >= 45 && width.most_received <= 6, "{way}: {width:?}");
        assert!(width.sources == 47 && width.most_supplied <= 24, "{way}: {width:?}");
        assert!(world.layout.map.groups.iter().all(|place| {
            let machine = |voter: &NodeId| &domains.get(voter).unwrap_or(&domains[&NodeId(1)]).machine;
            place.voters.iter().all(|a| place.voters.iter().filter(|b| machine(a) == machine(b)).count() <= 2)
        }));
    };
    let input = PlanInput { domains: &domains, ..world.input() };
    let automatic = timed("replacing a disk", || watched(input, 60, AFTER)).changes;
    let commanded = timed("cluster rebuild", || vacate(input, &[DEAD], false, SharedZones::Refused)).unwrap();
    world.apply(&automatic);
    check("the first round of an automatic replacement", &world, 140);
    world.layout = healthy.clone();
    world.apply(&commanded);
    check("cluster rebuild", &world, 159);

    world.layout = healthy;
    world.layout.nodes.retain(|node| node.id != DEAD);
    for place in world.layout.map.groups.iter_mut() {
        exchange(&mut place.voters, DEAD, NodeId(49));
    }
    let joining = JoiningNode { id: NodeId(49), usable: DISK };
    let changes = timed("admitting an empty disk", || admit(world.input(), joining, true)).unwrap();
    world.apply(&changes);
    check("an empty disk under the old name", &world, 159);

    world.settle_all();
    let filling = world.plan().into_iter().filter(|step| step.what == MoveKind::Replica && step.to == NodeId(49));
    assert_eq!(filling.count(), 12, "rebalancing fills the new disk from several others at once");

    let world = World::of_machines("----", 12, 1280, 6);
    let (domains, world) = (world.domains(), world.without(&Vec::from_iter(1..=12)));
    let plan = timed("replacing a machine", || watched(PlanInput { domains: &domains, ..world.input() }, 60, AFTER));
    assert!(plan.changes.len() >= 36 * 3, "{} groups move", plan.changes.len());
    if let Some((before, peak)) = before.zip(kib("VmHWM:")) {
        println!("peak memory, with the model of the cluster and the program's code: {} KiB more", peak - before);
    }
}

#[test]
fn the_other_machines_take_part_although_only_the_dead_disks_own_would_be_even() {
    for (zones, disks) in [("-----", 12), ("------", 2), ("abcdef", 2)] {
        let world = World::of_machines(zones, disks, 8 * zones.len() * disks as usize, 6);
        let (domains, mut world) = (world.domains(), world.without(&[DEAD.0]));
        let input = PlanInput { domains: &domains, ..world.input() };
        let changes = vacate(input, &[DEAD], false, SharedZones::Refused).unwrap();
        world.apply(&changes);
        let width = world.width();
        assert!(width.most_received <= width.copies.div_ceil(world.nodes.len()) + 1, "{zones}: {width:?}");
        assert_eq!(world.most_on_a_machine(disks), 2, "{zones}");
    }
}

#[test]
fn shards_without_a_spare_fragment_are_rebuilt_first() {
    let world = World::of_machines("----", 12, 480, 6);
    let (domains, world) = (world.domains(), world.without(&Vec::from_iter(1..=12)));
    let plan = watched(PlanInput { domains: &domains, ..world.input() }, 60, AFTER);
    assert!(plan.changes.len() >= 36 * 3, "{} groups move", plan.changes.len());
    for (group, voters) in plan.changes {
        let lost = |voters: &[NodeId]| voters.iter().filter(|voter| voter.0 <= 12).count();
        assert_eq!((lost(&world.groups[group.0 as usize].voters), lost(&voters)), (2, 1), "group {group}");
    }
}

#[test]
fn the_dead_successor_of_a_replaced_disk_is_followed_by_another_even_in_a_pause() {
    let mut world = World::new(5, &[[1, 2, 3]]).without(&[3, 4]);
    world.layout.nodes.retain(|node| node.id != NodeId(3));
    world.layout.map.groups[0].voters = ids(&[1, 2, 4]);
    let input = PlanInput { hold: Some(PlacementObstacle::Paused), ..world.input() };
    let after = |seconds| watched(input, seconds, Duration::ZERO).changes.remove(&GroupId::ROOT);
    assert_eq!((after(50), after(60)), (None, Some(ids(&[1, 2, 5]))));
}

#[test]
fn shards_that_come_from_splits_are_scattered_while_they_are_small() {
    let mut world = World::of_machines("----", 12, 5, 6);
    let (size, mut moved) = (0.6 * DISK * 48.0 / (1280.0 * 6.0), 0.0);
    world.groups[1..].iter_mut().for_each(|group| group.takes.disk = size);
    while world.groups.len() <= 1280 {
        world.split_all();
        moved += world.rest();
    }
    let (part, shared) = (moved / (0.6 * DISK * 48.0), world.most_shared());
    println!("{:.0} % of the final data was moved; two disks share at most {shared} shards", 100.0 * part);
    assert!(part < 0.2 && shared <= 36, "{part}, {shared}");
    assert_eq!(world.most_on_a_machine(12), 2);
}

#[test]
fn progress_counts_fetched_bytes_and_claims_an_end_only_while_it_advances() {
    let mut world = World::new(5, &[[1, 2, 3]; 4]).without(&[3]);
    let (mut tracker, gib) = (RebuildTracker::default(), GIB as u64);
    let mut observe = |world: &World, fetched: u64, seconds: u64| {
        let fetched: FetchedBytes = [((NodeId(4), GroupId(0)), fetched), ((NodeId(1), GroupId(1)), gib)].into();
        let replacements = watched(world.input(), 60, AFTER).nodes;
        let progress = tracker.observe(world.input(), &fetched, &replacements, 1000 * seconds).pop()?;
        assert_eq!((progress.name.as_deref(), progress.copies, progress.bytes), (Some("n3"), 4, 4 * gib));
        Some((progress.copies_moving, progress.bytes_left as f64 / GIB, progress.seconds_left))
    };
    assert_eq!(observe(&world, 0, 0), Some((0, 4.0, None)), "the timer runs");
    world.layout.map.groups[..2].iter_mut().for_each(|place| place.voters = ids(&[1, 2, 4]));
    assert_eq!(observe(&world, 0, 100), Some((2, 4.0, None)), "there is no rate yet");
    assert_eq!(observe(&world, gib / 2, 108), Some((2, 3.5, Some(56))));
    world.layout.draining = ids(&[4, 5]);
    assert_eq!(observe(&world, gib / 2, 109), Some((2, 3.5, None)), "the others have no place");
    world.layout.draining.clear();
    assert_eq!(observe(&world, 0, 110), Some((2, 4.0, None)), "the successor has restarted");
    world.settle(0);
    world.layout.nodes.retain(|node| node.id != NodeId(3));
    assert_eq!(observe(&world, 0, 116), Some((1, 3.0, Some(48))), "an empty disk has taken its name");
    let absent = world.nodes.pop().unwrap();
    world.layout.map.groups[2].voters = ids(&[1, 2, 5]);
    assert_eq!(observe(&world, 0, 117), Some((1, 3.0, None)), "a successor is down");
    world.layout.map.groups[2].voters = ids(&[1, 2, 3]);
    world.nodes.push(absent);
    assert_eq!(observe(&world, 0, 500), Some((1, 3.0, None)));
    assert_eq!(observe(&world, 0, 510), Some((1, 3.0, None)), "it is stuck");
    world.layout.map.groups.iter_mut().for_each(|place| place.voters = ids(&[1, 2, 4]));
    world.settle_all();
    assert_eq!(observe(&world, 0, 520), None);
}

#[test]
fn the_end_of_a_rebuild_allows_for_what_clients_add() {
    let mut world = World::new(5, &[[1, 2, 3]]).without(&[3]);
    world.layout.map.groups[0].voters = ids(&[1, 2, 4]);
    let mut tracker = RebuildTracker::default();
    let mut seconds_left = |size: f64, fetched: f64, seconds: u64| {
        world.groups[0].takes.disk = size * GIB;
        let fetched: FetchedBytes = [((NodeId(4), GroupId(0)), (fetched * GIB) as u64)].into();
        tracker.observe(world.input(), &fetched, &[], 1000 * seconds).pop().unwrap().seconds_left
    };

    assert_eq!(seconds_left(4.0, 0.0, 0), None);
    assert_eq!(seconds_left(5.0, 2.0, 16), Some(48));
    assert_eq!(seconds_left(8.0, 3.0, 32), None);
}
