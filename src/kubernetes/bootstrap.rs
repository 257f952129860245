//! `holdfast kubernetes disable-bootstrap`, which records that the cluster exists.
//!
//! The record is a key in a ConfigMap that a replica reads whenever it starts. No manifest has that key, so kubectl,
//! Helm and Argo CD leave it alone. The command goes on watching, and so restores a record that was removed.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use holdfast_wire::seam::Seams;
use http::Method;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::StatefulSet;
use crate::claims::{Kubernetes, KubernetesError};
use crate::command::print::Stream::{Stderr, Stdout};
use crate::command::{CommandResult, failed, usage_error};
use crate::host;
use crate::process::claims::url_in_pod;

const VARIABLE: &str = "HOLDFAST_BOOTSTRAP";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The interval while the ConfigMap has the variable.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// The command exits after failing for this long, so that the pod's restarts show the fault.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Args)]
pub struct DisableBootstrapArgs {
    #[command(flatten)]
    set: StatefulSet,
    /// Directory with the files token and ca.crt for the Kubernetes API
    #[arg(long, value_name = "DIR", default_value = "/var/run/secrets/kubernetes.io/serviceaccount")]
    service_account: PathBuf,
}

impl DisableBootstrapArgs {
    pub async fn run(self) -> CommandResult {
        let url = url_in_pod().ok_or_else(|| usage_error("this command runs only in a Kubernetes pod"))?;
        let api = Kubernetes::new(&url, &self.service_account, &Seams::real(), host::sources()).map_err(usage_error)?;

        let mut last_success = Instant::now();
        loop {
            match reconcile(&api, &self.set).await {
                Ok(interval) => {
                    last_success = Instant::now();
                    sleep(interval).await;
                }
                Err(error) if last_success.elapsed() < FAILURE_TIMEOUT => {
                    Stderr.line(format!("{error}; will retry"));
                    sleep(POLL_INTERVAL).await;
                }
                Err(error) => return Err(failed(error)),
            }
        }
    }
}

/// Writes the record if it is due, and returns the time until the next check.
async fn reconcile(api: &Kubernetes, set: &StatefulSet) -> Result<Duration, KubernetesError> {
    let StatefulSet { name, namespace } = set;
    let path = format!("/api/v1/namespaces/{namespace}/configmaps/{name}-bootstrap");
    let config_map = api.call(Method::GET, &path, None).await?;
    if config_map["data"][VARIABLE].is_string() {
        return Ok(IDLE_INTERVAL);
    }

    // The StatefulSet is deleted for a while when its volumes grow.
    let workload = api.get(&format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}")).await?;
    if workload.as_ref().is_some_and(has_ready_pod) {
        // The version keeps a value that somebody has set in the meantime.
        let version = &config_map["metadata"]["resourceVersion"];
        let patch = json!({ "metadata": { "resourceVersion": version }, "data": { VARIABLE: "never" } });
        api.call(Method::PATCH, &format!("{path}?fieldManager=holdfast-bootstrap"), Some(&patch)).await?;
        Stdout.line(format!("the cluster exists; disabled bootstrap in the ConfigMap {name}-bootstrap"));
    }
    Ok(POLL_INTERVAL)
}

/// A replica is ready only as a member of a cluster.
fn has_ready_pod(stateful_set: &Value) -> bool {
    stateful_set["status"]["readyReplicas"].as_u64().is_some_and(|count| count > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_that_merely_run_are_no_cluster() {
        assert!(!has_ready_pod(&json!({})));
        assert!(!has_ready_pod(&json!({ "status": { "replicas": 3 } })));
        assert!(!has_ready_pod(&json!({ "status": { "replicas": 3, "readyReplicas": 0 } })));
        assert!(has_ready_pod(&json!({ "status": { "replicas": 3, "readyReplicas": 1 } })));
    }
}
