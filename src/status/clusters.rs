//! Clusters side by side: how busy each is, and which one gets the next bucket. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ClusterStatus;
use super::balance::ClusterPlan;
use super::text::{columns, row};

/// What is not known counts as half.
const UNKNOWN: u32 = 50;
/// Every new bucket counts as so much more: what it will hold is not there yet.
const EXPECTED: u32 = 5;
/// A cluster whose disks are so full gets nothing more.
const FULL: u32 = 80;
/// Clusters that differ by less are alike: the one that answers faster is taken.
const TIE_MARGIN: u32 = 10;

/// How much of what it has a cluster uses, percent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Used")]
pub struct Utilization {
    /// Processor time; `None`: not known.
    pub cpu: Option<u32>,
    /// Memory.
    pub memory: Option<u32>,
    /// Disks.
    pub disk: Option<u32>,
}

/// One of the clusters that buckets can be in.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterUse {
    /// The remote's name; `None`: the cluster that tells this.
    pub remote: Option<String>,
    /// How much it uses.
    pub used: Utilization,
    /// How soon it answers, milliseconds; `None`: not at all.
    pub answers_ms: Option<f64>,
    /// Buckets that it was given in the last ten minutes.
    pub new_buckets: u32,
}

impl Utilization {
    /// Of the cluster with this status; what nodes use of their processors and memory, root's leader knows.
    pub fn of(status: &ClusterStatus, plan: Option<&ClusterPlan>) -> Self {
        let nodes = plan.map_or(&[][..], |plan| &plan.nodes);
        let weights: u32 = nodes.iter().map(|node| node.weight).sum();
        let mean = |used: fn(&super::balance::NodeUse) -> u32| {
            let sum: u64 = nodes.iter().map(|node| u64::from(used(node)) * u64::from(node.weight)).sum();
            sum.checked_div(u64::from(weights)).map(|mean| mean as u32)
        };
        let loads = status.nodes.iter().filter(|node| node.alive).filter_map(|node| node.load.as_ref());
        let (free, total) =
            loads.fold((0, 0), |(free, total), load| (free + load.disk_free_bytes, total + load.disk_total_bytes));
        let disk = (free * 100).checked_div(total).map(|free| 100 - free.min(100) as u32);
        Self { cpu: mean(|node| node.cpu), memory: mean(|node| node.memory), disk }
    }
}

impl ClusterUse {
    fn score(&self) -> u32 {
        let Utilization { cpu, memory, disk } = self.used;
        let worst = [cpu, memory, disk].map(|used| used.unwrap_or(UNKNOWN)).into_iter().max();
        worst.unwrap_or(UNKNOWN) + EXPECTED * self.new_buckets
    }
}

/// The cluster that gets the next bucket; `None`: none can.
pub fn least_busy(clusters: &[ClusterUse]) -> Option<&ClusterUse> {
    let able = |cluster: &&ClusterUse| cluster.used.disk.is_none_or(|used| used < FULL);
    let able: Vec<_> = clusters.iter().filter(able).filter_map(|one| Some((one, one.answers_ms?))).collect();
    let least = able.iter().map(|(cluster, _)| cluster.score()).min()?;
    let alike = able.into_iter().filter(|(cluster, _)| cluster.score() < least + TIE_MARGIN);
    alike.min_by(|(_, one), (_, other)| one.total_cmp(other)).map(|(cluster, _)| cluster)
}

/// The clusters as a table.
pub fn table(clusters: &[ClusterUse]) -> String {
    let percent = |used: Option<u32>| used.map_or("–".to_owned(), |used| format!("{used} %"));
    let mut rows = vec![row(["CLUSTER", "CPU", "MEMORY", "DISK", "ANSWERS IN", "NEW BUCKETS"])];
    for ClusterUse { remote, used, answers_ms, new_buckets } in clusters {
        rows.push(vec![
            remote.clone().unwrap_or_else(|| "(this one)".to_owned()),
            percent(used.cpu),
            percent(used.memory),
            percent(used.disk),
            answers_ms.map_or("silent".to_owned(), |ms| format!("{ms:.1} ms")),
            new_buckets.to_string(),
        ]);
    }
    columns(&rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::healthy;

    fn one(remote: &str, used: [Option<u32>; 3], answers_ms: Option<f64>, new_buckets: u32) -> ClusterUse {
        let [cpu, memory, disk] = used;
        ClusterUse { remote: Some(remote.to_owned()), used: Utilization { cpu, memory, disk }, answers_ms, new_buckets }
    }

    fn chosen(clusters: &[ClusterUse]) -> Option<&str> {
        least_busy(clusters).and_then(|cluster| cluster.remote.as_deref())
    }

    #[test]
    fn the_worst_counts_and_among_those_alike_the_fastest() {
        let (all, ms) = (|used| [Some(used); 3], Some(5.0));
        assert_eq!(chosen(&[one("a", all(40), ms, 0), one("b", [Some(1), Some(1), Some(55)], ms, 0)]), Some("a"));
        assert_eq!(chosen(&[one("a", all(40), ms, 0), one("b", all(49), Some(1.0), 0)]), Some("b"));
        assert_eq!(chosen(&[one("a", all(40), ms, 0), one("b", all(50), Some(1.0), 0)]), Some("a"));
        assert_eq!(chosen(&[one("a", all(20), ms, 7), one("b", all(30), ms, 0)]), Some("b"), "new buckets will grow");
        assert_eq!(chosen(&[one("a", [None; 3], ms, 0), one("b", all(65), Some(1.0), 0)]), Some("a"));
        assert_eq!(chosen(&[one("a", all(1), None, 0), one("b", all(79), ms, 0)]), Some("b"), "a is silent");
        assert_eq!(chosen(&[one("a", all(1), None, 0), one("b", [None, None, Some(80)], ms, 0)]), None);
        assert!(table(&[one("a", [Some(7), None, None], ms, 3)]).contains("a        7 %  –       –     5.0 ms      3"));
    }

    #[test]
    fn disks_are_told_by_their_nodes() {
        let used = Utilization::of(&ClusterStatus::of(&healthy()), None);
        assert_eq!(used, Utilization { cpu: None, memory: None, disk: Some(10) });
    }
}
