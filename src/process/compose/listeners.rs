//! Serves the APIs that need the other components: MinIO's admin API, IAM, websites, the console, admin and ops.

use std::sync::Arc;

use holdfast_gateway::assembly::AssembledGateway;
use holdfast_gateway::front::Front;
use tokio_util::sync::CancellationToken;

use super::monitoring::Monitoring;
use super::nodes::LocalNodes;
use super::s3::S3Components;
use super::setup::Setup;
use crate::admin::Admin;
use crate::admin::server::{AdminServer, Api};
use crate::console::{Console, ConsoleParts};
use crate::http::{self, HttpHandler};
use crate::iam::IamApi;
use crate::mc::McAdmin;
use crate::process::gateway;
use crate::process::ops::OpsHandler;
use crate::resource;
use crate::tls::Port;

/// The listeners that stop last. The gateway owns the others.
pub struct Listeners {
    pub admin: Option<Front>,
    pub ops: Option<Front>,
}

pub fn open_listeners(
    setup: &Setup,
    nodes: &LocalNodes,
    s3: Option<&S3Components>,
    monitoring: &Monitoring,
    admin: Admin,
    stop: &CancellationToken,
) -> Listeners {
    let Setup { config, sockets, .. } = setup;

    if let Some(S3Components { gateway: AssembledGateway { server, service, keyring, .. }, .. }) = s3 {
        let has_other_gateways = nodes.running.is_empty() || (nodes.running.len() == 1 && config.peers.len() > 1);
        let version = config.release.version;
        server.serve_minio_admin(McAdmin::new(admin.clone(), keyring.clone(), has_other_gateways, version));
        server.serve_iam(IamApi::new(admin.clone(), &config.oidc));
        if let Some(listener) = sockets.take(&config.website.listen) {
            gateway::serve_websites(config, server, service, listener);
        }
    }

    let api = Api::new(admin, resource::routes());
    let admin_server = AdminServer::new(api.clone(), config.admin_token.clone());
    if let Some(S3Components { gateway, .. }) = s3
        && let Some(listener) = sockets.take(&config.console.listen)
    {
        let console = Console::new(ConsoleParts {
            config: config.console.clone(),
            s3_listen: (config.s3_listen.clone(), config.tls.covers(Port::S3)),
            website: (config.website.clone(), config.tls.covers(Port::Website)),
            region: config.region.clone(),
            version: config.release.version,
            keyring: gateway.keyring.clone(),
            buckets: Arc::new(gateway.service.clone()),
            api,
            activity: monitoring.activity.clone(),
            oidc: gateway::relying_party(config, setup.external.identity_providers.clone()),
            secret: (!config.cluster_secret.reveal().is_empty()).then(|| config.shared_secret()),
            stop: stop.clone(),
        });
        gateway.server.open(listener, config.tls.covers(Port::Console), Arc::new(console));
    }

    let serve = |address: &str, port, handler: Arc<dyn HttpHandler>| {
        let rules = (&config.limits, &config.trusted_proxies[..]);
        Some(http::serve(sockets.take(address)?, config.tls.covers(port), handler, rules, &setup.seams))
    };
    Listeners {
        admin: serve(&config.admin_listen, Port::Admin, Arc::new(admin_server)),
        ops: serve(&config.ops_listen, Port::Ops, Arc::new(OpsHandler(monitoring.ops.clone()))),
    }
}
