//! The utilization of this cluster and its remotes, as the status shows it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The utilization of a cluster, in percent. A value is absent if it is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Utilization {
    pub cpu: Option<u32>,
    pub memory: Option<u32>,
    pub disk: Option<u32>,
}

/// The load of a cluster on which buckets can be placed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterLoad {
    /// The remote's name, or absent for the local cluster.
    pub remote: Option<String>,
    pub used: Utilization,
    /// The request latency in milliseconds, or absent if the cluster is unreachable.
    pub answers_ms: Option<f64>,
    /// The number of buckets placed on it in the last ten minutes.
    pub new_buckets: u32,
}
