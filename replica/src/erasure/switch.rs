//! Reads the switch of erasure coding from the root group while this node leads a shard, or could receive an upload
//! as fragments. A read wakes no idle group.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::id::GroupId;

use super::Erasure;
use crate::group::RaftGroup;

/// Keeps the node's knowledge of the switch recent, or clears it.
pub struct ErasureSwitchReader(pub Arc<Erasure>);

impl Worker for ErasureSwitchReader {
    const NAME: &'static str = "erasure-switch";

    fn interval(&self) -> Option<Duration> {
        Some(Duration::from_secs(2))
    }

    async fn work(&mut self, _: &Activity) -> Next {
        let member = &self.0.custody.member;
        let mut enabled = None;
        let needs_switch = |group: &Arc<RaftGroup>| group.leads() || !group.index().coding().seats.is_empty();
        if member.groups().iter().any(|group| group.id() != GroupId::ROOT && needs_switch(group)) {
            match member.router().erasure().await {
                Ok(setting) => enabled = Some(setting.enabled),
                // This is not the worker's error: the root group may be without a leader.
                Err(error) => tracing::debug!(%error, "failed to read the switch of erasure coding; will retry"),
            }
        }
        self.0.coding.set_switch(enabled);
        Next::Interval
    }
}
