//! Assembles a process from replicas, gateway, admin API and ops listener, and shuts them down in order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all, select_all};
use holdfast_cluster::membership::Membership;
use holdfast_cluster::router::{Router, RouterOptions};
use holdfast_cluster::worker::Workers;
use holdfast_gateway::assembly::AssembledGateway;
use holdfast_gateway::front::Front;
use holdfast_gateway::http::Gateway;
use holdfast_gateway::metrics as gateway_metrics;
use holdfast_gateway_store::outbound::proxy::ProxySettings;
use holdfast_gateway_store::remote::RemoteShared;
use holdfast_gateway_sync::feed::delivery::Delivery;
use holdfast_gateway_sync::migration::MigrationJob;
use holdfast_gateway_sync::replication::job::ReplicationJob;
use holdfast_gateway_sync::site::{SiteCheckJob, SiteJob};
use holdfast_logging::AuditLog;
use holdfast_replica::file::Files;
use holdfast_replica::node::{Node, NodeConfig};
use holdfast_wire::metrics::MetricsRegistry;
use holdfast_wire::seam::{OutsideNet, Seams};
use holdfast_wire::transport::Client;
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::admin::server::{AdminServer, Api};
use crate::admin::{Admin, RemoteAccess};
use crate::audit::activity::{AuditExchange, AuditForwarder};
use crate::claims::Claims;
use crate::cluster::Cluster;
use crate::cluster::key_check::KeyCheck;
use crate::cluster::keys::GatewayReporter;
use crate::cluster::machines::{MachineSampler, OwnMachine};
use crate::cluster::status::ClusterStatus;
use crate::config::Config;
use crate::config::key::CommandRole;
use crate::console::{Console, ConsoleParts};
use crate::http::{self, HttpHandler};
use crate::iam::IamApi;
use crate::master_keys::{MasterKeys, distinguished};
use crate::mc::McAdmin;
use crate::minio::webhooks;
use crate::process::announce::Announcer;
use crate::process::error::StartError;
use crate::process::initial::{DefaultBuckets, KeyRenewal, Provisioner};
use crate::process::machine::Machine;
use crate::process::metrics::replication::ReplicationSampler;
use crate::process::metrics::site::SiteSampler;
use crate::process::minio::buckets::{BucketCreator, StartupBuckets};
use crate::process::node::start_node;
use crate::process::ops::{Ops, OpsHandler, WaitReason};
use crate::process::profile::Profiles;
use crate::process::sockets::Sockets;
use crate::process::startup::{StartingNode, Startup};
use crate::process::{cache, gateway, metrics};
use crate::resource::provision::Provision;
use crate::sign_in::{self, RejectionMarkers, SharedSignIns};
use crate::tls::{self, Port, Tls};
use crate::{host, ldap_client, resource};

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
    gateway: Option<S3Components>,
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

/// The components that serve S3.
struct S3Components {
    server: Gateway,
    /// Tasks that continue after their client disconnects.
    tasks: TaskTracker,
    router: Router,
}

impl Process {
    /// Starts everything. Returns when every part runs; the cluster may take longer to be ready.
    pub async fn start(plan: ProcessPlan, seams: Seams, files: Arc<dyn Files>) -> Result<Process, StartError> {
        let ProcessPlan { config, nodes: planned, machine, sockets, tls: certificates } = plan;
        let reading = tls::Sources { files: files.clone(), clock: seams.clock.clone() };
        let proxy = ProxySettings::of(&host::variable);
        let providers = gateway::provider_nets(&config, seams.net.clone(), &proxy, reading.clone())?;
        let master_keys = MasterKeys::new(&config, &seams, &proxy, reading.clone())?;
        let mut registry = MetricsRegistry::default();
        let claims = config.claims.as_ref().map(|it| Claims::new(it, &seams, reading.clone(), &mut registry));
        let claims = claims.transpose()?;
        let directory = ldap_client::open(&config, &reading)?;
        let reach = Arc::new(tls::ExternalNets { net: Arc::new(OutsideNet), proxy, sources: reading });
        let common = RemoteShared::new(reach, seams.clock.clone(), seams.turns.clone(), config.limits.clone());
        let common = Arc::new(common);
        let seams = Seams { net: sockets.clone(), ..seams };
        let names: Vec<_> = planned.iter().map(|node| node.name.clone()).collect();
        let mut seeds: Vec<_> = config.peers.iter().map(|peer| peer.address.clone()).collect();
        seeds.extend(planned.iter().map(|node| node.address.clone()));
        seeds.extend(machine.iter().flat_map(|machine| machine.report().disks).map(|disk| disk.address));
        seeds.sort();
        seeds.dedup();
        // The faults of the one node of a `server` are those of its gateway too.
        let faults = planned.first().filter(|_| planned.len() == 1).and_then(|node| node.faults.clone());
        let mut nodes = Vec::new();
        for node in planned {
            nodes.push(start_node(node, &config, &seams, &files).await?);
        }
        let audit = match &config.audit_log {
            None => AuditLog::default(),
            Some(path) => {
                AuditLog::open(&*files, path).map_err(|error| StartError::Audit { path: path.clone(), error })?
            }
        };
        let read = |path: &std::path::Path| holdfast_replica::file::read(&*files, path);
        let provision = config.provision.as_ref().map(|path| Provision::load(path, &read)).transpose()?;
        if let Some(path) = config.provision.as_ref().filter(|_| provision == Some(Provision::default())) {
            tracing::warn!(path = %path.display(), "the provision file declares nothing");
        }
        let client = Client::new(seams.clone(), config.shared_secret());
        let membership = match (&nodes[..], &machine) {
            (_, Some(machine)) => Membership::start_with(machine.dial(client.clone()), None, seeds, seams.clone()),
            ([only], None) => only.membership().clone(),
            (nodes, None) => Membership::start(client.clone(), nodes.first().map(Node::service), seeds, seams.clone()),
        };
        if let Some(kms) = master_keys.kms() {
            kms.take_turns(Arc::new(SharedSignIns {
                membership: membership.clone(),
                client: client.clone(),
                markers: RejectionMarkers::new(&config, files.clone(), seams.clock.clone()),
                wait_until: tokio::time::Instant::now() + sign_in::STARTUP_TIMEOUT,
            }));
        }

        let meters: Vec<_> = names.iter().cloned().zip(nodes.iter().map(Node::meter)).collect();
        registry.register(move |page| {
            let counted = meters.iter().filter_map(|(name, meter)| Some((name.clone(), meter()?)));
            metrics::node::collect(page, &counted.collect::<Vec<_>>())
        });
        let feeds: Vec<_> = names.iter().cloned().zip(nodes.iter().map(Node::feed_meter)).collect();
        registry.register(move |page| {
            let led = feeds.iter().map(|(name, meter)| (name.clone(), meter()));
            metrics::feed::collect(page, &led.collect::<Vec<_>>())
        });
        let shown = certificates.clone();
        registry.register(move |page| metrics::certificates(page, &shown.expiries()));
        let (mut gateway, mut watched, mut keys, mut remotes, mut ldap) = (None, None, None, None, None);
        let (initial_tasks, worker_tasks, stop) = (TaskTracker::new(), TaskTracker::new(), CancellationToken::new());
        let workers = Workers::new(worker_tasks.clone(), stop.clone());
        let initial = workers.scope(initial_tasks.clone(), stop.clone());
        if let Some(root) = &config.root {
            let router = Router::new(membership.clone(), seams.clone(), RouterOptions::default());
            let kept = config.shared_secret();
            let kept = (!config.cluster_secret.reveal().is_empty()).then_some(&kept);
            let cache = cache::open(&config.cache, kept, seams.random.clone(), &files).await;
            let counted = cache.clone();
            let minio = config.minio.clone().map(|minio| {
                let creator = BucketCreator::new(minio, router.clone(), files.clone(), config.default_ownership);
                initial.spawn(StartupBuckets(creator.clone()));
                creator.gateway_defaults()
            });
            let assembled = gateway::start(
                &config,
                root,
                (&router, common.clone(), cache, minio),
                (&seams, providers.clone(), &master_keys, &workers),
                directory,
                faults.as_deref(),
                audit.clone(),
            )
            .await?;
            let AssembledGateway { server, service, keyring, remotes: used, metrics: counters, .. } = assembled;
            (remotes, ldap) = (Some(used.clone()), assembled.ldap);
            metrics::ldap::register(&mut registry, ldap.clone());
            registry.register(move |page| metrics::remote::remotes(page, &used.request_counts(), &used.errors()));
            registry.register(move |page| {
                metrics::cache(page, &counted.as_ref().map(|cache| cache.counts()).unwrap_or_default())
            });
            if let Some(listener) = config.minio.as_ref().and_then(|it| sockets.take(it.loopback_listen.as_ref()?)) {
                server.also_listen(listener, config.tls.covers(Port::S3));
            }
            let tasks = service.tasks().clone();
            if let Some(kms) = master_keys.kms().cloned() {
                workers.spawn(kms.clone().worker());
                let clock = seams.clock.clone();
                registry.register(move |page| metrics::kms::collect(page, &kms.status(), clock.unix_millis()));
            }
            let migrations = MigrationJob::new(service.stores().clone(), seams.clock.clone(), config.lifecycle_day_ms);
            if config.background {
                workers.spawn(migrations.clone().worker(seams.clone()));
                if let Some(site) = service.site_replicator() {
                    workers.spawn(SiteCheckJob::new(site.clone()).worker(seams.clone()));
                    workers.spawn(SiteJob::new(site).worker(seams.clone()));
                }
                if let Some((targets, replicator)) = service.targets().cloned().zip(service.replicator()) {
                    workers.spawn(ReplicationJob::new(replicator.clone()).worker(seams.clone()));
                    let (region, counters) = (config.region.clone(), counters.clone());
                    let delivery = Delivery::new(
                        router.clone(),
                        targets,
                        replicator,
                        region,
                        counters.deliveries().clone(),
                        seams.clone(),
                    );
                    workers.spawn(delivery.worker());
                }
            }
            registry.register(move |page| metrics::remote::migrations(page, &migrations.active()));
            (watched, keys) = (Some(counters.clone()), Some((keyring, service)));
            registry.register(move |page| gateway_metrics::collect(page, &counters));
            let counters = router.metrics().clone();
            registry.register(move |page| metrics::router(page, &counters));
            if !config.default_buckets.is_empty() {
                initial.spawn(DefaultBuckets {
                    router: router.clone(),
                    names: config.default_buckets.clone(),
                    owner: root.access.clone(),
                    ownership: config.default_ownership,
                });
            }
            gateway = Some(S3Components { server, tasks, router });
        }
        let cluster = Cluster::new(membership.clone(), client.clone(), &seams).with_remotes(remotes);
        let key_check = || KeyCheck::new(master_keys.provider(), master_keys.kms().is_some(), &config.shared_secret());
        let cluster = cluster.with_key_check(gateway.is_some().then(key_check));
        if let Some((machine, own)) = machine.as_ref().and_then(|it| Some((it, sockets.take(&config.peer_listen)?))) {
            machine.start(own, (&cluster, &client), &seams, &workers);
        }
        // Only its supervisor reports on the cluster, so the node of a disk samples nothing.
        let (samples, mut supervised) = (!config.is_supervised, Vec::new());
        if samples {
            let peers = config.peers.iter().filter(|peer| peer.name != config.name).map(|peer| peer.address.clone());
            let own = machine.clone().map(|machine| Arc::new(move || machine.report()) as OwnMachine);
            supervised = cluster.samplers(&workers);
            supervised.push(workers.run(MachineSampler::new(cluster.clone(), peers.collect(), own)).boxed());
        }
        supervised.push(workers.run(certificates.clone().reloader()).boxed());
        let reporter = gateway.is_some().then(|| {
            let (own, name, listen) = (master_keys.clone(), gateway::name(&config, &*files), config.s3_listen.clone());
            let websites = config.website.is_served();
            let kms = master_keys.kms().cloned();
            let listed = move |until| kms.iter().for_each(|kms| kms.listed_until(until));
            let is_node = !nodes.is_empty() || machine.is_some();
            let current = move || {
                let report = own.report(&name, &listen, websites);
                if is_node { report } else { distinguished(report) }
            };
            GatewayReporter::new(cluster.clone(), workers.clone(), current, listed)
        });
        if samples {
            let replication = ReplicationSampler::new(cluster.router().clone(), seams.clock.clone());
            supervised.push(workers.run(replication.clone()).boxed());
            registry.register(move |page| replication.collect(page));
            let site = SiteSampler::new(cluster.router().clone(), seams.clock.clone());
            supervised.push(workers.run(site.clone()).boxed());
            registry.register(move |page| site.collect(page));
        }
        let startup = (config.role != CommandRole::Dev).then(|| {
            let others = config.peers.iter().filter(|peer| peer.name != config.name);
            let announcer = Announcer {
                name: gateway::name(&config, &*files),
                listen: nodes.first().and_then(|node| node.local_address().parse().ok()),
                seeds: others.map(|peer| peer.address.clone()).collect(),
                membership: membership.clone(),
                client: client.clone(),
                seams: seams.clone(),
            };
            let starting = |node: &Node| StartingNode { name: config.name.clone(), reached: Box::new(node.reached()) };
            Startup::new(announcer, nodes.first().map(starting))
        });
        let activity =
            Arc::new(AuditExchange::new(audit.clone(), cluster.clone(), client, gateway::name(&config, &*files)));
        supervised.push(workers.run(AuditForwarder(activity.clone())).boxed());
        let profiles = config.admin_token.clone().filter(|_| config.profiles).map(Profiles::new);
        let waiting = nodes.iter().map(|node| Box::new(node.waiting()) as WaitReason);
        let waiting = waiting.chain(claims.iter().map(Claims::waiting));
        let waiting = waiting.chain(startup.iter().map(|startup| Box::new(startup.waiting()) as WaitReason)).collect();
        let ops = Ops::new(config.release.version, cluster.clone(), files, names, registry);
        let ops = ops.with_profiles(profiles).with_waiting(waiting).with_machine(machine.clone());
        let ops = Arc::new(if samples { ops.with_cluster_metrics() } else { ops });
        let replicator = match &keys {
            Some((_, service)) => service.replicator(),
            None => gateway::standalone_replicator(&config, cluster.router(), common.clone(), &master_keys, &seams),
        };
        let admin = Admin {
            replicator,
            root: config.root.as_ref().map(|root| root.access.as_str().into()),
            audit,
            day_ms: config.lifecycle_day_ms,
            ownership: config.default_ownership,
            region: config.region.as_str().into(),
            remote_access: Some(RemoteAccess::new(common, &config.shared_secret())),
            gateway: watched,
            ldap,
            keys: master_keys.provider(),
            ring_keys: config.encryption_keys.iter().flat_map(|ring| ring.names()).map(str::to_owned).collect(),
            ..Admin::new(cluster.clone(), &config.shared_secret(), seams.clone())
        };
        claims.iter().for_each(|claims| claims.start(&admin, &workers));
        if config.other_cluster_secret.is_some() {
            initial.spawn(KeyRenewal(admin.clone()));
        }
        // The provisioning file comes second, because its buckets may send events to MinIO's webhooks.
        let webhooks = config.minio.as_ref().and_then(|minio| webhooks::provision(&minio.webhooks));
        let specs = VecDeque::from_iter(webhooks.into_iter().chain(provision));
        if !specs.is_empty() {
            initial.spawn(Provisioner { admin: admin.clone(), specs });
        }
        // It starts last, so that its first report lists the other workers.
        if let Some(reporter) = reporter {
            workers.spawn(reporter);
        }
        if let (Some(S3Components { server, .. }), Some((keyring, _))) = (&gateway, &keys) {
            let other_gateways = nodes.is_empty() || (nodes.len() == 1 && config.peers.len() > 1);
            let version = config.release.version;
            server.serve_minio_admin(McAdmin::new(admin.clone(), keyring.clone(), other_gateways, version));
            server.serve_iam(IamApi::new(admin.clone(), &config.oidc));
        }
        if let (Some(S3Components { server, .. }), Some((_, service))) = (&gateway, &keys)
            && let Some(listener) = sockets.take(&config.website.listen)
        {
            gateway::serve_websites(&config, server, service, listener);
        }
        let api = Api::new(admin, resource::routes());
        let admin = AdminServer::new(api.clone(), config.admin_token.clone());
        if let (Some(S3Components { server, .. }), Some((keyring, service))) = (&gateway, keys)
            && let Some(listener) = sockets.take(&config.console.listen)
        {
            let console = Console::new(ConsoleParts {
                config: config.console.clone(),
                s3_listen: (config.s3_listen.clone(), config.tls.covers(Port::S3)),
                website: (config.website.clone(), config.tls.covers(Port::Website)),
                region: config.region.clone(),
                version: config.release.version,
                keyring,
                buckets: Arc::new(service),
                api,
                activity: activity.clone(),
                oidc: gateway::relying_party(&config, providers),
                secret: (!config.cluster_secret.reveal().is_empty()).then(|| config.shared_secret()),
                stop: stop.clone(),
            });
            server.open(listener, config.tls.covers(Port::Console), Arc::new(console));
        }
        let serve = |address: &str, port, handler: Arc<dyn HttpHandler>| {
            let rules = (&config.limits, &config.trusted_proxies[..]);
            Some(http::serve(sockets.take(address)?, config.tls.covers(port), handler, rules, &seams))
        };
        let servers = [
            serve(&config.admin_listen, Port::Admin, Arc::new(admin)),
            serve(&config.ops_listen, Port::Ops, Arc::new(OpsHandler(ops.clone()))),
        ];
        let servers = servers.into_iter().flatten().collect();
        initial_tasks.close();
        worker_tasks.close();
        Ok(Process {
            nodes,
            machine,
            membership,
            gateway,
            supervised: Mutex::new(supervised),
            initial_tasks,
            worker_tasks,
            stop,
            activity,
            startup,
            ops,
            servers,
        })
    }

    /// Waits until every group has a leader, every node of the process is ready, and the default buckets exist.
    pub async fn ready(&self) {
        if let Some(S3Components { router, .. }) = &self.gateway {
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
        if let Some(S3Components { server, .. }) = &self.gateway {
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
        if let Some(S3Components { server, .. }) = &self.gateway {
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
        if let Some(S3Components { server, tasks, .. }) = self.gateway {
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
