//! Metrics and health, for Prometheus, Kubernetes and operators.
//!
//! ```text
//! GET /metrics         Prometheus text
//! GET /health/live     200 as long as the process responds
//! GET /health/ready    200, or 503 with reasons: whether this process should get requests (see also startup)
//! GET /health/cluster  the status and problems; 503 while some keys cannot be written
//! GET /load            how much of CPU, memory and disks the cluster uses, percent: for other clusters
//! GET /debug/pprof/…   CPU and heap profiles, where they are configured (profile)
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_replica::file::Files;
use holdfast_wire::heartbeat::{ClusterView, LEADERLESS, OUT_OF};
use holdfast_wire::metrics::{CONTENT_TYPE, MetricsRegistry};
use http::{Method, Request, Response, StatusCode};
use serde_json::json as object;

use crate::cluster::Cluster;
use crate::cluster::status::Health;
use crate::http::{Access, HttpBody, HttpHandler, error, json, text};
use crate::process::machine::Machine;
use crate::process::metrics;
use crate::process::metrics::process::ProcessStats;
use crate::process::profile::Profiles;
use crate::process::startup::serves_any_group;
use crate::resource::cluster::load;

/// The state behind the ops listener. Shared with the shutdown code, which marks it as draining.
pub struct Ops {
    cluster: Cluster,
    /// Names of the nodes in this process.
    own: Vec<String>,
    metrics: MetricsRegistry,
    /// One callback for each node of this process, and one for its startup gate.
    waiting: Vec<WaitReason>,
    /// Supervises the nodes that are processes of their own.
    machine: Option<Arc<Machine>>,
    draining: AtomicBool,
    profiles: Option<Profiles>,
}

/// Reports which peers a starting node is waiting for and why, if it is waiting.
pub type WaitReason = Box<dyn Fn() -> Option<String> + Send + Sync>;

impl Ops {
    /// `own` names the nodes in this process; the build and process metrics are added to `registry`.
    pub fn new(
        version: &'static str,
        cluster: Cluster,
        files: Arc<dyn Files>,
        own: Vec<String>,
        mut registry: MetricsRegistry,
    ) -> Self {
        let (waiting, draining) = (Vec::new(), AtomicBool::new(false));
        registry.register(move |page| {
            metrics::build(page, version)?;
            metrics::exhaustion(page)?;
            ProcessStats::read(&*files).map_or(Ok(()), |stats| stats.collect(page))
        });
        Self { cluster, own, metrics: registry, waiting, machine: None, draining, profiles: None }
    }

    /// Includes the nodes of a machine in the metrics and the readiness.
    pub fn with_machine(self, machine: Option<Arc<Machine>>) -> Self {
        Self { machine, ..self }
    }

    /// The metrics without those of a machine's nodes.
    pub fn own_metrics(&self) -> String {
        self.metrics.render()
    }

    /// What the nodes and the startup gate of this process are waiting for.
    pub fn waiting(&self) -> Vec<String> {
        self.waiting.iter().filter_map(|waiting| waiting()).collect()
    }

    /// Adds the callbacks that explain why nodes are still starting.
    pub fn with_waiting(self, waiting: Vec<WaitReason>) -> Self {
        Self { waiting, ..self }
    }

    /// Enables the profile endpoints.
    pub fn with_profiles(self, profiles: Option<Profiles>) -> Self {
        Self { profiles, ..self }
    }

    /// Makes the readiness check fail from now on.
    pub fn drain(&self) {
        self.draining.store(true, Ordering::Relaxed);
    }
}

/// Why the process with the nodes `own` should not get requests.
pub fn not_ready(view: Option<&ClusterView>, own: &[String], draining: bool) -> Vec<String> {
    let mut reasons = Vec::new();
    if draining {
        reasons.push("the process is stopping".to_owned());
    }
    let Some(view) = view else {
        reasons.push("no cluster state has been received yet".to_owned());
        return reasons;
    };
    if view.layout.map.groups.is_empty() {
        reasons.push("the cluster is still bootstrapping".to_owned());
    }
    // Every node of a group without a leader reports it, and they can all still serve the other groups.
    // A load that exhausts one process would exhaust the others if it left the load balancer.
    let matters = |why: &&String| !((why.starts_with(LEADERLESS) || why.starts_with(OUT_OF)) && serves_any_group(view));
    for name in own {
        match view.heartbeats.iter().find(|(heartbeat, _)| heartbeat.node.name == *name) {
            Some((heartbeat, _)) => {
                reasons.extend(heartbeat.not_ready.iter().filter(matters).map(|why| format!("node {name}: {why}")))
            }
            None => reasons.push(format!("node {name} has not started yet")),
        }
    }
    reasons
}

/// Handles requests on the ops listener.
pub struct OpsHandler(pub Arc<Ops>);

impl HttpHandler for OpsHandler {
    fn access(&self, _: &Request<Bytes>) -> Access {
        Access::Public
    }

    fn handle(&self, request: Request<Bytes>) -> BoxFuture<'static, Response<HttpBody>> {
        route(self.0.clone(), request).boxed()
    }
}

async fn route(ops: Arc<Ops>, request: Request<Bytes>) -> Response<HttpBody> {
    if request.method() != Method::GET && request.method() != Method::HEAD {
        return error(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD are allowed");
    }
    match request.uri().path() {
        path if path.starts_with("/debug/pprof/") => match &ops.profiles {
            Some(profiles) => profiles.answer(request.uri(), request.headers()).await,
            None => error(StatusCode::NOT_FOUND, "profiling is disabled; set HOLDFAST_PROFILES=true to enable it"),
        },
        "/metrics" => match &ops.machine {
            Some(machine) => text(StatusCode::OK, CONTENT_TYPE, machine.with_node_metrics(&ops.own_metrics()).await),
            None => text(StatusCode::OK, CONTENT_TYPE, ops.own_metrics()),
        },
        "/load" => match load::utilization(&ops.cluster).await {
            Some(used) => json(StatusCode::OK, &used),
            None => error(StatusCode::SERVICE_UNAVAILABLE, "no cluster state has been received yet"),
        },
        "/health/live" => json(StatusCode::OK, &object!({ "live": true })),
        "/health/ready" => {
            let view = ops.cluster.view();
            let mut reasons = not_ready(view.as_deref(), &ops.own, ops.draining.load(Ordering::Relaxed));
            reasons.extend(ops.waiting());
            if let Some(machine) = &ops.machine {
                reasons.extend(machine.waiting());
                if !view.as_deref().is_some_and(serves_any_group) {
                    reasons.push("this machine reaches no quorum of any group".to_owned());
                }
            }
            let ready = reasons.is_empty();
            // A process can be ready while the cluster is unhealthy: it serves the shards that are available.
            let (health, problems) = match ops.cluster.status() {
                Some(status) => (status.health, status.problems),
                None => (Health::Unavailable, Vec::new()),
            };
            json(
                if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE },
                &object!({ "ready": ready, "reasons": reasons, "health": health, "problems": problems }),
            )
        }
        "/health/cluster" => match ops.cluster.status() {
            Some(status) => {
                let code =
                    if status.health == Health::Unavailable { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
                json(code, &object!({ "health": status.health, "problems": status.problems }))
            }
            None => {
                let problems = ["no cluster state has been received yet"];
                json(StatusCode::SERVICE_UNAVAILABLE, &object!({ "health": Health::Unavailable, "problems": problems }))
            }
        },
        _ => error(StatusCode::NOT_FOUND, "not found"),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_replica::file::RealFiles;

    use super::*;
    use crate::cluster::status::tests::healthy;
    use crate::cluster::tests::cluster;

    fn ops(view: Option<ClusterView>) -> OpsHandler {
        let mut registry = MetricsRegistry::default();
        registry.register(|page| page.gauge("own_metric", "A test.", holdfast_wire::metrics::unlabeled(7_u64)));
        OpsHandler(Arc::new(Ops::new("0", cluster(view), Arc::new(RealFiles), vec!["n1".to_owned()], registry)))
    }

    async fn get(ops: &OpsHandler, path: &str) -> (u16, String) {
        let response = ops.handle(Request::get(path).body(Bytes::new()).unwrap()).await;
        (response.status().as_u16(), String::from_utf8(response.body().whole().to_vec()).unwrap())
    }

    #[tokio::test]
    async fn a_process_is_live_before_it_is_ready() {
        let ops = ops(None);
        assert_eq!(get(&ops, "/health/live").await.0, 200);
        let (status, body) = get(&ops, "/health/ready").await;
        assert_eq!(status, 503);
        assert!(body.contains("no cluster state has been received"), "{body}");
        assert_eq!(get(&ops, "/health/cluster").await.0, 503);
        assert!(get(&ops, "/metrics").await.1.contains("own_metric 7"), "metrics come without a cluster");
    }

    #[tokio::test]
    async fn a_process_is_ready_until_it_drains_or_its_node_says_why_not() {
        let well = ops(Some(healthy()));
        assert_eq!(get(&well, "/health/ready").await.0, 200);
        well.0.drain();
        let (status, body) = get(&well, "/health/ready").await;
        assert!(status == 503 && body.contains("stopping"), "{body}");

        let mut view = healthy();
        view.heartbeats[0].0.not_ready = Some("replaying".to_owned());
        view.heartbeats[1].0.not_ready = Some("somebody else's".to_owned());
        let (status, body) = get(&ops(Some(view)), "/health/ready").await;
        assert!(status == 503 && body.contains("\"reasons\":[\"node n1: replaying\"]"), "{body}");
    }

    #[tokio::test]
    async fn a_group_without_a_leader_makes_only_an_isolated_process_unready() {
        let mut view = healthy();
        view.heartbeats[0].0.not_ready = Some(format!("{LEADERLESS} 1"));
        assert_eq!(get(&ops(Some(view.clone())), "/health/ready").await.0, 200);
        view.heartbeats.truncate(1);
        assert_eq!(get(&ops(Some(view)), "/health/ready").await.0, 503);
    }

    #[tokio::test]
    async fn a_node_that_waits_says_for_whom() {
        let ops = Arc::into_inner(ops(None).0).unwrap();
        let ops = OpsHandler(Arc::new(ops.with_waiting(vec![Box::new(|| Some("waiting for n2".to_owned()))])));
        let (status, body) = get(&ops, "/health/ready").await;
        assert!(status == 503 && body.contains("waiting for n2"), "{body}");
    }

    #[tokio::test]
    async fn the_cluster_is_judged_by_what_it_serves() {
        assert_eq!(get(&ops(Some(healthy())), "/health/cluster").await.0, 200);
        let mut view = healthy();
        view.heartbeats.truncate(1);
        let (status, body) = get(&ops(Some(view)), "/health/cluster").await;
        assert!(status == 503 && body.contains("lost quorum"), "{body}");
        assert_eq!(get(&ops(None), "/nothing").await.0, 404);
        assert_eq!(get(&ops(None), "/load").await.0, 503);
        let (status, body) = get(&ops(Some(healthy())), "/load").await;
        assert!(status == 200 && body.contains("\"disk\":10"), "{body}");
    }
}
