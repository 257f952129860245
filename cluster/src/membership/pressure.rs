//! The [`Pressure`] of nodes, according to their heartbeats.

use holdfast_wire::id::NodeId;
use holdfast_wire::pressure::{Pressure, Resource};
use tokio::time::Instant;

use super::MembershipView;
use crate::shortage::{SLOWDOWN, is_strained};

impl MembershipView {
    /// Returns `None` if the node is down or has an older release.
    pub fn pressure(&self, node: NodeId, now: Instant) -> Option<Pressure> {
        self.alive(node, now)?.load.pressure
    }

    /// The resource that makes `node` much slower than its peers.
    pub fn slow_resource(&self, node: NodeId, now: Instant) -> Option<Resource> {
        let load = &self.alive(node, now)?.load;
        if let Some(pressure) = &load.pressure {
            return pressure.slow;
        }

        // An older release reports no verdict, but raises its sync time while its disk is slow.
        holdfast_wire::needed_for_protocol!(5);
        let live = || self.nodes().filter_map(|other| self.alive(other.link.node, now));
        let faster = live().filter(|other| other.load.sync_us <= load.sync_us / SLOWDOWN);
        (is_strained(load) && faster.count() > live().count() / 2).then_some(Resource::DiskWrites)
    }
}
