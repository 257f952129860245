//! Assembles a process from replicas, gateway, admin API and ops listener, and shuts them down in order.
//!
//! [`Process::start`] lists the steps of startup, and each submodule has one of them.

mod admin;
mod listeners;
mod monitoring;
mod nodes;
mod s3;
mod setup;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all, select_all};
use holdfast_cluster::membership::Membership;
use holdfast_cluster::router::Router;
use holdfast_gateway::front::Front;
use holdfast_gateway::http::Gateway;
use holdfast_replica::file::Files;
use holdfast_replica::node::{Node, NodeConfig};
use holdfast_wire::metrics::MetricsRegistry;
use holdfast_wire::seam::Seams;
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::admin::start_admin;
use self::listeners::open_listeners;
use self::monitoring::{start_monitoring, start_reporters};
use self::nodes::{connect_peers, start_nodes};
use self::s3::{S3Components, start_gateway};
use self::setup::{ExternalClients, Runners, Setup};
use crate::audit::activity::AuditExchange;
use crate::cluster::status::ClusterStatus;
use crate::config::Config;
use crate::process::error::StartError;
use crate::process::machine::Machine;
use crate::process::metrics;
use crate::process::metrics::tenant::TenantSampler;
use crate::process::ops::Ops;
use crate::process::sockets::Sockets;
use crate::process::startup::Startup;
use crate::tls::Tls;

/// Shutdown timeout for tasks that outlive their client's request.
const TASKS_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval for polling whether the nodes are ready.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Everything needed to start a process.
pub struct ProcessPlan {
    /// Its configuration; listeners are bound in `sockets` under these addresses.
    pub config: Config,
    /// Its replicas: none for a gateway, several for `dev`.
    pub nodes: Vec<NodeConfig>,
    /// Supervises the replicas instead, if they are processes of their own.
    pub machine: Option<Arc<Machine>>,
    pub sockets: Arc<Sockets>,
    /// Certificates. Those of the listeners are already installed.
    pub tls: Arc<Tls>,
}

/// A running process.
pub struct Process {
    nodes: Vec<Node>,
    machine: Option<Arc<Machine>>,
    membership: Arc<Membership>,
    gateway: Option<RunningGateway>,
    /// The workers that [`supervise`](Self::supervise) runs, until it takes them.
    supervised: Mutex<Vec<BoxFuture<'static, ()>>>,
    /// The tasks of the workers that must finish before the process is ready.
    initial_tasks: TaskTracker,
    /// The tasks of all other workers.
    worker_tasks: TaskTracker,
    stop: CancellationToken,
    activity: Arc<AuditExchange>,
    /// `dev` has none, because all its nodes start and stop together.
    startup: Option<Startup>,
    ops: Arc<Ops>,
    servers: Vec<Front>,
}

/// The parts of the gateway that readiness and shutdown need.
struct RunningGateway {
    server: Gateway,
    /// Tasks that continue after their client disconnects.
    tasks: TaskTracker,
    router: Router,
}

impl From<S3Components> for RunningGateway {
    fn from(S3Components { gateway, router }: S3Components) -> Self {
        Self { server: gateway.server, tasks: gateway.service.tasks().clone(), router }
    }
}

impl Process {
    /// Starts everything. Returns when every part runs; the cluster may take longer to be ready.
    pub async fn start(plan: ProcessPlan, seams: Seams, files: Arc<dyn Files>) -> Result<Process, StartError> {
        let ProcessPlan { config, nodes: planned, machine, sockets, tls: certificates } = plan;
        let mut registry = MetricsRegistry::default();
        let external = ExternalClients::load(&config, &seams, &files, &mut registry)?;
        let seams = Seams { net: sockets.clone(), ..seams };
        let mut setup = Setup { config, seams, files, sockets, certificates: certificates.clone(), machine, external };

        let nodes = start_nodes(&setup, planned).await?;
        let audit = setup.open_audit_log()?;
        let provision = setup.load_provision()?;
        let peers = connect_peers(&setup, &nodes);
        // The nodes vote with the machine's clock. All later components use the result.
        setup.seams.clock = peers.clock.clone();
        nodes.register_metrics(&mut registry);
        registry.register(move |page| metrics::certificates(page, &certificates.expiries()));
        let sockets = setup.sockets.clone();
        registry.register(move |page| metrics::peer_connections(page, sockets.opened()));

        let runners = Runners::new();
        let s3 = start_gateway(&setup, &nodes, &peers, &audit, &runners, &mut registry).await?;
        let monitoring = start_monitoring(&setup, &nodes, &peers, s3.as_ref(), &audit, &runners.workers, registry);
        let admin = start_admin(&setup, &monitoring.cluster, s3.as_ref(), audit, provision, &runners);
        if let Some(sample) = monitoring.tenants.clone() {
            runners.workers.spawn(TenantSampler::new(admin.clone(), sample, s3.as_ref().map(|s3| &s3.gateway)));
        }
        // They start last, so that the first report lists the other workers.
        if let Some(s3) = &s3 {
            start_reporters(&setup, &nodes, s3, &monitoring.cluster, &runners.workers);
        }
        let listeners = open_listeners(&setup, &nodes, s3.as_ref(), &monitoring, admin, &runners.stop);

        runners.initial_tasks.close();
        runners.worker_tasks.close();
        Ok(Process {
            nodes: nodes.running,
            machine: setup.machine,
            membership: peers.membership,
            gateway: s3.map(RunningGateway::from),
            supervised: Mutex::new(monitoring.supervised),
            initial_tasks: runners.initial_tasks,
            worker_tasks: runners.worker_tasks,
            stop: runners.stop,
            activity: monitoring.activity,
            startup: monitoring.startup,
            ops: monitoring.ops,
            servers: listeners.admin.into_iter().chain(listeners.ops).collect(),
        })
    }

    /// Waits until every group has a leader, every node of the process is ready, and the default buckets exist.
    pub async fn ready(&self) {
        if let Some(RunningGateway { router, .. }) = &self.gateway {
            let router = router.clone();
            self.membership
                .until(move |_| {
                    router.view().is_some_and(|view| {
                        let status = ClusterStatus::of(&view);
                        !status.groups.is_empty() && status.groups.iter().all(|group| group.leader.is_some())
                    })
                })
                .await;
        }
        while self.nodes.iter().any(|node| node.not_ready().is_some())
            || self.machine.as_ref().is_some_and(|machine| machine.waiting().is_some())
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        if let Some(startup) = &self.startup {
            startup.finished().await;
        }
        self.initial_tasks.wait().await;
        if let Some(RunningGateway { server, .. }) = &self.gateway {
            server.started();
        }
    }

    /// Runs forever: announces addresses, samples the status, forwards audit records and reloads certificates. This
    /// happens on the caller's thread, so it delays no request when it blocks, and a panic ends the process.
    pub async fn supervise(&self) {
        let announcing = join_all(self.startup.iter().map(Startup::run));
        let workers = std::mem::take(&mut *self.supervised.lock());
        tokio::join!(announcing, join_all(workers));
    }

    /// Resolves with the reason when a replica fails fatally. The process must then exit immediately.
    pub async fn failed(&self) -> String {
        if self.nodes.is_empty() {
            return std::future::pending().await;
        }
        select_all(self.nodes.iter().map(|node| node.failed().boxed_local())).await.0
    }

    /// What the process is waiting for before it has finished starting.
    pub fn waiting(&self) -> Option<String> {
        Some(self.ops.waiting().join("; ")).filter(|reasons| !reasons.is_empty())
    }

    /// Whether a node of this process has an identity in a cluster.
    pub fn is_member(&self) -> bool {
        self.membership.view().nodes().any(|node| node.link.local)
    }

    /// The metrics of this process, as text.
    pub fn metrics(&self) -> String {
        self.ops.own_metrics()
    }

    /// Announces a shutdown and transfers the leaderships of all nodes. They keep serving requests.
    pub async fn hand_over(&self) {
        join_all(self.nodes.iter().map(Node::hand_over)).await;
        join_all(self.machine.iter().map(|machine| machine.hand_over())).await;
    }

    /// Makes health checks report that the process is draining. It keeps serving requests.
    pub fn leave(&self) {
        self.ops.drain();
        if let Some(RunningGateway { server, .. }) = &self.gateway {
            server.leave();
        }
    }

    /// Transfers leaderships, stops accepting requests, lets those in flight finish, and stops every component.
    pub async fn stop(self) {
        self.leave();
        self.stop.cancel();
        // Transfer leadership first, so that writes through other gateways do not wait for this one's slowest request.
        self.hand_over().await;
        self.initial_tasks.wait().await;
        self.worker_tasks.wait().await;
        if let Some(RunningGateway { server, tasks, .. }) = self.gateway {
            server.stop().await;
            self.activity.publish().await;
            tasks.close();
            if timeout(TASKS_TIMEOUT, tasks.wait()).await.is_err() {
                tracing::warn!(
                    tasks = tasks.len(),
                    "tasks of disconnected clients did not finish in time; aborting them"
                );
            }
        }
        join_all(self.nodes.into_iter().map(Node::stop)).await;
        join_all(self.machine.iter().map(|machine| machine.stop())).await;
        self.membership.stop().await;
        join_all(self.servers.into_iter().map(Front::stop)).await;
    }
}
