//! The cluster's data format, and whether an upgrade can still be rolled back.

use std::fmt;

use holdfast_wire::format::{NEWEST, PREVIOUS_RELEASE};
use holdfast_wire::heartbeat::{ClusterView, Heartbeat};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ClusterStatus;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FormatView {
    /// The format of the root group, which the shards follow.
    pub current: u8,
    /// The format to which `holdfast cluster finalize` raises the cluster.
    pub newest: u8,
    /// The release to which the cluster can be rolled back. Null once any node has the newest format, and while a node
    /// has not reported its own.
    pub rollback_to: Option<String>,
}

impl FormatView {
    pub fn of(view: &ClusterView) -> Option<Self> {
        let heartbeats = || view.heartbeats.iter().map(|(heartbeat, _)| heartbeat);
        let current = heartbeats().filter_map(|heartbeat| heartbeat.cluster_format).max()?;

        let is_older = |heartbeat: &&Heartbeat| heartbeat.build.as_ref().is_some_and(|it| it.format < NEWEST.into());
        let older: Vec<_> = heartbeats().filter(is_older).map(|heartbeat| heartbeat.node.id).collect();
        let can_roll_back = current < NEWEST && view.layout.nodes.iter().all(|node| older.contains(&node.id));

        Some(Self { current, newest: NEWEST, rollback_to: can_roll_back.then(|| PREVIOUS_RELEASE.to_owned()) })
    }
}

impl fmt::Display for FormatView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "format {}", self.current)?;
        match &self.rollback_to {
            Some(release) => write!(f, "; rollback to {release} is possible"),
            None if self.current < self.newest => f.write_str("; the upgrade is not finalized"),
            None => Ok(()),
        }
    }
}

impl ClusterStatus {
    /// Reports a finalization that has reached a data directory but was not committed.
    pub(super) fn diagnose_format(&mut self) {
        let Some(FormatView { current, newest, .. }) = self.format else { return };
        let ahead = self.nodes.iter().filter(|node| current < newest && node.format >= Some(newest.into()));
        let names: Vec<&str> = ahead.map(|node| node.name.as_str()).collect();

        if !names.is_empty() {
            self.todo(format!(
                "run `holdfast cluster finalize`: {} already has format {newest} and cannot be rolled back",
                names.join(", ")
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::heartbeat::NodeBuild;

    use super::*;
    use crate::cluster::status::Health;
    use crate::cluster::status::tests::healthy;

    /// The status of three nodes whose directories have these formats, of which the first reports that of the cluster.
    fn status(cluster: Option<u8>, directories: [Option<u32>; 3]) -> ClusterStatus {
        let mut view = healthy();
        view.heartbeats[0].0.cluster_format = cluster;
        for ((heartbeat, _), format) in view.heartbeats.iter_mut().zip(directories) {
            heartbeat.build = format.map(|format| NodeBuild { commit: None, format });
        }
        ClusterStatus::of(&view)
    }

    fn line(status: &ClusterStatus) -> Option<String> {
        status.format.as_ref().map(FormatView::to_string)
    }

    #[test]
    fn a_rollback_is_promised_only_if_every_node_has_reported_the_older_format() {
        let upgraded = status(Some(5), [Some(5); 3]);
        assert_eq!(line(&upgraded).unwrap(), "format 5; rollback to 0.3.0 is possible");
        assert_eq!((upgraded.health, upgraded.todo.len()), (Health::Ok, 0));

        let unreported = status(Some(5), [Some(5), Some(5), None]);
        assert_eq!(line(&unreported).unwrap(), "format 5; the upgrade is not finalized");

        assert_eq!(line(&status(Some(6), [Some(6), Some(5), Some(5)])).unwrap(), "format 6");
        assert_eq!(line(&status(None, [Some(5); 3])), None);
    }

    #[test]
    fn a_shard_that_is_ahead_of_a_root_group_of_the_previous_release_needs_no_action() {
        let mixed = status(Some(4), [Some(5), Some(5), Some(4)]);
        assert_eq!(line(&mixed).unwrap(), "format 4; rollback to 0.3.0 is possible");
        assert_eq!((mixed.health, mixed.todo.len()), (Health::Ok, 0));
    }

    #[test]
    fn an_interrupted_finalization_names_the_node_that_is_ahead() {
        let interrupted = status(Some(5), [Some(5), Some(6), Some(5)]);
        assert_eq!(line(&interrupted).unwrap(), "format 5; the upgrade is not finalized");
        assert_eq!(
            interrupted.todo,
            ["run `holdfast cluster finalize`: n2 already has format 6 and cannot be rolled back"]
        );
    }
}
