use holdfast_wire::heartbeat::NodeInfo;
use holdfast_wire::id::Epoch;
use holdfast_wire::placement::{GroupPlacement, HashRange, ShardMap};

use super::*;

mod changing;
mod growing;
mod joining;
mod machines;
mod rebuilding;
mod replacing;
mod spreading;
mod thousand;

const RESTS: Cooldowns = Cooldowns { replica_ms: 600_000, leader_ms: 60_000 };
const GIB: f64 = (1u64 << 30) as f64;

/// A simulated cluster.
struct World {
    layout: Layout,
    nodes: Vec<NodeReport>,
    groups: Vec<GroupReport>,
    now_ms: u64,
}

impl World {
    /// Creates `count` nodes with 100 GiB each. `groups` lists the voters of each group, and each group has 1 GiB.
    fn new<const N: usize>(count: u64, groups: &[[u64; N]]) -> Self {
        let ids = |all: &[u64; N]| all.iter().copied().map(NodeId).collect::<Vec<_>>();
        let places = groups.iter().enumerate().map(|(at, voters)| GroupPlacement {
            group: GroupId(at as u32),
            range: (at > 0).then_some(HashRange { first: 0, last: 0 }),
            epoch: Epoch(1),
            voters: ids(voters),
        });
        let reports = groups.iter().enumerate().map(|(at, voters)| GroupReport {
            group: GroupId(at as u32),
            voters: ids(voters),
            whole: ids(voters),
            leader: Some(NodeId(voters[at % voters.len()])),
            takes: Amounts { disk: GIB, ..Amounts::default() },
            leading: 0.0,
            writes: 0.0,
            moved_ms: 0,
            led_ms: 0,
        });
        let info = |id: u64| NodeInfo {
            id: NodeId(id),
            name: format!("n{id}"),
            address: String::new(),
            version: String::new(),
        };
        let report = |id: u64| NodeReport {
            node: NodeId(id),
            domain: FailureDomain::default(),
            weight: 100,
            has: Amounts { cpu: 2000.0, memory: 4.0 * GIB, disk: 100.0 * GIB },
            other: Amounts::default(),
            free: 100.0 * GIB,
            index_room: f64::INFINITY,
            may_lead: true,
            busy: 0.0,
        };
        Self {
            layout: Layout {
                version: 1,
                nodes: (1..=count).map(info).collect(),
                draining: Vec::new(),
                map: ShardMap { epoch: Epoch(1), groups: places.collect() },
                copies: N as u8,
            },
            nodes: (1..=count).map(report).collect(),
            groups: reports.collect(),
            now_ms: 1_000_000,
        }
    }

    fn plan(&self) -> Vec<BalanceMove> {
        plan(&self.layout, &self.nodes, &self.groups, self.now_ms, RESTS).moves
    }

    /// Starts a move. A replica move ends with [`settle`](Self::settle).
    fn order(&mut self, step: &BalanceMove) {
        let at = self.groups.iter().position(|report| report.group == step.group).unwrap();
        match step.what {
            MoveKind::Leader => {
                assert!(self.groups[at].whole.contains(&step.to) && step.group != GroupId::ROOT);
                (self.groups[at].leader, self.groups[at].led_ms) = (Some(step.to), self.now_ms);
            }
            MoveKind::Replica => {
                let voters = &mut self.layout.map.groups[at].voters;
                assert!(voters.contains(&step.from) && !voters.contains(&step.to));
                voters.retain(|voter| *voter != step.from);
                voters.push(step.to);
                voters.sort_unstable();
            }
        }
    }

    fn settle(&mut self, at: usize) {
        let (report, voters) = (&mut self.groups[at], &self.layout.map.groups[at].voters);
        (report.voters, report.whole, report.moved_ms) = (voters.clone(), voters.clone(), self.now_ms);
        if !report.leader.is_some_and(|leader| voters.contains(&leader)) {
            (report.leader, report.led_ms) = (voters.first().copied(), self.now_ms);
        }
    }

    /// Plans every 10 s and executes the moves until none are left. Returns the number of moves.
    fn run(&mut self) -> usize {
        let mut moves = 0;
        for _ in 0..1000 {
            let planned = self.plan();
            planned.iter().for_each(|step| self.order(step));
            moves += planned.len();
            self.now_ms += 10_000;
            (0..self.groups.len())
                .filter(|at| self.groups[*at].voters != self.layout.map.groups[*at].voters)
                .collect::<Vec<_>>()
                .into_iter()
                .for_each(|at| self.settle(at));
        }
        assert_eq!(self.plan(), [], "it comes to rest");
        moves
    }

    fn replicas(&self) -> Vec<usize> {
        let held =
            |node: &NodeReport| self.layout.map.groups.iter().filter(|place| place.voters.contains(&node.node)).count();
        self.nodes.iter().map(held).collect()
    }

    fn leaders(&self) -> Vec<usize> {
        let led = |node: &NodeReport| self.groups.iter().filter(|group| group.leader == Some(node.node)).count();
        self.nodes.iter().map(led).collect()
    }
}

fn small(nodes: u64) -> World {
    World::new(nodes, &[[1, 2, 3]; 5])
}

fn sorted(mut counts: Vec<usize>) -> Vec<usize> {
    counts.sort_unstable();
    counts
}

#[test]
fn three_nodes_that_share_everything_are_left_alone() {
    assert_eq!(small(3).plan(), []);
}

#[test]
fn new_nodes_get_their_share() {
    let mut world = small(4);
    let first = world.plan();
    assert!(
        matches!(first[..], [BalanceMove { what: MoveKind::Replica, to: NodeId(4), .. }]),
        "one at a time: {first:?}"
    );
    assert!(world.run() <= 5, "three replicas, and a leadership or two");
    assert_eq!((sorted(world.replicas()), sorted(world.leaders())), (vec![3, 4, 4, 4], vec![1, 1, 1, 2]));
    let mut world = small(6);
    world.run();
    assert_eq!((sorted(world.replicas()), sorted(world.leaders())), (vec![2, 2, 2, 3, 3, 3], vec![0, 1, 1, 1, 1, 1]));
}

#[test]
fn a_group_is_moved_only_while_all_of_it_is_sound_and_after_a_rest() {
    let mut world = small(4);
    world.groups.iter_mut().for_each(|group| group.whole.truncate(2));
    assert_eq!(world.plan(), [], "a voter is dead, or lacks something");
    let mut world = World::new(5, &[[1, 2, 3]; 10]);
    world.layout.map.groups[9].voters = vec![NodeId(2), NodeId(3), NodeId(4)];
    assert!(world.plan().iter().all(|step| step.to == NodeId(5)), "node 4 gets one already: {:?}", world.plan());
    let mut world =
        World::new(4, &[[1, 2, 3], [1, 2, 3], [1, 2, 3], [1, 2, 3], [1, 2, 4], [1, 3, 4], [1, 2, 3], [1, 2, 3]]);
    world.groups.iter_mut().for_each(|group| group.moved_ms = world.now_ms - 1000);
    assert!(world.plan().iter().any(|step| step.what == MoveKind::Replica), "less than half of the mean");
    let mut world = World::new(4, &[[1, 2, 3], [1, 2, 3], [1, 2, 4], [1, 3, 4], [1, 2, 3]]);
    world.groups.iter_mut().for_each(|group| group.moved_ms = world.now_ms - 1000);
    assert!(world.plan().iter().all(|step| step.what == MoveKind::Leader), "{:?}", world.plan());
}

#[test]
fn who_drains_or_shares_a_zone_gives_first_and_gets_nothing() {
    let mut world = small(4);
    world.layout.draining.push(NodeId(4));
    assert_eq!(world.plan(), []);
    let mut world = World::new(4, &[[1, 2, 4], [1, 2, 3]]);
    world.layout.draining.push(NodeId(4));
    let why = |world: &World| world.plan().first().map(|step| (step.from, step.to, step.why));
    assert_eq!(why(&world), Some((NodeId(4), NodeId(3), MoveReason::Draining)));
    let mut world = World::new(4, &[[1, 2, 3], [1, 3, 4]]);
    for (node, zone) in world.nodes.iter_mut().zip(["a", "a", "b", "c"]) {
        node.domain.zone = zone.to_owned();
    }
    let moved = world.plan()[0];
    assert_eq!((moved.group, moved.to, moved.why), (GroupId(0), NodeId(4), MoveReason::Zones));
    world.run();
    let apart = |place: &GroupPlacement| place.voters.contains(&NodeId(3)) && place.voters.contains(&NodeId(4));
    assert!(world.layout.map.groups.iter().all(apart), "{:?}", world.layout.map);
}

#[test]
fn copies_that_share_a_zone_move_without_a_cooldown() {
    // Five nodes that were given their zones after the bootstrap.
    let mut world = World::new(5, &[[1, 2, 3], [2, 3, 4], [3, 4, 5], [1, 4, 5], [1, 2, 5]]);
    world.nodes.iter_mut().zip("abcab".chars()).for_each(|(node, zone)| node.domain.zone = zone.to_string());
    world.groups.iter_mut().for_each(|group| group.moved_ms = world.now_ms);
    let moved = world.plan().into_iter().filter(|step| step.what == MoveKind::Replica);
    let moved: Vec<_> = moved.map(|step| (step.group, step.to, step.why)).collect();
    assert_eq!(moved, [(GroupId(3), NodeId(3), MoveReason::Zones)]);
}

#[test]
fn a_full_disk_drains_and_half_the_weight_gets_half() {
    // Groups of node 1 are large.
    let mut world = World::new(
        6,
        &[[1, 2, 3], [1, 3, 4], [1, 4, 5], [1, 5, 6], [2, 3, 4], [3, 4, 5], [4, 5, 6], [2, 6, 5], [2, 3, 6], [2, 4, 6]],
    );
    for group in &mut world.groups[..4] {
        group.takes.disk = 24.0 * GIB;
    }
    world.run();
    let on = |node: u64| -> f64 {
        let held =
            world.layout.map.groups.iter().zip(&world.groups).filter(|(place, _)| place.voters.contains(&NodeId(node)));
        held.map(|(_, report)| report.takes.disk / GIB).sum()
    };
    let disks: Vec<f64> = (1..=6).map(on).collect();
    assert!(disks.iter().all(|disk| *disk < 80.0), "{disks:?}");

    let mut world = World::new(5, &[[1, 2, 3]; 36]);
    world.nodes[4].weight = 50;
    world.run();
    assert_eq!(world.replicas()[4], 12, "{:?}", world.replicas());
}

#[test]
fn no_move_goes_to_a_disk_that_other_data_has_filled() {
    let mut world = small(4);
    world.nodes[3].free = 20.5 * GIB;
    assert!(world.plan().iter().all(|step| step.what == MoveKind::Leader), "{:?}", world.plan());
}

#[test]
fn a_move_is_taken_back_only_from_a_silent_node_and_to_known_ones() {
    let world = small(4);
    let mut place = world.layout.map.groups[0].clone();
    let voters = place.voters.clone();
    let others = world.layout.nodes.iter().map(|node| node.id).find(|node| !voters.contains(node));
    let next = others.expect("one of four has no replica");
    let mut stranded = |wanted: Vec<NodeId>, silent: NodeId| {
        place.voters = wanted;
        is_stranded(&world.layout, &place, &voters, |node| node != silent)
    };
    let moved = vec![voters[0], voters[1], next];
    assert!(stranded(moved.clone(), next));
    assert!(!stranded(moved, voters[2]), "who leaves may be silent");
    assert!(!stranded(voters.clone(), voters[0]), "nothing is under way");
    assert!(!stranded([&voters[..], &[next]].concat(), next), "it is to have a copy more");
    let mut place = world.layout.map.groups[0].clone();
    place.voters = vec![voters[0], voters[1], next];
    let before = [voters[0], voters[1], NodeId(99)];
    assert!(
        !is_stranded(&world.layout, &place, &before, |node| node != next),
        "who left the cluster gets nothing back"
    );
}

#[test]
fn nobody_leads_who_would_give_it_away() {
    let mut world = World::new(3, &[[1, 2, 3]; 9]);
    world.groups.iter_mut().for_each(|group| group.leader = Some(NodeId(1)));
    world.nodes[2].may_lead = false;
    world.run();
    assert_eq!(world.leaders()[2], 0);
    assert_eq!(sorted(world.leaders()), [0, 4, 5]);
}

#[test]
fn five_voters_are_spread_evenly_over_the_zones_and_stay_so() {
    for (zones, expected) in
        [("aaabcbc", &[1, 2, 2][..]), ("aaaabbb", &[2, 3]), ("aabbcdd", &[1, 1, 1, 2]), ("aaabcaa", &[1, 1, 3])]
    {
        // The last two nodes are empty, so balancing moves replicas too.
        let mut world = World::new(7, &[[1, 2, 3, 4, 5]; 8]);
        world.nodes.iter_mut().zip(zones.chars()).for_each(|(node, zone)| node.domain.zone = zone.to_string());
        world.run();
        for place in &world.layout.map.groups {
            let zone = |voter: &NodeId| zones.as_bytes()[voter.0 as usize - 1];
            let counts = (b'a'..=b'd').map(|name| place.voters.iter().filter(|voter| zone(voter) == name).count());
            let mut counts: Vec<_> = counts.filter(|count| *count > 0).collect();
            counts.sort_unstable();
            assert_eq!(counts, expected, "{zones}: {place:?}");
        }
    }
}

#[test]
fn a_drain_shares_a_zone_only_as_far_as_the_group_can_lose_it() {
    fn target<const N: usize>(voters: [u64; N], zones: &str) -> Option<NodeId> {
        let mut world = World::new(zones.len() as u64, &[voters]);
        world.nodes.iter_mut().zip(zones.chars()).for_each(|(node, zone)| node.domain.zone = zone.to_string());
        world.layout.draining.push(NodeId(2));
        world.plan().iter().find(|step| step.why == MoveReason::Draining).map(|step| step.to)
    }
    assert_eq!(target([1, 2, 3, 4, 5], "abcdea"), Some(NodeId(6)));
    assert_eq!(target([1, 2, 3, 4, 5], "abcdeab"), Some(NodeId(7)));
    assert_eq!(target([1, 2, 3, 4, 5], "abcdaa"), None);
    assert_eq!(target([1, 2, 3], "abca"), None);
}
