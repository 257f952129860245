//! Builds the context of admin operations, and starts the workers that use it.

use std::collections::VecDeque;

use holdfast_logging::AuditLog;

use super::s3::S3Components;
use super::setup::{Runners, Setup};
use crate::admin::{Admin, RemoteAccess};
use crate::cluster::Cluster;
use crate::minio::webhooks;
use crate::process::gateway;
use crate::process::initial::{KeyRenewal, Provisioner};
use crate::resource::provision::Provision;

pub fn start_admin(
    setup: &Setup,
    cluster: &Cluster,
    s3: Option<&S3Components>,
    audit: AuditLog,
    provision: Option<Provision>,
    runners: &Runners,
) -> Admin {
    let Setup { config, seams, external, .. } = setup;
    let keys = &external.master_keys;
    let replicator = match s3 {
        Some(s3) => s3.gateway.service.replicator(),
        None => gateway::standalone_replicator(config, cluster.router(), external.remotes.clone(), keys, seams),
    };
    let admin = Admin {
        replicator,
        root: config.root.as_ref().map(|root| root.access.as_str().into()),
        audit,
        day_ms: config.lifecycle_day_ms,
        ownership: config.default_ownership,
        region: config.region.as_str().into(),
        remote_access: Some(RemoteAccess::new(external.remotes.clone(), &config.shared_secret())),
        gateway: s3.map(|s3| s3.gateway.metrics.clone()),
        ldap: s3.and_then(|s3| s3.gateway.ldap.clone()),
        keys: keys.provider(),
        ring_keys: config.encryption_keys.iter().flat_map(|ring| ring.names()).map(str::to_owned).collect(),
        ..Admin::new(cluster.clone(), &config.shared_secret(), seams.clone())
    };

    if let Some(claims) = &external.claims {
        claims.start(&admin, &runners.workers);
    }
    if config.other_cluster_secret.is_some() {
        runners.initial.spawn(KeyRenewal(admin.clone()));
    }

    // The provisioning file comes second, because its buckets may send events to MinIO's webhooks.
    let webhooks = config.minio.as_ref().and_then(|minio| webhooks::provision(&minio.webhooks));
    let specs = VecDeque::from_iter(webhooks.into_iter().chain(provision));
    if !specs.is_empty() {
        runners.initial.spawn(Provisioner { admin: admin.clone(), specs });
    }
    admin
}
