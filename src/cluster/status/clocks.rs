//! What is known about the time, and which clocks are wrong. Only a majority of the machines can blame a node.

use std::collections::BTreeMap;

use holdfast_cluster::membership::time::{ClusterTime, NodeClock, PRECISION_MS, ShownTime, TOLERANCE_MS};
use holdfast_wire::balance::FailureDomain;
use holdfast_wire::heartbeat::{CLOCK_UNKNOWN, ClusterView};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ClusterStatus, NodeView, ProblemKind};
use crate::tls::date;

/// The number of nodes that a problem names for one time.
const NAMES_MAX: usize = 5;

/// Whether the clocks of the machines establish the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum TimeState {
    /// A majority of the machines agrees.
    Agreed,
    /// Too few clocks are known. Nothing expires or is unlocked.
    Unconfirmed,
    /// The known clocks disagree without a majority. Writes are refused too.
    Disputed,
}

impl ClusterStatus {
    /// Sets `time` and the offsets of the nodes, and reports what cannot be attributed to one node.
    pub(super) fn add_clocks(&mut self, view: &ClusterView) {
        let mut domains = BTreeMap::new();
        for node in &self.nodes {
            let names = node.zone.clone().zip(node.machine.clone());
            domains.extend(names.map(|(zone, machine)| (node.id, FailureDomain { zone, machine })));
        }
        let mut times = BTreeMap::new();
        for (heartbeat, age_ms) in &view.heartbeats {
            let id = heartbeat.node.id.0;
            domains.extend(heartbeat.domain.clone().map(|domain| (id, domain)));
            if heartbeat.clock_ms != CLOCK_UNKNOWN {
                times.insert(id, ShownTime { unix_ms: heartbeat.clock_ms.saturating_add(*age_ms), age_ms: *age_ms });
            }
        }

        let clocks = view.layout.nodes.iter().map(|node| NodeClock {
            address: &node.address,
            domain: domains.get(&node.id.0),
            shown: times.get(&node.id.0).copied(),
        });
        let clocks: Vec<_> = clocks.collect();
        self.time = ClusterTime::of(&clocks, TOLERANCE_MS).map(|time| match time {
            ClusterTime::Agreed(_) => TimeState::Agreed,
            ClusterTime::Unconfirmed(_) => TimeState::Unconfirmed,
            ClusterTime::Disputed(_) => TimeState::Disputed,
        });

        match ClusterTime::of(&clocks, PRECISION_MS) {
            Some(ClusterTime::Agreed(agreed_ms)) => {
                for node in self.nodes.iter_mut().filter(|node| node.alive) {
                    node.clock_ahead_ms =
                        times.get(&node.id).map(|it| it.unix_ms.wrapping_sub(agreed_ms).cast_signed());
                }
            }
            Some(ClusterTime::Disputed(_)) => self.diagnose_disagreement(&times),
            Some(ClusterTime::Unconfirmed(time_ms)) => self.doing(format!(
                "waiting for a majority of the machines to confirm the time ({}): until then, nothing expires or is \
                 unlocked, and a shard with later writes refuses new ones",
                date_of(time_ms)
            )),
            None => {}
        }
    }

    fn diagnose_disagreement(&mut self, times: &BTreeMap<u64, ShownTime>) {
        let shown = describe_times(&self.nodes, times);
        let finding = format!("the clocks disagree, and no majority of the machines shows which is right ({shown})");
        if self.time == Some(TimeState::Disputed) {
            self.problem(ProblemKind::TimeDisputed, format!("{finding}: writes are refused, and nothing expires"));
        } else {
            self.problem(ProblemKind::ClocksDisagree, finding);
        }
        self.todo("synchronize the clocks of all machines (chrony, systemd-timesyncd), and start those that are down");
    }

    pub(super) fn diagnose_clock(&mut self, node: &NodeView) {
        let Some(ahead_ms) = node.clock_ahead_ms.filter(|ahead| ahead.unsigned_abs() > PRECISION_MS) else { return };
        let name = self.name(node.id);
        let seconds = ahead_ms.unsigned_abs() / 1000;
        let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };

        self.problem(
            ProblemKind::ClockSkew,
            format!("the clock of node {name} is {seconds} s {direction} the other nodes"),
        );
        self.todo(format!(
            "synchronize the clock of {} (chrony, systemd-timesyncd): beyond a skew of {} s, its gateway is not ready, \
             and writes may stop if another machine fails",
            node.name,
            TOLERANCE_MS / 1000
        ));
    }
}

/// Lists the different times, each with the nodes that show it.
fn describe_times(nodes: &[NodeView], times: &BTreeMap<u64, ShownTime>) -> String {
    let mut camps: Vec<(u64, Vec<&str>)> = Vec::new();
    for node in nodes {
        let Some(shown) = times.get(&node.id) else { continue };
        match camps.iter_mut().find(|(time_ms, _)| time_ms.abs_diff(shown.unix_ms) <= PRECISION_MS) {
            Some((_, names)) => names.push(&node.name),
            None => camps.push((shown.unix_ms, vec![&node.name])),
        }
    }

    let described = camps.iter().map(|(time_ms, names)| {
        let others = if names.len() > NAMES_MAX { " and others" } else { "" };
        format!("{} on {}{others}", date_of(*time_ms), names[..names.len().min(NAMES_MAX)].join(", "))
    });
    described.collect::<Vec<_>>().join("; ")
}

pub(super) fn date_of(unix_ms: u64) -> String {
    date((unix_ms / 1000).cast_signed())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::Health;
    use crate::cluster::status::tests::healthy;

    #[test]
    fn no_clock_is_blamed_without_a_majority_of_machines() {
        for (skew_ms, time, health) in
            [(10_000, TimeState::Agreed, Health::Degraded), (86_400_000, TimeState::Disputed, Health::Unavailable)]
        {
            let mut view = healthy();
            for (heartbeat, _) in &mut view.heartbeats[..2] {
                heartbeat.domain = Some(FailureDomain { zone: String::new(), machine: "large".to_owned() });
                heartbeat.clock_ms -= skew_ms;
            }

            let status = ClusterStatus::of(&view);
            assert_eq!((status.time, status.health), (Some(time), health));
            assert!(status.nodes.iter().all(|node| node.clock_ahead_ms.is_none()));
            let [problem] = &status.problems[..] else { panic!("{:?}", status.problems) };
            assert!(problem.contains(" on n1, n2; 2027-01-15 08:00:00 UTC on n3)"), "{problem}");
        }
    }
}
