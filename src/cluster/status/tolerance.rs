//! How many further failures the cluster is known to survive.
//!
//! A group serves all its objects while a majority of its voters is intact. That holds for erasure coding too, because
//! no code needs more fragments than a majority has. The result is a lower bound: a voter that is catching up may
//! already have what a particular failure calls for, but it does not count.

use std::collections::BTreeMap;
use std::fmt;

use holdfast_replica::plan::domains::may_fail;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::history::StatusHistory;
use super::{ClusterStatus, MemberView, NodeView, RaftGroupView};

/// How many more failures of one kind, chosen in the worst way, leave every group with its quorum and its objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FaultTolerance {
    /// Each disk of a machine with several is a node.
    pub nodes: usize,
    /// Null if no node names its machine, or if the machine of a node is not known yet.
    pub machines: Option<usize>,
    /// Null unless every node is known to have a zone.
    pub zones: Option<usize>,
}

/// The intact voters of a group, and how many of them it can do without.
struct IntactVoters<'a> {
    nodes: Vec<&'a NodeView>,
    spare: usize,
}

impl FaultTolerance {
    /// `None` before the cluster has groups. `history` must have been updated with `status` at `now_ms`.
    pub(super) fn of(status: &ClusterStatus, history: &StatusHistory, now_ms: u64) -> Option<Self> {
        let sound = status.nodes.iter().filter(|node| is_sound(node));
        let sound: BTreeMap<u64, &NodeView> = sound.map(|node| (node.id, node)).collect();
        let intact = |group| IntactVoters::of(group, &sound, history, now_ms);
        let groups: Vec<IntactVoters<'_>> = status.groups.iter().map(intact).collect();

        let has_machines = status.nodes.iter().all(|node| node.machine.is_some())
            && status.nodes.iter().any(|node| is_named(node.machine.as_deref()));
        let has_zones = status.nodes.iter().all(|node| is_named(node.zone.as_deref()));

        Some(Self {
            nodes: groups.iter().map(|group| group.spare).min()?,
            machines: groups.iter().map(|group| group.spare_domains(machine_of)).min().filter(|_| has_machines),
            zones: groups.iter().map(|group| group.spare_domains(|node| &node.zone)).min().filter(|_| has_zones),
        })
    }
}

impl<'a> IntactVoters<'a> {
    fn of(group: &RaftGroupView, sound: &BTreeMap<u64, &'a NodeView>, history: &StatusHistory, now_ms: u64) -> Self {
        let is_intact = |member: &&MemberView| {
            group.voters.contains(&member.node)
                && !member.behind
                && member.unreachable_blobs + member.unchecked_blobs == 0
                && !history.lacks_old_blobs(group.id, member, now_ms)
        };
        let members = group.members.iter().filter(is_intact);
        let nodes: Vec<&NodeView> = members.filter_map(|member| sound.get(&member.node).copied()).collect();

        // While a group exchanges voters, it lists the old and the new ones, and needs a majority of each set.
        let tolerated = may_fail(group.voters.len().min(group.copies_wanted));
        Self { spare: tolerated.saturating_sub(group.voters.len() - nodes.len()), nodes }
    }

    /// How many failure domains the group can do without, if those with the most voters fail first.
    fn spare_domains<Domain: Ord>(&self, domain_of: impl Fn(&'a NodeView) -> Domain) -> usize {
        let mut voters: BTreeMap<Domain, usize> = BTreeMap::new();
        for node in self.nodes.iter().copied() {
            *voters.entry(domain_of(node)).or_default() += 1;
        }
        let mut sizes: Vec<usize> = voters.into_values().collect();
        sizes.sort_unstable();

        let failed = sizes.into_iter().rev().scan(0, |failed, size| {
            *failed += size;
            Some(*failed)
        });
        failed.take_while(|failed| *failed <= self.spare).count()
    }
}

/// Whether a node can be relied on to store and serve data.
fn is_sound(node: &NodeView) -> bool {
    node.alive && !node.full && node.not_ready.is_none() && node.damage.is_none() && !node.scrub_found_damage
}

fn is_named(domain: Option<&str>) -> bool {
    domain.is_some_and(|name| !name.is_empty())
}

/// As for placement, a machine's name counts within its zone, and a node without one is its own machine.
fn machine_of(node: &NodeView) -> (Option<&str>, Option<&str>, Option<u64>) {
    let machine = node.machine.as_deref();
    (node.zone.as_deref(), machine, (!is_named(machine)).then_some(node.id))
}

impl fmt::Display for FaultTolerance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.nodes == 0 {
            return f.write_str("fault tolerance: none; one more failure can interrupt service or destroy data");
        }

        let mut survived = Vec::new();
        let mut fatal = Vec::new();
        for (kind, count) in [("node", Some(self.nodes)), ("machine", self.machines), ("zone", self.zones)] {
            match count {
                None => {}
                Some(0) => fatal.push(kind),
                Some(1) => survived.push(format!("any 1 {kind}")),
                Some(count) => survived.push(format!("any {count} {kind}s")),
            }
        }

        write!(f, "fault tolerance: {} may fail", survived.join(" or "))?;
        if !fatal.is_empty() {
            write!(f, ", but not a whole {}", fatal.join(" or "))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::heartbeat::{ClusterView, Heartbeat};
    use holdfast_wire::id::NodeId;

    use super::*;
    use crate::cluster::status::storage::tests::CodedCluster;
    use crate::cluster::status::tests::healthy;

    fn spare_nodes(view: &ClusterView) -> usize {
        ClusterStatus::of(view).tolerance.unwrap().nodes
    }

    /// Six voters, with one letter for the zone and one for the machine of each. `-` is none, and `?` is unknown. The
    /// first `down` voters are down.
    fn placed(zones: &str, machines: &str, down: u64) -> FaultTolerance {
        let mut cluster = CodedCluster::new(6, 6);
        (1..=down).for_each(|node| cluster.stop(node));

        let mut status = cluster.status();
        let name = |letter: char| (letter != '?').then(|| letter.to_string().replace('-', ""));
        for (node, (zone, machine)) in status.nodes.iter_mut().zip(zones.chars().zip(machines.chars())) {
            node.zone = name(zone);
            node.machine = name(machine);
        }
        FaultTolerance::of(&status, &StatusHistory::default(), 0).unwrap()
    }

    #[test]
    fn a_minority_of_the_voters_may_fail_however_many_nodes_there_are() {
        for (voters, expected) in [(3, 1), (4, 1), (5, 2), (6, 2), (7, 3)] {
            let status = CodedCluster::new(voters, 9).status();
            assert_eq!(status.tolerance.unwrap().nodes, expected, "{voters} voters");
            assert_eq!(status.storage.unwrap().shards[0].spare, Some(expected as i64), "{voters} voters");
        }

        for voters in [1, 2] {
            let mut view = healthy();
            let reports = view.heartbeats.iter_mut().flat_map(|(heartbeat, _)| &mut heartbeat.groups);
            reports.for_each(|report| report.voters = (1..=voters).map(NodeId).collect());
            assert_eq!(spare_nodes(&view), 0, "{voters} voters");
        }
    }

    #[test]
    fn a_group_that_exchanges_its_voters_gains_no_tolerance() {
        let mut view = CodedCluster::new(6, 6).view;
        view.layout.copies = 3;
        view.layout.map.groups.iter_mut().for_each(|place| place.voters.truncate(3));
        assert_eq!(spare_nodes(&view), 1);
    }

    #[test]
    fn only_voters_that_are_up_and_have_caught_up_count() {
        let faults: [fn(&mut Heartbeat); 8] = [
            |heartbeat| heartbeat.groups.clear(),
            |heartbeat| heartbeat.groups[0].applied = 0,
            |heartbeat| heartbeat.groups[1].missing_blobs = 1,
            |heartbeat| heartbeat.not_ready = Some("starting".to_owned()),
            |heartbeat| heartbeat.files.damage = Some("its index is damaged".to_owned()),
            |heartbeat| heartbeat.files.doubted.push((heartbeat.groups[1].group, 4)),
            |heartbeat| heartbeat.files.scrub_found_damage = true,
            |heartbeat| heartbeat.full = true,
        ];
        let mut busy = healthy();
        for report in busy.heartbeats.iter_mut().flat_map(|(heartbeat, _)| &mut heartbeat.groups) {
            report.committed = 5000;
            report.applied = 4990;
        }
        assert_eq!(spare_nodes(&busy), 1);

        for (number, fault) in faults.into_iter().enumerate() {
            let mut view = busy.clone();
            fault(&mut view.heartbeats[2].0);
            assert_eq!(spare_nodes(&view), 0, "fault {number}");
        }

        busy.heartbeats[2].1 = 9000;
        assert_eq!(spare_nodes(&busy), 0, "one is down");
        busy.heartbeats.truncate(1);
        assert_eq!(spare_nodes(&busy), 0, "the quorum is lost");
    }

    #[test]
    fn a_blob_in_transit_costs_no_tolerance_until_it_is_overdue() {
        let mut cluster = CodedCluster::new(3, 3);
        cluster.lack(3, 9);

        let mut history = StatusHistory::default();
        let mut spare_at = |now_ms| ClusterStatus::seen(&cluster.view, &mut history, now_ms).tolerance.unwrap().nodes;
        assert_eq!(spare_at(0), 1);
        assert_eq!(spare_at(3000), 0);
    }

    #[test]
    fn the_domains_with_the_most_voters_fail_first() {
        for (zones, machines, down, expected) in [
            ("aabbcc", "112233", 0, "any 2 nodes or any 1 machine or any 1 zone may fail"),
            ("aaabbc", "123456", 0, "any 2 nodes or any 2 machines may fail, but not a whole zone"),
            ("aabbcc", "112233", 1, "any 1 node may fail, but not a whole machine or zone"),
            ("abcdef", "------", 1, "any 1 node or any 1 zone may fail"),
            ("------", "111111", 0, "any 2 nodes may fail, but not a whole machine"),
            ("------", "11----", 0, "any 2 nodes or any 1 machine may fail"),
            ("aabbc-", "------", 0, "any 2 nodes may fail"),
            ("aabbc?", "11223?", 0, "any 2 nodes may fail"),
            ("aabbcc", "112233", 2, "none; one more failure can interrupt service or destroy data"),
        ] {
            assert_eq!(placed(zones, machines, down).to_string(), format!("fault tolerance: {expected}"));
        }
    }
}
