//! Starts the gateway of a process, with its background jobs.

use std::sync::Arc;

use holdfast_cluster::router::{Router, RouterOptions};
use holdfast_cluster::worker::Workers;
use holdfast_gateway::assembly::AssembledGateway;
use holdfast_gateway::metrics as gateway_metrics;
use holdfast_gateway_sync::feed::delivery::Delivery;
use holdfast_gateway_sync::migration::MigrationJob;
use holdfast_gateway_sync::replication::job::ReplicationJob;
use holdfast_gateway_sync::site::{SiteCheckJob, SiteJob};
use holdfast_logging::AuditLog;
use holdfast_wire::metrics::MetricsRegistry;

use super::nodes::{LocalNodes, Peers};
use super::setup::{Runners, Setup};
use crate::cluster::Cluster;
use crate::process::error::StartError;
use crate::process::gateway::{self, GatewayParts};
use crate::process::initial::DefaultBuckets;
use crate::process::minio::buckets::{BucketCreator, StartupBuckets};
use crate::process::{cache, metrics};
use crate::tls::Port;

/// The components that serve S3.
pub struct S3Components {
    pub gateway: AssembledGateway,
    pub router: Router,
}

/// Returns `None` for a process that serves no S3.
pub async fn start_gateway(
    setup: &Setup,
    nodes: &LocalNodes,
    peers: &Peers,
    audit: &AuditLog,
    runners: &Runners,
    registry: &mut MetricsRegistry,
) -> Result<Option<S3Components>, StartError> {
    let Setup { config, seams, files, external, .. } = setup;
    let Some(root) = &config.root else { return Ok(None) };

    let router = Router::new(peers.membership.clone(), seams.clone(), RouterOptions::default());
    let secret = (!config.cluster_secret.reveal().is_empty()).then(|| config.shared_secret());
    let cache = cache::open(&config.cache, secret.as_ref(), seams.random.clone(), files).await;
    let minio = config.minio.clone().map(|minio| {
        let creator = BucketCreator::new(minio, router.clone(), files.clone(), config.default_ownership);
        runners.initial.spawn(StartupBuckets(creator.clone()));
        creator.gateway_defaults()
    });

    let parts = GatewayParts {
        router: &router,
        seams,
        clock: peers.clock.clone(),
        workers: &runners.workers,
        keys: &external.master_keys,
        providers: external.identity_providers.clone(),
        directory: external.directory.clone(),
        remotes: external.remotes.clone(),
        cache: cache.clone(),
        minio,
        faults: nodes.faults.as_deref(),
        audit: audit.clone(),
        roster: Arc::new(Cluster::new(peers.membership.clone(), peers.client.clone(), seams)),
    };
    let s3 = S3Components { gateway: gateway::start(config, root, parts).await?, router };

    metrics::ldap::register(registry, s3.gateway.ldap.clone(), s3.gateway.keyring.clone());
    let remotes = s3.gateway.remotes.clone();
    registry.register(move |page| metrics::remote::remotes(page, &remotes.request_counts(), &remotes.errors()));
    registry.register(move |page| metrics::cache(page, &cache.as_ref().map(|it| it.counts()).unwrap_or_default()));

    if let Some(listener) = config.minio.as_ref().and_then(|it| setup.sockets.take(it.loopback_listen.as_ref()?)) {
        s3.gateway.server.also_listen(listener, config.tls.covers(Port::S3));
    }
    if let Some(kms) = external.master_keys.kms().cloned() {
        runners.workers.spawn(kms.clone().worker());
        let clock = seams.clock.clone();
        registry.register(move |page| metrics::kms::collect(page, &kms.status(), clock.unix_millis()));
    }

    let stores = s3.gateway.service.stores().clone();
    let migrations = MigrationJob::new(stores, seams.clock.clone(), config.lifecycle_day_ms);
    if config.background {
        runners.workers.spawn(migrations.clone().worker(seams.clone()));
        s3.start_replication(setup, &runners.workers);
    }

    registry.register(move |page| metrics::remote::migrations(page, &migrations.active()));
    let gateway_counters = s3.gateway.metrics.clone();
    registry.register(move |page| gateway_metrics::collect(page, &gateway_counters));
    let router_counters = s3.router.metrics().clone();
    registry.register(move |page| metrics::router(page, &router_counters));

    if !config.default_buckets.is_empty() {
        runners.initial.spawn(DefaultBuckets {
            router: s3.router.clone(),
            names: config.default_buckets.clone(),
            owner: root.access.clone(),
            ownership: config.default_ownership,
        });
    }
    Ok(Some(s3))
}

impl S3Components {
    /// Starts the replication of the site and of buckets, and the delivery of events.
    fn start_replication(&self, setup: &Setup, workers: &Workers) {
        let Setup { config, seams, .. } = setup;
        let AssembledGateway { service, metrics, .. } = &self.gateway;

        if let Some(site) = service.site_replicator() {
            workers.spawn(SiteCheckJob::new(site.clone()).worker(seams.clone()));
            workers.spawn(SiteJob::new(site).worker(seams.clone()));
        }

        if let Some((targets, replicator)) = service.targets().cloned().zip(service.replicator()) {
            workers.spawn(ReplicationJob::new(replicator.clone()).worker(seams.clone()));
            let delivery = Delivery::new(
                self.router.clone(),
                targets,
                replicator,
                config.region.clone(),
                metrics.deliveries().clone(),
                seams.clone(),
            );
            workers.spawn(delivery.worker());
        }
    }
}
