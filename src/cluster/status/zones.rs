//! Reports groups whose copies share a zone. A node without a zone is its own failure domain.

use std::collections::{BTreeMap, BTreeSet};

use super::{ClusterStatus, Health, NodeView, RaftGroupView};

impl ClusterStatus {
    /// Copies that could be spread better degrade the cluster. If they cannot, and one of several zones holds more
    /// voters than may fail, the cluster is as healthy as its nodes allow, and the operator gets advice.
    pub(super) fn diagnose_zones(&mut self) {
        let nodes: BTreeMap<u64, &NodeView> = self.nodes.iter().map(|node| (node.id, node)).collect();
        let staying = || self.nodes.iter().filter(|node| !node.draining && node.zone.is_some());
        let several_zones = staying().map(|node| &node.zone).collect::<BTreeSet<_>>().len() > 1;
        let mut misplaced: BTreeMap<(String, usize, usize), Vec<String>> = BTreeMap::new();
        let mut dominated: BTreeMap<(String, &str), Vec<String>> = BTreeMap::new();
        for group in &self.groups {
            let copies = copies_by_zone(group, &nodes);
            let crowded = copies.iter().filter(|(_, count)| **count > 1).max_by_key(|(_, count)| **count);
            let Some((&zone, &count)) = crowded else { continue };
            let spreads = |node: &NodeView| {
                let there = node.zone.as_deref().and_then(|zone| copies.get(zone)).copied().unwrap_or(0);
                node.alive && !group.voters.contains(&node.id) && there + 1 < count
            };
            if staying().any(spreads) {
                misplaced.entry((zone.to_owned(), count, group.voters.len())).or_default().push(group.title());
            } else if several_zones && 2 * count >= group.voters.len() {
                let part = if 2 * count > group.voters.len() { "a majority" } else { "half" };
                dominated.entry((zone.to_owned(), part)).or_default().push(group.title());
            }
        }
        for ((zone, count, of), groups) in misplaced {
            let groups = self.listed(&groups);
            self.problem(Health::Degraded, format!("{count} of {of} copies share zone {zone}: {groups}"));
            self.todo(
                "wait for rebalancing to spread the copies across zones; if they stay, `holdfast cluster plan` shows \
                 whether it is paused or blocked",
            );
        }
        for ((zone, part), groups) in dominated {
            let groups = self.listed(&groups);
            self.todo(format!(
                "add or restart a node in another zone: zone {zone} holds {part} of the copies of {groups}, which \
                 would lose quorum and any erasure-coded objects with that zone"
            ));
        }
    }
}

/// The number of the group's voters in each named zone.
fn copies_by_zone<'a>(group: &RaftGroupView, nodes: &BTreeMap<u64, &'a NodeView>) -> BTreeMap<&'a str, usize> {
    let mut copies = BTreeMap::new();
    let zones = group.voters.iter().filter_map(|voter| nodes.get(voter).copied()?.zone.as_deref());
    for zone in zones.filter(|zone| !zone.is_empty()) {
        *copies.entry(zone).or_default() += 1;
    }
    copies
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::tests::healthy;

    /// The status of a cluster whose groups are on its first three nodes. Each letter is the zone of a node; `-` is a
    /// node without a zone, `?` one whose zone is unknown, and a capital letter one that is down.
    fn in_zones(zones: &str) -> ClusterStatus {
        with_voters(3, zones)
    }

    fn with_voters(voters: u64, zones: &str) -> ClusterStatus {
        let mut status = ClusterStatus::of(&healthy());
        status.groups.iter_mut().for_each(|group| group.voters = (1..=voters).collect());
        let model = status.nodes[0].clone();
        let node = |(id, letter): (u64, char)| {
            let zone = (letter != '?').then(|| letter.to_ascii_lowercase().to_string().replace('-', ""));
            NodeView { id, zone, alive: !letter.is_ascii_uppercase(), ..model.clone() }
        };
        status.nodes = (1..).zip(zones.chars()).map(node).collect();
        status.diagnose_zones();
        status
    }

    #[test]
    fn copies_that_could_be_spread_better_degrade_the_cluster() {
        for (zones, count) in [("aabbc", 2), ("aba-", 2), ("aaab", 3)] {
            let status = in_zones(zones);
            assert_eq!(status.health, Health::Degraded, "{zones}");
            assert_eq!(status.problems, [format!("{count} of 3 copies share zone a: all groups")]);
        }
    }

    #[test]
    fn a_zone_with_an_unavoidable_majority_gets_advice() {
        for zones in ["aab", "aabb", "aabC"] {
            let status = in_zones(zones);
            assert_eq!((status.health, status.todo.len()), (Health::Ok, 1), "{zones}");
            assert!(status.todo[0].contains("zone a holds a majority of the copies of all groups"), "{zones}");
        }
    }

    #[test]
    fn of_six_voters_a_zone_may_hold_two() {
        assert_eq!(with_voters(6, "aabbcc").todo, Vec::<String>::new());
        for (zones, part) in [("aaabbc", "half"), ("aaaabc", "a majority")] {
            let todo = with_voters(6, zones).todo;
            assert!(todo[0].contains(&format!("zone a holds {part} of the copies")), "{todo:?}");
        }
    }

    #[test]
    fn one_zone_no_zones_and_spread_copies_are_not_reported() {
        for zones in ["aaaaa", "-----", "?????", "aaa?", "abcab", "--aa"] {
            let status = in_zones(zones);
            assert_eq!((status.health, status.todo), (Health::Ok, Vec::new()), "{zones}");
        }
    }
}
