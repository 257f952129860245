//! The nodes that report a hung disk or an I/O error.

use holdfast_wire::heartbeat::{DISK_ERROR, DISK_HUNG};

use super::{ClusterStatus, Health, NodeView};

impl NodeView {
    /// Whether its last heartbeat has reported a hung disk.
    pub fn has_hung_disk(&self) -> bool {
        self.not_ready.as_ref().is_some_and(|reason| reason.starts_with(DISK_HUNG))
    }
}

impl ClusterStatus {
    /// Returns whether the node has such a fault, which then explains its other symptoms.
    pub(super) fn diagnose_disk_fault(&mut self, node: &NodeView) -> bool {
        let Some(reason) = &node.not_ready else { return false };
        let name = self.name(node.id);
        let problem = if node.has_hung_disk() {
            format!("node {name} counts as down because it has reported a {reason}")
        } else if node.alive && reason.starts_with(DISK_ERROR) {
            format!("node {name} reports a {reason}")
        } else {
            return false;
        };
        self.problem(Health::Degraded, problem);

        let otherwise = if self.can_lose_disk(node) {
            "If the disk is broken, stop the node and start it on an empty one. Keep the old disk until the status is ok"
        } else {
            "Do not erase the disk: it may have the only copy of some data"
        };
        self.todo(format!(
            "check the disk of {} (`dmesg`, `smartctl`, its storage network, a forgotten `fsfreeze`). A running node \
             returns automatically when its disk works again. {otherwise}",
            node.name
        ));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::tests::healthy;

    fn status(hung: usize) -> ClusterStatus {
        let mut view = healthy();
        for (heartbeat, age_ms) in view.heartbeats.iter_mut().rev().take(hung) {
            heartbeat.not_ready = Some(format!("{DISK_HUNG}: data directory /srv has not responded for 30 s"));
            heartbeat.groups.clear();
            *age_ms = 2000;
        }
        ClusterStatus::of(&view)
    }

    #[test]
    fn a_hung_disk_is_named_and_given_up_only_while_every_group_has_a_quorum() {
        let one = status(1);
        assert_eq!((one.health, one.groups[1].copies), (Health::Degraded, 2));
        assert!(one.problems[0].starts_with("node n3") && one.problems[0].contains("/srv"), "{:?}", one.problems);
        assert!(one.todo[0].contains("an empty one"), "{:?}", one.todo);

        let two = status(2);
        assert_eq!(two.health, Health::Unavailable);
        assert!(two.todo[0].contains("Do not erase"), "{:?}", two.todo);
    }
}
