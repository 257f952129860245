//! The review of the votes that a join has given to a node.

use super::replacing::ids;
use super::*;
use crate::plan::admit::{DiskTooSmall, JoiningNode, admit};

/// The voters of the groups that change, when node 3 joins with a disk of `gib`.
fn admitted(mut world: World, gib: f64, is_coding: bool) -> Result<Vec<(u32, Vec<NodeId>)>, DiskTooSmall> {
    world.resize(3, gib);
    let changes = admit(world.input(), JoiningNode { id: NodeId(3), usable: gib * GIB }, is_coding)?;
    Ok(changes.into_iter().map(|(group, voters)| (group.0, voters)).collect())
}

/// Three groups of 1 GiB, in which node 3 follows `voters`. Each letter is the zone of a node.
fn joined(zones: &str, voters: &[u64]) -> World {
    let mut world = World::new(zones.len() as u64, &[[1, 2, 3]; 3]);
    world.locate(zones);
    world.groups.iter_mut().for_each(|group| group.voters = ids(voters));
    world
}

#[test]
fn a_replacement_keeps_its_share_of_the_copies_for_which_it_is_a_safe_place() {
    let moved = |groups: &[u32]| Ok(groups.iter().map(|group| (*group, ids(&[1, 2, 4]))).collect());
    let too_small = Err(DiskTooSmall { needed: 3 << 30, usable: 2 << 30 });
    for (case, zones, gib, expected) in [
        ("another node shares the rebuild", "abcc", 100.0, moved(&[1])),
        ("another node takes what exceeds 80 %", "abcc", 2.0, moved(&[1, 2])),
        ("no other node is as safe", "abca", 100.0, moved(&[])),
        ("it is in the zone of another voter", "abac", 100.0, moved(&[0, 1, 2])),
        ("redundancy comes before the limit", "abc", 3.0, moved(&[])),
        ("its disk cannot hold them", "abc", 2.0, too_small.clone()),
        ("the other node is in an unsafe zone", "abca", 2.0, too_small),
    ] {
        assert_eq!(admitted(joined(zones, &[1, 2, 9]), gib, false), expected, "{case}");
    }
}

#[test]
fn a_short_group_stays_as_it_is_if_the_node_cannot_hold_it() {
    let short = || joined("abc", &[1, 2]);
    assert_eq!(admitted(short(), 3.0, false), Ok(vec![]));
    assert_eq!(admitted(short(), 2.0, false), Ok(vec![(1, ids(&[1, 2])), (2, ids(&[1, 2]))]));
    assert!(admitted(short(), 2.0, true).is_err(), "the map takes no voter from a coded shard");
}
