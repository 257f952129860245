//! Which replicas would keep a read waiting, according to their heartbeats.

use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::pressure::Resource;
use tokio::time::Instant;

use super::{KnownNode, MembershipView};
use crate::balance::{AvailabilityTier, Candidate};
use crate::shortage;

impl KnownNode {
    /// Whether the node is slow, so that it is read last. A gateway shares the link of the node in its own process,
    /// and would use it more by reading from another.
    pub fn is_slow_source(&self) -> bool {
        let slow = self.heard.as_ref().and_then(|heard| heard.heartbeat.load.pressure.as_ref()?.slow);
        slow.is_some_and(|resource| !self.link.local || resource != Resource::Network)
    }

    /// Whether the node is slow or short of any resource, so that a long wait is no sign of a failure.
    pub fn is_strained(&self) -> bool {
        self.heard.as_ref().is_some_and(|heard| shortage::is_strained(&heard.heartbeat.load))
    }

    /// Whether the node lives, but lacks descriptors, threads, memory or ports.
    pub fn is_exhausted(&self, now: Instant) -> bool {
        self.alive(now) && self.heard.as_ref().is_some_and(|heard| heard.heartbeat.is_exhausted())
    }
}

impl MembershipView {
    /// Whether `node` and all other serving replicas are [strained](KnownNode::is_strained), in a group with a quorum.
    pub fn has_no_prompter_replica(&self, group: GroupId, node: NodeId, now: Instant) -> bool {
        self.node(node).is_some_and(|node| node.is_strained() && node.alive(now))
            && self.can_lead(group, now)
            && self.prompt_replicas(group, &[], now).next().is_none()
    }

    /// The serving replicas that are not strained.
    pub fn prompt_replicas(&self, group: GroupId, except: &[NodeId], now: Instant) -> impl Iterator<Item = Candidate> {
        self.candidates(group, except, now).into_iter().filter(move |candidate| {
            candidate.tier == AvailabilityTier::Serving
                && !self.node(candidate.node).is_some_and(KnownNode::is_strained)
        })
    }
}
