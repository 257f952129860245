//! The processes that have run out of descriptors, threads, memory or ports.

use holdfast_wire::heartbeat::OUT_OF;

use super::{ClusterStatus, NodeView, ProblemKind};

impl NodeView {
    /// The lack that the node reports, such as `out of threads`.
    pub(super) fn exhaustion(&self) -> Option<&str> {
        self.not_ready.as_deref().filter(|reason| self.alive && reason.starts_with(OUT_OF))
    }
}

impl ClusterStatus {
    /// Reports the lack of the responding process, because a gateway sends no heartbeats.
    pub fn diagnose_own_exhaustion(&mut self, reason: &str) {
        if self.nodes.iter().all(|node| node.exhaustion() != Some(reason)) {
            self.diagnose_exhaustion("the process that reports this status", reason);
        }
    }

    pub(super) fn diagnose_exhaustion(&mut self, process: &str, reason: &str) {
        self.problem(
            ProblemKind::ResourceExhausted,
            format!("{process} is {reason}: requests may get 503 until that passes"),
        );
        self.todo(format!(
            "raise the limit of {process}, or reduce its load. It needs no restart (docs/runbooks.md, \
             \"HoldfastResourceExhausted\")"
        ));
    }
}
