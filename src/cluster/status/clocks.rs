//! Clock skew between nodes.

use holdfast_wire::heartbeat::{CLOCK_UNKNOWN, ClusterView};

use super::is_alive;

/// The largest skew that is not reported. Request signatures, certificates and Object Lock depend on the clock.
pub const OFF_MS: u64 = 5_000;

/// For each live node id, the milliseconds by which its clock is ahead of the median.
pub fn offsets(view: &ClusterView) -> Vec<(u64, i64)> {
    let alive = view.heartbeats.iter().filter(|(said, age)| is_alive(*age) && said.clock_ms != CLOCK_UNKNOWN);
    // Extrapolate each clock to the time of the view.
    let clocks: Vec<(u64, u64)> =
        alive.map(|(said, age)| (said.node.id.0, said.clock_ms.saturating_add(*age))).collect();
    let mut sorted: Vec<u64> = clocks.iter().map(|(_, clock)| *clock).collect();
    sorted.sort_unstable();
    let Some(middle) = sorted.get(sorted.len().saturating_sub(1) / 2) else { return Vec::new() };
    clocks.iter().map(|(node, clock)| (*node, clock.cast_signed().saturating_sub(middle.cast_signed()))).collect()
}
