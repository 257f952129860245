//! Tells a slow node from an overloaded cluster. The nodes judge their own waits, and the status adds how long those
//! have lasted.

mod diagnosis;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_cluster::shortage::{RESOURCES, is_short_of, wait_ms};
use holdfast_wire::heartbeat::ClusterView;
use holdfast_wire::pressure::{DELAY_LIMIT, Pressure, Resource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ClusterStatus, NodeView, is_alive};

/// A shorter shortage is no overload, and a shorter pause does not end one.
const STEADY_MS: u64 = 10_000;

/// What a node can be short of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NodeResource {
    Cpu,
    DiskWrites,
    DiskReads,
    Network,
}

impl NodeResource {
    pub fn all() -> [Self; RESOURCES.len()] {
        RESOURCES.map(Self::from)
    }

    /// Its name in the API and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::DiskWrites => "disk_writes",
            Self::DiskReads => "disk_reads",
            Self::Network => "network",
        }
    }
}

impl From<Resource> for NodeResource {
    fn from(resource: Resource) -> Self {
        match resource {
            Resource::Cpu => Self::Cpu,
            Resource::DiskWrites => Self::DiskWrites,
            Resource::DiskReads => Self::DiskReads,
            Resource::Network => Self::Network,
        }
    }
}

/// How long a node has waited during the last few seconds, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeWaits {
    pub cpu_ms: u32,
    pub disk_writes_ms: u32,
    pub disk_reads_ms: u32,
    pub network_ms: u32,
    /// How long a new write would wait for earlier ones.
    pub disk_delay_ms: u32,
}

impl NodeWaits {
    pub fn ms(&self, resource: NodeResource) -> u32 {
        match resource {
            NodeResource::Cpu => self.cpu_ms,
            NodeResource::DiskWrites => self.disk_writes_ms,
            NodeResource::DiskReads => self.disk_reads_ms,
            NodeResource::Network => self.network_ms,
        }
    }
}

impl From<Pressure> for NodeWaits {
    fn from(pressure: Pressure) -> Self {
        Self {
            cpu_ms: wait_ms(&pressure.waits, Resource::Cpu),
            disk_writes_ms: wait_ms(&pressure.waits, Resource::DiskWrites),
            disk_reads_ms: wait_ms(&pressure.waits, Resource::DiskReads),
            network_ms: wait_ms(&pressure.waits, Resource::Network),
            disk_delay_ms: pressure.backlog.delay_ms,
        }
    }
}

/// A resource that nodes are short of, although they are not much slower than their peers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OverloadView {
    pub resource: NodeResource,
    /// The ids of those nodes.
    pub nodes: Vec<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Symptom {
    Slow,
    ShortOf(NodeResource),
    /// Gateways hold writes back.
    Backlog,
}

fn symptoms(pressure: Pressure) -> impl Iterator<Item = Symptom> {
    // Gateways steer the delay well below its limit, and it swings.
    let has_backlog = u128::from(pressure.backlog.delay_ms) >= DELAY_LIMIT.as_millis() / 8;
    let scarce = RESOURCES.into_iter().filter(move |resource| is_short_of(&pressure.waits, *resource));

    scarce
        .map(|resource| Symptom::ShortOf(resource.into()))
        .chain(pressure.slow.map(|_| Symptom::Slow))
        .chain(has_backlog.then_some(Symptom::Backlog))
}

/// Whether a node reports anything whose duration the status has to track.
pub fn has_symptoms(pressure: Pressure) -> bool {
    symptoms(pressure).next().is_some()
}

/// When a symptom was first and last seen, in Unix milliseconds.
#[derive(Clone, Copy, Debug)]
struct Episode {
    first_ms: u64,
    last_ms: u64,
}

/// The ongoing symptoms of each node.
#[derive(Clone, Debug, Default)]
pub(super) struct PressureHistory(BTreeMap<(u64, Symptom), Episode>);

impl PressureHistory {
    pub(super) fn update(&mut self, view: &ClusterView, now_ms: u64) {
        self.0.retain(|_, episode| now_ms.abs_diff(episode.last_ms) < STEADY_MS);

        for (heartbeat, _) in view.heartbeats.iter().filter(|(_, age_ms)| is_alive(*age_ms)) {
            for symptom in heartbeat.load.pressure.into_iter().flat_map(symptoms) {
                let begun = Episode { first_ms: now_ms, last_ms: now_ms };
                self.0.entry((heartbeat.node.id.0, symptom)).or_insert(begun).last_ms = now_ms;
            }
        }
    }

    fn duration_ms(&self, node: u64, symptom: Symptom) -> u64 {
        self.0.get(&(node, symptom)).map_or(0, |episode| episode.last_ms.saturating_sub(episode.first_ms))
    }
}

impl OverloadView {
    fn of(status: &ClusterStatus, history: &PressureHistory, resource: NodeResource) -> Option<Self> {
        let is_short = |node: &&NodeView| {
            node.alive
                && node.slow != Some(resource)
                && history.duration_ms(node.id, Symptom::ShortOf(resource)) >= STEADY_MS
        };
        let short: BTreeSet<u64> = status.nodes.iter().filter(is_short).map(|node| node.id).collect();

        // An upload of fragments needs every voter, so the whole queue may form at one of several similar disks.
        let is_bottleneck = |node: &u64| {
            resource == NodeResource::DiskWrites
                && history.duration_ms(*node, Symptom::Backlog) >= STEADY_MS
                && !history.0.contains_key(&(*node, Symptom::Slow))
        };
        let mut nodes: BTreeSet<u64> = short.iter().copied().filter(is_bottleneck).collect();
        for group in &status.groups {
            let voters: Vec<u64> = group.voters.iter().copied().filter(|voter| short.contains(voter)).collect();
            if voters.len() > group.voters.len() / 2 {
                nodes.extend(voters);
            }
        }
        (!nodes.is_empty()).then(|| Self { resource, nodes: nodes.into_iter().collect() })
    }
}

#[cfg(test)]
pub mod tests;
