//! Describes what the root leader does about the copies of nodes that are down, and about a raised replication factor.

use holdfast_wire::balance::{Growth, GrowthStep, PlacementObstacle, Replacement};
use holdfast_wire::id::GroupId;

use super::ClusterStatus;

/// A sentence for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlacementNote {
    /// The cluster needs no help.
    Doing(String),
    Todo(String),
}

impl PlacementNote {
    pub fn into_text(self) -> String {
        let (Self::Doing(text) | Self::Todo(text)) = self;
        text
    }
}

/// What happens to the copies of the node `name` and when, or why nothing does.
pub fn replacement_notes(name: &str, state: &Replacement) -> Vec<PlacementNote> {
    let Replacement { copies, moving, blocked, due_in_ms, .. } = *state;
    let mut notes = Vec::new();
    if copies == 0 {
        notes.push(PlacementNote::Todo(format!(
            "{name} is down and no longer votes in any group. It is used again if it returns; otherwise run \
             `holdfast cluster remove {name}`"
        )));
    }
    if moving > 0 {
        let text = format!("replacing {name}: {moving} of its {copies} copies are being rebuilt on other nodes");
        notes.push(PlacementNote::Doing(text));
    }
    let waiting = copies.saturating_sub(moving + blocked.map_or(0, |(count, _)| count));
    if waiting > 0 {
        let when = match due_in_ms.div_ceil(1000) {
            0 => "as soon as other nodes can receive them".to_owned(),
            seconds @ 1..120 => format!("in about {seconds} s"),
            seconds => format!("in about {} min", seconds.div_ceil(60)),
        };
        notes.push(PlacementNote::Doing(format!(
            "unless {name} returns, {waiting} of its {copies} copies will be rebuilt on other nodes {when}"
        )));
    }
    if let Some((count, obstacle)) = blocked {
        let what = format!("{count} of the {copies} copies of {name} cannot be rebuilt automatically");
        notes.push(blocked_note(&what, obstacle));
    }
    notes
}

/// How far the groups are on their way to `copies` voters.
pub fn growth_note(copies: u8, Growth { waiting, group, step }: Growth) -> PlacementNote {
    let title = if group == GroupId::ROOT { "the root group".to_owned() } else { format!("shard {group}") };
    let step = match step {
        GrowthStep::Adding => "is getting its further voters",
        GrowthStep::Recoding => "is being coded for its new voters",
        GrowthStep::Blocked(obstacle) => {
            return blocked_note(&format!("growth to {copies} copies cannot continue with {title}"), obstacle);
        }
    };
    PlacementNote::Doing(format!("growing to {copies} copies: {title} {step}; groups still waiting: {waiting}"))
}

fn blocked_note(what: &str, obstacle: PlacementObstacle) -> PlacementNote {
    let reason = match obstacle {
        PlacementObstacle::Unsettled => {
            return PlacementNote::Doing(format!("{what} yet: a group is being split, moved or repaired"));
        }
        PlacementObstacle::TooManyDown { down, limit } => &format!(
            "{down} nodes are down, and more than {limit} suggests a lost zone or a partition. Restart them, or \
             remove those that are permanently gone"
        )[..],
        PlacementObstacle::TurnedOff => "automatic replacement is turned off (`replace-after` is 0)",
        PlacementObstacle::Paused => "rebalancing is paused. Run `holdfast cluster rebalance resume`",
        PlacementObstacle::OlderRelease => "a node runs an older release. Upgrade all nodes",
        PlacementObstacle::NoQuorum => "a group has no leader or no quorum. Restart the nodes that are down",
        PlacementObstacle::NoSpareNode => "there is no spare node. Add a node, or restart one that is down",
        PlacementObstacle::Zones => {
            "the spare nodes are in zones or on machines that have enough copies already. Add a node in another \
             one"
        }
        PlacementObstacle::NoRoom => {
            "no eligible node has room without filling its disk beyond 80 %. Expand the disks, or add a node"
        }
    };
    PlacementNote::Todo(format!("{what}: {reason}"))
}

impl ClusterStatus {
    /// Adds the root leader's plan for new copies. It can be some seconds older than the status.
    pub(super) fn diagnose_placement(&mut self, replacements: &[Replacement], growth: Option<Growth>) {
        if let Some(growth) = growth {
            self.note(growth_note(self.copies, growth));
        }
        for state in replacements {
            let Some(node) = self.nodes.iter().find(|node| node.id == state.node.0 && !node.alive) else { continue };
            // The progress of its drain says what to do with a drained node.
            if !(node.draining && state.copies == 0) {
                replacement_notes(&node.name, state).into_iter().for_each(|note| self.note(note));
            }
        }
    }

    fn note(&mut self, note: PlacementNote) {
        match note {
            PlacementNote::Doing(text) => self.doing(text),
            PlacementNote::Todo(text) => self.todo(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::{Epoch, NodeId};

    use super::*;
    use crate::cluster::status::Health;
    use crate::cluster::status::history::StatusHistory;
    use crate::cluster::status::tests::healthy;

    #[test]
    fn a_shard_that_waits_for_its_turn_to_grow_is_not_under_replicated() {
        let (mut view, mut history) = (healthy(), StatusHistory::default());
        view.layout.copies = 4;
        view.layout.map.groups.iter_mut().for_each(|place| place.epoch = Epoch(2));
        assert_eq!(ClusterStatus::of(&view).health, Health::Degraded, "there is no fourth node");
        let mut fourth = view.heartbeats[0].0.clone();
        (fourth.node.id, fourth.node.name, fourth.groups) = (NodeId(4), "n4".to_owned(), Default::default());
        view.layout.nodes.push(fourth.node.clone());
        view.heartbeats.push((fourth, 100));
        history.growth = Some(Growth { waiting: 1, group: GroupId::ROOT, step: GrowthStep::Adding });
        let status = ClusterStatus::seen(&view, &mut history, 0);
        assert_eq!(status.health, Health::Ok, "{:?}", status.problems);
        assert!(status.doing[0].starts_with("growing to 4 copies: the root group is getting"), "{:?}", status.doing);
    }

    #[test]
    fn the_status_says_when_a_node_is_replaced_or_why_not() {
        let too_many = PlacementObstacle::TooManyDown { down: 2, limit: 1 };
        for (copies, moving, blocked, due_in_ms, automatic, expected) in [
            (2, 0, None, 1_790_000, true, "2 of its 2 copies will be rebuilt on other nodes in about 30 min"),
            (2, 2, None, 0, true, "replacing n3: 2 of its 2 copies are being rebuilt"),
            (2, 1, Some((1, PlacementObstacle::NoRoom)), 0, false, "1 of the 2 copies of n3 cannot be rebuilt"),
            (2, 0, Some((2, too_many)), 5000, false, "2 nodes are down, and more than 1 suggests"),
            (0, 0, None, 0, false, "n3 is down and no longer votes"),
        ] {
            let (mut view, mut history) = (healthy(), StatusHistory::default());
            history.replacements = vec![Replacement { node: NodeId(3), copies, moving, blocked, due_in_ms }];
            let returned = ClusterStatus::seen(&view, &mut history, 0);
            assert_eq!((returned.doing.len(), returned.todo.len()), (0, 0), "the plan is older than its return");
            view.heartbeats[2].1 = 9000;
            let status = ClusterStatus::seen(&view, &mut history, 0);
            let lines = if automatic { status.doing } else { status.todo };
            assert!(lines.iter().any(|line| line.contains(expected)), "{expected} is not in {lines:?}");
        }
    }
}
