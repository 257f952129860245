//! The [`Pressure`] of nodes, according to their heartbeats.

use holdfast_wire::id::NodeId;
use holdfast_wire::pressure::{Pressure, Resource};
use tokio::time::Instant;

use super::MembershipView;

impl MembershipView {
    /// Returns `None` if the node is down or has an older release.
    pub fn pressure(&self, node: NodeId, now: Instant) -> Option<Pressure> {
        self.alive(node, now)?.load.pressure
    }

    /// The resource that makes `node` much slower than its peers.
    pub fn slow_resource(&self, node: NodeId, now: Instant) -> Option<Resource> {
        self.pressure(node, now)?.slow
    }
}
